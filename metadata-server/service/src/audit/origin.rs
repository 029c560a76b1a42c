//! From where a request came. It also counts all refusals that have no record with the name of the caller.

use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use axum::extract::{ConnectInfo, Request, State};
use axum::response::Response;
use dfs_proto::status::{is_refusal, refusal_in};
use dfs_types::{DfsError, ErrorCode};
use server_kit::middleware::Next;
use transport::{Role, require_peer};

use super::Audit;
use super::refusals::Refusal;

tokio::task_local! {
    static ORIGIN: Arc<Origin>;
}

#[derive(Default)]
struct Origin {
    /// That of the connection, or the one that a gateway names. Headers such as `x-forwarded-for` can be invented.
    address: Option<IpAddr>,
    /// The name with which somebody tried to log in.
    name: OnceLock<String>,
    /// The request was refused at a place that records it.
    has_record: AtomicBool,
}

/// The address at the other end of the connection of the present request.
pub fn address() -> Option<IpAddr> {
    ORIGIN.try_with(|origin| origin.address).ok().flatten()
}

/// Somebody tries to log in with this name.
pub fn logs_in(name: &str) {
    let _ = ORIGIN.try_with(|origin| origin.name.set(name.to_owned()));
}

/// The present request was refused at a place that records it.
pub fn refusal_is_recorded() {
    let _ = ORIGIN.try_with(|origin| origin.has_record.store(true, Ordering::Relaxed));
}

/// Whether [`refusal_is_recorded`] was called for the present request.
pub fn has_record() -> bool {
    ORIGIN.try_with(|origin| origin.has_record.load(Ordering::Relaxed)).unwrap_or(false)
}

/// What metadata servers ask of each other. These calls are too many to look at.
const MEMBERS_CALLS: &str = "/dfs.v1.Raft/";

/// Middleware (`server_kit::middleware::from_fn_with_state`) around all routes.
pub async fn middleware(State(audit): State<Audit>, mut request: Request, next: Next) -> Response {
    let is_for_members = request.uri().path().starts_with(MEMBERS_CALLS);
    if is_for_members && require_peer(request.extensions(), Role::MetadataServer).is_ok() {
        return next.run(request).await;
    }
    if let Some(caller) = named_by_gateway(&request) {
        request.extensions_mut().insert(ConnectInfo(SocketAddr::new(caller, 0)));
    }
    let peer = request.extensions().get::<ConnectInfo<SocketAddr>>();
    let address = peer.map(|ConnectInfo(peer)| peer.ip().to_canonical());
    let origin = Arc::new(Origin { address, ..Default::default() });
    let response = ORIGIN.scope(Arc::clone(&origin), next.run(request)).await;
    if let Some(refusal) = refusal_in(&response).and_then(|error| refusal(&origin, error)) {
        audit.refused(refusal);
    }
    response
}

fn named_by_gateway(request: &Request) -> Option<IpAddr> {
    named_caller(request.headers()).filter(|_| require_peer(request.extensions(), Role::Gateway).is_ok())
}

/// The address that these headers name as the caller's. It counts only from a gateway.
pub(crate) fn named_caller(headers: &http::HeaderMap) -> Option<IpAddr> {
    headers.get(dfs_proto::caller_address::HEADER)?.to_str().ok()?.parse().ok()
}

/// Runs one call of a batch as a request of its own from the same address, and counts its refusal as [`middleware`] would.
pub async fn of_batched<T>(
    audit: &Audit,
    call: impl Future<Output = Result<T, DfsError>>,
) -> Result<T, DfsError> {
    let origin = Arc::new(Origin { address: address(), ..Default::default() });
    let answer = ORIGIN.scope(Arc::clone(&origin), call).await;
    let refused = answer.as_ref().err().map(|error| error.code).filter(|code| is_refusal(*code));
    if let Some(refusal) = refused.and_then(|error| refusal(&origin, error)) {
        audit.refused(refusal);
    }
    answer
}

/// How a request that was refused with this error is counted. None: it has a record.
fn refusal(origin: &Origin, error: ErrorCode) -> Option<Refusal> {
    // No operation records a caller without a good credential.
    if error != ErrorCode::Unauthenticated && origin.has_record.load(Ordering::Relaxed) {
        return None;
    }
    Some(match (error, origin.name.get()) {
        // Who has failed too often has to wait.
        (ErrorCode::Unauthenticated | ErrorCode::PermissionDenied | ErrorCode::Overloaded, Some(name)) => {
            Refusal::new(origin.address, "Login", name)
        }
        (ErrorCode::Unauthenticated | ErrorCode::PermissionDenied, None) => {
            Refusal::new(origin.address, "Call", "")
        }
        _ => Refusal::of_request(origin.address, error),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_cannot_name_its_own_address() {
        let request = Request::builder().header(dfs_proto::caller_address::HEADER, "192.0.2.1");
        assert_eq!(named_by_gateway(&request.body(axum::body::Body::empty()).unwrap()), None);
    }

    #[test]
    fn refusals_that_no_operation_records() {
        let (call, login) = (Some(Refusal::new(None, "Call", "")), Some(Refusal::new(None, "Login", "ann")));
        let request = |error| Some(Refusal::of_request(None, error));
        // The error, whether it has a record, the name that was tried, and what is counted.
        for (error, has_record, name, expected) in [
            (ErrorCode::Unauthenticated, false, None, call.clone()),
            // A key that was revoked a moment ago: the leader refused it.
            (ErrorCode::Unauthenticated, true, None, call.clone()),
            (ErrorCode::Unauthenticated, false, Some("ann"), login.clone()),
            (ErrorCode::PermissionDenied, false, None, call),
            (ErrorCode::PermissionDenied, true, None, None),
            (ErrorCode::Overloaded, false, Some("ann"), login),
            (ErrorCode::Overloaded, true, Some("ann"), None),
            (ErrorCode::Overloaded, false, None, request(ErrorCode::Overloaded)),
            (ErrorCode::InvalidArgument, false, None, request(ErrorCode::InvalidArgument)),
            (ErrorCode::InvalidArgument, true, None, None),
        ] {
            let origin = Origin { has_record: AtomicBool::new(has_record), ..Default::default() };
            if let Some(name) = name {
                origin.name.set(String::from(name)).unwrap();
            }
            assert_eq!(refusal(&origin, error), expected, "{error} {has_record} {name:?}");
        }
    }
}
