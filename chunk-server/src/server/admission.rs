//! What a chunk server looks at before it spends memory on a request. Orders need the certificate of a metadata server.
//! The grant of a put or get is in its first message, so `first_message` reads that alone. All that is refused, here or
//! by a handler, is counted for the audit log.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use dfs_proto::status::{refusal_in, to_status};
use dfs_types::ErrorCode;
use transport::{Caller, Role, require_peer};

use super::first_message::FirstMessages;
use crate::node::refusals::Refusals;

/// Routes for the servers of one role alone.
pub(super) fn for_role(role: Role, routes: Router) -> Router {
    routes.layer(from_fn_with_state(role, has_role))
}

async fn has_role(State(role): State<Role>, request: Request, next: Next) -> Response {
    if let Err(error) = require_peer(request.extensions(), role) {
        return to_status(&error).into_http();
    }
    next.run(request).await
}

/// Routes that anybody may call. The handler checks the grant in the first message before it takes more.
pub(super) fn for_anybody(routes: Router) -> Router {
    routes.layer(from_fn_with_state(FirstMessages::default(), first_message))
}

async fn first_message(State(messages): State<FirstMessages>, request: Request, next: Next) -> Response {
    // The one call that sends more than one message.
    let more = request.uri().path() == dfs_proto::put::PATH;
    let user = Caller::of(request.extensions()).user();
    match messages.read(request, more, user).await {
        Ok(request) => next.run(request).await,
        Err(error) => to_status(&error).into_http(),
    }
}

/// Middleware around all routes.
pub(super) async fn count_refusals(
    State(refusals): State<Arc<Refusals>>,
    request: Request,
    next: Next,
) -> Response {
    let from = request.extensions().get::<ConnectInfo<SocketAddr>>().map(|peer| peer.0.ip());
    let response = next.run(request).await;
    // A caller who hears that a chunk is missing was let in.
    if let Some(error) = refusal_in(&response).filter(|error| *error != ErrorCode::ChunkNotFound) {
        refusals.of_request(from, error);
    }
    response
}
