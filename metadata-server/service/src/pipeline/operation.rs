//! The requests of all operations as Rust types, and `AnyOperation`, which stands for each of them. There are about a hundred
//! operations. Code that knows only `AnyOperation` is compiled once, and not again for each.

use std::future::Future;

use bytes::Bytes;
use dfs_proto::{About, Arguments, Describe, codec, v1};
use dfs_types::{DfsError, ErrorCode};
use futures::future::BoxFuture;
use prost::Message;
use tonic::Status;

use super::methods::{Method, cluster_methods, metadata_methods, session_methods};
use super::session::Session;

/// A request message, with the method that it calls and the type of the answer.
pub trait Operation: Message + Default + Clone + Arguments + Describe + 'static {
    const METHOD: Method;
    type Response: Message + Default;

    /// Runs the operation on the leader, for an admitted caller.
    fn execute(self, session: &Session) -> impl Future<Output = Result<Self::Response, DfsError>> + Send;
}

macro_rules! operations {
    ($($name:ident, $function:ident, $request:ident, $response:ident;)*) => {
        $(
            impl Operation for v1::$request {
                const METHOD: Method = Method::$name;
                type Response = v1::$response;

                fn execute(self, session: &Session) -> impl Future<Output = Result<v1::$response, DfsError>> + Send {
                    session.$function(self)
                }
            }
        )*
    };
}
metadata_methods!(operations);
cluster_methods!(operations);
session_methods!(operations);

/// The request of any operation.
pub(super) trait AnyOperation: Arguments + Send + Sync {
    fn method(&self) -> Method;
    /// For the audit log.
    fn about(&self) -> About;
    /// Its length as a message.
    fn bytes(&self) -> usize;
    fn encoded(&self) -> Bytes;
    /// Runs the operation on the leader, for an admitted caller, and gives the encoded answer.
    fn run<'a>(&self, session: &'a Session) -> BoxFuture<'a, Result<Bytes, DfsError>>;
}

impl<R: Operation> AnyOperation for R {
    fn method(&self) -> Method {
        R::METHOD
    }

    fn about(&self) -> About {
        let mut about = About::default();
        self.describe(&mut about);
        about
    }

    fn bytes(&self) -> usize {
        self.encoded_len()
    }

    fn encoded(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    fn run<'a>(&self, session: &'a Session) -> BoxFuture<'a, Result<Bytes, DfsError>> {
        // A call that is tried again needs the request again.
        let request = self.clone();
        Box::pin(async move {
            let answer = request.execute(session).await?;
            Ok(Bytes::from(answer.encode_to_vec()))
        })
    }
}

pub(super) fn decode_answer<R: Operation>(answer: Bytes) -> Result<R::Response, DfsError> {
    let failed = |_| DfsError::new(ErrorCode::Internal, "the leader's answer does not decode");
    <R::Response as Message>::decode(answer).map_err(failed)
}

/// Decodes the request of one method.
pub(super) type Decode = fn(Bytes) -> Result<Box<dyn AnyOperation>, Status>;

fn decode<R: Operation>(message: Bytes) -> Result<Box<dyn AnyOperation>, Status> {
    Ok(Box::new(codec::decode::<R>(message)?))
}

macro_rules! decoders {
    ($($name:ident, $function:ident, $request:ident, $response:ident;)*) => {
        /// What decodes the requests of a method of the service `Metadata`. None: the method is for servers only.
        pub(super) fn decoder(method: Method) -> Option<Decode> {
            match method {
                $(Method::$name => Some(decode::<v1::$request>),)*
                Method::RegisterNode
                | Method::Heartbeat
                | Method::Authenticate
                | Method::FindPassword
                | Method::FindS3Key
                | Method::AskPublished
                | Method::Enroll
                | Method::Federate
                | Method::MinioAdmin
                | Method::ReadIndex
                | Method::BeginSession
                | Method::RenewSession => None,
            }
        }
    };
}
metadata_methods!(decoders);
