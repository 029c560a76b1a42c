//! Asks a cluster whether it ever had a version. If it had, its lack now is a user's overwrite or delete, which a mirror passes on.
//! If not, the cluster went back in time, and the other cluster has the only copy.
//!
//! The evidence is the cluster's own, so it also covers what happened while no mirror ran: the versions that it keeps, and its change
//! feed, which refuses every cursor from before a recovery, however old. A rollback that no server has noticed leaves no such floor.
//! Where the feed does not show the version either, the checkpoint's mark of the history decides.

use std::collections::HashMap;

use dfs_client::v1::{self, FileChangeKind, FileInfo};
use dfs_client::{DfsError, ErrorCode, FileRef};
use tool_kit::CliError;
use tool_kit::address::Address;

use super::checkpoint::Verified;
use super::files::Side;
use super::key_changes::KeyChanges;
use super::target::Target;

/// What a feed says to a cursor.
pub(super) enum FeedRead {
    Page(v1::ListChangesResponse),
    Refused(Refusal),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Refusal {
    /// The cluster is below feature level 9, or the caller may not read the feed.
    NoFeed,
    /// The feed begins later. This hides a recovery, which the server checks next.
    BeforeStart,
    /// The cluster was recovered since, or has not reached the position.
    Diverged,
    /// The changes are not shown any more, and there was no recovery since.
    Trimmed,
}

/// What a cluster says to the mark of a checkpoint.
#[derive(PartialEq, Eq)]
pub(super) enum MarkCheck {
    /// It went back in time, or was recovered, since the mark was taken.
    Lost,
    /// Nothing shows that. With its mark for now, if it gives one.
    Continued(Option<String>),
}

/// A reason that is not known here counts as the worst.
fn refusal(error: &DfsError) -> Option<Refusal> {
    match error.code {
        ErrorCode::CursorExpired => Some(match error.reason().as_str() {
            "feed_begins_later" => Refusal::BeforeStart,
            "feed_trimmed" | "feed_access_changed" => Refusal::Trimmed,
            _ => Refusal::Diverged,
        }),
        ErrorCode::FailedPrecondition | ErrorCode::Unimplemented | ErrorCode::PermissionDenied => {
            Some(Refusal::NoFeed)
        }
        _ => None,
    }
}

/// All that a feed still has of a folder.
#[derive(Default)]
pub(super) struct FeedSummary {
    /// It has every change behind this position. None: there is no feed.
    pub since: Option<u64>,
    by_path: HashMap<String, KeyChanges>,
}

impl FeedSummary {
    pub fn of(&self, path: &str) -> KeyChanges {
        self.by_path.get(path).copied().unwrap_or_default()
    }
}

#[derive(Clone, Copy)]
pub(super) struct History<'a> {
    pub side: Side<'a>,
    pub folder: &'a Address,
}

