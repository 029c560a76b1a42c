//! A gRPC channel whose small calls become items of a stream, if the server offers one.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use http::uri::PathAndQuery;
use http::{HeaderMap, Request, Response, Version};
use http_body::Frame;
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use tonic::Status;
use tonic::body::Body;
use tonic::transport::Channel;

use super::client::{ItemStream, call};
use super::wire::Message;
use super::{HEADER, VERSION, has_header};

/// A request in more pieces is an ordinary call. A chunk server forwards the messages of a put as its user has cut them, and each
/// piece that waits takes memory, however short it is.
const MOST_PIECES: usize = 16;

/// A cheap handle. Clones share the connection and its stream, which end with the last of them.
#[derive(Clone)]
pub struct MultiplexedChannel {
    shared: Arc<Shared>,
    is_small: bool,
}

struct Shared {
    /// Each clone of it allocates, and an item needs none.
    channel: Channel,
    stream: Mutex<Option<Arc<ItemStream>>>,
}

impl MultiplexedChannel {
    /// Its calls are ordinary ones until [`for_call`](Self::for_call) says otherwise.
    pub fn new(channel: Channel) -> Self {
        Self { shared: Arc::new(Shared { channel, stream: Mutex::default() }), is_small: false }
    }

    /// A small call is a POST that sends its whole request without waiting for the server, and has at most 256 KiB of content
    /// each way. It must be idempotent: if its response turns out too long, it is made again as an ordinary call.
    pub fn for_call(self, is_small: bool) -> Self {
        Self { is_small, ..self }
    }

    /// The same connection, for ordinary calls.
    pub fn channel(&self) -> Channel {
        self.shared.channel.clone()
    }

    fn stream(&self) -> MutexGuard<'_, Option<Arc<ItemStream>>> {
        self.shared.stream.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn call_small(self, request: Request<Body>) -> Result<Response<Body>, Status> {
        let stream = self.stream().clone().filter(|stream| stream.is_open());
        let Some(stream) = stream else { return self.call_and_ask(request).await };
        let (mut head, mut rest) = request.into_parts();
        let mut body: Vec<Bytes> = Vec::new();
        while let Some(frame) = rest.frame().await {
            body.extend(frame?.into_data().ok());
            if body.len() > MOST_PIECES {
                let request = Request::from_parts(head, rejoined(body, rest));
                return self.call_and_ask(request).await;
            }
        }
        let path = head.uri.path_and_query().cloned().unwrap_or_else(|| PathAndQuery::from_static("/"));
        let item = Message::Request { path, headers: std::mem::take(&mut head.headers), body };
        let outcome = stream.call(&item).await;
        match (outcome, item) {
            (Message::Response { status, headers, trailers, body }, _) => {
                let mut response = Response::new(Body::new(WholeBody { data: body, trailers }));
                *response.status_mut() = status;
                *response.version_mut() = Version::HTTP_2;
                *response.headers_mut() = headers;
                Ok(response)
            }
            (Message::HandedBack, Message::Request { headers, body, .. }) => {
                head.headers = headers;
                self.call_and_ask(Request::from_parts(head, rejoined(body, Body::empty()))).await
            }
            _ => Err(Status::unavailable("the stream to the server broke before the response came")),
        }
    }

    /// An ordinary call, which opens a stream for later ones if its response offers that. Boxed, because few calls get here.
    fn call_and_ask(self, mut request: Request<Body>) -> BoxFuture<'static, Result<Response<Body>, Status>> {
        request.headers_mut().insert(HEADER, VERSION);
        Box::pin(async move {
            let response = call(self.channel(), request).await?;
            if has_header(response.headers()) {
                let mut stream = self.stream();
                if stream.as_ref().is_none_or(|stream| stream.is_closed()) {
                    *stream = Some(Arc::new(ItemStream::open(self.channel())));
                }
            }
            Ok(response)
        })
    }
}

impl tower::Service<Request<Body>> for MultiplexedChannel {
    type Response = Response<Body>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<Response<Body>, Status>>;

    /// An ordinary call waits for the connection in its future.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        if self.is_small {
            Box::pin(self.clone().call_small(request))
        } else {
            Box::pin(call(self.channel(), request))
        }
    }
}

/// The body from which these pieces were read.
fn rejoined(read: Vec<Bytes>, rest: Body) -> Body {
    let read = read.into_iter().filter(|piece| !piece.is_empty());
    let read = futures::stream::iter(read.map(|piece| Ok::<_, Status>(Frame::data(piece))));
    Body::new(StreamBody::new(read.chain(BodyStream::new(rest))))
}

/// The body of an item's response.
struct WholeBody {
    data: Bytes,
    trailers: HeaderMap,
}

impl http_body::Body for WholeBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = if !self.data.is_empty() {
            Frame::data(std::mem::take(&mut self.data))
        } else if !self.trailers.is_empty() {
            Frame::trailers(std::mem::take(&mut self.trailers))
        } else {
            return Poll::Ready(None);
        };
        Poll::Ready(Some(Ok(frame)))
    }
}
