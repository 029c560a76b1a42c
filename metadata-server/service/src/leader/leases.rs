//! Deletes the leases that are revoked or abandoned, with their locks.

use std::time::Duration;

use dfs_proto::v1::command::Kind;
use dfs_types::DfsError;
use metadata_core::query;
use metadata_core::rows::file_locks::LeaseKey;
use server_kit::{Next, Work};

use super::{Timing, propose};
use crate::pipeline::Operations;

/// No lock waits for this.
const PAUSE: Duration = Duration::from_secs(30);

pub struct LeaseCollector {
    operations: Operations,
    timing: Timing,
    after: Option<LeaseKey>,
}

impl LeaseCollector {
    pub fn new(operations: Operations, timing: Timing) -> Self {
        Self { operations, timing, after: None }
    }
}

impl Work for LeaseCollector {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let due = query::lease_to_drop(&self.operations.parts.consensus.local_view()?, &mut self.after)?;
        match due {
            Some(command) => propose(&self.operations, Kind::DropLease(command)).await.map(|_| Next::Now),
            None if self.after.is_some() => Ok(Next::Now),
            None => Ok(self.timing.pause_at_least(PAUSE)),
        }
    }
}
