//! The file `revocations`: commands that take access away, given while a rollback kept the log from taking writes
//! (`recovery/revocations.rs`).
//!
//! The file belongs to no raft id, so it outlives a new group and the loss of this member's state. It is replaced as a whole, before
//! anybody hears of the change. Members merge their lists in any order and reach the same one.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use dfs_proto::v1;
use dfs_types::ErrorCode;
use metadata_core::apply::dry_run;
use metadata_core::kv::{KvError, Overlay, Space};
use metadata_core::rows::meta::{Clock, Field};
use metadata_core::rows::{Kind, key_bytes};
use prost::Message;

use super::files;
use crate::kv::StateView;

const FILE: &str = "revocations";
/// Revocations that the log has. Their ids stay, or a member that was away would bring them back.
const MAX_LOGGED: usize = 2048;

pub struct HeldRevocations {
    dir: PathBuf,
    list: Mutex<Arc<v1::HeldRevocations>>,
    writing: Mutex<()>,
    /// Locked from the check of a new revocation until it is stored, because each may take away the right to the next.
    pub admission: tokio::sync::Mutex<()>,
}

impl HeldRevocations {
    /// An unreadable file stops no member, because the others have its content.
    pub fn open(dir: &Path) -> Self {
        let read = std::fs::read(dir.join(FILE));
        let list = read.and_then(|bytes| v1::HeldRevocations::decode(&bytes[..]).map_err(io::Error::other));
        let list = list.unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::error!(%error, "cannot read the revocations from a rollback: the other members are asked");
            }
            v1::HeldRevocations::default()
        });
        let (writing, admission) = Default::default();
        Self { dir: dir.to_owned(), list: Mutex::new(Arc::new(list)), writing, admission }
    }

    pub fn list(&self) -> Arc<v1::HeldRevocations> {
        Arc::clone(&self.list.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Equal lists have the same, and an empty one has 0.
    pub fn digest(&self) -> u64 {
        let list = self.list();
        if list.revocations.is_empty() { 0 } else { short_hash(&list.encode_to_vec()) }
    }

    /// Blocks.
    pub(super) fn merge(&self, other: v1::HeldRevocations) -> io::Result<()> {
        let _turn = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let own = self.list();
        let merged = merged(&own, other);
        if merged == *own {
            return Ok(());
        }
        files::replace(&self.dir, FILE, &merged.encode_to_vec())?;
        *self.list.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(merged);
        Ok(())
    }

    /// The view as it will be when the log has these commands. One that this state refuses changes nothing, as in the log.
    pub(super) fn mask(&self, view: StateView) -> Result<StateView, KvError> {
        let list = self.list();
        if list.revocations.iter().all(|held| held.command.is_none()) {
            return Ok(view);
        }
        let (mut masked, clock) = (Overlay::new(&view), key_bytes::<Clock>(&Field));
        // Without a clock nothing has expired, so a command stays in force when the credential of its caller runs out.
        masked.delete(Space::State, clock.clone());
        for command in list.revocations.iter().filter_map(|held| held.command.clone()) {
            match dry_run(&masked, view.position(), command).map(Overlay::into_writes) {
                Ok(writes) => masked.absorb(writes),
                Err(error) if error.code == ErrorCode::Io => return Err(KvError::new(error.message, false)),
                Err(_) => {}
            }
        }
        let mut writes = masked.into_writes();
        writes.map.remove(&(Space::State, clock));
        // Garbage collection would try without end to work off a queue that the state does not have.
        writes.map.retain(|(space, key), _| *space != Space::State || Kind::of(key) != Some(Kind::Dropping));
        Ok(view.masked_by(writes))
    }
}

pub fn short_hash(bytes: &[u8]) -> u64 {
    let mut first = [0; 8];
    first.copy_from_slice(&blake3::hash(bytes).as_bytes()[..8]);
    u64::from_be_bytes(first)
}

fn merged(own: &v1::HeldRevocations, other: v1::HeldRevocations) -> v1::HeldRevocations {
    let mut all: Vec<_> = own.revocations.iter().cloned().chain(other.revocations).collect();
    all.sort_by_key(|held| (held.logged_at, held.sequence));
    let by_id: BTreeMap<_, _> = all.into_iter().map(|held| (held.id, held)).collect();
    let (mut revocations, mut logged): (Vec<_>, Vec<_>) =
        by_id.into_values().partition(|held| held.logged_at == 0);
    logged.sort_by_key(|held| held.logged_at);
    revocations.extend(logged.drain(logged.len().saturating_sub(MAX_LOGGED)..));
    revocations.sort_by_key(|held| (held.sequence, held.id));
    v1::HeldRevocations { revocations }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(entries: &[(u64, u64)]) -> v1::HeldRevocations {
        let held = |&(id, logged_at): &(u64, u64)| v1::HeldRevocation {
            id,
            sequence: id,
            command: (logged_at == 0).then(v1::Command::default),
            logged_at,
        };
        v1::HeldRevocations { revocations: entries.iter().map(held).collect() }
    }

    #[test]
    fn a_member_that_was_away_brings_back_nothing_that_the_log_has() {
        let (present, away) = (list(&[(1, 70), (3, 0)]), list(&[(1, 0), (2, 0)]));
        let expected = list(&[(1, 70), (2, 0), (3, 0)]);
        assert_eq!(merged(&present, away.clone()), expected);
        assert_eq!(merged(&away, present), expected);
    }

    #[test]
    fn only_what_the_log_has_is_forgotten() {
        let logged: Vec<_> = (2..MAX_LOGGED as u64 + 3).map(|id| (id, id)).collect();
        let kept = merged(&list(&[(1, 0)]), list(&logged)).revocations;
        assert_eq!((kept.len(), kept[0].id, kept[1].id), (MAX_LOGGED + 1, 1, 3));
    }
}
