//! A node's side of the call of `put.rs`: reads the messages of the put, and writes the answers.
//!
//! A full message of data that came in one frame is not copied. Any other is, because the node keeps it until it is on disk, and
//! a few bytes could keep the whole buffer of their frame alive.

use std::future::poll_fn;
use std::pin::Pin;

use bytes::{Bytes, BytesMut};
use dfs_types::limits::DATA_MESSAGE_BYTES;
use futures::TryStreamExt as _;
use futures::stream::BoxStream;
use http_body::Body as _;
use tonic::body::Body;
use tonic::codegen::http::Response;
use tonic::{Code, Status};

use crate::codec;
use crate::frames::{self, Encoded};
use crate::pieces::{Malformed, Piece, Pieces};
use crate::v1::{PutRequest, PutResponse, put_request::Part};

/// The response with these messages.
pub fn answer(messages: BoxStream<'static, Result<PutResponse, Status>>) -> Response<Body> {
    frames::response(messages.map_ok(|message| Encoded::whole(&message)))
}

/// The messages of a put. Holds at most one frame and one message.
pub struct PutMessages {
    body: Body,
    /// What came, and was not looked at yet.
    came: Bytes,
    pieces: Pieces,
    /// Bytes of data that the current message has, and those of them that have come.
    length: usize,
    gathered: BytesMut,
}

impl PutMessages {
    pub fn new(body: Body) -> Self {
        Self { body, came: Bytes::new(), pieces: Pieces::default(), length: 0, gathered: BytesMut::new() }
    }

    /// The next message. None at the end, and if the caller has canceled the call. Nothing is lost if the future is dropped.
    ///
    /// # Errors
    /// Why the body broke off, or why its messages cannot be read.
    pub async fn message(&mut self) -> Result<Option<PutRequest>, Status> {
        loop {
            while let Some(piece) = self.pieces.take(&mut self.came).map_err(|Malformed| malformed())? {
                if let Some(message) = self.add(piece)? {
                    return Ok(Some(message));
                }
            }
            // Even an empty rest keeps its buffer alive.
            self.came = Bytes::new();
            match poll_fn(|cx| Pin::new(&mut self.body).poll_frame(cx)).await {
                Some(Ok(frame)) => self.came = frame.into_data().unwrap_or_default(),
                Some(Err(status)) if status.code() == Code::Cancelled => return Ok(None),
                Some(Err(status)) => return Err(status),
                None if self.pieces.are_whole() => return Ok(None),
                None => return Err(Status::invalid_argument("the last message is incomplete")),
            }
        }
    }

    /// The message, if this piece completes it.
    fn add(&mut self, piece: Piece) -> Result<Option<PutRequest>, Status> {
        let data = match piece {
            Piece::Other(message) => return codec::decode(message).map(Some),
            Piece::DataBegins(0) => Bytes::new(),
            Piece::DataBegins(length @ ..=DATA_MESSAGE_BYTES) => {
                self.length = length;
                return Ok(None);
            }
            Piece::DataBegins(length) => {
                return Err(Status::invalid_argument(format!(
                    "a message has {length} bytes of data, at most {DATA_MESSAGE_BYTES} are allowed"
                )));
            }
            Piece::Data(data) if data.len() == DATA_MESSAGE_BYTES => data,
            Piece::Data(data) => {
                self.gathered.reserve(self.length - self.gathered.len());
                self.gathered.extend_from_slice(&data);
                if self.gathered.len() < self.length {
                    return Ok(None);
                }
                std::mem::take(&mut self.gathered).freeze()
            }
        };
        Ok(Some(PutRequest { part: Some(Part::Data(data)) }))
    }
}

