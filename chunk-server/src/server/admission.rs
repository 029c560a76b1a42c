//! What a chunk server looks at before it spends memory on a request. Orders need the certificate of a metadata server.
//! The grant of a put or get is in its first message, so `first_message` reads that alone. All that is refused, here or
//! by a handler, is counted for the audit log.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::response::Response;
use dfs_proto::status::{refusal_in, to_status};
use dfs_types::ErrorCode;
use server_kit::middleware::{Next, from_fn_with_state};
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

/// Routes that anybody may call, with one message.
pub(super) fn for_anybody(first_messages: FirstMessages, routes: Router) -> Router {
    routes.layer(from_fn_with_state(first_messages, first_message))
}

async fn first_message(State(messages): State<FirstMessages>, request: Request, next: Next) -> Response {
    let user = Caller::of(request.extensions()).user();
    match messages.read(request, false, user).await {
        Ok(request) => next.run(request).await,
        Err(error) => to_status(&error).into_http(),
    }
}

/// Middleware around all routes but those of `data_routes.rs`.
pub(super) async fn count_refusals(
    State(refusals): State<Arc<Refusals>>,
    request: Request,
    next: Next,
) -> Response {
    let from = address_of(&request);
    let response = next.run(request).await;
    count_refusal(&refusals, from, &response);
    response
}

pub(super) fn address_of(request: &Request) -> Option<IpAddr> {
    request.extensions().get::<ConnectInfo<SocketAddr>>().map(|peer| peer.0.ip())
}

/// Counts the response if it is a refusal.
pub(super) fn count_refusal(refusals: &Refusals, from: Option<IpAddr>, response: &Response) {
    // A caller who hears that a chunk is missing was let in.
    if let Some(error) = refusal_in(response).filter(|error| *error != ErrorCode::ChunkNotFound) {
        refusals.of_request(from, error);
    }
}
