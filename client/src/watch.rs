//! Follows the change feed of a bucket.

mod hints;

use std::time::Duration;

use dfs_proto::v1;
use dfs_types::DfsError;
use tokio::time::{Instant, sleep, timeout_at};

pub(crate) use self::hints::ChangeHints;
use self::hints::Subscription;
use crate::{Client, Result};

/// A watcher reads at least this often. So it outlasts a lost hint, and notices that its rights have ended.
const POLL_INTERVAL: Duration = Duration::from_secs(15);
/// Before a read fails for a suspected rollback, so that a caller which retries at once does not spin.
const SUSPENDED_PAUSE: Duration = Duration::from_secs(1);

/// The changes below a prefix, in order, each once and without a gap. It has no buffer: a slow caller only falls behind.
pub struct Watcher {
    client: Client,
    request: v1::ListChangesRequest,
    subscription: Option<Subscription>,
    /// None: the next read is due now.
    idle_until: Option<Instant>,
    accepts_rollback: bool,
}

impl Client {
    /// Follows the changes of the keys that begin with `prefix`, behind the cursor `after`, or from the first call of
    /// [`Watcher::next`] on. To keep a copy, make that call, then list the files, then apply the changes.
    pub fn watch(&self, bucket: &str, prefix: &str, after: Option<u64>) -> Watcher {
        let request = v1::ListChangesRequest {
            bucket: bucket.to_owned(),
            prefix: prefix.to_owned(),
            after,
            ..Default::default()
        };
        Watcher {
            client: self.clone(),
            request,
            subscription: None,
            idle_until: None,
            accepts_rollback: false,
        }
    }
}

impl Watcher {
    /// About so many changes in a page, at most 1,000, which is the default.
    #[must_use]
    pub fn with_limit(mut self, limit: u32) -> Self {
        self.request.limit = limit;
        self
    }

    /// The `history` of the page that gave the cursor. Without it, a cluster that went back in time takes the cursor for its own
    /// once its log has passed that position again. The watcher keeps that of later pages by itself.
    #[must_use]
    pub fn with_history(mut self, history: Option<v1::HistoryMark>) -> Self {
        self.request.history = history;
        self
    }

    /// A cluster that went back in time refuses the changes of a client that has seen a later position. With this, a page from
    /// such a cluster lifts that guard for the whole client. It is for callers that can write again whatever a cluster loses.
    #[must_use]
    pub fn accepting_rollback(mut self) -> Self {
        self.accepts_rollback = true;
        self
    }

    /// Pages also have S3's `events`, and at most about 100 changes. Servers of release 0.9 ignore this.
    #[must_use]
    pub fn with_events(mut self) -> Self {
        self.request.with_events = true;
        self
    }

    /// Begins behind this time at the earliest, and with the oldest change that is kept if the feed does not reach back so far.
    /// The first page says in `reaches_back` which it is. Servers of release 0.9 ignore this.
    #[must_use]
    pub fn since(mut self, unix_ms: u64) -> Self {
        self.request.since_unix_ms = Some(unix_ms);
        self
    }

    /// The next page, which may be empty. The first call does not wait; later ones wait up to 15 s for a change. Nothing is lost
    /// if it is canceled or fails: the next call goes on from the same cursor.
    ///
    /// # Errors
    /// `cursor_expired`: changes are missing, so watch from now on and list again. `unavailable` with the reason
    /// `rollback_suspected`: no feed is served until that is resolved. `bucket_not_found` or `permission_denied`: the caller may
    /// not list the prefix any more.
    pub async fn next(&mut self) -> Result<v1::ListChangesResponse> {
        self.wait().await;
        self.read().await
    }

    /// The first half of [`next`](Self::next): waits until a read is due.
    pub async fn wait(&mut self) {
        if let (Some(until), Some(cursor), Some(subscription)) =
            (self.idle_until, self.request.after, &mut self.subscription)
        {
            // Either way it is time to read.
            let _ = timeout_at(until, subscription.changed_after(cursor)).await;
        }
    }

    /// The second half: reads a page without waiting.
    ///
    /// # Errors
    /// As [`next`](Self::next).
    pub async fn read(&mut self) -> Result<v1::ListChangesResponse> {
        self.idle_until = None;
        let rpc = &self.client.inner.rpc;
        let seen = rpc.servers.seen();
        let page = self.client.ask(self.request.clone()).await;
        if page.as_ref().is_err_and(is_suspended) {
            sleep(SUSPENDED_PAUSE).await;
        }
        let page = page?;
        // The read is linearizable.
        if self.accepts_rollback && page.position < seen {
            rpc.servers.went_back_to(page.position);
            rpc.hints.forget_positions();
        }
        self.request.history = page.history.or(self.request.history);
        (self.request.after, self.request.since_unix_ms) = (Some(page.cursor), None);
        if !page.more {
            self.idle_until = Some(Instant::now() + POLL_INTERVAL);
            self.subscription.get_or_insert_with(|| {
                Subscription::new(&self.client, &page.bucket_id, &self.request.prefix)
            });
        }
        Ok(page)
    }
}

/// The cluster serves no feed, because it suspects a rollback.
pub(crate) fn is_suspended(error: &DfsError) -> bool {
    error.reason() == "rollback_suspected"
}