fn malformed() -> Status {
    Status::invalid_argument("a message is compressed, too long, or has a field behind its data")
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::task::{Context, Poll};

    use futures::FutureExt as _;
    use http_body::Frame;

    use super::*;
    use crate::frames::tests::{prefixed, sent};
    use crate::put::body;
    use crate::v1::PutHeader;

    /// Is not ready before each of its frames.
    struct Hesitant {
        frames: VecDeque<Result<Bytes, Status>>,
        waited: bool,
    }

    impl http_body::Body for Hesitant {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            self.waited = !self.waited;
            if self.waited {
                return Poll::Pending;
            }
            Poll::Ready(self.frames.pop_front().map(|frame| frame.map(Frame::data)))
        }
    }

    /// All messages. Each read that has to wait is dropped, and made again.
    fn read(frames: impl Iterator<Item = Result<Bytes, Status>>) -> Result<Vec<PutRequest>, Code> {
        let mut put = PutMessages::new(Body::new(Hesitant { frames: frames.collect(), waited: false }));
        let mut messages = Vec::new();
        loop {
            match put.message().now_or_never() {
                Some(Ok(Some(message))) => messages.push(message),
                Some(Ok(None)) => return Ok(messages),
                Some(Err(status)) => return Err(status.code()),
                None => {}
            }
        }
    }

    fn read_cut(all: &[u8], frame: usize) -> Result<Vec<PutRequest>, Code> {
        read(all.chunks(frame).map(|frame| Ok(Bytes::copy_from_slice(frame))))
    }

    fn data(length: usize) -> PutRequest {
        PutRequest { part: Some(Part::Data((0..length).map(|at| (at % 251) as u8).collect())) }
    }

    fn put() -> Vec<PutRequest> {
        let header = PutHeader { sealed_length: 9, grant: vec![7; 200].into(), ..Default::default() };
        let header = PutRequest { part: Some(Part::Header(header)) };
        vec![header, data(DATA_MESSAGE_BYTES), data(300), data(0), PutRequest { part: None }, data(1)]
    }

    #[test]
    fn the_messages_of_grpc_are_found_wherever_the_frames_are_cut() {
        let all: Vec<u8> = put().iter().flat_map(prefixed).collect();
        for frame in [1, 2, 3, 5, 6, 7, 64, 16_384, DATA_MESSAGE_BYTES, all.len()] {
            assert!(read_cut(&all, frame) == Ok(put()), "frames of {frame}");
        }
    }

    #[test]
    fn a_put_has_the_bytes_of_grpc_and_only_short_data_is_copied() {
        let put = put();
        let (frames, status) = sent(body(futures::stream::iter(put.clone())));
        assert!(status.is_none() && frames.concat() == put.iter().flat_map(prefixed).collect::<Vec<_>>());
        assert_eq!(frames[0], prefixed(&put[0]), "the header is one frame");
        let came = read(frames.into_iter().map(Ok)).unwrap();
        assert!(came == put);
        let address = |message: &PutRequest| match &message.part {
            Some(Part::Data(data)) => data.as_ptr(),
            _ => panic!("no data"),
        };
        assert_eq!(address(&came[1]), address(&put[1]));
        assert_ne!(address(&came[2]), address(&put[2]));
    }

    #[test]
    fn what_is_too_long_is_refused_before_it_comes() {
        let header = PutHeader { grant: vec![7; 70_000].into(), ..Default::default() };
        for long in [data(DATA_MESSAGE_BYTES + 1), PutRequest { part: Some(Part::Header(header)) }] {
            let begun = Ok(Bytes::from(prefixed(&long)).slice(..12));
            assert_eq!(read([begun, Err(Status::aborted(""))].into_iter()), Err(Code::InvalidArgument));
        }
    }

    #[test]
    fn a_body_that_breaks_off_gives_no_part_of_a_message() {
        let all = prefixed(&data(300));
        for length in [1, 5, 7, 8, all.len() - 1] {
            assert_eq!(read_cut(&all[..length], 64), Err(Code::InvalidArgument), "{length}");
            let ended = |status| read([Ok(Bytes::copy_from_slice(&all[..length])), Err(status)].into_iter());
            assert_eq!(ended(Status::cancelled("")), Ok(Vec::new()));
            assert_eq!(ended(Status::unavailable("")), Err(Code::Unavailable));
        }
    }
}
