//! Whether the cluster still has what the baseline says. Only an entry lets a file be overwritten or deleted, and after a rollback
//! or a restore the local file may be the last copy. Version numbers cannot tell, because a rollback uses them again.
//!
//! So the checkpoint has a mark of the cluster's history, which the server refuses once it has lost that point. A mark vouches for
//! the entries that were recorded before it. Any other entry counts only if the cluster shows its version with the same content.

use std::collections::BTreeSet;

use dfs_client::attributes::Attributes;
use dfs_client::v1::{FileInfo, HistoryMark, ListChangesResponse};
use dfs_client::{DfsError, ErrorCode};
use futures::{StreamExt as _, TryStreamExt as _};
use tool_kit::CliError;

use crate::baseline::{Baseline, BaselineEntry, Checkpoint, short_hash};
use crate::plan::RemoteFile;
use crate::transfer::Transfers;

const CONCURRENT_PROOFS: usize = 32;
/// The cause of a loss that no mark explains.
pub(crate) const UNPROVEN: &str = "the cluster may have gone back in time";

/// No feed is served, because it is still open which history stays.
pub(crate) fn is_suspected(error: &CliError) -> bool {
    error.reason() == "rollback_suspected"
}

/// The feed does not continue the checkpoint.
pub(crate) fn is_gap(error: &CliError) -> bool {
    error.code == ErrorCode::CursorExpired.as_str() && !is_suspected(error)
}

/// What a gap means to the user.
pub(crate) fn cause(gap: &CliError) -> Option<&'static str> {
    match gap.reason() {
        "history_lost" | "position_not_reached" => Some("the cluster went back in time"),
        "cluster_recovered" => Some("the cluster was recovered from an older state"),
        "history_unknown" => Some(UNPROVEN),
        _ => None,
    }
}

impl Checkpoint {
    pub fn mark(&self) -> Option<HistoryMark> {
        self.history.as_ref()?.parse().ok()
    }
}

impl Baseline {
    pub fn mark(&self) -> Option<HistoryMark> {
        self.checkpoint()?.mark()
    }
}

impl Transfers<'_> {
    pub async fn read_feed(
        &self,
        after: Option<u64>,
        history: Option<HistoryMark>,
    ) -> Result<ListChangesResponse, DfsError> {
        let watcher = self.client.watch(&self.remote.bucket, &self.remote.prefix(), after);
        watcher.with_history(history).with_limit(1).read().await
    }

    /// The keys of the entries that the checkpoint does not vouch for, and whose content the cluster lacks. The cluster has the
    /// checkpoint's mark, and is at `now`. An older server gives none, and is taken at its word.
    pub async fn lost_since_checkpoint(
        &self,
        now: Option<HistoryMark>,
    ) -> Result<BTreeSet<String>, CliError> {
        let last = self.baseline.mark();
        // Metadata goes back only with a restart, which ends a leadership.
        if now.is_none_or(|now| last.is_some_and(|last| last.is_same_leadership(&now))) {
            return Ok(BTreeSet::new());
        }
        self.unproven(self.baseline.unvouched()).await
    }

    /// After a gap: the keys of all entries but those whose content is still current. `listed` gives the cluster's files.
    pub async fn outdated(
        &self,
        listed: impl Fn(&str) -> Option<RemoteFile>,
    ) -> Result<BTreeSet<String>, CliError> {
        let (mut current, mut others) = (Vec::new(), BTreeSet::new());
        self.baseline.read(|entries| {
            for (key, entry) in entries {
                match listed(key).is_some_and(|file| file.version == entry.version) {
                    true => current.push(key.clone()),
                    false => _ = others.insert(key.clone()),
                }
            }
        });
        others.extend(self.unproven(current).await?);
        Ok(others)
    }

    async fn unproven(&self, keys: Vec<String>) -> Result<BTreeSet<String>, CliError> {
        let proofs = futures::stream::iter(keys).map(|key| async move {
            let entry = self.baseline.get(&key).filter(|entry| *entry != BaselineEntry::UNMATCHED);
            let Some(entry) = entry else { return Ok(None) };
            Ok((!self.has_content(&key, &entry).await?).then_some(key))
        });
        proofs.buffer_unordered(CONCURRENT_PROOFS).try_filter_map(async |key| Ok(key)).try_collect().await
    }

    /// Also as an older version, or in the trash: then a user has replaced or deleted it.
    async fn has_content(&self, key: &str, entry: &BaselineEntry) -> Result<bool, CliError> {
        let file = RemoteFile { version: entry.version, size: 0, attributes_position: 0 };
        match self.client.stat(self.remote_file(key, file)).await {
            Ok(info) => Ok(self.is_content_of(key, entry, &info).await),
            // A user who may not read the file at all cannot download anything over the local one.
            Err(error) if error.code == ErrorCode::PermissionDenied => {
                let current = self.client.stat(self.remote.join(key).path()).await;
                Ok(current.is_err_and(|error| error.code == ErrorCode::PermissionDenied))
            }
            Err(error) if error.is_retryable() => Err(error.into()),
            Err(_) => Ok(false),
        }
    }

    /// Without both hashes, the same size and time count as the same content, as at a first sync.
    async fn is_content_of(&self, key: &str, entry: &BaselineEntry, info: &FileInfo) -> bool {
        if info.deleted || info.size != entry.local.size {
            return false;
        } else if let Some((own, theirs)) = entry.hash.zip(short_hash(&info.content_hash)) {
            return own == theirs;
        }
        let mtime_ns = Attributes::of(info).mtime_ns.unwrap_or(i128::from(info.updated_unix_ms) * 1_000_000);
        self.file_systems.of(key).is_same_time(mtime_ns, entry.local.mtime_ns)
            || self.has_same_content(key, entry.local, RemoteFile::of(info), info).await.unwrap_or(false)
    }
}
