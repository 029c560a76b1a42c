//! Schedules bucket notifications. The queue of a bucket and a target is the bucket's feed behind a replicated cursor, so no
//! event is held in memory. A queue has one delivery at a time, which keeps the order. Cursors are committed once a second, so a
//! new leader repeats what was sent since.

mod delivery;

use std::collections::BTreeMap;
use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND as BATCH;
use dfs_types::{Backoff, BucketId, DfsError, ErrorCode};
use metadata_core::query;
use metrics::counter;
use server_kit::{Next, Work};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::delivery::{Delivery, FeedOffset};
use super::propose;
use crate::handlers::changes::QueueId;
use crate::pipeline::Operations;

const QUEUE_POLL: Duration = Duration::from_millis(100);
const CURSOR_COMMIT_INTERVAL: Duration = Duration::from_secs(1);
const DELIVERY_BACKOFF: Backoff = Backoff::from_millis(500, 300_000);

#[derive(Default)]
struct QueueState {
    offset: FeedOffset,
    committed: u64,
    is_delivering: bool,
    failures: u32,
    retry_at: Option<Instant>,
    /// The present pass over the rules has seen it.
    is_listed: bool,
}

pub(super) struct Notifier {
    operations: Operations,
    queues: BTreeMap<QueueId, QueueState>,
    deliveries: JoinSet<(Delivery, Result<(), DfsError>)>,
    after: Option<BucketId>,
    committed_at: Instant,
}

impl Notifier {
    pub fn new(operations: Operations) -> Self {
        let changes = &operations.parts.changes;
        changes.delivery_errors().clear();
        for target in changes.targets.names() {
            ["delivered", "failed", "gap"].into_iter().for_each(|outcome| count(target, outcome, 0));
        }
        Self {
            operations,
            queues: BTreeMap::new(),
            deliveries: JoinSet::new(),
            after: None,
            committed_at: Instant::now(),
        }
    }

    fn collect(&mut self) -> Result<(), DfsError> {
        while let Some(ended) = self.deliveries.try_join_next() {
            let Ok((Delivery { id, offset, .. }, result)) = ended else {
                // Its queue is not known, so all go on from their committed cursors.
                (self.deliveries, self.queues) = Default::default();
                return Err(DfsError::new(ErrorCode::Internal, "a delivery of notifications has panicked"));
            };
            let queue = self.queues.entry(id.clone()).or_default();
            if offset > queue.offset {
                (queue.offset, queue.failures) = (offset, 0);
            }
            queue.is_delivering = false;
            let mut errors = self.operations.parts.changes.delivery_errors();
            let Err(error) = result else {
                errors.remove(&id);
                continue;
            };
            let backoff = DELIVERY_BACKOFF.delay(queue.failures);
            queue.failures = queue.failures.saturating_add(1);
            queue.retry_at = Some(Instant::now() + backoff);
            tracing::warn!(bucket = %id.0, target = id.1, error = error.message, ?backoff, "notifications wait");
            count(&id.1, "failed", 1);
            errors.insert(id, error.message);
        }
        Ok(())
    }

    /// Starts a delivery for each queue with a backlog, among the next buckets that have rules.
    fn start(&mut self) -> Result<(), DfsError> {
        let view = self.operations.parts.consensus.local_view()?;
        let page = query::notification_cursors(&view, self.after, BATCH)?;
        self.after = page.last().map(|(bucket, _)| *bucket).filter(|_| page.len() == BATCH);
        let recovered_at = query::recovered_at(&view)?;
        for (bucket, cursors) in page {
            // A recovery has undone changes, which is a gap. An error is that of this bucket's deliveries alone.
            let newest =
                query::system::feed(&view, bucket).map_or(u64::MAX, |feed| feed.newest.max(recovered_at));
            for cursor in cursors {
                let id = (bucket, cursor.target);
                let queue = self.queues.entry(id.clone()).or_default();
                (queue.is_listed, queue.committed) = (true, cursor.after);
                queue.offset = queue.offset.max(FeedOffset::behind(cursor.after));
                if queue.offset.after < newest
                    && !queue.is_delivering
                    && queue.retry_at.is_none_or(|at| at <= Instant::now())
                {
                    queue.is_delivering = true;
                    let mut delivery =
                        Delivery { operations: self.operations.clone(), id, offset: queue.offset };
                    self.deliveries.spawn(async move {
                        let result = delivery.run().await;
                        (delivery, result)
                    });
                }
            }
        }
        if self.after.is_none() {
            self.queues.retain(|_, queue| std::mem::take(&mut queue.is_listed) || queue.is_delivering);
            self.operations.parts.changes.delivery_errors().retain(|id, _| self.queues.contains_key(id));
        }
        Ok(())
    }

    async fn commit(&mut self) -> Result<(), DfsError> {
        self.committed_at = Instant::now();
        let mut advanced = Vec::new();
        for ((bucket, target), queue) in &mut self.queues {
            if queue.offset.after > queue.committed {
                // If the proposal fails, the next pass reads the old cursor again.
                queue.committed = queue.offset.after;
                advanced.push(v1::NotificationCursor {
                    bucket_id: bucket.to_vec().into(),
                    target: target.clone(),
                    after: queue.committed,
                });
            }
        }
        for cursors in advanced.chunks(BATCH) {
            propose(
                &self.operations,
                Kind::AdvanceNotifications(v1::AdvanceNotifications { cursors: cursors.to_vec() }),
            )
            .await?;
        }
        Ok(())
    }
}

impl Work for Notifier {
    async fn step(&mut self) -> Result<Next, DfsError> {
        self.collect()?;
        self.start()?;
        if self.committed_at.elapsed() >= CURSOR_COMMIT_INTERVAL {
            self.commit().await?;
        }
        Ok(Next::After(if self.queues.is_empty() { CURSOR_COMMIT_INTERVAL } else { QUEUE_POLL }))
    }

    async fn wind_down(&mut self) -> Result<Next, DfsError> {
        self.collect()?;
        if self.deliveries.is_empty() {
            return self.commit().await.map(|()| Next::Idle);
        }
        tokio::time::sleep(QUEUE_POLL).await;
        Ok(Next::Now)
    }
}

fn count(target: &str, outcome: &'static str, requests: u64) {
    counter!("fs_notifications_total", "target" => target.to_owned(), "outcome" => outcome)
        .increment(requests);
}
