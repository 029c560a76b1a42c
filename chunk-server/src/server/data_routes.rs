//! The routes of the calls `Put` and `Get`. tonic serves all others, but it would copy the bytes of chunks into buffers of its own
//! (`proto/src/take.rs`, `proto/src/give.rs`).

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::handler::Handler as _;
use axum::response::Response;
use dfs_proto::take::PutMessages;
use dfs_proto::{give, take};
use tonic::Status;

use super::first_message::{MAX_FIRST_MESSAGE_BYTES, PREFIX_BYTES};
use crate::data::DataPlane;

/// `first_message.rs` lets no more of a get through: a message, and gRPC's prefix.
const MAX_GET_BYTES: usize = MAX_FIRST_MESSAGE_BYTES + PREFIX_BYTES;

/// As services, because a refusal by a handler gets a `content-length`, and gRPC has none.
pub(super) fn routes(data: DataPlane) -> Router {
    Router::new()
        .route_service(dfs_proto::put::PATH, put.with_state(data.clone()))
        .route_service(dfs_proto::get::PATH, get.with_state(data))
}

async fn put(State(data): State<DataPlane>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    match data.answer_put(head.extensions, PutMessages::new(tonic::body::Body::new(body))).await {
        Ok(messages) => take::answer(messages).map(Body::new),
        Err(status) => status.into_http(),
    }
}

async fn get(State(data): State<DataPlane>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let served = async {
        let body = to_bytes(body, MAX_GET_BYTES).await;
        let message = give::asked(body.map_err(|error| Status::invalid_argument(error.to_string()))?)?;
        data.answer_get(head.extensions, message).await
    };
    match served.await {
        Ok(messages) => give::answer(messages).map(Body::new),
        Err(status) => status.into_http(),
    }
}
