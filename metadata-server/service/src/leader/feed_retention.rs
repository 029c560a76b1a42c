//! Trims the change feeds to their retention and their budget.

use std::time::Duration;

use dfs_proto::v1::command::Kind;
use dfs_types::DfsError;
use futures::future::try_join_all;
use metadata_core::query::{FeedRetention, MAX_FEED_BYTES};
use server_kit::{Next, Work};

use super::{Timing, propose};
use crate::pipeline::Operations;

const BETWEEN_FEED_PASSES: Duration = Duration::from_secs(10);

pub(super) struct FeedTrimmer {
    operations: Operations,
    timing: Timing,
    retention: FeedRetention,
}

impl FeedTrimmer {
    pub fn new(operations: Operations, timing: Timing) -> Self {
        Self { operations, timing, retention: FeedRetention::default() }
    }
}

impl Work for FeedTrimmer {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let parts = &self.operations.parts;
        // The bound of the audit log follows the size of the disk.
        let budget = MAX_FEED_BYTES.min(parts.audit.most_bytes());
        let Some(commands) = self.retention.step(&parts.consensus.local_view()?, budget)? else {
            return Ok(self.timing.pause_at_least(BETWEEN_FEED_PASSES));
        };
        try_join_all(commands.into_iter().map(|trim| propose(&self.operations, Kind::TrimFeed(trim))))
            .await?;
        Ok(Next::Now)
    }
}
