//! What a one-way sync does about a cluster that went back in time ([`crate::history`]).
//!
//! `--watch` drops the entry of a file that the cluster has lost, and uploads it. A download cannot, and `--delete` removes a file
//! that has no entry. So the entry becomes [`BaselineEntry::UNMATCHED`]: the file counts as edited, also in later runs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use dfs_client::ErrorCode;
use dfs_client::conflict::CONFLICT_MARK;
use dfs_client::v1::{HistoryMark, ListChangesResponse};
use dfs_types::ids::hex;
use tool_kit::batch::files;
use tool_kit::{CliError, Reporter, format};

use crate::baseline::{Baseline, BaselineEntry, Checkpoint, FolderId};
use crate::history::{UNPROVEN, cause, is_gap, is_suspected};
use crate::plan::{Direction, Pair, Plan, RemoteFile, Step};
use crate::sides::FolderScan;
use crate::transfer::Transfers;

pub(crate) enum ClusterHistory {
    /// Every entry holds at this point. None: the cluster has no feed for this user.
    At(Option<Box<ListChangesResponse>>),
    /// The cluster suspects a rollback, so only new files may be fetched.
    Suspected(CliError),
}

impl Transfers<'_> {
    /// Call it after the listing, and before anything is planned. `watch_file`: the baseline of `--watch` for the same two
    /// directories.
    pub async fn guard_last_copies(
        &self,
        folder: &FolderScan,
        (listed, markers): (&BTreeMap<String, RemoteFile>, &BTreeMap<String, u64>),
        watch_file: Option<PathBuf>,
        reporter: &Arc<dyn Reporter>,
    ) -> Result<ClusterHistory, CliError> {
        let unsynced = || folder.files.keys().filter(|key| self.baseline.get(key).is_none());
        let mut why = None;
        let (now, mut lost) = match self.position(self.baseline).await {
            Ok(Some((now, mark))) => {
                let lost = self.lost_since((self.baseline, mark), &now, |_| true).await?;
                (Some(now), lost)
            }
            Ok(None) => (None, BTreeSet::new()),
            Err(error) if is_suspected(&error) && self.direction == Direction::Download => {
                return Ok(ClusterHistory::Suspected(error));
            }
            Err(gap) if is_gap(&gap) => {
                why = cause(&gap);
                let now = Some(self.read_feed(None, None).await?);
                let mut lost = self.outdated(|key| listed.get(key).copied()).await?;
                // Another command may have stored these.
                lost.extend(unsynced().filter(|key| !key.contains(CONFLICT_MARK)).cloned());
                self.baseline.forget_markers(|key, version| markers.get(key) != Some(&version));
                (now, lost)
            }
            Err(error) => return Err(error),
        };
        let watched = Baseline::load(watch_file, self.local, Arc::clone(reporter), true, true);
        if watched.checkpoint().is_some() {
            let only_watched = |key: &str| folder.files.contains_key(key) && self.baseline.get(key).is_none();
            match self.position(&watched).await {
                Ok(Some((now, mark))) => {
                    lost.extend(self.lost_since((&watched, mark), &now, only_watched).await?)
                }
                Err(gap) if is_gap(&gap) => {
                    lost.extend(unsynced().filter(|key| watched.get(key).is_some()).cloned())
                }
                checked => _ = checked?,
            }
        }
        lost.iter().for_each(|key| self.baseline.set(key, Some(BaselineEntry::UNMATCHED)));
        let count = folder.files.keys().filter(|key| lost.contains(*key)).count();
        if count > 0 || why.is_some() {
            reporter.warning(&format::printable(&self.warning(why.unwrap_or(UNPROVEN), count)));
        }
        Ok(ClusterHistory::At(now.map(Box::new)))
    }

    /// After the transfers, so that the next run need not prove their entries.
    ///
    /// # Errors
    /// If the cluster went back in time meanwhile.
    pub async fn vouch_for_transfers(&self) -> Result<(), CliError> {
        if self.dry_run || self.baseline.mark().is_none() || self.baseline.unvouched().is_empty() {
            return Ok(());
        }
        let went_back = |why: &str| {
            CliError::failed(format!("{why} during the sync")).with_hint("run the same command again")
        };
        let (now, mark) = match self.position(self.baseline).await {
            Ok(Some(now)) => now,
            Err(error) if is_suspected(&error) => return Err(error),
            Err(gap) if is_gap(&gap) => return Err(went_back(cause(&gap).unwrap_or(UNPROVEN))),
            // The next run proves them.
            Ok(None) | Err(_) => return Ok(()),
        };
        match self.lost_since((self.baseline, mark), &now, |_| true).await {
            Ok(lost) if lost.is_empty() => self.set_checkpoint(&now),
            Ok(_) => return Err(went_back(UNPROVEN)),
            Err(_) => {}
        }
        Ok(())
    }

    /// The destinations of the files that may be last copies.
    pub fn unmatched(&self, pairs: &BTreeMap<String, Pair>) -> BTreeSet<String> {
        let keys = pairs.keys().filter(|key| self.baseline.get(key) == Some(BaselineEntry::UNMATCHED));
        keys.map(|key| self.destination(key)).collect()
    }

    /// None: the cluster has no feed, or none for this user. Without a cursor, it does not matter how much the feed has trimmed.
    async fn position(
        &self,
        baseline: &Baseline,
    ) -> Result<Option<(ListChangesResponse, Option<HistoryMark>)>, CliError> {
        use ErrorCode::{FailedPrecondition, PermissionDenied, Unimplemented};
        match self.read_feed_of(baseline, None).await {
            Ok(read) => Ok(Some(read)),
            // As for a write: to run it again does not help.
            Err(mut error) if error.reason() == "rollback_suspected" => {
                error.code = FailedPrecondition;
                Err(error.into())
            }
            Err(error) if matches!(error.code, FailedPrecondition | PermissionDenied | Unimplemented) => {
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }

    pub fn set_checkpoint(&self, now: &ListChangesResponse) {
        if let Some(mark) = now.history {
            let (bucket_id, history) = (hex(&now.bucket_id), Some(mark.to_string()));
            self.baseline.set_checkpoint(Checkpoint {
                folder: FolderId::NONE,
                bucket_id,
                cursor: now.cursor,
                history,
            });
        }
    }

    fn warning(&self, why: &str, count: usize) -> String {
        let outcome = match self.direction {
            _ if count == 0 => return format!("{why} since the last sync"),
            Direction::Download => {
                "None is deleted, and one that differs from the cluster's is kept as a conflict copy. A sync in the other \
                 direction, without --delete, stores them again"
            }
            Direction::Upload => {
                "They are stored again, and what the cluster has in their place is kept as a conflict copy"
            }
        };
        let (count, local) = (files(count as u64), self.local.display());
        format!("{why} since the last sync, and may lack the content of {count} in {local}. {outcome}")
    }
}

/// While a rollback is suspected, the older state must not replace anything. But what was written since the rollback must be
/// downloaded before a recovery drops it.
pub(crate) fn allow_only_new_files(
    plan: &Plan,
    suspicion: CliError,
    reporter: &dyn Reporter,
) -> Result<(), CliError> {
    let mut tasks = plan.deletes.iter().chain(&plan.updates);
    if tasks.any(|task| task.pair.local.is_some() && task.step != Step::Keep) {
        return Err(suspicion.with_hint(
            "nothing was changed, because DST may have the last copies. To fetch what the cluster has now, sync into a new directory",
        ));
    }
    reporter.warning("the cluster's metadata went back in time, so these may not be the newest files: see `dfsctl cluster check`");
    Ok(())
}
