//! Pages of a change feed, and the notification rules of buckets.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_types::{BucketId, DfsError, ErrorCode, Step};

use super::feed_retention::FEED_RETENTION_MS;
use super::{ChangeFeed, applied, clock, cluster, recovered_at};
use crate::authz::Authorized;
use crate::kv::KvRead;
use crate::rows;
use crate::rows::feed::{FeedEntries, Feeds, Notifications};
use crate::rules::feed::renames;

/// Changes that one page looks at, whether they have its prefix or not.
const MAX_SCANNED_CHANGES: usize = 4096;
/// Few, because an entry can have 2,048 changes.
const ENTRIES_PER_SCAN: usize = 64;
/// The budget of all feeds cuts the largest ones, so a feed below this size was trimmed only by age.
const SMALL_FEED_BYTES: u64 = 64 << 10;

#[derive(Clone, Debug)]
pub struct FeedPage {
    /// By position, with only the changes and events below the prefix. Each has one or the other.
    pub entries: Vec<(u64, v1::FeedEntryRow)>,
    pub cursor: u64,
    pub more: bool,
}

impl Authorized<ChangeFeed> {
    /// The cursor before the first change after a time, or the oldest one that is valid. Also whether the feed reaches back to
    /// that time.
    pub fn cursor_at(&self, kv: &dyn KvRead, unix_ms: u64) -> Result<(u64, bool), DfsError> {
        let bucket = self.listing.bucket_id;
        let row = feed(kv, bucket)?;
        let oldest = oldest_cursor(kv, &row)?.max(self.visible_after);
        let (mut low, mut high) = (oldest, row.newest);
        while low < high {
            let middle = low + (high - low) / 2;
            match rows::scan::<FeedEntries>(kv, &bucket, Some(&(bucket, middle)), 1)?.pop() {
                Some(((_, position), entry)) if entry.unix_ms <= unix_ms => low = position,
                _ => high = middle,
            }
        }
        let is_retained = oldest == row.trimmed
            && row.bytes < SMALL_FEED_BYTES
            && unix_ms.saturating_add(FEED_RETENTION_MS) >= clock(kv)?.unix_ms;
        Ok((low, low > oldest || oldest == row.start || is_retained))
    }

    /// The changes behind a cursor, or none and a cursor for now. Errors: `cursor_expired` if some could be missing.
    pub fn page(&self, kv: &dyn KvRead, after: Option<u64>, limit: usize) -> Result<FeedPage, DfsError> {
        let (bucket, now) = (self.listing.bucket_id, applied(kv)?.0);
        let row = feed(kv, bucket)?;
        let mut page = FeedPage { entries: Vec::new(), cursor: after.unwrap_or(now), more: true };
        let expired =
            floors(kv, &row, self.visible_after)?.into_iter().find(|(floor, ..)| page.cursor < *floor);
        let ahead = (now, "position_not_reached", "this cluster has not reached that position");
        if let Some((_, reason, why)) = expired.or((page.cursor > now).then_some(ahead)) {
            let message = format!("cursor {} is not valid, because {why}", page.cursor);
            let error = DfsError::new(ErrorCode::CursorExpired, message).with_reason(reason);
            return Err(error.with_remedy(
                ": take a new cursor, then list the files again",
                [Step::new("list_again", &[])],
            ));
        }
        let (mut found, mut scanned) = (0, 0);
        while page.cursor < row.newest {
            let entries =
                rows::scan::<FeedEntries>(kv, &bucket, Some(&(bucket, page.cursor)), ENTRIES_PER_SCAN)?;
            if entries.is_empty() {
                return Err(rows::RowError::inconsistent_row::<FeedEntries>(
                    &(bucket, row.newest),
                    "it is missing",
                )
                .into());
            }
            for ((_, position), mut entry) in entries {
                if found >= limit || scanned >= MAX_SCANNED_CHANGES {
                    return Ok(page);
                }
                scanned += entry.changes.len().max(entry.events.len());
                note_moved_histories(&mut entry);
                entry.changes.retain(|change| change.key.starts_with(&self.listing.prefix));
                // An event about an old version can name a deleted file.
                let is_visible = |key: &String| {
                    key.starts_with(&self.listing.prefix)
                        && (self.sees_history || entry.changes.iter().any(|change| change.key == *key))
                };
                entry
                    .events
                    .retain(|event| event.version.as_ref().is_some_and(|version| is_visible(&version.key)));
                let count = entry.changes.len().max(entry.events.len());
                found += count;
                page.cursor = position;
                page.entries.extend((count > 0).then_some((position, entry)));
            }
        }
        Ok(FeedPage { cursor: now, more: false, ..page })
    }
}

