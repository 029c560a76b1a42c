//! How much time and memory the bodies of requests may take while they come in. This is for calls whose body is read as a
//! whole before they run; streams of chunks have other bounds.
//!
//! All bodies together have room for [`MAX_BODY_BYTES_IN_FLIGHT`]. A request for which none is left is refused at once:
//! if it waited, requests that each hold a part of the room would wait for each other. For the same reason there is
//! always some left ([`DynamicThreshold`]).
//!
//! A request takes memory before any byte of its body has come. So it counts with its head and [`REQUEST_BYTES`] from the
//! beginning.

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use admission::{DynamicThreshold, network_of};
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{ConnectInfo, Request};
use axum::response::Response;
use dfs_types::limits::{
    BODY_DEADLINE_MS, HTTP2_STREAM_WINDOW_BYTES, MAX_BODY_BYTES_IN_FLIGHT, REQUEST_BUFFER_BYTES,
    REQUEST_BYTES, STRANGER_ROOM_PARTS,
};
use dfs_types::{DfsError, ErrorCode, PrincipalId};
use tokio::time::{Instant, Sleep, sleep_until};
use tower::Service;

use crate::body::{NextFrame, Observed};

/// What a header takes in memory beside its name and value.
const HEADER_ENTRY_BYTES: usize = 128;

/// A cheap handle; clones share the room.
#[derive(Clone)]
pub struct BodyLimits {
    room: Arc<Mutex<DynamicThreshold<Sender>>>,
    /// What each request counts beside its head and its body.
    request_bytes: usize,
}

/// For whom a request counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Sender {
    User(PrincipalId),
    /// The request has shown no credential of a user. `None` if it did not come through this crate.
    Network(Option<IpAddr>),
}

impl Default for BodyLimits {
    fn default() -> Self {
        Self::with_room(MAX_BODY_BYTES_IN_FLIGHT)
    }
}

impl BodyLimits {
    /// With room for so many bytes.
    pub fn with_room(bytes: usize) -> Self {
        Self::new(bytes, bytes)
    }

    /// The same for callers without a credential. Addresses are easier to get than keys, so each network gets only a small
    /// part.
    pub fn for_strangers(bytes: usize) -> Self {
        Self::new(bytes, bytes / STRANGER_ROOM_PARTS)
    }

    /// The same for calls that read their next message only when the caller has taken an answer. HTTP/2 keeps what comes
    /// meanwhile, and nobody sees it. So each call counts with a whole window, until its handler drops the body.
    pub fn for_streams(bytes: usize) -> Self {
        Self { request_bytes: REQUEST_BYTES + HTTP2_STREAM_WINDOW_BYTES as usize, ..Self::with_room(bytes) }
    }

    fn new(bytes: usize, max_per_sender: usize) -> Self {
        Self {
            room: Arc::new(Mutex::new(DynamicThreshold::new(bytes).with_max_per_key(max_per_sender))),
            request_bytes: REQUEST_BYTES,
        }
    }

    /// Runs a request of this user, in a middleware, and holds its room until the head of the answer is there and the body is
    /// dropped. A request without a user counts for the network of its address.
    ///
    /// # Errors
    /// `timeout` if the body takes too long, `overloaded` if there is no room for it. The handler's own answer to the
    /// incomplete body is dropped.
    pub async fn run(
        &self,
        request: Request,
        mut next: impl Service<Request, Response = Response, Error = Infallible>,
        user: Option<PrincipalId>,
    ) -> Result<Response, DfsError> {
        let next = move |request| async move {
            let Ok(response) = next.call(request).await;
            response
        };
        self.run_with(request, user, next).await
    }

    /// The same with a function in place of a middleware's `Next`.
    ///
    /// # Errors
    /// Those of [`run`](Self::run).
    pub async fn run_with<F: Future<Output = Response>>(
        &self,
        request: Request,
        user: Option<PrincipalId>,
        next: impl FnOnce(Request) -> F,
    ) -> Result<Response, DfsError> {
        let held = Arc::new(self.hold(&request, user)?);
        let body = Arc::clone(&held);
        let request = request.map(|inner| Body::new(bounded(inner, body)));
        let response = next(request).await;
        match held.end.get() {
            Some(error) => Err(error.clone()),
            None => Ok(response),
        }
    }

