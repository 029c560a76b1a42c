//! Follows change feeds for callers of both ports. Each watcher reads with its caller's credential, so rights are checked for each
//! page. It reads a page only when the last one was taken, so a slow caller queues nothing.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use admission::{FairLimiter, Permit};
use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use dfs_client::v1::ListChangesResponse;
use dfs_client::{DfsError, ErrorCode, Watcher};
use dfs_types::PrincipalId;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _, stream};
use server_kit::Shutdown;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::server::requests::{OwnSlot, PATIENCE};

const MAX_WATCHERS: u64 = 1024;
/// Of all watchers together, as are the next two.
const WATCHER_READS_PER_SECOND: u32 = 500;
/// After a quiet time, the reads of so long a time may come at once.
const WATCHER_BURST: Duration = Duration::from_millis(200);
/// The other streams of the connection to the leader stay free for requests.
const CONCURRENT_WATCHER_READS: usize = 16;
const WATCHER_PAGE_CHANGES: u32 = 100;
const WATCHER_RETRY: Duration = Duration::from_millis(500);
/// Proxies close connections that are silent.
pub const WATCHER_HEARTBEAT: Duration = Duration::from_secs(10);

/// Pages of a feed. One without changes is a heartbeat, and an error is the last item.
pub type PageStream = BoxStream<'static, Result<ListChangesResponse, DfsError>>;

pub struct Watchers {
    slots: FairLimiter,
    reads: Semaphore,
    next_read: Mutex<Instant>,
    shutdown: Shutdown,
}

impl Watchers {
    pub fn new(shutdown: Shutdown) -> Arc<Self> {
        Arc::new(Self {
            slots: FairLimiter::new(MAX_WATCHERS, "free slot for another watcher at this gateway"),
            reads: Semaphore::new(CONCURRENT_WATCHER_READS),
            next_read: Mutex::new(Instant::now()),
            shutdown,
        })
    }

    /// # Errors
    /// Those of the first page, which can still be the status of the response. `overloaded` if there is no slot.
    pub async fn follow(
        self: &Arc<Self>,
        user: PrincipalId,
        watcher: Watcher,
        heartbeat: Duration,
    ) -> Result<PageStream, DfsError> {
        let slot = self.slots.acquire(user, 1, Instant::now() + PATIENCE).await?;
        let mut watcher = watcher.with_limit(WATCHER_PAGE_CHANGES);
        let first = self.read(&mut watcher).await?;
        // A task of its own, because a read in a body that is not polled would keep its permit.
        let (sender, pages) = mpsc::channel(1);
        tokio::spawn(Arc::clone(self).run(watcher, slot, sender));
        let later =
            stream::unfold((pages, (first.cursor, first.history)), move |(mut pages, mut last)| async move {
                let next =
                    timeout(heartbeat, async {
                        loop {
                            match pages.recv().await {
                                Some(Ok(ListChangesResponse {
                                    changes, events, cursor, history, ..
                                })) if changes.is_empty() && events.is_empty() => last = (cursor, history),
                                other => break other,
                            }
                        }
                    });
                let next = next.await.unwrap_or_else(|_| {
                    let (cursor, history) = last;
                    Some(Ok(ListChangesResponse { cursor, history, ..Default::default() }))
                })?;
                last = next.as_ref().map_or(last, |page| (page.cursor, page.history));
                Some((next, (pages, last)))
            });
        Ok(stream::iter([Ok(first)]).chain(later).boxed())
    }

    async fn run(
        self: Arc<Self>,
        mut watcher: Watcher,
        slot: Permit,
        pages: mpsc::Sender<Result<ListChangesResponse, DfsError>>,
    ) {
        let follow = async {
            while let Ok(space) = pages.reserve().await {
                watcher.wait().await;
                match self.read(&mut watcher).await {
                    Ok(page) => space.send(Ok(page)),
                    Err(error) if error.is_retryable() => sleep(WATCHER_RETRY).await,
                    Err(error) => return space.send(Err(error)),
                }
            }
        };
        let (code, why) = tokio::select! {
            () = follow => return,
            () = pages.closed() => return,
            () = slot.recalled() => (ErrorCode::Overloaded, "other users need this watcher's slot"),
            () = self.shutdown.wait() => (ErrorCode::Unavailable, "this gateway stops"),
        };
        // A caller that is behind sees only the end.
        let _ = pages.try_send(Err(DfsError::new(code, format!("{why}: connect again with your cursor"))));
    }

    async fn read(&self, watcher: &mut Watcher) -> Result<ListChangesResponse, DfsError> {
        let _permit = self.reads.acquire().await;
        let due = {
            let mut next = self.next_read.lock().unwrap_or_else(PoisonError::into_inner);
            *next = Instant::now().max(*next) + Duration::from_secs(1) / WATCHER_READS_PER_SECOND;
            *next - WATCHER_BURST
        };
        sleep_until(due).await;
        watcher.read().await
    }
}

/// A response that does not end, and that proxies pass on piece by piece.
pub fn streamed(content_type: &'static str, pieces: impl Stream<Item = String> + Send + 'static) -> Response {
    let headers = [
        ("content-type", content_type),
        ("cache-control", "no-store"),
        ("x-accel-buffering", "no"),
        ("x-content-type-options", "nosniff"),
    ];
    (headers, axum::Extension(OwnSlot), Body::from_stream(pieces.map(Ok::<_, DfsError>))).into_response()
}
