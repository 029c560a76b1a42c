//! What the mount does by itself for files that stay open, as a kernel's writeback would: it commits logs, and syncs the others
//! to the spool.

use std::time::{Duration, Instant};

use futures::StreamExt as _;

use super::FileSystem;
use super::commit::Patience;

const INTERVAL: Duration = Duration::from_secs(30);
/// Between two commits of an open log where each version stays, and counts for the quota.
const INTERVAL_WITH_VERSIONING: Duration = Duration::from_secs(600);
const FILES_AT_ONCE: usize = 8;

impl FileSystem {
    /// For each draft that has waited for the interval by `now`.
    pub async fn checkpoint(&self, now: Instant) {
        self.relocate_drafts();
        let due: Vec<_> = {
            let mut tree = self.tree();
            let due = tree.inodes.dirty.iter_mut().filter_map(|(number, backlog)| {
                let begun = backlog.begun?;
                let is_due = now.saturating_duration_since(backlog.checkpointed.unwrap_or(begun)) >= INTERVAL;
                is_due.then(|| {
                    backlog.checkpointed = Some(now);
                    (*number, now.saturating_duration_since(begun))
                })
            });
            due.collect()
        };
        futures::stream::iter(due)
            .for_each_concurrent(FILES_AT_ONCE, |(number, age)| self.checkpoint_file(number, age))
            .await;
    }

    async fn checkpoint_file(&self, number: u64, age: Duration) {
        let _claim = self.claim(number).await;
        let Ok(mut state) = self.state(number).await else { return };
        // A closed draft is synced, and has its retry.
        let Some(draft) = state.draft.as_ref().filter(|draft| !draft.journal.is_closed()) else { return };
        let is_log = !state.is_unfinished() && !draft.journal.extents.is_empty();
        if is_log && (!state.is_versioned || age >= INTERVAL_WITH_VERSIONING) {
            // A failure is in the backlog.
            let _ = self.commit(number, &mut state, Patience::Background).await;
        } else if let Err(error) = draft.sync() {
            tracing::warn!(key = ?draft.journal.key, %error, "cannot sync the spool");
        }
    }
}