/// Only both halves of a rename show whether the history has moved, and a reader may see just one of them.
fn note_moved_histories(entry: &mut v1::FeedEntryRow) {
    if entry.cause() == v1::FileChangeCause::Rename {
        let is_put = |change: &&mut v1::HeadChange| change.kind() == v1::FileChangeKind::Put;
        let (puts, deletes): (Vec<_>, Vec<_>) = entry.changes.iter_mut().partition(is_put);
        let left: BTreeSet<_> = deletes.iter().map(|change| &change.file_id).collect();
        for put in puts {
            put.with_history = left.contains(&put.file_id);
        }
    }
}

/// Positions before which a cursor is expired, each with the reason and its wording.
fn floors(
    kv: &dyn KvRead,
    row: &v1::FeedRow,
    visible_after: u64,
) -> Result<[(u64, &'static str, &'static str); 5], DfsError> {
    Ok([
        (
            cluster(kv)?.map_or(0, |cluster| cluster.feeds_since),
            "feed_begins_later",
            "the cluster had no change feeds then",
        ),
        (row.start, "feed_begins_later", "the bucket's feed begins later"),
        (recovered_at(kv)?, "cluster_recovered", "the cluster was recovered from an older state since"),
        (row.trimmed, "feed_trimmed", "changes that old are not kept"),
        (
            visible_after,
            "feed_access_changed",
            "your access to the bucket has changed since, and you may not see its history",
        ),
    ])
}

/// The oldest cursor behind which no change is missing.
pub fn oldest_cursor(kv: &dyn KvRead, row: &v1::FeedRow) -> Result<u64, DfsError> {
    Ok(floors(kv, row, 0)?.into_iter().fold(0, |oldest, (floor, ..)| oldest.max(floor)))
}

pub fn feed(kv: &dyn KvRead, bucket: BucketId) -> Result<v1::FeedRow, DfsError> {
    Ok(rows::get::<Feeds>(kv, &bucket)?.unwrap_or_default())
}

/// What the command at this position has renamed, if the feed still has it.
pub fn renamed_files(
    kv: &dyn KvRead,
    bucket: BucketId,
    position: u64,
) -> Result<Vec<v1::RenamedFile>, DfsError> {
    let entry = rows::get::<FeedEntries>(kv, &(bucket, position))?.unwrap_or_default();
    let files = renames(&entry).map(|(_, new)| v1::RenamedFile {
        key: new.key.clone(),
        file_id: new.file_id.clone(),
        version: new.version,
    });
    Ok(files.collect())
}

/// The rules of a bucket, and how far each of their targets is behind.
pub fn notifications(
    kv: &dyn KvRead,
    bucket: Authorized<BucketId>,
) -> Result<(Vec<v1::NotificationRule>, Vec<v1::NotificationQueue>), DfsError> {
    let row = notifications_row(kv, *bucket)?.unwrap_or_default();
    let mut queues = Vec::new();
    for cursor in row.cursors {
        let oldest = rows::scan::<FeedEntries>(kv, &*bucket, Some(&(*bucket, cursor.after)), 1)?;
        let pending_since_unix_ms = oldest.first().map_or(0, |(_, entry)| entry.unix_ms);
        queues.push(v1::NotificationQueue {
            target: cursor.target,
            pending_since_unix_ms,
            error: String::new(),
        });
    }
    Ok((row.rules, queues))
}

pub fn notifications_row(
    kv: &dyn KvRead,
    bucket: BucketId,
) -> Result<Option<v1::NotificationsRow>, DfsError> {
    Ok(rows::get::<Notifications>(kv, &bucket)?)
}

/// The cursors of buckets with rules. A row that cannot be read has none, so that it does not stop the others.
pub fn notification_cursors(
    kv: &dyn KvRead,
    after: Option<BucketId>,
    limit: usize,
) -> Result<Vec<(BucketId, Vec<v1::NotificationCursor>)>, DfsError> {
    let page = rows::scan_each::<Notifications>(kv, &(), after.as_ref(), limit)?;
    Ok(page.into_iter().map(|(bucket, row)| (bucket, row.unwrap_or_default().cursors)).collect())
}