    /// Takes the room for a request without its body.
    ///
    /// # Errors
    /// `overloaded` if there is none.
    pub fn hold(&self, request: &Request, user: Option<PrincipalId>) -> Result<Held, DfsError> {
        let room = Arc::clone(&self.room);
        let network = || {
            let peer = request.extensions().get::<ConnectInfo<SocketAddr>>();
            Sender::Network(peer.map(|peer| network_of(peer.0.ip())))
        };
        let sender = user.map_or_else(network, Sender::User);
        let held = Held { room, sender, bytes: AtomicUsize::new(0), end: OnceLock::new() };
        held.take(self.request_bytes + head_bytes(request))?;
        Ok(held)
    }
}

fn head_bytes(request: &Request) -> usize {
    let uri = request.uri();
    let target = uri.authority().map_or(0, |host| host.as_str().len())
        + uri.path_and_query().map_or(0, |path| path.as_str().len());
    let headers = request.headers().iter();
    target
        + headers.map(|(name, value)| HEADER_ENTRY_BYTES + name.as_str().len() + value.len()).sum::<usize>()
}

/// What one request has of the room, given back on drop.
pub struct Held {
    room: Arc<Mutex<DynamicThreshold<Sender>>>,
    sender: Sender,
    bytes: AtomicUsize,
    /// Why its body was cut off.
    end: OnceLock<DfsError>,
}

impl Held {
    fn take(&self, bytes: usize) -> Result<(), DfsError> {
        // Most bodies fit into their buffer, and the last frame is often empty.
        if bytes > 0 && !self.room().try_take(&self.sender, bytes) {
            let message = "too many requests are being received: retry later";
            return Err(DfsError::new(ErrorCode::Overloaded, message));
        }
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }

    fn room(&self) -> MutexGuard<'_, DynamicThreshold<Sender>> {
        self.room.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn cut_off(&self, error: DfsError) -> axum::Error {
        axum::Error::new(self.end.get_or_init(|| error).clone())
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let bytes = *self.bytes.get_mut();
        self.room().release(&self.sender, bytes);
    }
}

