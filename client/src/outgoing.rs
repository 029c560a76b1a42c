//! What every call sends: the encoded request, and its headers. The headers are the request id, which servers write into their
//! logs, and the place in a trace if traces are sent.
//!
//! There are about a hundred methods, and the code that sends a request, waits and tries again is large. So it knows only
//! encoded messages, and is compiled once instead of for each method.

use std::net::IpAddr;

use bytes::Bytes;
use dfs_proto::codec::{self, EncodedCodec};
use dfs_proto::{Answer, Question, v1};
use dfs_types::limits::DATA_MESSAGE_BYTES;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};
use transport::MultiplexedChannel;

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
        let mut grpc = Grpc::new(channel.for_call(is_small)).max_decoding_message_size(MAX_ANSWER_BYTES);
        let ready = grpc.ready().await;
        ready.map_err(|error| Status::unknown(format!("Service was not ready: {error}")))?;
        grpc.unary(message, PathAndQuery::from_static(self.path), EncodedCodec).await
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

pub(crate) fn outgoing<M>(message: M, request_id: &str) -> Request<M> {
    let mut request = Request::new(message);
    let id = MetadataValue::try_from(request_id).expect("hex is ASCII");
    request.metadata_mut().insert("x-request-id", id);
    traces::inject(request.metadata_mut().as_mut());
    request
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
    fn a_call_is_named_by_its_method_and_carries_its_id() {
        assert_eq!(Encoded::of(&v1::ListRequest::default()).name(), "List");
        let request = outgoing((), "00ff");
        assert_eq!(request.metadata().get("x-request-id").unwrap(), "00ff");
        assert!(!request.metadata().contains_key("traceparent"), "no trace was started");
    }
}
