//! Writes the messages of a put or get as frames of HTTP/2. The stream has the same bytes as tonic would write, but those of a
//! chunk go into the frames as they are. tonic would copy them into buffers of its own. `pieces.rs` reads them.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{BufMut as _, Bytes, BytesMut};
use futures::future::BoxFuture;
use futures::{Stream, StreamExt as _};
use http_body::Frame;
use prost::{Message, encode_length_delimiter, length_delimiter_len};
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, TE};
use tonic::codegen::http::{self, Method, Uri, Version};
use tonic::{Code, Request, Status};

/// gRPC puts this before each message: whether it is compressed, and its length.
pub(crate) const PREFIX_BYTES: usize = 5;
/// How the field `data` of a `PutRequest` or a `GetResponse` begins. Its length follows.
pub(crate) const DATA: u8 = (2 << 3) | 2;
pub(crate) const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");
const STATUS: HeaderName = HeaderName::from_static("grpc-status");
const OK: HeaderValue = HeaderValue::from_static("0");

/// An encoded message with gRPC's prefix, in two parts if it has data. The second one is the data itself.
pub(crate) struct Encoded {
    head: Bytes,
    data: Option<Bytes>,
}

impl Encoded {
    /// In one frame, so that a node needs no buffer for the first message of a call.
    pub fn whole(message: &impl Message) -> Self {
        let length = message.encoded_len();
        let mut head = prefix(length, length);
        message.encode(&mut head).expect("the buffer grows");
        Self { head: head.freeze(), data: None }
    }

    /// A message that has only the field `data`.
    pub fn data(data: Bytes) -> Self {
        let before = 1 + length_delimiter_len(data.len());
        let mut head = prefix(before + data.len(), before);
        head.put_u8(DATA);
        encode_length_delimiter(data.len(), &mut head).expect("the buffer grows");
        // HTTP/2 closes a connection that gets many empty frames.
        Self { head: head.freeze(), data: Some(data).filter(|data| !data.is_empty()) }
    }
}

/// The prefix of a message of `length` bytes, with capacity for `more`.
pub(crate) fn prefix(length: usize, more: usize) -> BytesMut {
    let mut head = BytesMut::with_capacity(PREFIX_BYTES + more);
    head.put_u8(0);
    head.put_u32(length as u32);
    head
}

/// The body of a request with these messages.
pub(crate) fn request(messages: impl Stream<Item = Encoded> + Send + Unpin + 'static) -> Body {
    Body::new(Frames { messages: messages.map(Ok), data: None, with_status: false, ended: false })
}

/// The response with these messages. An error ends it, and is its status.
pub(crate) fn response(
    messages: impl Stream<Item = Result<Encoded, Status>> + Send + Unpin + 'static,
) -> http::Response<Body> {
    let mut response =
        http::Response::new(Body::new(Frames { messages, data: None, with_status: true, ended: false }));
    response.headers_mut().insert(CONTENT_TYPE, GRPC);
    response
}

pub(crate) fn ok_trailers() -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(STATUS, OK);
    trailers
}

/// Whether these trailers end a call that went well. Making a `Status` of them would copy them.
pub(crate) fn is_ok(trailers: &HeaderMap) -> bool {
    trailers.get(STATUS).is_some_and(|status| *status == OK)
}

/// The connection to a node: tonic's `Channel`, or a service around it.
pub trait NodeChannel: Send + 'static {
    /// Waits for the head of the response.
    fn exchange(&mut self, call: http::Request<Body>) -> BoxFuture<'_, Result<http::Response<Body>, Status>>;
}

impl<S> NodeChannel for S
where
    S: Service<http::Request<Body>, Response = http::Response<Body>> + Send + 'static,
    S::Error: std::error::Error + Send + Sync + 'static,
    S::Future: Send,
{
    fn exchange(&mut self, call: http::Request<Body>) -> BoxFuture<'_, Result<http::Response<Body>, Status>> {
        Box::pin(async move {
            let ready = poll_fn(|cx| self.poll_ready(cx)).await;
            ready.map_err(|error| Status::unknown(format!("Service was not ready: {error}")))?;
            self.call(call).await.map_err(|error| Status::from_error(Box::new(error)))
        })
    }
}

/// Sends a request, and waits for the head of the response. Gives its body.
///
/// # Errors
/// The status with which the node refuses the call.
pub(crate) async fn call(
    node: &mut impl NodeChannel,
    path: &'static str,
    request: Request<Body>,
) -> Result<Body, Status> {
    let answer = node.exchange(http_request(path, request)).await?;
    match Status::from_header_map(answer.headers()) {
        Some(refused) if refused.code() != Code::Ok => Err(refused),
        // The node did not get as far as a status of gRPC, for example because its handler panicked.
        _ if answer.status() != http::StatusCode::OK => {
            Err(Status::internal(format!("the node answered with HTTP status {}", answer.status())))
        }
        _ => Ok(answer.into_body()),
    }
}

pub(crate) fn http_request(path: &'static str, request: Request<Body>) -> http::Request<Body> {
    let (metadata, extensions, body) = request.into_parts();
    let mut call = http::Request::new(body);
    *call.method_mut() = Method::POST;
    *call.version_mut() = Version::HTTP_2;
    *call.uri_mut() = Uri::from_static(path);
    *call.headers_mut() = metadata.into_headers();
    call.headers_mut().insert(TE, HeaderValue::from_static("trailers"));
    call.headers_mut().insert(CONTENT_TYPE, GRPC);
    *call.extensions_mut() = extensions;
    call
}

struct Frames<S> {
    messages: S,
    /// Of the message whose beginning was sent last.
    data: Option<Bytes>,
    /// A response ends with its status in trailers, and a request has none.
    with_status: bool,
    ended: bool,
}

impl<S: Stream<Item = Result<Encoded, Status>> + Unpin> http_body::Body for Frames<S> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(data) = self.data.take() {
            return Poll::Ready(Some(Ok(Frame::data(data))));
        }
        if self.ended {
            return Poll::Ready(None);
        }
        let failure = match ready!(self.messages.poll_next_unpin(cx)) {
            Some(Ok(Encoded { head, data })) => {
                self.data = data;
                return Poll::Ready(Some(Ok(Frame::data(head))));
            }
            Some(Err(status)) => Some(status),
            None => None,
        };
        self.ended = true;
        if !self.with_status {
            return Poll::Ready(None);
        }
        let mut trailers = ok_trailers();
        let written = failure.map_or(Ok(()), |status| status.add_header(&mut trailers));
        Poll::Ready(Some(written.map(|()| Frame::trailers(trailers))))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::task::Waker;

    use http_body::Body as _;

    use super::*;

    /// A message as tonic writes it.
    pub fn prefixed(message: &impl Message) -> Vec<u8> {
        let message = message.encode_to_vec();
        [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat()
    }

    /// The frames of a body that never waits, and the status at its end.
    pub fn sent(mut body: Body) -> (Vec<Bytes>, Option<Status>) {
        let (mut frames, mut cx) = (Vec::new(), Context::from_waker(Waker::noop()));
        loop {
            let Poll::Ready(frame) = Pin::new(&mut body).poll_frame(&mut cx) else {
                panic!("the body waits");
            };
            match frame.map(|frame| frame.unwrap().into_data()) {
                Some(Ok(data)) => frames.push(data),
                Some(Err(frame)) => {
                    return (frames, Status::from_header_map(&frame.into_trailers().unwrap()));
                }
                None => return (frames, None),
            }
        }
    }
}
