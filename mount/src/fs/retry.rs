//! Drafts that outlive their close: those whose commit failed, and those that an earlier mount has left.

use std::time::{Duration, Instant};

use dfs_client::DfsError;
use dfs_types::Backoff;
use futures::StreamExt as _;
use metrics::gauge;

use super::commit::Patience;
use super::{FileState, FileSystem, Tree};
use crate::attr::{Attr, Kind};
use crate::draft::Draft;
use crate::error::{is_transient, of_spool};
use crate::inodes::Backlog;
use crate::spool::PendingFile;
use crate::store::{Object, StoreResult};
use crate::telemetry::FAILED_FILES;

const RETRY_BACKOFF: Backoff = Backoff::from_millis(2_000, 60_000);
const COMMITS_AT_ONCE: usize = 8;
const DRAIN_PAUSE: Duration = Duration::from_millis(500);

impl FileSystem {
    /// Takes over the drafts of an earlier mount, oldest first. One that was still being written is saved as a fragment, so that
    /// half a file never replaces a whole one.
    pub async fn adopt(&self, mut drafts: Vec<Draft>) -> StoreResult<()> {
        self.adopt_databases(&mut drafts).await?;
        self.adopt_leases();
        for mut draft in drafts {
            let is_taken = self.tree().inodes.at(&draft.journal.key).is_some();
            if is_taken || !draft.is_whole() {
                let key = draft.journal.key.clone();
                let copy = if draft.is_whole() { self.beside(&key) } else { self.fragment_key(&key) };
                let labels = self.labels_beside(&draft.journal).await;
                draft.relabel(labels).and_then(|()| draft.divert(&copy)).map_err(of_spool)?;
                tracing::warn!(
                    ?key,
                    ?copy,
                    "an earlier mount did not finish this file: it is saved as a conflict copy"
                );
            }
            let journal = &draft.journal;
            let shown = Object { size: journal.size, labels: journal.labels.clone(), ..Object::default() };
            let attr = Attr { kind: Kind::File, ..Attr::of_file(&shown, &self.options) };
            let attr = Attr { ctime_ns: attr.mtime_ns, ..attr };
            let base = journal.base.as_ref().filter(|base| base.version == journal.if_version);
            let number =
                self.tree().inodes.insert(&journal.key, attr, base.map_or(0, |base| base.serial), None, 0);
            if let Ok(inode) = self.tree().inodes.get(number) {
                (inode.version, inode.file_id) =
                    (journal.if_version, base.map(|base| base.file_id.clone()).unwrap_or_default());
            }
            let backlog = Backlog {
                spool_bytes: draft.cost,
                lease: journal.lease,
                retry_at: Some(Instant::now()),
                ..Backlog::default()
            };
            self.tree().inodes.dirty.insert(number, backlog);
            if let Ok(mut state) = self.state(number).await {
                (state.draft, state.is_due, state.is_in_doubt) = (Some(draft), true, true);
            }
        }
        Ok(())
    }

    /// Tries the commits again whose backoff has passed. A draft that is being written again waits for its close.
    /// Also ends the share links that an outage has left, and sends the attributes that no rename has taken along.
    pub async fn retry_due(&self) {
        self.retry_links().await;
        let now = Instant::now();
        self.send_due_attributes(now).await;
        self.commit_where(|backlog| backlog.retry_at.is_some_and(|at| at <= now), false).await;
    }

    /// Commits all drafts, unfinished ones as fragments, and ends the lease. Returns those that are left after `patience`, synced.
    pub async fn drain(&self, patience: Duration) -> Vec<PendingFile> {
        let start = Instant::now();
        self.drain_attributes(patience / 2).await;
        let commits = async {
            self.drain_databases().await;
            loop {
                self.commit_where(|_| true, true).await;
                if self.pending().is_empty() || start.elapsed() + DRAIN_PAUSE >= patience {
                    break;
                }
                tokio::time::sleep(DRAIN_PAUSE).await;
            }
        };
        // An abandoned commit fails, which syncs its draft.
        let mut commits = std::pin::pin!(commits);
        let mut wait = patience.saturating_sub(start.elapsed());
        while tokio::time::timeout(wait, &mut commits).await.is_err() {
            self.abandon.notify_waiters();
            wait = Duration::from_millis(10);
        }
        self.end_lease().await;
        self.pending()
    }

    pub fn pending(&self) -> Vec<PendingFile> {
        let mut tree = self.tree();
        let errors: Vec<_> =
            tree.inodes.dirty.iter().map(|(number, backlog)| (*number, backlog.error.clone())).collect();
        let pending = errors.into_iter().filter_map(|(number, error)| {
            let inode = tree.inodes.get(number).ok()?;
            Some(PendingFile {
                key: format!("{}{}", self.key_prefix, inode.path),
                bytes: inode.attr.size,
                error,
            })
        });
        pending.collect()
    }

    /// After a commit that failed.
    pub(super) fn postpone(&self, number: u64, state: &mut FileState, error: &DfsError) {
        let Some(draft) = &mut state.draft else { return };
        state.is_in_doubt |= is_transient(error);
        if let Err(error) = draft.park(&error.message) {
            tracing::error!(key = ?draft.journal.key, %error, "cannot sync the spool");
        }
        let mut tree = self.tree();
        let backlog = tree.inodes.dirty.entry(number).or_default();
        if backlog.error.replace(error.message.clone()).is_none() {
            tracing::error!(
                key = ?draft.journal.key, code = %error.code, error = ?error.message,
                "a commit failed: the file stays in the spool and is retried"
            );
        }
        backlog.retry_at = Some(Instant::now() + RETRY_BACKOFF.delay(backlog.failures));
        backlog.failures = backlog.failures.saturating_add(1);
        count_failed(&tree);
    }

    /// The inode has nothing to commit any more.
    pub(super) fn settle(&self, number: u64) {
        let mut tree = self.tree();
        if tree.inodes.dirty.remove(&number).is_some_and(|backlog| backlog.error.is_some()) {
            count_failed(&tree);
        }
        tree.inodes.forget(number, 0);
    }

    async fn commit_where(&self, is_wanted: impl Fn(&Backlog) -> bool, also_unclosed: bool) {
        let numbers: Vec<u64> = {
            let tree = self.tree();
            tree.inodes
                .dirty
                .iter()
                .filter(|(_, backlog)| is_wanted(backlog))
                .map(|(number, _)| *number)
                .collect()
        };
        futures::stream::iter(numbers)
            .for_each_concurrent(COMMITS_AT_ONCE, |number| self.commit_alone(number, also_unclosed))
            .await;
    }

    async fn commit_alone(&self, number: u64, also_unclosed: bool) {
        let _claim = self.claim(number).await;
        let Ok(mut state) = self.state(number).await else { return };
        let is_closed = state.draft.as_ref().is_some_and(|draft| draft.journal.is_closed());
        if also_unclosed
            && state.is_unsafe_to_commit()
            && let Err(error) = self.set_aside(number, &mut state).await
        {
            return self.postpone(number, &mut state, &error);
        }
        if also_unclosed || is_closed || state.writers.is_empty() {
            // A failure is in the backlog.
            let _ = self.commit(number, &mut state, Patience::Background).await;
        }
    }
}

fn count_failed(tree: &Tree) {
    gauge!(FAILED_FILES)
        .set(tree.inodes.dirty.values().filter(|backlog| backlog.error.is_some()).count() as f64);
}
