//! One long poll for all watchers of a client, or of a gateway. A poll for each would use up the streams of the connection.
//!
//! It does not go through `rpc.rs`, which would take a call that waits for a slow server and ask a second one.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use dfs_proto::changes::{AWAIT_CHANGE_LIMIT, MAX_AWAITED_FEEDS};
use dfs_proto::status::from_status;
use dfs_proto::{codec, v1};
use dfs_types::{DfsError, ErrorCode};
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

use crate::outgoing::{Encoded, new_call_id, outgoing};
use crate::retry::{Backoff, LATE};
use crate::{Client, Result};

/// Gateways have the same method in their own service.
const PATH_FOR_USERS: &str = "/dfs.v1.Watch/AwaitChange";
/// Watchers that begin together then share the first poll, and do not cancel one after the other.
const GATHER: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(crate) struct ChangeHints {
    watched: Mutex<WatchedFeeds>,
    /// The leader has not reached a position that this client has seen, so every watcher must read.
    went_back: Notify,
}

impl ChangeHints {
    fn watched(&self) -> MutexGuard<'_, WatchedFeeds> {
        self.watched.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// After a rollback they lie ahead of every cursor.
    pub(super) fn forget_positions(&self) {
        self.watched().feeds.values().for_each(|(_, newest)| _ = newest.send_replace(0));
    }
}

#[derive(Default)]
struct WatchedFeeds {
    /// By bucket id: a prefix that the client may list, and the position of the newest change.
    feeds: BTreeMap<Bytes, (String, watch::Sender<u64>)>,
    poll: Option<AbortHandle>,
}

fn watched(client: &Client) -> MutexGuard<'_, WatchedFeeds> {
    client.inner.rpc.hints.watched()
}

pub(super) struct Subscription {
    client: Client,
    bucket_id: Bytes,
    /// None only while it is dropped.
    newest: Option<watch::Receiver<u64>>,
}

impl Subscription {
    pub fn new(client: &Client, bucket_id: &[u8], prefix: &str) -> Self {
        let bucket_id = Bytes::copy_from_slice(bucket_id);
        let prefix = if client.inner.rpc.is_of_gateway() { "" } else { prefix };
        let mut all = watched(client);
        if !all.feeds.contains_key(&bucket_id)
            && let Some(outdated) =
                all.poll.replace(tokio::spawn(keep_polling(client.clone())).abort_handle())
        {
            outdated.abort();
        }
        let (_, newest) =
            all.feeds.entry(bucket_id.clone()).or_insert_with(|| (prefix.to_owned(), watch::Sender::new(0)));
        Self { client: client.clone(), bucket_id, newest: Some(newest.subscribe()) }
    }

    pub async fn changed_after(&mut self, cursor: u64) {
        if let Some(newest) = &mut self.newest {
            tokio::select! {
                // The sender stays as long as it has a subscription.
                _ = newest.wait_for(|newest| *newest > cursor) => {}
                () = self.client.inner.rpc.hints.went_back.notified() => {}
            }
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut all = watched(&self.client);
        self.newest = None;
        if all.feeds.get(&self.bucket_id).is_some_and(|(_, newest)| newest.is_closed()) {
            all.feeds.remove(&self.bucket_id);
        }
        if all.feeds.is_empty()
            && let Some(poll) = all.poll.take()
        {
            poll.abort();
        }
    }
}

async fn keep_polling(client: Client) {
    sleep(GATHER).await;
    let servers = &client.inner.rpc.servers;
    let (mut failures, mut backoff) = (0, Backoff::new());
    loop {
        let address = servers.address((servers.next_place(&[]) + failures) % servers.count());
        match poll(&client, &address).await {
            Ok(response) => {
                (failures, backoff) = (0, Backoff::new());
                let all = watched(&client);
                for feed in response.changed {
                    if let Some((_, newest)) = all.feeds.get(&feed.bucket_id) {
                        newest.send_replace(feed.newest);
                    }
                }
            }
            Err(error) => {
                tracing::debug!(address, code = %error.code, error = %error.message, "no hints of changes");
                if error.code == ErrorCode::CursorExpired {
                    client.inner.rpc.hints.went_back.notify_waiters();
                }
                failures += 1;
                let is_refused = !error.is_retryable() || error.code == ErrorCode::Overloaded;
                sleep(if is_refused && failures >= servers.count() { LATE } else { backoff.pause() }).await;
            }
        }
    }
}

async fn poll(client: &Client, address: &str) -> Result<v1::AwaitChangeResponse> {
    let (rpc, dials) = (&client.inner.rpc, &client.inner.dials);
    let feeds = watched(client)
        .feeds
        .iter()
        .take(MAX_AWAITED_FEEDS)
        .map(|(id, (prefix, newest))| v1::FeedPosition {
            bucket_id: id.clone(),
            newest: *newest.borrow(),
            prefix: prefix.clone(),
        })
        .collect();
    let mut request = Encoded::of(&v1::AwaitChangeRequest { feeds, seen_position: rpc.servers.seen() });
    let mut message = outgoing(request.message.clone(), &new_call_id());
    if !rpc.is_of_gateway() {
        request.path = PATH_FOR_USERS;
        let authorization =
            rpc.authorization(dials, &client.inner.awake.deadline(client.operation())).await?;
        message.metadata_mut().insert("authorization", authorization);
    }
    let response = timeout(AWAIT_CHANGE_LIMIT + LATE, request.send(dials.metadata(address)?, message)).await;
    let response = response.map_err(|_| DfsError::new(ErrorCode::Timeout, "no response in time"))?;
    response.and_then(|response| codec::decode(response.into_inner())).map_err(|status| from_status(&status))
}
