//! Tells an idle cluster from a busy one. The log grows in both, because cluster time is in it (`cluster_time.rs`).
//!
//! What a member knows of this is in its memory only. A start, an election and a snapshot count as changes.

use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::Position;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use crate::consensus::Consensus;
use crate::storage::state_store::Progress;
use crate::types::LogId;

/// A busy cluster wakes a [`ChangeWatch`] no more often than this.
const LEAST_PAUSE: Duration = Duration::from_millis(100);

/// What an entry does to the state, the least first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Effect {
    /// A leader proposes it because time passes.
    PassesTime,
    /// A change that needs no further backup.
    RecordsBackup,
    Edits,
}

pub(crate) fn effect(entry: &v1::Entry) -> Effect {
    let effects = entry.commands.iter().map(|command| match &command.kind {
        Some(Kind::Tick(tick)) if tick.link_uses.is_empty() => Effect::PassesTime,
        Some(Kind::RaiseEpochFloor(_) | Kind::ScrubState(_) | Kind::ForgetResults(_)) => Effect::PassesTime,
        Some(Kind::SetBackupLease(_) | Kind::RecordBackup(_)) => Effect::RecordsBackup,
        _ => Effect::Edits,
    });
    effects.max().unwrap_or(Effect::PassesTime)
}

fn end_of(entry: Option<LogId>) -> Position {
    entry.map_or(Position::ZERO, |id| Position::new(id.index, u16::MAX))
}

impl Consensus {
    /// After this position, only time has passed in what this member has applied.
    pub fn idle_since(&self) -> Position {
        end_of(self.inner.local.state.progress().borrow().changed)
    }

    /// A backup from this position on lacks no change.
    pub fn last_edit(&self) -> Position {
        end_of(self.inner.local.state.progress().borrow().edited)
    }

    pub fn watch_changes(&self) -> ChangeWatch {
        let progress = self.inner.local.state.progress();
        let seen = *progress.borrow();
        ChangeWatch { progress, seen }
    }
}

/// Paces a task that follows the state.
pub struct ChangeWatch {
    progress: watch::Receiver<Progress>,
    seen: Progress,
}

impl ChangeWatch {
    /// Returns soon after the state has changed since the last call, or after `limit`.
    pub async fn wait(&mut self, limit: Duration) {
        let (earliest, seen) = (Instant::now() + LEAST_PAUSE, self.seen.changed);
        // The caller reads the state whatever has ended the wait.
        drop(timeout(limit, self.progress.wait_for(|now| now.changed != seen)).await);
        if Instant::now() < earliest {
            sleep_until(earliest).await;
        }
        self.seen = *self.progress.borrow();
    }
}
