//! AwaitChange: long polls, which any member answers from its own state. They take no request slot and are never passed on.
//!
//! One task reads the awaited feeds after the state has changed, so apply knows nothing of waiters, and a thousand of them on one
//! bucket cost one look-up.
//!
//! A read that waited would hold a user's slot on the leader, and the SDK would hedge it. The response is only a hint, so
//! watchers also read every 15 s.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use admission::FairLimiter;
use dfs_proto::changes::{AWAIT_CHANGE_LIMIT, MAX_AWAITED_FEEDS};
use dfs_proto::status::to_status;
use dfs_proto::v1;
use dfs_proto::v1::watch_server::Watch;
use dfs_types::{BucketId, DfsError, ErrorCode, Position, PrincipalId};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use metadata_core::query;
use server_kit::Shutdown;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};
use tonic::{Request, Response, Status};

use crate::pipeline::{Call, Method, Operations, Who};
use crate::raft::StateView;

/// Calls that wait at one member. One counts again for each [`FEEDS_PER_WAITER`].
const MAX_FEED_WAITERS: u64 = 4096;
const FEEDS_PER_WAITER: usize = 8;
/// For a slot, and for this member to catch up with what the caller has seen.
const WAITER_PATIENCE: Duration = Duration::from_secs(2);
const LEAST_SWEEP_PAUSE: Duration = Duration::from_millis(5);
/// Many feeds are read less often, so that it takes a small part of a core.
const SWEEP_PAUSE_PER_FEED: Duration = Duration::from_micros(50);

pub(super) struct FeedWaiters {
    slots: FairLimiter,
    /// The position of the newest change of each feed for which a call waits.
    newest: Mutex<BTreeMap<BucketId, watch::Sender<u64>>>,
    subscribed: Notify,
    shutdown: Shutdown,
}

impl FeedWaiters {
    pub fn new(shutdown: Shutdown) -> Self {
        let slots = FairLimiter::new(MAX_FEED_WAITERS, "free slot to wait for changes");
        Self { slots, newest: Mutex::default(), subscribed: Notify::new(), shutdown }
    }

    fn newest(&self) -> MutexGuard<'_, BTreeMap<BucketId, watch::Sender<u64>>> {
        self.newest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn subscribe(&self, bucket: BucketId) -> watch::Receiver<u64> {
        let receiver = self.newest().entry(bucket).or_insert_with(|| watch::Sender::new(0)).subscribe();
        self.subscribed.notify_one();
        receiver
    }
}

/// The `Watch` service: callers show a credential.
#[derive(Clone)]
pub struct WatchService(pub Operations);

#[tonic::async_trait]
impl Watch for WatchService {
    async fn await_change(
        &self,
        request: Request<v1::AwaitChangeRequest>,
    ) -> Result<Response<v1::AwaitChangeResponse>, Status> {
        let call = Call::of(request.extensions()).map_err(|error| to_status(&error))?;
        let response = self.0.await_change(Some(Call::clone(&call)), request.into_inner()).await;
        response.map(Response::new).map_err(|error| to_status(&error))
    }
}

impl Operations {
    /// Without `call`, it is for a gateway.
    pub(crate) async fn await_change(
        &self,
        call: Option<Call>,
        request: v1::AwaitChangeRequest,
    ) -> Result<v1::AwaitChangeResponse, DfsError> {
        let (waiters, consensus) = (&self.parts.changes.waiters, &self.parts.consensus);
        let (count, patience) = (request.feeds.len(), Instant::now() + WAITER_PATIENCE);
        let caller = call.as_ref().map_or_else(PrincipalId::default, Call::takes_places_of);
        // A credential that has ended is refused first, whatever the request says.
        permitted(&consensus.local_view()?, call.as_ref(), Vec::new())?;
        if !(1..=MAX_AWAITED_FEEDS).contains(&count) {
            return Err(DfsError::new(
                ErrorCode::InvalidArgument,
                format!("name 1 to {MAX_AWAITED_FEEDS} feeds, not {count}"),
            ));
        }
        let slot = waiters.slots.acquire(caller, count.div_ceil(FEEDS_PER_WAITER) as u64, patience).await?;
        let view = match consensus.applied(Position(request.seen_position), patience).await {
            // To wait for that position would hide a rollback until the log has passed it again.
            Err(_) if self.leads() && self.position().0 < request.seen_position => {
                let why = "this cluster has not reached a position that the caller has seen: read the feeds";
                return Err(DfsError::new(ErrorCode::CursorExpired, why).with_reason("position_not_reached"));
            }
            view => view?,
        };
        let feeds = match call {
            Some(call) => {
                let _scan = self.place_to_scan(caller, patience).await?;
                blocking(move || permitted(&view, Some(&call), request.feeds)).await?
            }
            None => permitted(&{ view }, None, request.feeds)?,
        };
        let mut feeds: Vec<_> =
            feeds.into_iter().map(|(bucket, known)| (bucket, known, waiters.subscribe(bucket))).collect();
        let mut changes = FuturesUnordered::new();
        for (_, known, newest) in &mut feeds {
            let known = *known;
            changes.push(async move { newest.wait_for(|newest| *newest > known).await.is_ok() });
        }
        tokio::select! {
            Some(_) = changes.next() => {}
            () = sleep(AWAIT_CHANGE_LIMIT) => {}
            () = slot.recalled() => return Err(DfsError::new(ErrorCode::Overloaded, "other callers need this slot: retry later")),
            () = waiters.shutdown.wait() => return Err(DfsError::new(ErrorCode::Unavailable, "this server stops")),
        }
        drop(changes);
        let changed = feeds.into_iter().filter_map(|(bucket, known, newest)| {
            let newest = *newest.borrow();
            (newest > known).then(|| v1::FeedPosition {
                bucket_id: bucket.to_vec().into(),
                newest,
                ..Default::default()
            })
        });
        Ok(v1::AwaitChangeResponse { changed: changed.collect() })
    }
}

