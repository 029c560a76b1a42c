//! Who may call the gRPC services. The server knows a caller by the headers of the request and by the certificate. It
//! checks both before it reads the body, so it never decodes anything that a stranger sends. REST does the same in
//! `rest/guard.rs`.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::response::Response;
use dfs_proto::status::{ERROR_TRAILER, to_status};
use dfs_proto::{members, signed, v1};
use dfs_types::{DfsError, ErrorCode};
use http::{HeaderMap, HeaderName, HeaderValue};
use server_kit::middleware::{Next, from_fn, from_fn_with_state};
use tonic::{Code, Status};
use transport::{BodyLimits, Role, require_peer};

use super::{Call, Operations, auth};
use crate::handlers::cluster::certificates;
use crate::handlers::gateway::along;

/// Routes for callers with an API key. They find their [`Call`] in the request's extensions.
pub fn with_key(routes: Router, operations: &Operations) -> Router {
    routes.layer(from_fn_with_state(operations.clone(), check_key))
}

/// Routes for servers of this role.
pub fn for_servers(routes: Router, role: Role, operations: &Operations) -> Router {
    routes.layer(from_fn_with_state((operations.clone(), role), check_certificate))
}

/// Routes for servers of any role.
pub fn for_any_server(routes: Router) -> Router {
    routes.layer(from_fn(check_any_certificate))
}

/// Routes whose requests are short. Each must arrive in time, and all of them together have a bound.
pub fn bounded(routes: Router, bodies: &BodyLimits, operations: &Operations) -> Router {
    routes.layer(from_fn_with_state((operations.clone(), bodies.clone()), bound_body))
}

async fn check_key(State(operations): State<Operations>, request: Request, next: Next) -> Response {
    let next = |call: Call, mut request: Request| {
        request.extensions_mut().insert(Arc::new(call));
        next.run(request)
    };
    run_with_key(&operations, request, next).await
}

/// Runs `next` only for a caller with a good credential. It is [`with_key`] without the allocations of a layer.
pub(super) async fn run_with_key<F: Future<Output = Response>>(
    operations: &Operations,
    request: Request,
    next: impl FnOnce(Call, Request) -> F,
) -> Response {
    let by_gateway = require_peer(request.extensions(), Role::Gateway).is_ok();
    let limit = time_limit(request.headers());
    let wants_members = request.headers().contains_key(members::HEADER);
    let (call, admitted) = identify(operations, request.headers(), by_gateway, limit).await;
    let mut response = match call {
        Ok(mut call) => {
            call.facts.plain_http =
                by_gateway && request.headers().contains_key(dfs_proto::plain_http::HEADER);
            transport::admit_user(request.extensions(), call.principal());
            let mut response = next(call, request).await;
            if wants_members {
                let named = members::to_header(&addresses(operations));
                if let Ok(value) = HeaderValue::from_str(&named) {
                    response.headers_mut().insert(members::HEADER, value);
                }
            }
            response
        }
        Err(error) => refusal(&error),
    };
    if let Some(Ok(mut admitted)) = admitted.map(|answer| HeaderValue::try_from(signed::to_header(&answer))) {
        admitted.set_sensitive(true);
        response.headers_mut().insert(HeaderName::from_static(signed::HEADER), admitted);
    }
    response
}

/// The call with the credential in these headers. If that is what a gateway's caller has signed, also what to tell the gateway.
pub(super) async fn identify(
    operations: &Operations,
    headers: &HeaderMap,
    by_gateway: bool,
    limit: Option<Duration>,
) -> (Result<Call, DfsError>, Option<v1::AdmitResponse>) {
    let signed = if by_gateway { along::shown(headers) } else { None };
    match signed {
        Some(signed) => operations.admit_along(signed, limit).await,
        None => (auth::authenticate(operations, headers, by_gateway, limit).await, None),
    }
}

/// Those of all members. The leader comes first, because gateways call it and nobody else.
fn addresses(operations: &Operations) -> Vec<String> {
    let consensus = &operations.parts.consensus;
    let leader = consensus.leader().map(|leader| leader.address);
    let mut all = consensus.addresses();
    all.sort_by_key(|address| Some(address) != leader.as_ref());
    all
}

async fn check_certificate(
    State((operations, role)): State<(Operations, Role)>,
    request: Request,
    next: Next,
) -> Response {
    if let Err(error) = require_peer(request.extensions(), role) {
        return refusal(&error);
    }
    if let Some(certificate) = certificates::shown(request.extensions()) {
        operations.note_certificate(&certificate);
    }
    next.run(request).await
}

async fn check_any_certificate(request: Request, next: Next) -> Response {
    if certificates::shown(request.extensions()).is_none() {
        let message = "only a server with its certificate may call this";
        return refusal(&DfsError::new(ErrorCode::Unauthenticated, message));
    }
    next.run(request).await
}

async fn bound_body(
    State((operations, bodies)): State<(Operations, BodyLimits)>,
    request: Request,
    next: Next,
) -> Response {
    let call = request.extensions().get::<Arc<Call>>().cloned();
    response_of(operations.run_bounded(&bodies, call.as_deref(), request, |request| next.run(request)).await)
}

/// The outcome of [`Operations::run_bounded`], for a caller of gRPC.
pub(super) fn response_of(outcome: Result<Response, DfsError>) -> Response {
    outcome.map_or_else(|error| refusal(&error), refusal_of_message)
}

fn refusal(error: &DfsError) -> Response {
    to_status(error).into_http()
}

/// tonic by itself refuses a message that is too long, ends early or does not decode. Most of that it calls `internal`, as
/// if this server had failed. Here the caller gets to know that the message is wrong. Errors of ours have a trailer.
fn refusal_of_message(response: Response) -> Response {
    if response.headers().contains_key(ERROR_TRAILER) {
        return response;
    }
    let Some(status) = Status::from_header_map(response.headers()) else { return response };
    let code = match status.code() {
        Code::OutOfRange => ErrorCode::LimitExceeded,
        Code::Internal => ErrorCode::InvalidArgument,
        _ => return response,
    };
    refusal(&DfsError::new(code, status.message()))
}

/// The caller's own deadline: `grpc-timeout`, up to eight digits and a unit.
pub(crate) fn time_limit(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get("grpc-timeout")?.to_str().ok()?;
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.len() > 8 {
        return None;
    }
    let count: u64 = digits.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(count * 3600)),
        "M" => Some(Duration::from_secs(count * 60)),
        "S" => Some(Duration::from_secs(count)),
        "m" => Some(Duration::from_millis(count)),
        "u" => Some(Duration::from_micros(count)),
        "n" => Some(Duration::from_nanos(count)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_limits() {
        let limit = |text: &str| {
            let mut headers = HeaderMap::new();
            headers.insert("grpc-timeout", text.parse().unwrap());
            time_limit(&headers)
        };
        assert_eq!(limit("250m"), Some(Duration::from_millis(250)));
        assert_eq!(limit("99999999H"), Some(Duration::from_secs(99_999_999 * 3600)));
        for bad in ["", "m", "1", "x", "-1S", "1000000000S", "1x"] {
            assert_eq!(limit(bad), None, "{bad:?}");
        }
    }
}
