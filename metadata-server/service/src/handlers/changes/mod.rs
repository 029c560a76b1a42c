//! The change feeds of buckets: reading a page, waiting for the next one, and the rules by which they go to webhooks.

pub mod page;
pub mod targets;
pub mod waiting;

mod events;
mod history;
mod notifications;

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use dfs_types::BucketId;
use server_kit::Shutdown;

use self::targets::NotificationTargets;
use self::waiting::FeedWaiters;

/// A bucket, and the name of a target.
pub(crate) type QueueId = (BucketId, String);

pub struct ChangeParts {
    waiters: FeedWaiters,
    pub targets: NotificationTargets,
    delivery_errors: Mutex<BTreeMap<QueueId, String>>,
}

impl ChangeParts {
    pub fn new(targets: NotificationTargets, shutdown: Shutdown) -> Self {
        Self { waiters: FeedWaiters::new(shutdown), targets, delivery_errors: Mutex::default() }
    }

    /// Of the queues whose last delivery by this leader has failed.
    pub(crate) fn delivery_errors(&self) -> MutexGuard<'_, BTreeMap<QueueId, String>> {
        self.delivery_errors.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
