//! Carries out the lifecycle rules of buckets. From time to time, and soon after the rules have changed, it walks over every
//! bucket that has rules, and proposes to delete what is due. Apply decides it again.
//!
//! A walk consists of turns, and `lifecycle/schedule.rs` says whose turn it is. A turn proposes one batch and waits for it, so a
//! user's write never has more than one batch of this worker ahead of it in the log.

mod schedule;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{MAX_CHUNKS_PER_BACKGROUND_COMMAND, MAX_EXPIRED_AT_ONCE};
use dfs_types::{BucketId, DfsError, UploadId};
use futures::future::try_join_all;
use metadata_core::query::{self, LifecycleStep, LifecycleWalk};
use server_kit::{Next, Work};
use tokio::time::Instant;

use self::schedule::{Schedule, TurnOutcome, walk_interval_ms, yield_to_users};
use super::{Timing, propose};
use crate::pipeline::Operations;

/// Between two polls for buckets that need a walk, unless days are short.
const POLL_INTERVAL_MS: u64 = 5_000;
/// Buckets whose rules are read together.
const BUCKETS: usize = 64;
/// A turn searches until it has found so much: as much as the workers behind it delete in one round trip of the log.
const BATCH: usize = MAX_CHUNKS_PER_BACKGROUND_COMMAND;
/// Or for so long. Few due versions among many others then still share a command.
const TURN_SEARCH: Duration = Duration::from_millis(20);

pub struct Lifecycle {
    operations: Operations,
    timing: Timing,
    schedule: Schedule,
    /// Those that wait for their next turn.
    walks: BTreeMap<BucketId, Walk>,
    /// When the last turn ended, and the count of users' writes then.
    last_turn: (Instant, u64),
}

struct Walk {
    rules: LifecycleWalk,
    deleted: u64,
    /// The time of the steps that led to no deletion.
    fruitless: Duration,
}

/// What one turn has found.
#[derive(Default)]
struct ExpiryBatch {
    versions: Vec<v1::DueVersion>,
    uploads: Vec<UploadId>,
    /// The time of the steps that found it.
    search: Duration,
}

impl ExpiryBatch {
    fn commands(&self, walk: &LifecycleWalk) -> Vec<v1::ExpireObjects> {
        let (bucket_id, rules_position) = (walk.bucket.to_vec().into(), walk.position);
        let empty = v1::ExpireObjects { bucket_id, rules_position, ..Default::default() };
        let versions = self.versions.chunks(MAX_EXPIRED_AT_ONCE);
        let versions = versions.map(|some| v1::ExpireObjects { versions: some.to_vec(), ..empty.clone() });
        let uploads = self.uploads.chunks(MAX_EXPIRED_AT_ONCE).map(|some| v1::ExpireObjects {
            upload_ids: some.iter().map(|id| id.to_vec().into()).collect(),
            ..empty.clone()
        });
        versions.chain(uploads).collect()
    }
}

impl Lifecycle {
    pub fn new(operations: Operations, timing: Timing) -> Self {
        let last_turn = (Instant::now(), operations.parts.pipeline.user_writes.load(Ordering::Relaxed));
        Self { operations, timing, schedule: Schedule::default(), walks: BTreeMap::new(), last_turn }
    }

    fn pause_after_turn(&mut self, deleted: u64, took: Duration) -> Next {
        let (now, writes) =
            (Instant::now(), self.operations.parts.pipeline.user_writes.load(Ordering::Relaxed));
        let (then, writes_then) = std::mem::replace(&mut self.last_turn, (now, writes));
        let pause = yield_to_users(deleted, took, writes - writes_then, now - then);
        if deleted < BATCH as u64 || pause.is_zero() { Next::Now } else { Next::After(pause) }
    }

    /// Shows the next page of buckets with rules to the schedule, if it is time.
    fn poll(&mut self, day_ms: u64) -> Result<(), DfsError> {
        let now = self.operations.now();
        if now < self.schedule.next_poll {
            return Ok(());
        }
        let view = self.operations.parts.consensus.local_view()?;
        let page = query::lifecycles_page(&view, self.schedule.polled_through, BUCKETS)?;
        for (bucket, _) in page.iter().filter(|(_, position)| position.is_none()) {
            tracing::error!(%bucket, "the lifecycle rules of a bucket cannot be read");
        }
        let is_last = page.len() < BUCKETS;
        self.schedule.offer(&page, is_last, now);
        if is_last {
            let pause_ms = match walk_interval_ms(day_ms) {
                short if short < POLL_INTERVAL_MS => short,
                _ => POLL_INTERVAL_MS.max(self.timing.replicas.background_ms),
            };
            self.schedule.next_poll = now + pause_ms;
            self.show_lag();
        }
        Ok(())
    }

