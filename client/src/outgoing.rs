//! What every call sends: the encoded request, and its headers. The headers are the request id, which servers write into their
//! logs, and the place in a trace if traces are sent.
//!
//! There are about a hundred methods, and the code that sends a request, waits and tries again is large. So it knows only
//! encoded messages, and is compiled once instead of for each method.

use std::io::Write as _;
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use dfs_proto::{Answer, Question, codec, unary, v1};
use dfs_types::ids::hex;
use dfs_types::limits::DATA_MESSAGE_BYTES;
use dfs_types::{BufferedEntropy, Entropy as _};
use tonic::codegen::http::{HeaderName, HeaderValue};
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};
use transport::MultiplexedChannel;

/// A header that is inserted under a `&str` gets a copy of its name.
const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
const TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// Lists and read plans with long keys can be larger than the default of 4 MiB.
const MAX_ANSWER_BYTES: usize = 32 << 20;

/// The calls of a head, get, put or delete of one object. They are idempotent, and their responses are short.
const SMALL_CALLS: [&str; 8] = [
    v1::StatRequest::PATH,
    v1::OpenReadRequest::PATH,
    v1::PutInlineRequest::PATH,
    v1::InitUploadRequest::PATH,
    v1::CommitUploadRequest::PATH,
    v1::PutPartRequest::PATH,
    v1::DeleteRequest::PATH,
    v1::AdmitRequest::PATH,
];

/// The request of any method.
pub(crate) struct Encoded {
    pub path: &'static str,
    pub message: Bytes,
}

impl Encoded {
    pub fn of<Q: Question>(request: &Q) -> Self {
        Self { path: Q::PATH, message: request.encode_to_vec().into() }
    }

    /// The name of the method, such as `Stat`.
    pub fn name(&self) -> &'static str {
        self.path.rsplit('/').next().unwrap_or(self.path)
    }

    /// Sends the message of this request, with headers around it.
    pub async fn send(
        &self,
        channel: MultiplexedChannel,
        message: Request<Bytes>,
    ) -> Result<Response<Bytes>, Status> {
        let is_small = self.message.len() <= DATA_MESSAGE_BYTES && SMALL_CALLS.contains(&self.path);
        unary::call(channel.for_call(is_small), self.path, message, MAX_ANSWER_BYTES).await
    }
}

/// The answer of any method.
pub(crate) trait AnyAnswer: Send {
    /// Becomes what this message says. Gives the commit position that the answer reflects, or 0.
    fn set(&mut self, message: Bytes) -> Result<u64, Status>;
}

impl<A: Answer> AnyAnswer for A {
    fn set(&mut self, message: Bytes) -> Result<u64, Status> {
        *self = codec::decode(message)?;
        Ok(self.position())
    }
}

/// What servers write into their logs about a call. It is no secret.
pub(crate) fn new_call_id() -> String {
    hex(&BufferedEntropy.array::<16>())
}

pub(crate) fn outgoing<M>(message: M, request_id: &str) -> Request<M> {
    let mut request = Request::new(message);
    let id = HeaderValue::from_str(request_id).expect("hex is ASCII");
    request.metadata_mut().as_mut().insert(REQUEST_ID, id);
    traces::inject(request.metadata_mut().as_mut());
    request
}

/// As `Request::set_timeout`, with one allocation for the timeouts that gRPC's eight digits hold as microseconds.
pub(crate) fn set_timeout(request: &mut Request<Bytes>, time: Duration) {
    let mut text = [0; 9];
    let mut free = &mut text[..];
    if write!(free, "{}u", time.as_micros()).is_err() {
        return request.set_timeout(time);
    }
    let unused = free.len();
    let value = HeaderValue::from_bytes(&text[..text.len() - unused]).expect("digits are ASCII");
    request.metadata_mut().as_mut().insert(TIMEOUT, value);
}

pub(crate) fn name_caller(request: &mut Request<Bytes>, address: Option<IpAddr>) {
    if let Some(address) = address {
        let address = MetadataValue::try_from(address.to_string()).expect("an address is ASCII");
        request.metadata_mut().insert(dfs_proto::caller_address::HEADER, address);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_has_at_most_eight_digits() {
        for (micros, text) in
            [(0, "0u"), (15_000_000, "15000000u"), (99_999_999, "99999999u"), (100_000_000, "100000m")]
        {
            let mut request = Request::new(Bytes::new());
            set_timeout(&mut request, Duration::from_micros(micros));
            assert_eq!(request.metadata().get("grpc-timeout").unwrap(), text);
        }
    }

    #[test]
    fn a_call_is_named_by_its_method_and_carries_its_id() {
        assert_eq!(Encoded::of(&v1::ListRequest::default()).name(), "List");
        let request = outgoing((), "00ff");
        assert_eq!(request.metadata().get("x-request-id").unwrap(), "00ff");
        assert!(!request.metadata().contains_key("traceparent"), "no trace was started");
    }
}
