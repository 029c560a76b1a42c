//! The route of the call `Get`. tonic serves all others, but it would copy the bytes of the chunk into buffers of its own
//! (`proto/src/give.rs`).

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::handler::Handler as _;
use axum::response::Response;
use dfs_proto::give::{answer, asked};
use dfs_proto::v1::chunk_data_server::ChunkData as _;
use tonic::Status;
use tonic::metadata::MetadataMap;

use super::first_message::{MAX_FIRST_MESSAGE_BYTES, PREFIX_BYTES};
use crate::data::DataPlane;

const GET: &str = "/dfs.v1.ChunkData/Get";
/// `first_message.rs` lets no more through: a message, and gRPC's prefix.
const MAX_BODY_BYTES: usize = MAX_FIRST_MESSAGE_BYTES + PREFIX_BYTES;

/// As a service, because a refusal by a handler gets a `content-length`, and gRPC has none.
pub(super) fn route(data: DataPlane) -> Router {
    Router::new().route_service(GET, get.with_state(data))
}

async fn get(State(data): State<DataPlane>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let served = async {
        let body = to_bytes(body, MAX_BODY_BYTES).await;
        let message = asked(body.map_err(|error| Status::invalid_argument(error.to_string()))?)?;
        let metadata = MetadataMap::from_headers(head.headers);
        data.get(tonic::Request::from_parts(metadata, head.extensions, message)).await
    };
    match served.await {
        Ok(messages) => answer(messages.into_inner()).map(Body::new),
        Err(status) => status.into_http(),
    }
}
