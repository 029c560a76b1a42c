//! Admission control and metrics for every request of a gateway: middleware that counts and times it, and takes a permit
//! (a "place") from the fair limiter of concurrent requests.
//!
//! The permit is taken once the caller is authenticated, and before the body is read. So unauthenticated requests hold none,
//! and one user cannot hold all. If users with few permits have waited too long, the newest request of the user with the most
//! is cancelled, and its client retries.
//!
//! A permit covers `GATEWAY_FREE_BYTES` of memory. A longer buffered response, such as a listing, holds more permits until it
//! is sent.

use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use admission::{FairLimiter, Permit};
use axum::body::{Body, HttpBody as _};
use axum::extract::{MatchedPath, Request, State};
use axum::response::Response;
use bytes::Bytes;
use dfs_client::{DfsError, ErrorCode};
use dfs_types::PrincipalId;
use dfs_types::limits::{GATEWAY_FREE_BYTES, MAX_HEADER_LIST_BYTES, MAX_URI_BYTES, RECALL_AFTER_MS};
use futures::{FutureExt as _, stream};
use http::header::CONTENT_LENGTH;
use server_kit::middleware::Next;
use tokio::time::Instant;
use transport::RequestUser;
use transport::body::{NextFrame, Observed};

use super::access_log::{AccessEntry, AccessLog};
use crate::fault::Fault;
use crate::telemetry::{self, Timer};

/// How long a request waits for a place.
pub const PATIENCE: Duration = Duration::from_millis(3 * RECALL_AFTER_MS);

/// An extension of a response that lasts for hours. It has a slot of another kind, and gives back that of its request.
#[derive(Clone, Copy)]
pub struct OwnSlot;

/// What the requests of one port need.
#[derive(Clone)]
pub struct Requests {
    places: FairLimiter,
    /// Says in the words of this port why a request is not served.
    refuse: fn(Fault) -> Response,
    access_log: Option<Arc<AccessLog>>,
}

impl Requests {
    /// All ports of a gateway share its places.
    pub fn new(places: FairLimiter, refuse: fn(Fault) -> Response) -> Self {
        Self { places, refuse, access_log: None }
    }

    pub fn logged(self, access_log: Option<Arc<AccessLog>>) -> Self {
        Self { access_log, ..self }
    }

    /// Passes a request to `next`, under a permit once its caller is known. The response keeps that until it is sent.
    pub async fn admit<F: Future<Output = Response>>(
        &self,
        mut request: Request,
        next: impl FnOnce(Request) -> F,
    ) -> Response {
        let begun = Instant::now();
        let (method, route) = (method_label(&request), request.extensions().get::<MatchedPath>().cloned());
        let user = RequestUser::default();
        request.extensions_mut().insert(user.clone());
        let entry = self.access_log.as_ref().map(|log| AccessEntry::begin(log, &request, &user));
        let (response, place) = match check_head(&request) {
            Ok(()) => self.run(user, pin!(next(request))).await,
            Err(fault) => ((self.refuse)(fault), None),
        };
        let place = place.filter(|_| response.extensions().get::<OwnSlot>().is_none());
        let timer = Timer::answered(begun, method, route.as_ref().map(MatchedPath::as_str), &response);
        let response = until_sent(response, place, timer);
        match entry {
            Some(entry) => entry.follow(response),
            None => response,
        }
    }

    /// Runs a request, and says which place it has. Requests that nobody has proved to be theirs have none.
    async fn run(
        &self,
        user: RequestUser,
        mut work: Pin<&mut impl Future<Output = Response>>,
    ) -> (Response, Option<Permit>) {
        let user = tokio::select! {
            biased;
            user = user.known() => user,
            response = &mut work => {
                // The user may have become known in the same moment. It always is so if what was signed went along with the
                // only call.
                return match user.known().now_or_never() {
                    Some(user) => self.answered(user, response).await,
                    None => (response, None),
                };
            }
        };
        // The work stands still meanwhile.
        let place = match self.places.acquire(user, 1, Instant::now() + PATIENCE).await {
            Ok(place) => place,
            Err(error) => return (self.refused(error), None),
        };
        let response = tokio::select! {
            biased;
            response = &mut work => response,
            () = place.recalled() => return (self.refused(recalled()), None),
        };
        self.with_room(user, response, Some(place)).await
    }

