//! Names the writes that a member has applied since a fork, from its log. They are dropped if the other side is chosen.

use std::collections::BTreeMap;
use std::time::Duration;

use dfs_proto::v1;
use openraft::{EntryPayload, LogIdOptionExt};
use prost::Message;
use tokio::time::Instant;

use super::index_line::line_at;
use crate::api::HELLO_TIMEOUT;
use crate::members::rollback_guard::RollbackGuard;

/// The list travels in a Hello.
const MAX_LISTED_BYTES: usize = 64 << 10;
const SCAN_LIMIT: Duration = Duration::from_millis(HELLO_TIMEOUT.as_millis() as u64 / 2);

/// Whether a user asked for the command. The cluster's own have no request id.
pub fn is_write(command: &v1::Command) -> bool {
    !command.request_id.is_empty()
}

pub async fn writes_after(guard: &RollbackGuard, index: u64) -> v1::ForkWrites {
    let guard = guard.clone();
    let scanned = tokio::task::spawn_blocking(move || scan(&guard, index.saturating_add(1))).await;
    scanned.unwrap_or_else(|_| v1::ForkWrites { incomplete: true, ..Default::default() })
}

/// Whether the log has, or may have had, a write behind `index` that is later than the recovery which began at the index `start`.
/// That index tells its time (`index_line.rs`).
pub async fn has_write_since_recovery(guard: &RollbackGuard, index: u64, start: u64) -> bool {
    let log = guard.log.clone();
    let search = move || {
        let mut next = index.saturating_add(1);
        // The first command that is left stands for those that were purged.
        let mut is_after_purge = log.bounds().purged.next_index() > next;
        let mut is_later = false;
        loop {
            let Ok(entries) = log.read_from(next) else { return true };
            let Some(last) = entries.last() else { return false };
            next = last.log_id.index + 1;
            for entry in entries {
                let EntryPayload::Normal(data) = entry.payload else { continue };
                for command in v1::Entry::decode(data.bytes).unwrap_or_default().commands {
                    is_later |= line_at(command.unix_ms).is_some_and(|line| line > start);
                    if is_later && (is_after_purge || is_write(&command)) {
                        return true;
                    }
                    is_after_purge = false;
                }
            }
        }
    };
    tokio::task::spawn_blocking(search).await.unwrap_or(true)
}

fn scan(guard: &RollbackGuard, mut next: u64) -> v1::ForkWrites {
    let (progress, began) = (*guard.progress.borrow(), Instant::now());
    let (end, mut list) = (progress.changed.next_index(), WriteList::default());
    while next < end && began.elapsed() < SCAN_LIMIT {
        let entries = guard.log.read_from(next).unwrap_or_default();
        let Some((first, last)) = entries.first().zip(entries.last()) else { break };
        list.writes.incomplete |= first.log_id.index != next;
        next = last.log_id.index + 1;
        for entry in entries.into_iter().filter(|entry| entry.log_id.index < end) {
            let EntryPayload::Normal(data) = entry.payload else { continue };
            let commands = v1::Entry::decode(data.bytes).unwrap_or_default().commands;
            commands.into_iter().filter(is_write).for_each(|command| list.add(command));
        }
    }
    list.writes.incomplete |= next < end;
    v1::ForkWrites { changed_index: end.saturating_sub(1), ..list.writes }
}

#[derive(Default)]
struct WriteList {
    writes: v1::ForkWrites,
    /// The number of each file's write. An upload takes several commands, and the last one stands for all.
    files: BTreeMap<String, usize>,
    bytes: usize,
}

impl WriteList {
    fn add(&mut self, command: v1::Command) {
        let v1::Asked { operation, path, details, .. } = command.asked.unwrap_or_default();
        let new = self.writes.count as usize;
        let (number, resource) = match path.is_empty() {
            true => (new, details),
            false => (*self.files.entry(path.clone()).or_insert(new), path),
        };
        let write = v1::ForkWrite { unix_ms: command.unix_ms, operation, resource };
        if let Some(earlier) = self.writes.listed.get_mut(number) {
            *earlier = write;
        } else if number == new {
            self.writes.count += 1;
            self.bytes += write.encoded_len();
            if self.bytes <= MAX_LISTED_BYTES {
                self.writes.listed.push(write);
            }
        }
    }
}
