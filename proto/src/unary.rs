//! Both ends of a gRPC call with one encoded message each way. The bytes on the wire and the codes of refusals are tonic's.
//!
//! tonic treats such a call as two streams, each with a buffer of 8 KiB, and copies the trailers into a `Status`. Here a message
//! is copied once at each end, into memory of its own length. So what is decoded from it keeps no frame of the connection alive.

use std::error::Error;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::Frame;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::header::{CONTENT_TYPE, HeaderMap};
use tonic::codegen::http::{self, StatusCode};
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Request, Response, Status, Streaming};

use crate::codec::EncodedCodec;
use crate::frames::{self, GRPC, PREFIX_BYTES};

/// Makes the call. The response's message may have `max_bytes`.
///
/// # Errors
/// The status of the call, or why its response cannot be read.
pub async fn call<S>(
    mut channel: S,
    path: &'static str,
    request: Request<Bytes>,
    max_bytes: usize,
) -> Result<Response<Bytes>, Status>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Status>,
{
    poll_fn(|cx| channel.poll_ready(cx)).await?;
    let request = request.map(|message| Body::new(UnaryBody::new(&message, false)));
    let (head, body) = channel.call(frames::http_request(path, request)).await?.into_parts();
    if let Some(status) = Status::from_header_map(&head.headers) {
        return Err(if status.code() == Code::Ok { missing() } else { status });
    }
    if head.status != StatusCode::OK {
        return Err(Box::pin(status_of_http(head.status, body, max_bytes)).await);
    }
    let (message, trailers) = read(body, max_bytes).await?;
    if !trailers.as_ref().is_some_and(frames::is_ok) {
        let status = trailers.as_ref().and_then(Status::from_header_map);
        let mut status = status.unwrap_or_else(|| Status::unknown("the response ended without a status"));
        status.metadata_mut().as_mut().extend(head.headers);
        return Err(status);
    }
    let message = message.ok_or_else(missing)?;
    Ok(Response::from_parts(MetadataMap::from_headers(head.headers), message, head.extensions))
}

/// What tonic makes of a response that did not get as far as a status of gRPC.
async fn status_of_http(status: StatusCode, body: Body, max_bytes: usize) -> Status {
    let mut messages = Streaming::new_response(EncodedCodec, body, status, None, Some(max_bytes));
    messages.trailers().await.err().unwrap_or_else(missing)
}

/// The message of a request, which may have `max_bytes`.
///
/// # Errors
/// `out_of_range` if it is longer, `unimplemented` for compression, and `internal` if the body is not one whole message.
pub async fn message_of<B>(request: http::Request<B>, max_bytes: usize) -> Result<Bytes, Status>
where
    B: http_body::Body<Data = Bytes> + Unpin,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    if request.headers().get("grpc-encoding").is_some_and(|encoding| encoding.as_bytes() != b"identity") {
        let mut status = Status::unimplemented("compressed messages are not supported");
        status.metadata_mut().insert("grpc-accept-encoding", MetadataValue::from_static("identity"));
        return Err(status);
    }
    let reading = read(request.into_body(), max_bytes);
    reading.await?.0.ok_or_else(missing)
}

/// The response with this message, or with only this status.
pub fn response(outcome: Result<Bytes, Status>) -> http::Response<UnaryBody> {
    match outcome {
        Ok(message) => {
            let mut response = http::Response::new(UnaryBody::new(&message, true));
            response.headers_mut().insert(CONTENT_TYPE, GRPC);
            response
        }
        Err(status) => status.into_http(),
    }
}

/// One message, and behind that of a response its status. The default is empty.
#[derive(Default)]
pub struct UnaryBody {
    frame: Option<Bytes>,
    has_status: bool,
}

impl UnaryBody {
    fn new(message: &[u8], has_status: bool) -> Self {
        let mut frame = frames::prefix(message.len(), message.len());
        frame.extend_from_slice(message);
        Self { frame: Some(frame.freeze()), has_status }
    }
}

impl http_body::Body for UnaryBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Poll::Ready(match self.frame.take() {
            Some(frame) => Some(Ok(Frame::data(frame))),
            None => std::mem::take(&mut self.has_status).then(|| Ok(Frame::trailers(frames::ok_trailers()))),
        })
    }

    fn is_end_stream(&self) -> bool {
        self.frame.is_none() && !self.has_status
    }
}

/// Reads a body to its end. Gives its message if that is whole, and its trailers.
async fn read<B>(mut body: B, max_bytes: usize) -> Result<(Option<Bytes>, Option<HeaderMap>), Status>
where
    B: http_body::Body<Data = Bytes> + Unpin,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    let mut partial = PartialMessage::default();
    loop {
        let Some(frame) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await else {
            return Ok((partial.into_whole(), None));
        };
        match frame.map_err(|error| Status::from_error(error.into()))?.into_data() {
            Ok(data) => partial.add(&data, max_bytes)?,
            Err(frame) => return Ok((partial.into_whole(), frame.into_trailers().ok())),
        }
    }
}

#[derive(Default)]
struct PartialMessage {
    prefix: [u8; PREFIX_BYTES],
    prefix_bytes: usize,
    message: Vec<u8>,
}