    /// An answer of a request that had no place. Content of files needs one, because it comes while it is sent.
    async fn answered(&self, user: PrincipalId, response: Response) -> (Response, Option<Permit>) {
        if response.body().size_hint().exact().is_some() {
            return self.with_room(user, response, None).await;
        }
        match self.places.acquire(user, 1, Instant::now() + PATIENCE).await {
            Ok(place) => (response, Some(place)),
            Err(error) => (self.refused(error), None),
        }
    }

    /// A long answer takes more places until it is sent.
    async fn with_room(
        &self,
        user: PrincipalId,
        response: Response,
        place: Option<Permit>,
    ) -> (Response, Option<Permit>) {
        // Content of files has no length here, because it comes while it is sent.
        let amount = response.body().size_hint().exact().unwrap_or(0).div_ceil(GATEWAY_FREE_BYTES);
        if amount <= 1 {
            return (response, place);
        }
        drop(place);
        // Nobody waits with a long answer in memory.
        match self.places.try_acquire(user, amount) {
            Ok(place) => (in_pieces(response).await, Some(place)),
            Err(error) => (self.refused(error), None),
        }
    }

    fn refused(&self, error: DfsError) -> Response {
        telemetry::refused("places");
        (self.refuse)(error.into())
    }
}

/// Hands a long answer over in pieces, each with memory of its own. The connection would take all of it at once, and keep
/// it for as long as the client likes.
async fn in_pieces(response: Response) -> Response {
    let (mut head, body) = response.into_parts();
    // It is in memory already, so this neither waits nor fails.
    let all = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
    head.headers.insert(CONTENT_LENGTH, all.len().into());
    let pieces = stream::unfold(all, |mut rest| async move {
        let piece = rest.split_to(rest.len().min(GATEWAY_FREE_BYTES as usize));
        (!piece.is_empty()).then(|| (Ok::<_, Infallible>(Bytes::copy_from_slice(&piece)), rest))
    });
    Response::from_parts(head, Body::from_stream(pieces))
}

fn recalled() -> DfsError {
    DfsError::new(ErrorCode::Overloaded, "request canceled to free its slot for other callers: retry later")
}

/// Refuses heads that are longer than those of any client. They are read before anybody knows who calls, and what was
/// signed of them is written down again.
fn check_head(request: &Request) -> Result<(), Fault> {
    let url = request.uri().path_and_query().map_or(0, |path| path.as_str().len());
    let headers = request.headers().iter().map(|(name, value)| name.as_str().len() + value.len());
    if url <= MAX_URI_BYTES && headers.sum::<usize>() <= MAX_HEADER_LIST_BYTES as usize {
        return Ok(());
    }
    let text = format!(
        "the URL can have {MAX_URI_BYTES} bytes, and all headers together can have {MAX_HEADER_LIST_BYTES}"
    );
    Err(Fault::malformed(text))
}

/// [`Requests::admit`] for `server_kit::middleware::from_fn_with_state`.
pub async fn middleware(State(requests): State<Requests>, request: Request, next: Next) -> Response {
    requests.admit(request, |request| next.run(request)).await
}

/// The response keeps its permit and `guard` until it is sent or given up. It ends early if the permit is recalled.
pub fn until_sent(
    response: Response,
    permit: Option<Permit>,
    guard: impl Send + Unpin + 'static,
) -> Response {
    let mut ends = permit.map(|permit| Box::pin(async move { permit.recalled().await }));
    let hold = move |frame: NextFrame<axum::Error>, cx: &mut Context<'_>| {
        let _kept = &guard;
        if ends.as_mut().is_some_and(|ends| ends.as_mut().poll(cx).is_ready()) {
            ends = None;
            telemetry::refused("places");
            return Poll::Ready(Some(Err(axum::Error::new(recalled()))));
        }
        frame
    };
    response.map(|body| Body::new(Observed::new(body, hold)))
}

