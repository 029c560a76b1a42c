//! Which writes the group still owes. Only the ledger looks into disks; the operator does not.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::{Clock as _, DfsError, Position, SystemClock};
use metadata_core::kv::{KvRead as _, Space};
use openraft::{EntryPayload, LogIdOptionExt as _};
use prost::Message as _;
use tokio::time::Instant;

use super::plan::Name;
use crate::Consensus;

/// Serial numbers of writes.
pub(super) type Writes = BTreeSet<u64>;

/// Shared by the writers of all members.
#[derive(Default)]
pub(super) struct Clients {
    pub(super) paused: AtomicBool,
    last_serial: AtomicU64,
    acknowledged: Mutex<Writes>,
}

impl Clients {
    /// The serial number is the write's row in the state.
    pub(super) async fn write(&self, member: &Consensus) -> Result<Position, DfsError> {
        let serial = self.last_serial.fetch_add(1, Ordering::Relaxed) + 1;
        let id = Bytes::copy_from_slice(&serial.to_be_bytes());
        // A plain tick would count as time that passes, and not as a change (`idle.rs`).
        let tick = v1::Tick { millis: 1, link_uses: vec![Default::default()], ..Default::default() };
        let kind = Some(v1::command::Kind::Tick(tick));
        let command = v1::Command {
            kind,
            request_id: id.clone(),
            principal_id: id,
            unix_ms: SystemClock::new().unix_millis(),
            ..Default::default()
        };
        let result = member.propose(command, Instant::now() + Duration::from_secs(2)).await?;
        self.acknowledged.lock().unwrap().insert(serial);
        Ok(Position(result.position))
    }

    pub(super) fn acknowledged(&self) -> Writes {
        self.acknowledged.lock().unwrap().clone()
    }
}

/// The writes on one disk.
#[derive(Clone, Default)]
pub(super) struct Contents {
    pub(super) applied: Writes,
    /// Also those that only its log has. It cannot tell them from writes that were never committed.
    stored: Writes,
    /// Its next start sets all of it aside.
    is_given_up: bool,
}

impl Contents {
    pub(super) fn of(member: &Consensus) -> Self {
        let local = &member.inner.local;
        let next = local.state.progress().borrow().applied.next_index();
        let applied = applied_writes(member, Position(u64::MAX - 1));
        let mut stored = applied.clone();
        for entry in local.log.read_from(next).unwrap() {
            if let EntryPayload::Normal(data) = entry.payload {
                let commands = v1::Entry::decode(data.bytes).unwrap().commands;
                stored.extend(commands.iter().filter_map(|command| serial_of(&command.principal_id)));
            }
        }
        Self { applied, stored, is_given_up: member.has_given_up() }
    }
}

pub(super) fn applied_writes(member: &Consensus, upto: Position) -> Writes {
    let view = member.inner.local.state.view().unwrap();
    let rows = view.scan(Space::Inline, &[0], &(upto.0 + 1).to_be_bytes(), 1 << 16).unwrap();
    rows.iter().filter_map(|(_, row)| serial_of(row)).collect()
}

fn serial_of(id: &[u8]) -> Option<u64> {
    id.try_into().ok().map(u64::from_be_bytes)
}

#[derive(Default)]
pub(super) struct Ledger {
    pub(super) clients: Arc<Clients>,
    pub(super) disks: BTreeMap<Name, Contents>,
    /// A fault took the last disk that had applied them.
    destroyed: Writes,
    agreed: Writes,
}

impl Ledger {
    /// These members get other disks. Returns the writes that end with the old ones.
    pub(super) fn replace_disks(&mut self, new: Vec<(Name, Contents)>) -> Writes {
        let old = new.into_iter().filter_map(|(name, contents)| self.disks.insert(name, contents));
        let mut gone: Writes = old.flat_map(|contents| contents.stored).collect();
        gone.retain(|write| {
            self.disks.values().all(|disk| disk.is_given_up || !disk.applied.contains(write))
        });
        self.destroyed.extend(&gone);
        gone
    }

    /// The operator keeps one member's side of a fork, and was `told` what that drops of another's. A count that is too low
    /// is no consent.
    pub(super) fn agree(&mut self, told: &v1::ForkWrites, dropped: &str, kept: &str) {
        let really =
            &(&self.disks[dropped].stored - &self.disks[kept].applied) & &self.clients.acknowledged();
        if told.incomplete || (&really & &self.disks[dropped].applied).len() as u64 <= told.count {
            self.agreed.extend(really);
        }
    }

    pub(super) fn owed(&self) -> Writes {
        &(&self.clients.acknowledged() - &self.destroyed) - &self.agreed
    }

    pub(super) fn summary(&self) -> String {
        let all = self.clients.acknowledged();
        let (destroyed, agreed) = ((&all & &self.destroyed).len(), (&all & &self.agreed).len());
        format!("{} writes, {destroyed} destroyed with their disks, {agreed} dropped with consent", all.len())
    }
}

/// As in `[1-7 9-9]`.
pub(super) fn ranges(writes: &Writes) -> String {
    let all: Vec<u64> = writes.iter().copied().collect();
    let runs = all.chunk_by(|a, b| a + 1 == *b).map(|run| format!("{}-{}", run[0], run[run.len() - 1]));
    format!("[{}]", runs.collect::<Vec<_>>().join(" "))
}
