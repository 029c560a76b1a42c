//! The server's end of a stream. Each item runs in a task of its own, so one that waits holds up no other.
//!
//! The body of the response also reads the requests. So a peer that takes no responses can begin no more items, and when the
//! stream or its connection ends, all its items end.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::{Extensions, HeaderMap, Method, Request, StatusCode, Uri, Version};
use http_body_util::BodyExt as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::{AbortHandle, JoinError, JoinSet, yield_now};
use tokio::time::{Instant, Sleep, sleep};
use tower::ServiceExt as _;

use super::wire::{Inbox, MAX_ITEM_BYTES, Malformed, Message, Outbox, Outgoing};
use super::{HEADER, MAX_STREAM_ITEMS, PATH, VERSION, has_header};
use crate::connections::Connection;

/// A stream is closed after a whole period without an item, so that its connection can count as idle.
const ITEM_STREAM_IDLE: Duration = Duration::from_secs(60);

/// The right of one connection to one stream. It is an extension of the requests that ask for it.
#[derive(Clone)]
pub(crate) struct StreamSlot {
    free: Arc<Semaphore>,
    connection: Arc<Connection>,
    stopped: watch::Receiver<bool>,
}

impl StreamSlot {
    pub fn new(connection: Arc<Connection>, stopped: watch::Receiver<bool>) -> Self {
        Self { free: Arc::new(Semaphore::new(1)), connection, stopped }
    }

    pub fn attach<B>(&self, request: &mut Request<B>) {
        if request.version() == Version::HTTP_2 && has_header(request.headers()) {
            request.extensions_mut().insert(self.clone());
        }
    }

    fn try_take(&self) -> Option<OwnedSemaphorePermit> {
        self.is_offered().then(|| Arc::clone(&self.free).try_acquire_owned().ok()).flatten()
    }

    fn is_offered(&self) -> bool {
        self.free.available_permits() > 0 && !self.connection.is_stranger() && !*self.stopped.borrow()
    }
}

/// Opens a stream, or lets the router answer.
pub(crate) async fn route(router: Router, mut request: Request<Body>) -> Result<Response, Infallible> {
    let slot = request.extensions_mut().remove::<StreamSlot>();
    if let Some(slot) = &slot
        && request.uri().path() == PATH
    {
        return Ok(open(slot, router, request));
    }
    let mut response = router.oneshot(request).await?;
    if slot.is_some_and(|slot| slot.is_offered()) {
        response.headers_mut().insert(HEADER, VERSION);
    }
    Ok(response)
}

fn open(slot: &StreamSlot, router: Router, request: Request<Body>) -> Response {
    let Some(permit) = slot.try_take() else { return StatusCode::SERVICE_UNAVAILABLE.into_response() };
    let (head, requests) = request.into_parts();
    let mut stopped = slot.stopped.clone();
    let stream = Box::new(ServedStream {
        router,
        extensions: head.extensions,
        requests,
        inbox: Inbox::default(),
        outbox: Outbox::default(),
        tasks: JoinSet::new(),
        running: BTreeMap::new(),
        stopped: Box::pin(async move {
            // An error means that the server has ended.
            let _ = stopped.wait_for(|stop| *stop).await;
        }),
        idle: Box::pin(sleep(ITEM_STREAM_IDLE)),
        was_used: false,
        is_closing: false,
        has_ended: false,
        _permit: permit,
    });
    let frames = futures::stream::unfold(stream, |mut stream| async move {
        let frame = stream.next_frame().await?;
        Some((Ok::<_, Infallible>(frame), stream))
    });
    let mut response = Response::new(Body::from_stream(frames));
    response.headers_mut().insert(HEADER, VERSION);
    response
}

struct ServedStream {
    router: Router,
    /// Those of the connection: who is at its other end.
    extensions: Extensions,
    requests: Body,
    inbox: Inbox,
    outbox: Outbox,
    tasks: JoinSet<(u64, Outgoing)>,
    /// The items whose callers wait.
    running: BTreeMap<u64, AbortHandle>,
    stopped: BoxFuture<'static, ()>,
    idle: Pin<Box<Sleep>>,
    was_used: bool,
    /// New items are handed back, and the stream ends after the last response.
    is_closing: bool,
    has_ended: bool,
    _permit: OwnedSemaphorePermit,
}

impl ServedStream {
    /// None: the stream has ended, or the peer has left or sent something malformed.
    async fn next_frame(&mut self) -> Option<Bytes> {
        loop {
            let frame = self.outbox.pop();
            if frame.is_some() || self.has_ended {
                return frame;
            }
            if self.is_closing && self.tasks.is_empty() {
                self.outbox.push(0, &Message::End);
                self.has_ended = true;
                continue;
            }
            tokio::select! {
                biased;
                () = self.stopped.as_mut(), if !self.is_closing => self.is_closing = true,
                Some(ended) = self.tasks.join_next() => {
                    self.respond(ended);
                    // Under load, the tasks that are ready run first, and their responses share the write.
                    if !self.tasks.is_empty() {
                        yield_now().await;
                    }
                    while let Some(ended) = self.tasks.try_join_next() {
                        self.respond(ended);
                    }
                }
                frame = self.requests.frame() => self.receive(frame?.ok()?.into_data().ok()?).ok()?,
                () = self.idle.as_mut(), if !self.is_closing => {
                    self.is_closing = !std::mem::take(&mut self.was_used);
                    self.idle.as_mut().reset(Instant::now() + ITEM_STREAM_IDLE);
                }
            }
        }
    }

