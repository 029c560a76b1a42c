//! The master key: which generation wraps, and the beginning of a rotation to a newer one.

use std::time::Duration;

use bytes::Bytes;
use chunk_format::keys;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{DfsError, ErrorCode};
use futures::future::try_join_all;
use metadata_core::kv::KvRead;
use metadata_core::query;
use tokio::time::timeout_at;

use super::needed_keys::KeyRequirement;
use crate::pipeline::Operations;
use crate::pipeline::session::{Session, cluster_row};
use crate::raft::Unreadable;

/// What the leader asks of each member before a rotation.
pub(super) const REREAD_KEYS: &str = "member.RereadKeys";
/// So that the caller gets the refusal, and not the end of its deadline.
const RESPONSE_MARGIN: Duration = Duration::from_secs(1);

impl Operations {
    /// Takes over from the state which master key wraps. False if there is no cluster yet.
    ///
    /// # Errors
    /// If this server lacks a master key that the cluster needs, or has it under another generation. It must stop then.
    pub(crate) fn follow_master_key(&self) -> Result<bool, DfsError> {
        self.follow(needed_keys(&self.parts.consensus.local_view()?)?)
    }

    /// The same for the server itself, which does not end because its state cannot be read.
    pub fn follow_own_master_key(&self) -> Result<Result<bool, DfsError>, Unreadable> {
        Ok(self.follow(self.parts.consensus.own_state(|view| needed_keys(view))?))
    }

    fn follow(&self, needed: Option<NeededKeys>) -> Result<bool, DfsError> {
        let Some(NeededKeys { ids, wraps: (generation, id) }) = needed else { return Ok(false) };
        self.parts.keyring.follow(ids, (generation, &id))?;
        Ok(true)
    }

    /// What this server would ask of its master key file at a start.
    pub(crate) fn key_requirement(&self) -> Result<KeyRequirement, Unreadable> {
        self.parts.consensus.own_state(|view| {
            let Some(NeededKeys { ids, wraps: (generation, id) }) = needed_keys(view)? else {
                return Ok(KeyRequirement::default());
            };
            Ok(KeyRequirement {
                key_ids: ids.iter().map(|id| id.to_vec()).collect(),
                generation,
                key_id: id.to_vec(),
                has_peers: self.parts.consensus.addresses().len() > 1,
            })
        })
    }

    /// Reads the master key file again.
    pub fn reread_master_keys(&self) {
        let has_wrapped = |generation| {
            let view = self.parts.consensus.local_view()?;
            match query::master_key(&view)? {
                // It has wrapped everything again.
                Some(last) if last.done_position > 0 => Ok(false),
                _ => query::has_wrapped(&view, generation),
            }
        };
        // As long as the state cannot be read, no key is forgotten.
        self.parts.keyring.reread(|generation| has_wrapped(generation).unwrap_or(true));
    }

    /// The keys after the file was read again, or the command has run again: those with which this server would start now.
    pub(super) async fn keys_of_source(&self) -> Result<v1::ServerKeys, DfsError> {
        // A failure becomes the report's `trouble`.
        if let Err(error) = self.parts.keyring.refresh().await {
            tracing::error!(%error, "the server keeps its master keys, but could not start again");
        }
        let operations = self.clone();
        let read = tokio::task::spawn_blocking(move || operations.reread_master_keys()).await;
        read.map_err(|error| DfsError::new(ErrorCode::Internal, error.to_string()))?;
        Ok(self.parts.keyring.report())
    }

