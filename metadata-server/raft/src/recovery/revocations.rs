//! Takes access away while a rollback keeps the log from taking writes.
//!
//! An entry in that log would be lost with its side of the fork. So the leader holds the command outside of the log, on the disks of a
//! majority (`storage/held_revocations.rs`). Each Hello passes it on, also across a fork. Every view of a member's state shows its
//! effect, so all checks of access follow it. The first leader that takes writes again proposes it.
//!
//! The command stays that of its caller, and each state decides on it by its own users and keys. Otherwise a key that only the
//! rollback has revived could lock the administrators out of the newer state.

use std::sync::Arc;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{DfsError, ErrorCode, Position, Step};
use futures::future::join_all;
use metadata_core::apply::ENTRY_FORMAT;
use prost::Message;
use tokio::time::{Instant, timeout_at};

use crate::consensus::Consensus;
use crate::members::elections::is_majority;
use crate::network::hello::Greeter;
use crate::storage::held_revocations::short_hash;

/// About 600 commands. The list travels in a Hello, and is tried out again after each entry.
const MAX_COST: usize = 128 << 10;
/// For one user who is no administrator. Such users also leave half of [`MAX_COST`] to administrators.
const MAX_COST_OF_USER: usize = MAX_COST / 8;
const COST_OF_PUBLICATION: usize = 32;

/// Its bytes, and more if it changes many rows.
fn cost(command: &v1::Command) -> usize {
    let publications = match &command.kind {
        Some(Kind::Unpublish(ended)) => ended.publications.len() + ended.waiting.len(),
        _ => 0,
    };
    command.encoded_len() + publications * COST_OF_PUBLICATION
}

fn ensure_room(list: &v1::HeldRevocations, new: &v1::Command, by_admin: bool) -> Result<(), DfsError> {
    let all = || list.revocations.iter().filter_map(|held| held.command.as_ref()).chain([new]);
    let total: usize = all().map(cost).sum();
    let own: usize = all().filter(|command| command.principal_id == new.principal_id).map(cost).sum();
    // The last eighth is for what the error advises.
    let is_sweeping = matches!(new.kind, Some(Kind::SetPrincipal(_) | Kind::ForbidStrangers(_)));
    let has_room = match by_admin {
        true => total <= if is_sweeping { MAX_COST } else { MAX_COST / 8 * 7 },
        false => total <= MAX_COST / 2 && own <= MAX_COST_OF_USER,
    };
    if has_room {
        return Ok(());
    }
    let why = format!("too many revocations wait for the end of the rollback ({} so far)", all().count() - 1);
    Err(DfsError::new(ErrorCode::LimitExceeded, why).with_remedy(
        ": an administrator can end more at once with `dfsctl user disable USER` or `dfsctl cluster public-access forbid`, and \
         `dfsctl cluster check` shows how to end the rollback",
        [Step::new("check_cluster", &[])],
    ))
}

impl Greeter {
    /// Only for the response of a member.
    pub async fn adopt_revocations(&self, hello: &v1::HelloResponse) {
        let Some(theirs) = hello.revocations.clone() else { return };
        if let Err(error) = self.store_revocations(theirs).await {
            tracing::error!(member = hello.name, %error, "cannot take over the revocations of a member");
        }
    }

    pub async fn store_revocations(&self, list: v1::HeldRevocations) -> Result<(), DfsError> {
        // The store holds the lock of the directory.
        let state = Arc::clone(&self.keys.state);
        let stored = tokio::task::spawn_blocking(move || state.merge_revocations(list)).await;
        stored.unwrap_or_else(|panic| Err(std::io::Error::other(panic))).map_err(|error| {
            DfsError::new(ErrorCode::Io, format!("{} cannot store revocations: {error}", self.name))
        })
    }
}