    fn show_lag(&self) {
        let lag_ms = self.schedule.lag_ms(self.operations.now());
        metrics::gauge!("fs_lifecycle_lag_seconds").set(lag_ms as f64 / 1e3);
    }

    /// Also returns how much it deleted. If it fails, the walk is gone.
    async fn turn(&mut self, bucket: BucketId) -> Result<(TurnOutcome, u64), DfsError> {
        let mut walk = match self.walks.remove(&bucket) {
            Some(walk) => walk,
            None => match LifecycleWalk::new(&self.operations.parts.consensus.local_view()?, bucket)? {
                Some(rules) => Walk { rules, deleted: 0, fruitless: Duration::ZERO },
                None => return Ok((TurnOutcome::NotApplicable, 0)),
            },
        };
        let batch = self.search(&mut walk).await?;
        let commands = batch.commands(&walk.rules).into_iter();
        let results =
            try_join_all(commands.map(|c| propose(&self.operations, Kind::ExpireObjects(c)))).await?;
        let deleted: u64 = results.iter().map(|result| result.count).sum();
        walk.deleted += deleted;
        if deleted == 0 {
            walk.fruitless += batch.search;
        }
        if !walk.rules.ended {
            self.walks.insert(bucket, walk);
            return Ok((TurnOutcome::Unfinished, deleted));
        }
        if walk.deleted > 0 {
            tracing::info!(%bucket, count = walk.deleted, "deleted by the bucket's lifecycle rules");
        }
        Ok((TurnOutcome::Finished { fruitless_ms: walk.fruitless.as_millis() as u64 }, deleted))
    }

    async fn search(&self, walk: &mut Walk) -> Result<ExpiryBatch, DfsError> {
        let parts = &*self.operations.parts;
        let (mut batch, end) = (ExpiryBatch::default(), Instant::now() + TURN_SEARCH);
        loop {
            let began = Instant::now();
            let LifecycleStep { versions, uploads, inconsistent, .. } =
                walk.rules.step(&parts.consensus.local_view()?, parts)?;
            for error in inconsistent {
                let bucket = walk.rules.bucket;
                tracing::error!(%bucket, %error, "a file does not expire, because a row cannot be used");
            }
            if versions.is_empty() && uploads.is_empty() {
                walk.fruitless += began.elapsed();
            } else {
                batch.search += began.elapsed();
            }
            batch.versions.extend(versions);
            batch.uploads.extend(uploads);
            if walk.rules.ended
                || batch.versions.len() + batch.uploads.len() >= BATCH
                || Instant::now() >= end
            {
                return Ok(batch);
            }
            // Requests share this thread.
            tokio::task::yield_now().await;
        }
    }
}

impl Work for Lifecycle {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let day_ms = query::lifecycle_day_ms(&self.operations.parts.consensus.local_view()?)?;
        self.poll(day_ms)?;
        let now = self.operations.now();
        let Some(bucket) = self.schedule.next_turn() else {
            return Ok(match self.schedule.next_poll.saturating_sub(now) {
                0 => Next::Now,
                wait_ms => Next::After(Duration::from_millis(wait_ms)),
            });
        };
        let began = Instant::now();
        let turn = self.turn(bucket).await;
        let outcome = turn.as_ref().map_or(TurnOutcome::Failed, |(outcome, _)| *outcome);
        self.schedule.end_turn(bucket, outcome, self.operations.now(), day_ms);
        let (_, deleted) = turn?;
        Ok(self.pause_after_turn(deleted, began.elapsed()))
    }

    /// The lag grows during a pause too.
    async fn wind_down(&mut self) -> Result<Next, DfsError> {
        self.poll(query::lifecycle_day_ms(&self.operations.parts.consensus.local_view()?)?)?;
        Ok(Next::Idle)
    }
}