/// Others are left out and not refused, so that one lost right does not end the hints for a client's other watchers.
fn permitted(
    view: &StateView,
    call: Option<&Call>,
    feeds: Vec<v1::FeedPosition>,
) -> Result<Vec<(BucketId, u64)>, DfsError> {
    let viewer = match call {
        Some(call @ Call { who: Who::Principal(id, credential), .. }) => {
            Some(call.viewer(view, *id, *credential)?)
        }
        Some(_) => return Err(DfsError::new(ErrorCode::PermissionDenied, "a node may not call this")),
        None => None,
    };
    viewer.iter().try_for_each(|viewer| Method::ListChanges.require(view, viewer))?;
    let mut permitted = Vec::new();
    for feed in feeds {
        let bucket = BucketId::from_slice(&feed.bucket_id)?;
        let may_read = match &viewer {
            Some(viewer) => query::system::bucket_by_id(view, bucket)?
                .is_some_and(|row| query::change_feed(view, viewer, &row.name, &feed.prefix).is_ok()),
            None => true,
        };
        permitted.extend(may_read.then_some((bucket, feed.newest)));
    }
    Ok(permitted)
}

/// Wakes the waiters of this member, until it stops.
pub async fn wake_waiters(operations: Operations) -> Result<(), DfsError> {
    let (waiters, consensus) = (&operations.parts.changes.waiters, &operations.parts.consensus);
    let sweeps = async {
        loop {
            waiters.newest().retain(|_, newest| !newest.is_closed());
            let feeds = waiters.newest().clone();
            if feeds.is_empty() {
                waiters.subscribed.notified().await;
                continue;
            }
            let pause = LEAST_SWEEP_PAUSE + SWEEP_PAUSE_PER_FEED * feeds.len() as u32;
            let own = consensus.clone();
            // A member whose state cannot be read says so elsewhere.
            let Ok(swept) = blocking(move || Ok(sweep(&own.local_view()?, &feeds))).await else {
                sleep(WAITER_PATIENCE).await;
                continue;
            };
            sleep(pause).await;
            tokio::select! {
                _ = consensus.applied(Position(swept.0 + 1), Instant::now() + AWAIT_CHANGE_LIMIT) => {}
                () = waiters.subscribed.notified() => {}
            }
        }
    };
    waiters.shutdown.token().run_until_cancelled(sweeps).await;
    Ok(())
}

fn sweep(view: &StateView, feeds: &BTreeMap<BucketId, watch::Sender<u64>>) -> Position {
    for (bucket, known) in feeds {
        if let Ok(feed) = query::system::feed(view, *bucket) {
            known.send_if_modified(|known| std::mem::replace(known, feed.newest) != feed.newest);
        }
    }
    view.position()
}

pub(crate) async fn blocking<T: Send + 'static>(
    read: impl FnOnce() -> Result<T, DfsError> + Send + 'static,
) -> Result<T, DfsError> {
    let failed = |error| DfsError::new(ErrorCode::Internal, format!("reading a change feed: {error}"));
    tokio::task::spawn_blocking(read).await.map_err(failed)?
}