    /// Whether this server may lack a master key only because its state is from before a rotation. Then no other member has
    /// that key any more. As long as none of them answers, nobody can say it. A member needs no key to get the newer state,
    /// unless it leads.
    pub async fn may_be_from_before_a_rotation(&self) -> bool {
        let view = self.parts.consensus.local_view();
        let Ok(needed) = view.and_then(|view| query::master_keys_needed(&view)) else { return false };
        let lacking: Vec<_> = needed.into_iter().filter(|id| !self.parts.keyring.has_master(id)).collect();
        if !lacking.is_empty() {
            let me = self.parts.consensus.me().raft_id;
            let members = self.parts.consensus.members().await;
            let others: Vec<_> = members.into_iter().filter(|member| member.member.raft_id != me).collect();
            let is_alone = others.is_empty();
            let nobody_has = nobody_has(&lacking, others.into_iter().filter_map(|member| member.keys));
            if !is_alone && !self.leads() && nobody_has {
                return true;
            }
        }
        // The newer state may have come since the caller looked. Then nothing is lacking any more.
        self.follow_master_key().is_ok()
    }

    /// For people who wait for the rotation.
    pub(crate) fn note_rotation_trouble(&self, trouble: String) {
        *self.rotation_trouble() = trouble;
    }

    pub(super) fn rotation_trouble(&self) -> std::sync::MutexGuard<'_, String> {
        self.parts.admin.rotation_trouble.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

/// The master keys that a cluster needs.
struct NeededKeys {
    ids: Vec<Bytes>,
    /// The one that wraps, and its generation.
    wraps: (u32, Bytes),
}

/// None: there is no cluster yet.
fn needed_keys(kv: &dyn KvRead) -> Result<Option<NeededKeys>, DfsError> {
    let ids = query::master_keys_needed(kv)?;
    if ids.is_empty() {
        return Ok(None);
    }
    Ok(Some(NeededKeys { ids, wraps: wraps_shared_realm(kv)? }))
}

/// Whether none of those who answered has one of these master keys.
fn nobody_has(lacking: &[Bytes], mut others: impl Iterator<Item = v1::ServerKeys>) -> bool {
    others.all(|keys| keys.masters.iter().all(|master| !lacking.contains(&master.key_id)))
}

/// Why a member cannot take part in a rotation to this master key.
fn lacks(member: &v1::Member, generation: u32, key_id: &[u8]) -> Option<String> {
    let name = &member.name;
    let Some(keys) = &member.keys else {
        return Some(format!("member {name} does not answer: start it, or remove it from the cluster"));
    };
    if !keys.trouble.is_empty() {
        return Some(format!("member {name} could not start again, so mend this first: {}", keys.trouble));
    }
    match keys.masters.iter().find(|master| master.generation == generation) {
        Some(master) if master.key_id == key_id => None,
        Some(_) => Some(format!(
            "the master key file of member {name} has another key as generation {generation}: copy the same line to all"
        )),
        None if keys.source == "command" => Some(format!(
            "member {name} lacks generation {generation}: store it in the key's keeper, and send the server SIGHUP"
        )),
        None => Some(format!("the master key file of member {name} lacks generation {generation}")),
    }
}

/// The generation and the id of the master key that wraps the secret of the shared realm.
fn wraps_shared_realm(kv: &dyn KvRead) -> Result<(u32, Bytes), DfsError> {
    let cluster = cluster_row(kv)?;
    let generation = keys::wrap_generation(&cluster.wrapped_shared_realm_secret).map_err(|error| {
        DfsError::new(ErrorCode::Internal, format!("the secret of the shared realm: {error}"))
    })?;
    let rotated = query::master_key(kv)?.filter(|row| row.generation == generation);
    Ok((generation, rotated.map_or(cluster.master_key_id, |row| row.key_id)))
}

impl Session {
    pub(crate) async fn get_master_key(
        &self,
        _: v1::GetMasterKeyRequest,
    ) -> Result<v1::MasterKeyInfo, DfsError> {
        let view = self.view().await?;
        self.operations.follow_master_key()?;
        let row = query::master_key(&view)?;
        let rotating = row.as_ref().is_some_and(|row| row.done_position == 0);
        let row = row.unwrap_or_default();
        let (generation, key_id) = self.parts().keyring.master();
        Ok(v1::MasterKeyInfo {
            generation,
            key_id: key_id.to_vec().into(),
            rotating,
            rewrapped: row.rewrapped,
            begun_unix_ms: row.begun_unix_ms,
            done_unix_ms: row.done_unix_ms,
            done_position: row.done_position,
            trouble: if rotating { self.operations.rotation_trouble().clone() } else { String::new() },
            deleted_keys_position: query::to_erase(&view)?.soon.0,
            members: self.members_message().await,
            position: view.position().0,
        })
    }

