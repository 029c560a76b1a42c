//! The Unix socket for gateways of this machine. It has the routes of the data plane and no other, so no order reaches a
//! handler. Its callers have no certificate, and need a grant as users do.

use std::path::Path;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use dfs_types::DfsError;
use server_kit::middleware::from_fn_with_state;
use server_kit::{GrpcMethods, Shutdown};
use tokio::task::JoinHandle;
use tonic::Status;
use transport::{ServeOptions, TlsListener};

use super::first_message::FirstMessages;
use super::{admission, data_routes};
use crate::data::DataPlane;
use crate::node::refusals::Refusals;
use crate::telemetry;

/// Serves until the shutdown. None if the socket cannot be opened: the node works without it, and gateways take TCP.
pub(super) async fn serve(
    path: &Path,
    data: DataPlane,
    shutdown: Shutdown,
) -> Result<Option<JoinHandle<()>>, DfsError> {
    let refusals = data.node.refusals.clone();
    let router = socket_router(data, refusals.clone())?;
    let listener = match TlsListener::bind_unix(path, telemetry::socket_bytes()).await {
        Ok(listener) => listener,
        Err(error) => {
            tracing::warn!(%error, "socket_dir cannot be used: gateways of this machine take TCP");
            return Ok(None);
        }
    };
    listener.on_refusal(move |from| refusals.of_connection(from));
    tracing::info!(socket = %path.display(), "serving gateways of this machine");
    let stopping = async move { shutdown.wait().await };
    let options = ServeOptions { drain: server_kit::supervisor::drain(), ..ServeOptions::default() };
    Ok(Some(tokio::spawn(transport::serve(listener, router, stopping, options))))
}

fn socket_router(data: DataPlane, refusals: Arc<Refusals>) -> Result<Router, DfsError> {
    let methods = GrpcMethods::new(dfs_proto::DESCRIPTORS)?;
    let other = async || Status::unimplemented("the socket serves only Put and Get").into_http::<Body>();
    Ok(Router::new()
        .fallback(other)
        .layer(from_fn_with_state(refusals, admission::count_refusals))
        .merge(data_routes::routes(data, FirstMessages::default()))
        .layer(from_fn_with_state(methods, server_kit::observe::middleware)))
}
