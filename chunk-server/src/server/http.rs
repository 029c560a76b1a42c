//! Reflection and `/metrics`. On the main port only servers of the cluster get them, because a chunk server knows no API
//! keys. An operator can open a port of its own for `/metrics`, which asks for no credential.

use axum::Router;
use axum::extract::Request;
use axum::middleware;
use axum::response::IntoResponse;
use axum::routing::get;
use dfs_proto::status::to_status;
use dfs_types::{DfsError, ErrorCode};
use server_kit::{Problem, ServiceHealth};
use transport::PeerIdentity;

pub(super) fn metrics_for_servers() -> Router {
    Router::new().route(
        "/metrics",
        get(async |request: Request| match request.extensions().get::<PeerIdentity>() {
            Some(PeerIdentity(Some(_))) => server_kit::metrics::response(),
            _ => {
                Problem::new(ErrorCode::Unauthenticated, "only servers of the cluster may read metrics here")
                    .into_response()
            }
        }),
    )
}

/// gRPC reflection, which lists the calls of this server, for servers of the cluster.
pub(super) fn reflection_for_servers(services: &'static [ServiceHealth]) -> Router {
    let routes = server_kit::grpc_reflection::routes(dfs_proto::DESCRIPTORS, services);
    routes.layer(axum::middleware::from_fn(async |request: Request, next: middleware::Next| {
        match request.extensions().get::<PeerIdentity>() {
            Some(PeerIdentity(Some(_))) => next.run(request).await,
            _ => {
                let message = "only servers of the cluster may use reflection here; ask a metadata server";
                to_status(&DfsError::new(ErrorCode::Unauthenticated, message)).into_http()
            }
        }
    }))
}