    /// Begins a rotation, if the source of every member has just given the new key, and the old one under its generation.
    /// Each of them may have to unwrap with the old one what it wraps with the new one.
    pub(crate) async fn rotate_master_key(
        &self,
        request: v1::RotateMasterKeyRequest,
    ) -> Result<v1::MasterKeyInfo, DfsError> {
        let (generation, key_id) = (request.generation, &request.key_id);
        let members = self.members_who_must_answer().await;
        let members =
            try_join_all(members.into_iter().map(|member| self.with_keys_of_source(member))).await?;
        let (old_generation, old_id) = wraps_shared_realm(&self.view().await?)?;
        for (generation, key_id) in [(generation, key_id), (old_generation, &old_id)] {
            if let Some(why) = members.iter().find_map(|member| lacks(member, generation, key_id)) {
                return Err(DfsError::new(ErrorCode::FailedPrecondition, why));
            }
        }
        let kind = Kind::RotateMasterKey(v1::RotateMasterKey { generation, key_id: key_id.clone() });
        self.propose(&request.mutation, kind).await?;
        tracing::info!(generation, "an operator began a rotation of the master key");
        self.get_master_key(v1::GetMasterKeyRequest {}).await
    }

    async fn with_keys_of_source(&self, member: v1::Member) -> Result<v1::Member, DfsError> {
        if member.keys.is_none() {
            return Ok(member);
        }
        let asked = self.operations.ask_member(&member.name, REREAD_KEYS, (), self.deadline);
        match timeout_at(self.deadline - RESPONSE_MARGIN, asked).await {
            Ok(Ok(keys)) => Ok(v1::Member { keys: Some(keys), ..member }),
            // An older release only tells what it has read last.
            Ok(Err(error)) if error.code == ErrorCode::Unimplemented => Ok(member),
            Ok(Err(error)) => Err(error),
            Err(_) => Err(DfsError::new(
                ErrorCode::FailedPrecondition,
                format!(
                    "member {} has not read its master keys in time: check the key's keeper, or raise timeout_seconds in \
                     dfsctl.toml if it is only slow",
                    member.name
                ),
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_another_member_has_is_taken_from_there() {
        let keys = |ids: &[u8]| v1::ServerKeys {
            masters: ids
                .iter()
                .map(|id| v1::MasterKeyId { generation: 1, key_id: vec![*id; 16].into() })
                .collect(),
            ..Default::default()
        };
        let lacking: [Bytes; 1] = [vec![1; 16].into()];
        let gone = |others: &[&[u8]]| nobody_has(&lacking, others.iter().map(|ids| keys(ids)));
        assert!(gone(&[&[2]]) && gone(&[&[2], &[3, 2]]));
        assert!(!gone(&[&[2], &[1, 2]]) && !gone(&[&[1]]));
        // A server that came back while the others were busy ended for good.
        assert!(gone(&[]), "it waits until somebody answers");
    }

    #[test]
    fn every_member_must_have_the_same_new_key() {
        let member = |masters: Option<&[(u32, u8)]>| v1::Member {
            name: "m2".into(),
            keys: masters.map(|masters| v1::ServerKeys {
                masters: masters
                    .iter()
                    .map(|(generation, id)| v1::MasterKeyId {
                        generation: *generation,
                        key_id: vec![*id; 16].into(),
                    })
                    .collect(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let why = |masters| lacks(&member(masters), 2, &[7; 16]).unwrap_or_default();
        assert_eq!(why(Some(&[(1, 1), (2, 7)])), "");
        assert!(why(Some(&[(1, 1)])).contains("lacks generation 2"));
        assert!(why(Some(&[(1, 1), (2, 8)])).contains("another key"));
        assert!(why(None).contains("does not answer"));
    }
}