/// The body, as long as there is room for its bytes and its time is not over.
fn bounded(body: Body, held: Arc<Held>) -> impl HttpBody<Data = Bytes, Error = axum::Error> {
    let ends = Instant::now() + Duration::from_millis(BODY_DEADLINE_MS);
    // Made when the body first has to be waited for, which is seldom.
    let mut timer: Option<Pin<Box<Sleep>>> = None;
    let mut buffer_left = REQUEST_BUFFER_BYTES;
    Observed::new(body, move |next: NextFrame<axum::Error>, cx: &mut Context<'_>| match next {
        Poll::Ready(Some(Ok(frame))) => {
            let bytes = frame.data_ref().map_or(0, Bytes::len);
            let taken = held.take(bytes.saturating_sub(buffer_left));
            buffer_left = buffer_left.saturating_sub(bytes);
            Poll::Ready(Some(taken.map(|()| frame).map_err(|error| held.cut_off(error))))
        }
        Poll::Pending => {
            let timer = timer.get_or_insert_with(|| Box::pin(sleep_until(ends)));
            ready!(timer.as_mut().poll(cx));
            let limit = format!("the body did not come within {BODY_DEADLINE_MS} ms");
            Poll::Ready(Some(Err(held.cut_off(DfsError::new(ErrorCode::Timeout, limit)))))
        }
        other => other,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::Router;
    use axum::extract::State;
    use axum::middleware::{Next, from_fn_with_state};
    use axum::routing::post;
    use futures::StreamExt;
    use http::StatusCode;
    use tokio::time::timeout;
    use tower::ServiceExt;

    fn router(bodies: &BodyLimits, user: u8) -> Router {
        async fn bounded(
            State((bodies, user)): State<(BodyLimits, u8)>,
            request: Request,
            next: Next,
        ) -> Result<Response, StatusCode> {
            let refused = |error: DfsError| StatusCode::from_u16(error.code.http_status()).unwrap();
            bodies.run(request, next, Some(PrincipalId([user; 16]))).await.map_err(refused)
        }
        Router::new()
            .route("/length", post(async |body: Bytes| body.len().to_string()))
            .layer(from_fn_with_state((bodies.clone(), user), bounded))
    }

    async fn send(bodies: &BodyLimits, user: u8, body: Body) -> u16 {
        let request = Request::post("/length").body(body).unwrap();
        router(bodies, user).oneshot(request).await.unwrap().status().as_u16()
    }

    /// What a request of these tests counts if its body is short.
    const ONE: usize = REQUEST_BYTES + "/length".len();

    /// The longest body with which a request counts as much as so many short ones.
    fn worth(requests: usize) -> Vec<u8> {
        vec![0; (requests - 1) * ONE + REQUEST_BUFFER_BYTES]
    }

    /// A body that begins with these bytes and never ends, because the caller stays connected.
    fn stalled(bytes: Vec<u8>) -> Body {
        let begun = futures::stream::iter([Ok::<_, std::io::Error>(bytes)]);
        Body::from_stream(begun.chain(futures::stream::pending()))
    }

    /// If a body never ended, its request stayed open for as long as the caller liked.
    #[tokio::test(start_paused = true)]
    async fn a_body_that_never_ends_is_given_up() {
        let bodies = BodyLimits::default();
        let begun = Instant::now();
        let answer =
            timeout(Duration::from_millis(2 * BODY_DEADLINE_MS), send(&bodies, 1, stalled(worth(2)))).await;
        assert_eq!(answer.expect("the request stays open"), 504);
        assert_eq!(begun.elapsed().as_millis() as u64, BODY_DEADLINE_MS);
        let room = bodies.room.lock().unwrap();
        assert_eq!(room.free(), MAX_BODY_BYTES_IN_FLIGHT, "all of its room is free again");
    }

    /// One user could fill the room with bodies that never end, and nobody else could send anything.
    #[tokio::test(start_paused = true)]
    async fn bodies_share_one_room_and_one_user_does_not_fill_it() {
        let bodies = BodyLimits::with_room(12 * ONE);
        let begin = |user| {
            let bodies = bodies.clone();
            tokio::spawn(async move { send(&bodies, user, stalled(worth(3))).await })
        };
        let mut waiting: Vec<_> = [1, 1, 1].map(begin).into();
        while bodies.room.lock().unwrap().free() > 6 * ONE {
            tokio::task::yield_now().await;
        }
        assert_eq!(send(&bodies, 1, Body::from("x")).await, 429);
        assert_eq!(send(&bodies, 2, Body::from(worth(3))).await, 200);
        assert_eq!(send(&bodies, 2, Body::from(worth(4))).await, 429);
        waiting.push(begin(2));
        while bodies.room.lock().unwrap().free() > 3 * ONE {
            tokio::task::yield_now().await;
        }
        assert_eq!(send(&bodies, 3, Body::from("x")).await, 200);
        let mut answers = Vec::new();
        for waits in waiting {
            answers.push(waits.await.unwrap());
        }
        answers.sort_unstable();
        assert_eq!(answers, [429, 504, 504, 504], "two of the first three had room");
        assert_eq!(send(&bodies, 1, Body::from(worth(6))).await, 200);
    }

    /// Only bytes of bodies counted. So one user could keep a quarter of a million requests open that had sent none, each with
    /// a buffer and a long head.
    #[tokio::test(start_paused = true)]
    async fn a_request_counts_before_its_body_comes() {
        let bodies = BodyLimits::with_room(4 * ONE);
        let empty = [1, 1, 1, 2].map(|user| send(&bodies, user, stalled(Vec::new())));
        assert_eq!(futures::future::join_all(empty).await, [504, 504, 429, 504]);
        let long = Request::post("/length").header("x", "y".repeat(ONE)).body(Body::empty()).unwrap();
        assert_eq!(router(&bodies, 1).oneshot(long).await.unwrap().status(), StatusCode::TOO_MANY_REQUESTS);
    }

    /// All callers without a credential counted as one user. So one of them could keep all others from logging in.
    #[test]
    fn each_network_of_strangers_has_a_small_part_of_its_own() {
        let bodies = BodyLimits::for_strangers(STRANGER_ROOM_PARTS * ONE);
        let hold = |from: &str| {
            let from = ConnectInfo(SocketAddr::new(from.parse().unwrap(), 7));
            bodies.hold(&Request::post("/length").extension(from).body(Body::empty()).unwrap(), None)
        };
        let held = ["10.0.0.1", "2001:db8::1", "10.0.0.1", "2001:db8::2", "10.0.0.2"].map(hold);
        assert_eq!(held.each_ref().map(Result::is_ok), [true, true, false, false, true]);
    }
}