impl Consensus {
    /// Leader only. `command` must do nothing but take access away. Its result has the position 0, because no log has it.
    ///
    /// # Errors
    /// The command's own; `limit_exceeded`; `unknown_outcome` if it is in force, but no majority has confirmed that it has it.
    pub async fn hold_revocation(
        &self,
        command: v1::Command,
        by_admin: bool,
        deadline: Instant,
    ) -> Result<v1::CommandResult, DfsError> {
        let (local, held) = (&self.inner.local, &self.inner.local.state.revocations);
        local.state.machine().validate(&command)?;
        self.read(deadline).await?;
        // A retry has the same id.
        let request = v1::Command {
            principal_id: command.principal_id.clone(),
            request_id: command.request_id.clone(),
            kind: command.kind.clone(),
            ..Default::default()
        };
        let id = short_hash(&request.encode_to_vec());
        let admission = timeout_at(deadline, held.admission.lock()).await;
        let admission =
            admission.map_err(|_| DfsError::new(ErrorCode::Timeout, "other revocations came first"))?;
        let list = held.list();
        let mut result = v1::CommandResult { count: 1, replayed: true, ..Default::default() };
        if list.revocations.iter().all(|known| known.id != id) {
            result = self.try_revocation(&command)?;
            ensure_room(&list, &command, by_admin)?;
            let sequence = list.revocations.last().map_or(0, |last| last.sequence.saturating_add(1));
            let new = v1::HeldRevocation { id, sequence, command: Some(command), logged_at: 0 };
            local.greeter.store_revocations(v1::HeldRevocations { revocations: vec![new] }).await?;
        }
        drop(admission);
        if !self.spread_revocations(id).await {
            let why = format!(
                "the revocation is in force on {}, but most metadata servers have not confirmed that they have it: they take it over \
                 within seconds, unless they are down or of an older release",
                local.name
            );
            return Err(DfsError::new(ErrorCode::UnknownOutcome, why));
        }
        Ok(v1::CommandResult { position: 0, ..result })
    }

    /// What the command would answer, after those that are held already.
    fn try_revocation(&self, command: &v1::Command) -> Result<v1::CommandResult, DfsError> {
        let (view, machine) = (self.local_view()?, self.inner.local.state.machine());
        let command = v1::Command { request_id: Default::default(), ..command.clone() };
        let entry = v1::Entry { format: ENTRY_FORMAT, commands: vec![command] };
        let applied = machine.apply(&view, view.position().log_index() + 1, &entry);
        let result =
            applied.map_err(|why| DfsError::new(ErrorCode::Io, why))?.results.pop().unwrap_or_default();
        match result.error {
            Some(error) => Err(error.into()),
            None => Ok(result),
        }
    }

    /// Gives the list to all members. Returns whether a majority has stored the revocation with this id.
    async fn spread_revocations(&self, id: u64) -> bool {
        let local = &self.inner.local;
        let (metrics, list) = (local.raft.metrics().borrow().clone(), &local.state.revocations.list());
        let told = metrics.membership_config.nodes().map(|(raft_id, node)| async move {
            if *raft_id == local.raft_id {
                return Some(*raft_id);
            }
            let theirs = local.greeter.tell_revocations(&node.name, &node.address, list).await?;
            theirs.revocations.iter().any(|held| held.id == id).then_some(*raft_id)
        });
        is_majority(&metrics, &Vec::from_iter(join_all(told).await.into_iter().flatten()))
    }

    /// The id and the command of the first revocation that no log has yet.
    pub fn next_held_revocation(&self) -> Option<(u64, v1::Command)> {
        let list = self.inner.local.state.revocations.list();
        list.revocations.iter().find_map(|held| Some((held.id, held.command.clone()?)))
    }

    /// The log has decided on this revocation, at `position` or before. The other members hear of that with their next Hello.
    pub async fn release_revocation(&self, id: u64, position: Position) -> Result<(), DfsError> {
        let logged = v1::HeldRevocation { id, sequence: 0, command: None, logged_at: position.0.max(1) };
        self.inner.local.greeter.store_revocations(v1::HeldRevocations { revocations: vec![logged] }).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_user_takes_the_room_of_others_and_the_advice_of_the_error_works() {
        let command = |user: u8, kind| v1::Command {
            principal_id: vec![user; 16].into(),
            kind: Some(kind),
            ..Default::default()
        };
        let mut list = v1::HeldRevocations::default();
        let mut fill = |user, by_admin| {
            let new =
                command(user, Kind::Unpublish(v1::Unpublish { publications: vec![7], waiting: vec![] }));
            let before = list.revocations.len();
            while ensure_room(&list, &new, by_admin).is_ok() {
                list.revocations
                    .push(v1::HeldRevocation { command: Some(new.clone()), ..Default::default() });
            }
            list.revocations.len() - before
        };
        assert_eq!(fill(1, false), fill(2, false));
        assert_eq!((3..9).map(|user| fill(user, false)).min(), Some(0));
        assert!(fill(9, true) > 0);
        ensure_room(&list, &command(9, Kind::SetPrincipal(Default::default())), true).unwrap();
    }
}
