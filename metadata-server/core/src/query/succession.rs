//! Until when a version was current, so that a restore can tell whether one is missing behind it.
//!
//! Below feature level 10 only its expiry says that: it is the cluster time of the replacement plus the trash retention.

use dfs_proto::{serials, v1};
use dfs_types::{BucketId, DfsError};

use super::{FileView, clock, system};
use crate::authz::Authorized;
use crate::kv::KvRead;
use crate::rows;
use crate::rows::feed::FeedEntries;

const HOUR_MS: u64 = 3_600_000;
/// Cluster time moves in ticks, so it is up to one behind the wall clock, at both ends of a span.
const TICK_SLACK_MS: u64 = 2 * dfs_types::limits::TICK_MS;

/// Of one entry in the history of a file. `next` is the number of the entry above it.
pub fn succession(
    kv: &dyn KvRead,
    file: &Authorized<FileView>,
    version: u64,
    next: Option<u64>,
) -> Result<v1::Succession, DfsError> {
    let Some(row) = system::version(kv, file.file_id, version)? else { return Ok(v1::Succession::default()) };
    let followed_directly = match next {
        Some(next) if row.replaced_unix_ms == 0 => is_followed_by(kv, file, &row, next)?,
        _ => false,
    };
    Ok(v1::Succession {
        replaced_unix_ms: row.replaced_unix_ms,
        followed_directly,
        displaced: row.displaced,
        may_be_renamed: may_be_renamed(kv, file, version, &row)?,
    })
}

/// Below feature level 12, a version that a rename has put into another history looks like a put. Only the feed tells them apart.
fn may_be_renamed(
    kv: &dyn KvRead,
    file: &FileView,
    version: u64,
    row: &v1::VersionRow,
) -> Result<bool, DfsError> {
    if row.marker || (row.serial != 0 && row.serial != serials::of_history(file.file_id.as_bytes())) {
        return Ok(false);
    }
    // The entry of a folder's rename is large, and need not be read.
    if row.arrived_position != 0 || row.shares_number {
        return Ok(true);
    }
    let entry = rows::get::<FeedEntries>(kv, &(BucketId::from_slice(&file.bucket.bucket_id)?, version))?;
    Ok(entry.is_none_or(|entry| entry.cause() == v1::FileChangeCause::Rename))
}

fn is_followed_by(
    kv: &dyn KvRead,
    file: &FileView,
    row: &v1::VersionRow,
    next: u64,
) -> Result<bool, DfsError> {
    let bucket = BucketId::from_slice(&file.bucket.bucket_id)?;
    // A rename changes `written_ms`, so the feed comes first.
    let next_ms = match rows::get::<FeedEntries>(kv, &(bucket, next))? {
        Some(entry) => Some(entry.cluster_ms),
        None => system::version(kv, file.file_id, next)?.map(|next| next.written_ms),
    };
    if let Some(next_ms) = next_ms {
        // The retention may have been changed since. A version in between would have had to last whole hours, to the millisecond.
        let is_retention = |ms: u64| ms > 0 && (ms == file.bucket.keep_ms || ms.is_multiple_of(HOUR_MS));
        return Ok(match row.past_since {
            Some(since) => since.cluster_ms == next_ms,
            None => row.expires_ms.checked_sub(next_ms).is_some_and(is_retention),
        });
    }
    // A delete marker has only a wall-clock time. Cluster time is never faster, which bounds it from both sides.
    let marker = system::head(kv, bucket, &file.file.key)?.filter(|head| head.version == next);
    let (Some(marker), now) = (marker, clock(kv)?) else { return Ok(false) };
    let earliest = now.cluster_ms.saturating_sub(now.unix_ms.saturating_sub(marker.unix_ms) + TICK_SLACK_MS);
    let latest = row.written_ms + marker.unix_ms.saturating_sub(row.unix_ms) + TICK_SLACK_MS;
    let latest = if row.written_ms == 0 { now.cluster_ms } else { latest.min(now.cluster_ms) };
    let replaced = row.expires_ms.checked_sub(file.bucket.keep_ms);
    Ok(replaced.is_some_and(|replaced| (earliest..=latest).contains(&replaced)))
}