impl History<'_> {
    /// Whether this cluster had `version`, of which `holder` has `copy`.
    pub async fn had<'t>(
        &self,
        version: u64,
        (holder, copy): (impl Into<Target<'t>>, &FileInfo),
        verified: Option<&Verified>,
    ) -> Result<bool, CliError> {
        // Whatever keeps this from answering, the feed is asked next.
        if let Ok(kept) = self.side.client.stat(FileRef::from(&copy.path).at_version(version)).await
            && !kept.deleted
        {
            let holder: Target<'t> = holder.into();
            return holder.is_unedited_copy((self.side, &kept), copy).await;
        }
        let before = version.saturating_sub(1);
        match self.read(&self.folder.prefix(), before, 1).await? {
            FeedRead::Page(page) => {
                // Under any key, since a rename keeps the version. The time tells it from a later write with the same number.
                let wrote_it = |change: &v1::FileChange| {
                    is_put_of(change, version, copy) && change.unix_ms <= copy.updated_unix_ms
                };
                Ok(page.changes.iter().any(wrote_it) || self.key_had(version, copy).await?)
            }
            FeedRead::Refused(_) if verified.is_some_and(|one| one.unproven.contains(&version)) => Ok(false),
            FeedRead::Refused(_) if self.has_lost_mark(verified).await? => Ok(false),
            FeedRead::Refused(_) if self.continues(before).await? => Ok(true),
            FeedRead::Refused(_) => match verified.filter(|verified| verified.covers(version)) {
                Some(verified) => self.continues(verified.position).await,
                None => Ok(false),
            },
        }
    }

    pub async fn has_lost_mark(&self, verified: Option<&Verified>) -> Result<bool, CliError> {
        match verified.and_then(|verified| verified.history.as_deref()) {
            Some(mark) => Ok(self.check_mark(Some(mark)).await? == MarkCheck::Lost),
            None => Ok(false),
        }
    }

    pub async fn check_mark(&self, mark: Option<&str>) -> Result<MarkCheck, CliError> {
        let read = async |mark: Option<v1::HistoryMark>| {
            let watcher = self.side.client.watch(&self.folder.bucket, &self.folder.prefix(), None);
            watcher.with_history(mark).read().await
        };
        let page = match read(mark.and_then(|mark| mark.parse().ok())).await {
            // Many restarts make a cluster forget a mark.
            Err(error) if error.reason() == "history_unknown" => read(None).await,
            page => page,
        };
        match page {
            Ok(page) => Ok(MarkCheck::Continued(page.history.map(|mark| mark.to_string()))),
            Err(error) => match refusal(&error) {
                Some(Refusal::Diverged) => Ok(MarkCheck::Lost),
                Some(_) => Ok(MarkCheck::Continued(None)),
                None => Err(self.side.error(error)),
            },
        }
    }

    /// The slow way: reads the changes of the copy's key.
    async fn key_had(&self, version: u64, copy: &FileInfo) -> Result<bool, CliError> {
        let key = copy.path.get(self.folder.bucket.len() + 2..).unwrap_or_default();
        let mut after = version.saturating_sub(1);
        while let FeedRead::Page(page) = self.read(key, after, 0).await? {
            if page.changes.iter().any(|change| change.key == key && is_put_of(change, version, copy)) {
                return Ok(true);
            }
            if !page.more {
                break;
            }
            after = page.cursor;
        }
        Ok(false)
    }

    /// Whether the cluster has gone on from `position` without a recovery, as far as it can tell.
    pub async fn continues(&self, position: u64) -> Result<bool, CliError> {
        Ok(match self.probe(position).await? {
            None | Some(Refusal::Trimmed) => true,
            Some(Refusal::Diverged) => false,
            Some(Refusal::NoFeed) => position <= self.side.position(self.folder).await?,
            Some(Refusal::BeforeStart) => {
                let start =
                    self.first_cursor(position, |refusal| refusal != Some(Refusal::BeforeStart)).await?;
                self.probe(start).await? != Some(Refusal::Diverged)
            }
        })
    }

    /// The feed's cursor now, or the log position if there is no feed. A listing's position can be ahead of every cursor.
    pub async fn now(&self) -> Result<u64, CliError> {
        match self.side.client.watch(&self.folder.bucket, &self.folder.prefix(), None).read().await {
            Ok(page) => Ok(page.cursor),
            Err(error) if refusal(&error).is_some() => self.side.position(self.folder).await,
            Err(error) => Err(self.side.error(error)),
        }
    }

    /// Its size is bounded by the cluster's budget for feeds.
    pub async fn summary(&self) -> Result<FeedSummary, CliError> {
        if self.probe(0).await? == Some(Refusal::NoFeed) {
            return Ok(FeedSummary::default());
        }
        let mut after = self.first_cursor(0, |refusal| refusal.is_none()).await?;
        let mut summary = FeedSummary { since: Some(after), ..FeedSummary::default() };
        loop {
            let FeedRead::Page(page) = self.read(&self.folder.prefix(), after, 0).await? else {
                // It was trimmed meanwhile.
                return Ok(FeedSummary::default());
            };
            for change in &page.changes {
                let path = format!("/{}/{}", self.folder.bucket, change.key);
                summary.by_path.entry(path).or_default().add(change);
            }
            if !page.more {
                return Ok(summary);
            }
            after = page.cursor;
        }
    }

    /// The first cursor from `low` on whose response is `wanted`. By bisection, because servers of release 0.9 do not name it.
    async fn first_cursor(&self, mut low: u64, wanted: fn(Option<Refusal>) -> bool) -> Result<u64, CliError> {
        let mut high = self.side.position(self.folder).await?;
        while low < high {
            let middle = low + (high - low) / 2;
            if wanted(self.probe(middle).await?) {
                high = middle;
            } else {
                low = middle + 1;
            }
        }
        Ok(low)
    }

    async fn probe(&self, after: u64) -> Result<Option<Refusal>, CliError> {
        Ok(match self.read(&self.folder.prefix(), after, 1).await? {
            FeedRead::Page(_) => None,
            FeedRead::Refused(refusal) => Some(refusal),
        })
    }

    pub async fn read(&self, prefix: &str, after: u64, limit: u32) -> Result<FeedRead, CliError> {
        let mut watcher = self.side.client.watch(&self.folder.bucket, prefix, Some(after)).with_limit(limit);
        match watcher.read().await {
            Ok(page) => Ok(FeedRead::Page(page)),
            Err(error) => refusal(&error).map(FeedRead::Refused).ok_or_else(|| self.side.error(error)),
        }
    }
}

fn is_put_of(change: &v1::FileChange, version: u64, copy: &FileInfo) -> bool {
    change.kind() == FileChangeKind::Put && change.version == version && change.size == copy.size
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sentences are those of releases 0.9 and 0.10, which send no reason.
    #[test]
    fn a_cursor_that_expired_for_an_unknown_reason_counts_as_a_recovery() {
        for (why, expected) in [
            ("the cluster had no change feeds then", Refusal::BeforeStart),
            ("the bucket's feed begins later", Refusal::BeforeStart),
            ("changes that old are not kept", Refusal::Trimmed),
            (
                "your access to the bucket has changed since, and you may not see its history",
                Refusal::Trimmed,
            ),
            ("the cluster was recovered from an older state since", Refusal::Diverged),
            ("this cluster has not reached that position", Refusal::Diverged),
            ("something new", Refusal::Diverged),
        ] {
            let code = ErrorCode::CursorExpired;
            let older = DfsError::from(v1::ErrorDetail {
                code: code as u32,
                message: why.into(),
                ..Default::default()
            });
            assert_eq!(refusal(&older), Some(expected), "{why}");
            let reworded = DfsError::new(code, "they are not kept").with_reason(&older.reason());
            assert_eq!(refusal(&reworded), Some(expected), "{why}");
        }
        assert_eq!(refusal(&DfsError::new(ErrorCode::Unavailable, "down")), None);
    }
}