impl PartialMessage {
    fn add(&mut self, data: &[u8], max_bytes: usize) -> Result<(), Status> {
        let (prefix, rest) = data.split_at(data.len().min(PREFIX_BYTES - self.prefix_bytes));
        self.prefix[self.prefix_bytes..][..prefix.len()].copy_from_slice(prefix);
        self.prefix_bytes += prefix.len();
        let Some(length) = self.length() else { return Ok(()) };
        if self.prefix[0] != 0 {
            return Err(Status::internal("the message says that it is compressed"));
        }
        if length > max_bytes {
            return Err(Status::out_of_range(format!("the message has {length} bytes (limit {max_bytes})")));
        }
        let lacking = length - self.message.len();
        if rest.len() > lacking {
            return Err(Status::internal("the call has more than one message"));
        }
        self.message.reserve_exact(lacking);
        self.message.extend_from_slice(rest);
        Ok(())
    }

    /// What the prefix states, once it is there.
    fn length(&self) -> Option<usize> {
        let [_, length @ ..] = self.prefix;
        (self.prefix_bytes == PREFIX_BYTES).then_some(u32::from_be_bytes(length) as usize)
    }

    fn into_whole(self) -> Option<Bytes> {
        (self.length() == Some(self.message.len())).then(|| self.message.into())
    }
}

fn missing() -> Status {
    Status::internal("the call has no whole message")
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::future::{Ready, ready};

    use futures::FutureExt as _;

    use super::*;
    use crate::frames::tests::sent;

    const HELLO: &[u8] = b"\0\0\0\0\x05hello";

    struct Frames(VecDeque<Frame<Bytes>>);

    impl http_body::Body for Frames {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            Poll::Ready(self.0.pop_front().map(Ok))
        }
    }

    fn body(bytes: &[u8], piece: usize, status: Option<Code>) -> Body {
        let data = bytes.chunks(piece).map(|piece| Frame::data(Bytes::copy_from_slice(piece)));
        let trailers = status.map(|code| {
            let mut trailers = HeaderMap::new();
            Status::new(code, "").add_header(&mut trailers).unwrap();
            Frame::trailers(trailers)
        });
        Body::new(Frames(data.chain(trailers).collect()))
    }

    fn received(request: http::Request<Body>) -> Result<Bytes, Code> {
        message_of(request, 5).now_or_never().unwrap().map_err(|status| status.code())
    }

    /// Checks the request, and gives its one response.
    struct Server(Option<http::Response<Body>>);

    impl Service<http::Request<Body>> for Server {
        type Response = http::Response<Body>;
        type Error = Status;
        type Future = Ready<Result<http::Response<Body>, Status>>;

        fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, request: http::Request<Body>) -> Self::Future {
            assert_eq!((request.uri().path(), &request.headers()[CONTENT_TYPE]), ("/a.B/C", &GRPC));
            let (frames, status) = sent(request.into_body());
            assert!(frames.concat() == HELLO && status.is_none());
            ready(Ok(self.0.take().unwrap()))
        }
    }

    fn called(response: http::Response<Body>) -> Result<Bytes, Code> {
        let request = Request::new(Bytes::from_static(b"hello"));
        let outcome = call(Server(Some(response)), "/a.B/C", request, 5).now_or_never().unwrap();
        outcome.map(Response::into_inner).map_err(|status| status.code())
    }

    #[test]
    fn a_message_is_found_wherever_the_frames_are_cut() {
        for piece in 1..=HELLO.len() {
            assert_eq!(received(http::Request::new(body(HELLO, piece, None))).unwrap(), "hello");
            assert_eq!(called(http::Response::new(body(HELLO, piece, Some(Code::Ok)))).unwrap(), "hello");
        }
        assert_eq!(received(http::Request::new(body(&[0; 5], 5, None))).unwrap(), "");
    }

    #[test]
    fn a_request_is_one_whole_short_message() {
        let cases: [(&[u8], Code); 6] = [
            (b"", Code::Internal),
            (&HELLO[..4], Code::Internal),
            (&HELLO[..9], Code::Internal),
            (b"\0\0\0\0\x01ab", Code::Internal),
            (b"\x01\0\0\0\0", Code::Internal),
            (b"\0\0\0\0\x06", Code::OutOfRange),
        ];
        for (bytes, code) in cases {
            assert_eq!(received(http::Request::new(body(bytes, 3, None))), Err(code), "{bytes:?}");
        }
        let compressed = http::Request::builder().header("grpc-encoding", "gzip").body(body(HELLO, 3, None));
        assert_eq!(received(compressed.unwrap()), Err(Code::Unimplemented));
    }

    #[test]
    fn a_response_counts_only_with_a_good_status() {
        let served = |outcome: Result<Bytes, Status>| response(outcome).map(Body::new);
        assert_eq!(sent(served(Ok("hello".into())).into_body()).0.concat(), HELLO);
        assert_eq!(called(served(Ok("hello".into()))).unwrap(), "hello");
        assert_eq!(called(served(Ok("hello!".into()))), Err(Code::OutOfRange));
        assert_eq!(called(served(Err(Status::not_found("")))), Err(Code::NotFound));
        assert_eq!(called(served(Err(Status::ok("")))), Err(Code::Internal));
        assert_eq!(called(http::Response::new(body(HELLO, 3, None))), Err(Code::Unknown));
        assert_eq!(called(http::Response::new(body(HELLO, 3, Some(Code::DataLoss)))), Err(Code::DataLoss));
        assert_eq!(called(http::Response::new(body(&HELLO[..9], 3, Some(Code::Ok)))), Err(Code::Internal));
        let of_proxy = http::Response::builder().status(503).body(Body::empty());
        assert_eq!(called(of_proxy.unwrap()), Err(Code::Unavailable));
    }
}