/// A caller may send any word as the method.
fn method_label(request: &Request) -> &'static str {
    let known = ["GET", "HEAD", "PUT", "POST", "DELETE", "OPTIONS"];
    known.into_iter().find(|known| *known == request.method().as_str()).unwrap_or("other")
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::Router;
    use axum::response::IntoResponse as _;
    use axum::routing::get;
    use futures::StreamExt as _;
    use server_kit::Problem;
    use server_kit::middleware::from_fn_with_state;
    use tower::ServiceExt as _;

    /// A port that has these places, and on which requests of the user in their path never end. Those below `/long` are
    /// answered with what three places stand for, and those below `/content` with content that never comes.
    fn port(places: &FairLimiter) -> Router {
        let refuse = |fault: Fault| Problem::from(fault).into_response();
        Router::new()
            .route(
                "/{user}",
                get(async |request: Request| {
                    let user = request.uri().path().as_bytes()[1];
                    transport::admit_user(request.extensions(), PrincipalId([user; 16]));
                    std::future::pending::<()>().await;
                }),
            )
            .route(
                "/long/{user}",
                get(async |request: Request| {
                    let user = request.uri().path().as_bytes()[6];
                    transport::admit_user(request.extensions(), PrincipalId([user; 16]));
                    vec![b' '; 3 * GATEWAY_FREE_BYTES as usize]
                }),
            )
            .route(
                "/content/{user}",
                get(async |request: Request| {
                    let user = request.uri().path().as_bytes()[9];
                    transport::admit_user(request.extensions(), PrincipalId([user; 16]));
                    Body::from_stream(stream::pending::<Result<Bytes, Infallible>>())
                }),
            )
            .route("/health", get(async || "ok"))
            .layer(from_fn_with_state(Requests::new(places.clone(), refuse), middleware))
    }

    async fn ask(port: Router, path: &str) -> u16 {
        let request = Request::get(path).body(Body::empty()).unwrap();
        port.oneshot(request).await.unwrap().status().as_u16()
    }

    #[tokio::test]
    async fn long_heads_are_refused() {
        let port = port(&FairLimiter::new(4, "places"));
        assert_eq!(ask(port.clone(), &format!("/health?{}", "a".repeat(1000))).await, 200);
        assert_eq!(ask(port.clone(), &format!("/health?{}", "a".repeat(MAX_URI_BYTES))).await, 400);
        let long = "a".repeat(MAX_HEADER_LIST_BYTES as usize);
        let request = Request::get("/health").header("x-long", long).body(Body::empty()).unwrap();
        assert_eq!(port.oneshot(request).await.unwrap().status(), 400);
    }

    /// One user could ask for many long lists and read none of them. They took gigabytes.
    #[tokio::test]
    async fn long_answers_take_more_places_until_they_are_sent() {
        let port = port(&FairLimiter::new(8, "places"));
        let ask = async || {
            let request = Request::get("/long/a").body(Body::empty()).unwrap();
            port.clone().oneshot(request).await.unwrap()
        };
        let unread = [ask().await, ask().await];
        assert!(unread.iter().all(|answer| answer.status() == 200));
        assert_eq!(ask().await.status(), 429);
        drop(unread);
        let answer = ask().await;
        assert_eq!(answer.headers()[CONTENT_LENGTH], (3 * GATEWAY_FREE_BYTES).to_string().as_str());
        let pieces: Vec<_> = answer.into_body().into_data_stream().collect().await;
        assert_eq!(pieces.len(), 3, "what was not sent yet stays here");
    }

    /// Where what was signed goes along with the only call, the user is known when the answer is there.
    #[tokio::test(start_paused = true)]
    async fn content_has_a_place_also_if_its_user_was_known_late() {
        let port = port(&FairLimiter::new(2, "places"));
        let ask = async || {
            let request = Request::get("/content/a").body(Body::empty()).unwrap();
            port.clone().oneshot(request).await.unwrap()
        };
        let unread = [ask().await, ask().await];
        assert!(unread.iter().all(|answer| answer.status() == 200));
        assert_eq!(ask().await.status(), 429);
        drop(unread);
        assert_eq!(ask().await.status(), 200);
    }

    /// One user with many slow requests kept out everybody else.
    #[tokio::test(start_paused = true)]
    async fn a_user_with_many_requests_makes_room_for_others() {
        let places = FairLimiter::new(4, "places");
        let port = port(&places);
        let greedy: Vec<_> = (0..4).map(|_| tokio::spawn(ask(port.clone(), "/a"))).collect();
        tokio::task::yield_now().await;
        assert_eq!(ask(port.clone(), "/health").await, 200, "nobody has to prove anything for this");
        let modest = tokio::spawn(ask(port.clone(), "/b"));
        // All that a user may have more than others is given back, and the rest stays.
        tokio::time::sleep(2 * PATIENCE).await;
        let ended = greedy.iter().filter(|request| request.is_finished()).count();
        assert!((1..4).contains(&ended), "{ended} requests were ended");
        assert!(!modest.is_finished(), "it has a place");
        for request in greedy.into_iter().filter(|request| request.is_finished()) {
            assert_eq!(request.await.unwrap(), 429);
        }
    }
}
