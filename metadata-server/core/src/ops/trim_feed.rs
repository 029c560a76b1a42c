//! TrimFeed: deletes the oldest entries of a change feed, and so expires the cursors that have not passed them.

use dfs_proto::v1;
use dfs_types::BucketId;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows;
use crate::rows::buckets::Buckets;
use crate::rows::feed::{FeedEntries, Feeds};
use crate::rules::feed;
use crate::rules::forms::{self, Check};

pub(super) fn check(c: &v1::TrimFeed) -> Check {
    forms::id(&c.bucket_id, "bucket id")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::TrimFeed) -> OpResult {
    ctx.require(Operation::Background)?;
    let bucket = BucketId::from_slice(&c.bucket_id)?;
    let mut row = feed::load(ctx, bucket)?;
    let after = (bucket, row.trimmed);
    let oldest =
        rows::scan_each::<FeedEntries>(ctx.kv(), &bucket, Some(&after), MAX_CHUNKS_PER_BACKGROUND_COMMAND)?;
    let mut count = 0;
    for (key, entry) in oldest.iter().take_while(|(key, _)| key.1 <= c.through) {
        ctx.delete::<FeedEntries>(key);
        row.trimmed = key.1;
        row.bytes = row.bytes.saturating_sub(entry.as_ref().map_or(0, feed::entry_bytes));
        count += 1;
    }
    if oldest.is_empty() && !rows::exists::<Buckets>(ctx.kv(), &bucket)? {
        ctx.delete::<Feeds>(&bucket);
    } else {
        ctx.put::<Feeds>(&bucket, &row);
    }
    Ok(v1::CommandResult { count, ..Default::default() })
}
