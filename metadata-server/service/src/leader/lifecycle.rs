//! Carries out the lifecycle rules of buckets. From time to time, and soon after the rules have changed, it walks over every
//! bucket that has rules, and proposes to delete what is due. Apply decides it again.

use std::collections::BTreeMap;
use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketId, DfsError, MonotonicMillis};
use metadata_core::authz::OpenTags;
use metadata_core::query::{self, LifecycleStep, LifecycleWalk};
use server_kit::{Next, Work};

use super::{Timing, propose};
use crate::pipeline::Operations;
use crate::raft::StateView;

/// Pause between two looks for new rules.
const PAUSE: Duration = Duration::from_secs(5);
/// Walks over a bucket in each day of its rules.
const WALKS_A_DAY: u64 = 24;
/// The pause after a long walk is this many times as long as the walk, so that it takes little of a core.
const REST_SHARE: u64 = 20;
/// If a walk fails, the bucket is tried again after this time, and others come first.
const RETRY_MS: u64 = 60 * 1000;
/// Buckets whose rules are looked at together.
const BUCKETS: usize = 64;

pub struct Lifecycle {
    operations: Operations,
    timing: Timing,
    walk: Option<Walk>,
    /// Buckets over which a walk has gone: the position of their rules then, and the time of the next walk.
    seen: BTreeMap<BucketId, (u64, MonotonicMillis)>,
    after: Option<BucketId>,
}

struct Walk {
    rules: LifecycleWalk,
    began: MonotonicMillis,
    deleted: u64,
}

impl Walk {
    /// The next command. None: nothing is due among what was looked at.
    fn next_command(
        &mut self,
        view: &StateView,
        keys: &dyn OpenTags,
    ) -> Result<Option<v1::ExpireObjects>, DfsError> {
        let LifecycleStep { versions, uploads, inconsistent, .. } = self.rules.step(view, keys)?;
        let (bucket, rules_position) = (self.rules.bucket, self.rules.position);
        for error in inconsistent {
            tracing::error!(%bucket, %error, "a file does not expire, because a row cannot be used");
        }
        if versions.is_empty() && uploads.is_empty() {
            return Ok(None);
        }
        let upload_ids = uploads.into_iter().map(|id| id.to_vec().into()).collect();
        let bucket_id = bucket.to_vec().into();
        Ok(Some(v1::ExpireObjects { bucket_id, versions, upload_ids, rules_position }))
    }
}

impl Lifecycle {
    pub fn new(operations: Operations, timing: Timing) -> Self {
        Self { operations, timing, walk: None, seen: BTreeMap::new(), after: None }
    }

    /// Finds the next bucket for which it is time.
    fn choose(&mut self, view: &StateView) -> Result<Next, DfsError> {
        let now = self.operations.now();
        let page = query::lifecycles_page(view, self.after, BUCKETS)?;
        let is_last = page.len() < BUCKETS;
        for (bucket, position) in page {
            self.after = Some(bucket);
            let Some(position) = position else {
                tracing::error!(%bucket, "the lifecycle rules of a bucket cannot be read");
                continue;
            };
            let rests = |(seen, until): &(u64, MonotonicMillis)| *seen == position && now < *until;
            if self.seen.get(&bucket).is_some_and(rests) {
                continue;
            }
            self.seen.insert(bucket, (position, now + RETRY_MS));
            if let Some(rules) = LifecycleWalk::new(view, bucket)? {
                self.walk = Some(Walk { rules, began: now, deleted: 0 });
                return Ok(Next::Now);
            }
        }
        if !is_last {
            return Ok(Next::Now);
        }
        self.after = None;
        // Forgets buckets whose pause is over, and with them those that were deleted.
        self.seen.retain(|_, (_, until)| now < *until);
        let between_walks = Duration::from_millis(query::lifecycle_day_ms(view)? / WALKS_A_DAY);
        Ok(if between_walks < PAUSE { Next::After(between_walks) } else { self.timing.pause_at_least(PAUSE) })
    }
}

impl Work for Lifecycle {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let view = self.operations.parts.consensus.local_view()?;
        // If a step fails, the walk is gone.
        let Some(mut walk) = self.walk.take() else { return self.choose(&view) };
        let command = walk.next_command(&view, &*self.operations.parts)?;
        let between_walks = query::lifecycle_day_ms(&view)? / WALKS_A_DAY;
        drop(view);
        if let Some(command) = command {
            walk.deleted += propose(&self.operations, Kind::ExpireObjects(command)).await?.count;
        }
        if !walk.rules.ended {
            self.walk = Some(walk);
            return Ok(Next::Now);
        }
        let bucket = walk.rules.bucket;
        if walk.deleted > 0 {
            tracing::info!(%bucket, count = walk.deleted, "deleted by the bucket's lifecycle rules");
        }
        let now = self.operations.now();
        let rest = between_walks.max(now.saturating_sub(walk.began).saturating_mul(REST_SHARE));
        self.seen.insert(bucket, (walk.rules.position, now + rest));
        Ok(Next::Now)
    }
}
