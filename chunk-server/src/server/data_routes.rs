//! The routes of the calls `Put` and `Get`. tonic serves all others, but it would copy the bytes of chunks into buffers of its own
//! (`proto/src/take.rs`, `proto/src/give.rs`).
//!
//! They read their first message and count their refusals themselves, which saves them the layers of `admission.rs`.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use dfs_proto::status::to_status;
use dfs_proto::take::PutMessages;
use dfs_proto::{give, take};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use tonic::Status;
use tonic::codegen::Service;
use transport::Caller;

use super::admission::{address_of, count_refusal};
use super::first_message::FirstMessages;
use crate::data::DataPlane;

/// As services, because a refusal by a handler gets a `content-length`, and gRPC has none.
pub(super) fn routes(data: DataPlane, first_messages: FirstMessages) -> Router {
    let calls = Arc::new(DataCalls { data, first_messages });
    Router::new()
        .route_service(dfs_proto::put::PATH, DataRoute { calls: Arc::clone(&calls), is_put: true })
        .route_service(dfs_proto::get::PATH, DataRoute { calls, is_put: false })
}

#[derive(Clone)]
struct DataRoute {
    calls: Arc<DataCalls>,
    is_put: bool,
}

impl Service<Request> for DataRoute {
    type Response = Response;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request) -> Self::Future {
        let (calls, from) = (Arc::clone(&self.calls), address_of(&request));
        if self.is_put {
            Box::pin(async move {
                let served = calls.put(request).await;
                Ok(calls.respond(from, served))
            })
        } else {
            Box::pin(async move {
                let served = calls.get(request).await;
                Ok(calls.respond(from, served))
            })
        }
    }
}

struct DataCalls {
    data: DataPlane,
    first_messages: FirstMessages,
}

impl DataCalls {
    async fn put(&self, request: Request) -> Result<Response, Status> {
        let (head, body) = self.with_first_message(request, true).await?.into_parts();
        let messages = PutMessages::new(tonic::body::Body::new(body));
        Ok(take::answer(self.data.answer_put(head.extensions, messages).await?).map(Body::new))
    }

    async fn get(&self, request: Request) -> Result<Response, Status> {
        let (head, body) = self.with_first_message(request, false).await?.into_parts();
        // The body is that message alone, in one piece.
        let message = body.into_data_stream().next().await.and_then(Result::ok).unwrap_or_default();
        let asked = give::asked(message)?;
        Ok(give::answer(self.data.answer_get(head.extensions, asked).await?).map(Body::new))
    }

    async fn with_first_message(&self, request: Request, more: bool) -> Result<Request, Status> {
        let user = Caller::of(request.extensions()).user();
        self.first_messages.read(request, more, user).await.map_err(|error| to_status(&error))
    }

    fn respond(&self, from: Option<IpAddr>, served: Result<Response, Status>) -> Response {
        served.unwrap_or_else(|status| {
            let response = status.into_http();
            count_refusal(&self.data.node.refusals, from, &response);
            response
        })
    }
}
