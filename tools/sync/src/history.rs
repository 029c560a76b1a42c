//! Whether the cluster still has what the baseline says. Only an entry lets a file be overwritten or deleted, and after a rollback
//! or a restore the local file may be the last copy. Version numbers cannot tell, because a rollback uses them again.
//!
//! So the checkpoint has a mark of the cluster's history, which the server refuses once it has lost that point. A mark vouches for
//! the entries that were recorded before it. The cluster is asked for the content of any other entry. If it cannot show that,
//! as after the trash has expired, the entry counts unless something shows a rollback: other content under an entry's version, a
//! write that the feed should have and lacks, or a recovery since the last sync.

use std::collections::{BTreeMap, BTreeSet};

use dfs_client::attributes::Attributes;
use dfs_client::v1::{FileChangeKind, FileInfo, HistoryMark, ListChangesResponse};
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
        _ => None,
    }
}

/// What the cluster says about the content of an entry.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Proof {
    Shown,
    /// Its version has other content.
    Refuted,
    /// Its version is not kept, or this user may not read older versions.
    Missing,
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
        watcher.with_history(history).accepting_rollback().with_limit(1).read().await
    }

    /// Fails with a gap if the cluster has lost the mark of `baseline`. Also returns that mark, unless the cluster has forgotten
    /// it: many restarts do that, and the baseline then counts as one without a mark.
    pub async fn read_feed_of(
        &self,
        baseline: &Baseline,
        after: Option<u64>,
    ) -> Result<(ListChangesResponse, Option<HistoryMark>), DfsError> {
        match self.read_feed(after, baseline.mark()).await {
            Err(error) if error.reason() == "history_unknown" => {}
            read => return Ok((read?, baseline.mark())),
        }
        match self.read_feed(baseline.checkpoint().map(|last| last.cursor), None).await {
            Err(error) if matches!(error.reason().as_str(), "cluster_recovered" | "position_not_reached") => {
                Err(error)
            }
            _ => Ok((self.read_feed(after, None).await?, None)),
        }
    }

    /// The `wanted` keys of `baseline` that `mark` does not vouch for, and whose content the cluster has lost. The cluster has
    /// `mark`, and is at `now`. An older server gives no history, and is taken at its word.
    pub async fn lost_since(
        &self,
        (baseline, mark): (&Baseline, Option<HistoryMark>),
        now: &ListChangesResponse,
        wanted: impl Fn(&str) -> bool,
    ) -> Result<BTreeSet<String>, CliError> {
        let Some(history) = now.history else { return Ok(BTreeSet::new()) };
        let mut keys = match mark {
            Some(_) => baseline.unvouched(),
            None => baseline.read(|entries| entries.keys().cloned().collect()),
        };
        // Metadata goes back only with a restart, which ends a leadership. But a write may have gone to a restored twin.
        if mark.is_some_and(|mark| mark.is_same_leadership(&history)) {
            keys.retain(|key| baseline.get(key).is_some_and(|entry| entry.version > now.position));
        }
        keys.retain(|key| wanted(key));
        let unproven = self.unproven(baseline, keys).await?;
        let went_back = unproven.values().any(|proof| *proof == Proof::Refuted)
            || self.feed_shows_rollback(baseline, unproven.keys()).await?;
        Ok(unproven.into_keys().filter(|_| went_back).collect())
    }

    /// After a gap: the keys of all entries but those whose content is still current. `listed` gives the cluster's files.
    pub async fn outdated(
        &self,
        listed: impl Fn(&str) -> Option<RemoteFile>,
    ) -> Result<BTreeSet<String>, CliError> {
        let (mut current, mut others) = (BTreeSet::new(), BTreeSet::new());
        self.baseline.read(|entries| {
            for (key, entry) in entries {
                match listed(key).is_some_and(|file| file.version == entry.version) {
                    true => current.insert(key.clone()),
                    false => others.insert(key.clone()),
                };
            }
        });
        others.extend(self.unproven(self.baseline, current).await?.into_keys());
        Ok(others)
    }

    /// Whether the feed contradicts the entries of these keys. A log that has the newest of their writes has the others too.
    async fn feed_shows_rollback(
        &self,
        baseline: &Baseline,
        keys: impl Iterator<Item = &String>,
    ) -> Result<bool, CliError> {
        let Some(newest) = keys.filter_map(|key| baseline.get(key)).max_by_key(|entry| entry.version) else {
            return Ok(false);
        };
        let mut feed = self.client.watch(
            &self.remote.bucket,
            &self.remote.prefix(),
            Some(newest.version.saturating_sub(1)),
        );
        loop {
            let page = match feed.read().await {
                Ok(page) => page,
                Err(error) if error.code == ErrorCode::CursorExpired => break,
                Err(error) => return Err(error.into()),
            };
            let mut puts = page.changes.iter().filter(|change| change.kind() == FileChangeKind::Put);
            if puts.any(|put| put.version == newest.version && put.size == newest.local.size) {
                return Ok(false);
            } else if !page.more {
                return Ok(true);
            }
        }
        // The feed does not show that write. It still refuses every position from before a recovery, or from another bucket.
        let versions = baseline.read(|entries| entries.values().map(|entry| entry.version).max());
        match self.read_feed(versions.max(baseline.checkpoint().map(|last| last.cursor)), None).await {
            Ok(_) => Ok(false),
            Err(error) if error.code != ErrorCode::CursorExpired => Err(error.into()),
            Err(error) => Ok(!matches!(error.reason().as_str(), "feed_trimmed" | "feed_access_changed")),
        }
    }

    async fn unproven(
        &self,
        baseline: &Baseline,
        keys: BTreeSet<String>,
    ) -> Result<BTreeMap<String, Proof>, CliError> {
        let proofs = futures::stream::iter(keys).map(|key| async move {
            let entry = baseline.get(&key).filter(|entry| *entry != BaselineEntry::UNMATCHED);
            let Some(entry) = entry else { return Ok(None) };
            let proof = self.proof(&key, &entry).await?;
            Ok((proof != Proof::Shown).then_some((key, proof)))
        });
        proofs.buffer_unordered(CONCURRENT_PROOFS).try_filter_map(async |key| Ok(key)).try_collect().await
    }

    /// An older version counts, also in the trash: then a user has replaced or deleted it.
    async fn proof(&self, key: &str, entry: &BaselineEntry) -> Result<Proof, CliError> {
        let is_denied = |error: &DfsError| error.code == ErrorCode::PermissionDenied;
        let file = RemoteFile { version: entry.version, size: 0, attributes_position: 0 };
        let mut found = self.client.stat(self.remote_file(key, file)).await;
        if found.as_ref().is_err_and(is_denied) {
            found = self.client.stat(self.remote.join(key).path()).await;
        }
        Ok(match found {
            Ok(info) if info.version != entry.version => Proof::Missing,
            Ok(info) if self.is_content_of(key, entry, &info).await => Proof::Shown,
            Ok(_) => Proof::Refuted,
            Err(error) if error.is_retryable() => return Err(error.into()),
            Err(_) => Proof::Missing,
        })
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
