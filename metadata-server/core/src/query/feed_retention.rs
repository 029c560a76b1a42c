//! Finds the entries of change feeds that are not kept any longer: old ones, those of deleted buckets, and the oldest of the
//! largest feeds if all together exceed their budget. No reader holds anything back.

use dfs_proto::v1;
use dfs_types::limits::{MAX_CHUNKS_PER_BACKGROUND_COMMAND, MIB};
use dfs_types::{BucketId, DfsError};

use super::clock;
use crate::kv::KvRead;
use crate::rows;
use crate::rows::buckets::Buckets;
use crate::rows::feed::{FeedEntries, Feeds};
use crate::rules::clocks::DAY_MS;
use crate::rules::feed::entry_bytes;

/// In cluster time.
pub(crate) const FEED_RETENTION_MS: u64 = 7 * DAY_MS;
/// Of all feeds together.
pub const MAX_FEED_BYTES: u64 = 256 * MIB;
const FEEDS_PER_STEP: usize = 64;

/// Passes over all feeds, again and again. Each pass measures them, and the next one trims the largest.
#[derive(Debug, Default)]
pub struct FeedRetention {
    after: Option<BucketId>,
    sizes: Vec<u64>,
    /// The most that one feed keeps in this pass.
    cap: Option<u64>,
}

impl FeedRetention {
    /// The next commands. None: a pass has ended.
    pub fn step(&mut self, kv: &dyn KvRead, budget: u64) -> Result<Option<Vec<v1::TrimFeed>>, DfsError> {
        let page = rows::scan_each::<Feeds>(kv, &(), self.after.as_ref(), FEEDS_PER_STEP)?;
        if page.is_empty() {
            *self = Self { cap: fair_cap(std::mem::take(&mut self.sizes), budget), ..Self::default() };
            return Ok(None);
        }
        let (now_ms, mut commands) = (clock(kv)?.cluster_ms, Vec::new());
        for (bucket, row) in page {
            let trim = |through| v1::TrimFeed { bucket_id: bucket.to_vec().into(), through };
            let row = match row {
                Ok(row) if rows::exists::<Buckets>(kv, &bucket)? => row,
                _ => {
                    commands.push(trim(u64::MAX));
                    break;
                }
            };
            let (mut bytes, mut due) = (row.bytes, Vec::new());
            // Most feeds have nothing to trim, which their first entry shows.
            'entries: for limit in [1, MAX_CHUNKS_PER_BACKGROUND_COMMAND - 1] {
                let after = (bucket, due.last().copied().unwrap_or(row.trimmed));
                for ((_, position), entry) in
                    rows::scan_each::<FeedEntries>(kv, &bucket, Some(&after), limit)?
                {
                    let is_recent =
                        entry.as_ref().is_ok_and(|entry| now_ms < entry.cluster_ms + FEED_RETENTION_MS);
                    if is_recent && self.cap.is_none_or(|cap| bytes <= cap) {
                        break 'entries;
                    }
                    bytes = bytes.saturating_sub(entry.as_ref().map_or(0, entry_bytes));
                    due.push(position);
                }
            }
            commands.extend(due.last().copied().map(trim));
            // The next step comes back to a feed that has more.
            if due.len() == MAX_CHUNKS_PER_BACKGROUND_COMMAND {
                break;
            }
            self.sizes.push(bytes);
            self.after = Some(bucket);
        }
        Ok(Some(commands))
    }
}

/// The largest size to which feeds can be cut so that all fit. None: they fit as they are.
fn fair_cap(mut sizes: Vec<u64>, mut budget: u64) -> Option<u64> {
    sizes.sort_unstable();
    for (smaller, size) in sizes.iter().enumerate() {
        let share = budget / (sizes.len() - smaller) as u64;
        if *size > share {
            return Some(share);
        }
        budget -= size;
    }
    None
}