    fn receive(&mut self, mut frame: Bytes) -> Result<(), Malformed> {
        self.was_used = true;
        while let Some((id, message)) = self.inbox.take(&mut frame)? {
            match message {
                Message::Request { .. } if self.running.contains_key(&id) => return Err(Malformed),
                Message::Request { .. } if self.is_closing || self.tasks.len() >= MAX_STREAM_ITEMS => {
                    self.outbox.push(id, &Message::HandedBack);
                }
                Message::Request { path, headers, body } => {
                    let mut request = Request::new(Body::from(body));
                    *request.method_mut() = Method::POST;
                    *request.version_mut() = Version::HTTP_2;
                    *request.uri_mut() = Uri::from(path);
                    *request.headers_mut() = headers;
                    *request.extensions_mut() = self.extensions.clone();
                    let serving = AssertUnwindSafe(serve_item(self.router.clone(), request)).catch_unwind();
                    let task = serving.map(move |outcome| (id, outcome.unwrap_or_else(|_| panicked())));
                    self.running.insert(id, self.tasks.spawn(task));
                }
                Message::Cancel => {
                    if let Some(task) = self.running.remove(&id) {
                        task.abort();
                    }
                }
                Message::Response { .. } | Message::HandedBack | Message::Failed | Message::End => {
                    return Err(Malformed);
                }
            }
        }
        Ok(())
    }

    fn respond(&mut self, ended: Result<(u64, Outgoing), JoinError>) {
        // Otherwise the item was cancelled.
        if let Ok((id, message)) = ended
            && self.running.remove(&id).is_some()
            && !self.outbox.push(id, &message)
        {
            self.outbox.push(id, &Message::HandedBack);
        }
    }
}

fn panicked() -> Outgoing {
    tracing::error!("a handler panicked");
    Message::Failed
}

async fn serve_item(router: Router, request: Request<Body>) -> Outgoing {
    let Ok(response) = router.oneshot(request).await;
    let (head, mut rest) = response.into_parts();
    let (mut body, mut bytes, mut trailers) = (Vec::new(), 0, HeaderMap::new());
    while let Some(frame) = rest.frame().await {
        let Ok(frame) = frame else { return Message::Failed };
        match frame.into_data() {
            Ok(data) => {
                bytes += data.len();
                body.push(data);
            }
            Err(frame) => trailers = frame.into_trailers().unwrap_or_default(),
        }
        if bytes > MAX_ITEM_BYTES {
            return Message::HandedBack;
        }
    }
    Message::Response { status: head.status, headers: head.headers, trailers, body }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use axum::routing::post;
    use futures::StreamExt as _;
    use http::uri::PathAndQuery;

    use super::super::wire::Incoming;
    use super::*;
    use crate::ListenLimits;
    use crate::connections::Connections;

    fn slot(is_server: bool) -> (StreamSlot, watch::Sender<bool>) {
        let connections = Connections::new(ListenLimits::default());
        let connection = connections.enter(Ipv4Addr::LOCALHOST.into(), is_server).unwrap();
        let (stop, stopped) = watch::channel(false);
        (StreamSlot::new(connection, stopped), stop)
    }

    /// A stream whose caller sends these items, which never end, and then stays silent.
    fn stream(slot: &StreamSlot, ids: impl IntoIterator<Item = u64>) -> Response {
        let (path, mut outbox) = (PathAndQuery::from_static("/wait"), Outbox::default());
        let item = Message::Request { path, headers: HeaderMap::new(), body: Vec::new() };
        for id in ids {
            assert!(outbox.push(id, &item));
        }
        let frames = futures::stream::iter(outbox.pop().map(Ok::<Bytes, Infallible>));
        let body = Body::from_stream(frames.chain(futures::stream::pending()));
        let router = Router::new().route("/wait", post(std::future::pending::<()>));
        open(slot, router, Request::new(body))
    }

    async fn next_message(body: &mut Body) -> Option<(u64, Incoming)> {
        let mut frame = body.frame().await?.unwrap().into_data().unwrap();
        Inbox::default().take(&mut frame).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_stream_ends_and_the_connection_may_open_another() {
        let ((slot, _stop), begun) = (slot(true), Instant::now());
        let mut body = stream(&slot, []).into_body();
        assert_eq!(stream(&slot, []).status(), StatusCode::SERVICE_UNAVAILABLE);
        assert!(matches!(next_message(&mut body).await, Some((_, Message::End))));
        assert!(begun.elapsed() >= ITEM_STREAM_IDLE);
        assert!(next_message(&mut body).await.is_none());
        assert_eq!(stream(&slot, []).status(), StatusCode::OK);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stranger_gets_a_stream_only_after_a_credential() {
        let (slot, _stop) = slot(false);
        assert_eq!(stream(&slot, []).status(), StatusCode::SERVICE_UNAVAILABLE);
        let mut extensions = Extensions::new();
        extensions.insert(Arc::clone(&slot.connection));
        crate::admit(&extensions);
        assert_eq!(stream(&slot, []).status(), StatusCode::OK);
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_cannot_exceed_the_limit_or_use_an_id_twice() {
        let ((slot, _stop), most) = (slot(true), MAX_STREAM_ITEMS as u64);
        assert!(next_message(&mut stream(&slot, [1, 1]).into_body()).await.is_none());
        let first = next_message(&mut stream(&slot, 0..=most).into_body()).await;
        assert!(matches!(first, Some((id, Message::HandedBack)) if id == most));
    }
}
