//! Whether the two sides are still those of which the baseline speaks. If not, the sync stops, or entries are dropped.
//!
//! The stored cursor and its history only prove that the bucket has lost nothing, and are checked between reading and deleting. An
//! expired one cannot be told from a recovery. The guard against deleting over half begins at 3 files, or deleting a folder's
//! only file would stop the sync.

use std::sync::Arc;

use dfs_client::{Client, Watcher};
use dfs_types::ids::hex;
use dfs_types::{DfsError, ErrorCode};
use tool_kit::address::Address;
use tool_kit::batch::files;
use tool_kit::not_found::of_bucket;
use tool_kit::{CliError, Reporter};

use super::folder::WatchedFolder;
use super::{SyncSession, refusal};
use crate::baseline::{Baseline, Checkpoint, Entries, file_for, watch_file};
use crate::history::{UNPROVEN, cause, is_gap};
use crate::sides::RemoteTree;
use crate::transfer::Transfers;
use crate::{is_excluded, list, mounts};

/// Blocks.
pub(super) fn load_baseline(
    client: &Client,
    folder: &WatchedFolder,
    remote: &Address,
    reporter: &Arc<dyn Reporter>,
) -> Result<Baseline, CliError> {
    let file = file_for(client, &folder.path, remote).map(|file| watch_file(&file));
    let file =
        file.ok_or_else(|| CliError::usage("--watch needs a state directory: set HOME or XDG_STATE_HOME"))?;
    let shown = folder.path.display();
    // Each save would be a change to sync, and the directory has login sessions in it.
    if let Ok(inside) = file.strip_prefix(&folder.path)
        && !is_excluded(&folder.excludes, &inside.to_string_lossy())
    {
        let state = inside.ancestors().nth(2).unwrap_or(inside).display();
        return Err(CliError::usage(format!("dfsctl's state directory is inside {shown}"))
            .with_hint(format!("add --exclude '/{state}/'")));
    }
    let baseline = Baseline::load(Some(file.clone()), &folder.path, Arc::clone(reporter), true, false);
    let has_entries = !baseline.read(Entries::is_empty) || !baseline.directories().is_empty();
    if baseline.checkpoint().is_none_or(|last| last.folder != folder.id) && has_entries {
        if std::fs::read_dir(&folder.path).is_ok_and(|mut entries| entries.next().is_none()) {
            let message =
                format!("{shown} is empty and not the directory that was synced, so nothing was changed");
            return Err(refusal("folder_gone", message).with_hint(format!(
                "is it mounted? To fill it from the cluster, remove {}",
                file.display()
            )));
        }
        reporter.warning(&format!("{shown} is not the directory that was synced: merging without deleting"));
        baseline.retain(|_, _| false);
        baseline.forget_markers(|_, _| true);
    }
    baseline.retain(|key, _| !is_excluded(&folder.excludes, key));
    baseline.forget_markers(|key, _| is_excluded(&folder.excludes, key));
    Ok(baseline)
}

impl SyncSession<'_> {
    /// The files of the prefix, and the feed from before they were listed. Drops the entries that cannot be trusted any more.
    pub(super) async fn list_remote(&self) -> Result<(Watcher, RemoteTree), CliError> {
        let Transfers { client, remote, .. } = self.transfers;
        let mut feed = client.watch(&remote.bucket, &remote.prefix(), None);
        let start = feed.next().await.map_err(|error| of_bucket(error, &remote.bucket))?;
        let listing = list(client, remote, &self.folder.excludes).await?.unwrap_or_default();
        let bucket_id = hex(&start.bucket_id);
        match self.check_sides().await {
            Err(gap) if is_gap(&gap) => {
                let is_same_bucket =
                    self.baseline.checkpoint().is_some_and(|last| last.bucket_id == bucket_id);
                let listed = |key: &str| listing.files.get(key).copied().filter(|_| is_same_bucket);
                let outdated = self.transfers.outdated(listed).await?;
                match cause(&gap) {
                    Some(why) => self.warn_of_rollback(why, outdated.len()),
                    None => self.reporter.warning(&format!("the changes of {remote} since the last sync are unknown: merging without deleting local files")),
                }
                self.baseline.retain(|key, _| !outdated.contains(key));
                self.baseline.forget_markers(|key, version| {
                    !is_same_bucket || listing.markers.get(key) != Some(&version)
                });
            }
            checked => checked?,
        }
        let history = start.history.map(|mark| mark.to_string());
        self.baseline.set_checkpoint(Checkpoint {
            folder: self.folder.id,
            bucket_id,
            cursor: start.cursor,
            history,
        });
        self.save().await?;
        Ok((feed, listing))
    }

    /// Fails unless the folder and its mounts are there and the bucket's history is unbroken since the checkpoint, which it advances. A
    /// rollback, a recovery of the cluster and a new bucket of the same name all expire the cursor.
    pub(super) async fn check_sides(&self) -> Result<(), CliError> {
        let baseline = Arc::clone(&self.baseline);
        let check = move |folder: &WatchedFolder| {
            folder.check_present()?;
            mounts::check(&baseline, &folder.path, &folder.excludes, false)
        };
        self.in_folder(check).await??;
        let Some(last) = self.baseline.checkpoint() else { return Ok(()) };
        // In this order, the old cursor vouches for the new one.
        let now = self.transfers.read_feed(None, None).await?;
        let (page, mark) = self.transfers.read_feed_of(&self.baseline, Some(last.cursor)).await?;
        if hex(&page.bucket_id) != last.bucket_id {
            return Err(DfsError::new(ErrorCode::CursorExpired, "the bucket was made again").into());
        }
        let lost = self.transfers.lost_since((&self.baseline, mark), &now, |_| true).await?;
        if !lost.is_empty() {
            self.warn_of_rollback(UNPROVEN, lost.len());
            self.baseline.retain(|key, _| !lost.contains(key));
            self.hints.add_local("");
        }
        let history = now.history.map(|mark| mark.to_string());
        self.baseline.set_checkpoint(Checkpoint { cursor: now.cursor, history, ..last });
        Ok(())
    }

    fn warn_of_rollback(&self, why: &str, count: usize) {
        if count == 0 {
            return self.reporter.warning(&format!("{why}, and still has every synced file"));
        }
        let (count, remote) = (files(count as u64), self.transfers.remote);
        self.reporter.warning(&format!(
            "{why}, and {remote} may lack the content of {count}: merging without deleting local files. They are uploaded \
             again, as conflict copies where the cluster has other content"
        ));
    }
}
