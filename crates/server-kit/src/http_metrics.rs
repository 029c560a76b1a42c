//! Counts and times of every request: REST by route, method and status, gRPC by method and code.
//! The time is up to the head of the answer; bodies may stream on.

use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::Response;
use metrics::{Label, SharedString};
use tokio::time::Instant;

use crate::GrpcMethods;

/// Gives the in-flight count back even when the caller went away in the middle.
struct InFlight;

impl InFlight {
    fn new() -> Self {
        metrics::gauge!("fs_requests_in_flight").increment(1.0);
        Self
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        metrics::gauge!("fs_requests_in_flight").decrement(1.0);
    }
}

/// Middleware (`axum::middleware::from_fn_with_state`), to be put on with `Router::layer` after all routes are.
/// Labels are the patterns of routes and the names of methods that exist, never text of a caller. So their number is
/// bounded.
pub async fn middleware(State(methods): State<GrpcMethods>, request: Request, next: Next) -> Response {
    let grpc = is_grpc(request.headers())
        .then(|| methods.find(request.uri().path()).unwrap_or(UNKNOWN_METHOD).to_owned());
    let route = request.extensions().get::<MatchedPath>().cloned();
    let method = method_label(request.method());
    let start = Instant::now();
    let in_flight = InFlight::new();
    let response = next.run(request).await;
    drop(in_flight);
    let took = start.elapsed().as_secs_f64();
    match grpc {
        Some(called) => {
            let code = response.headers().get("grpc-status").map_or(OK, |value| code_name(value.as_bytes()));
            let labels = [Label::new("method", called), Label::new("code", code)];
            metrics::counter!("fs_grpc_requests_total", labels.to_vec()).increment(1);
            metrics::histogram!("fs_grpc_request_duration_seconds", Vec::from(labels)).record(took);
        }
        None => {
            let route =
                route.map_or(SharedString::const_str("none"), |route| route.as_str().to_owned().into());
            let status = crate::metrics::status_label(response.status());
            let labels =
                [Label::new("route", route), Label::new("method", method), Label::new("status", status)];
            metrics::counter!("fs_http_requests_total", labels.to_vec()).increment(1);
            metrics::histogram!("fs_http_request_duration_seconds", Vec::from(labels)).record(took);
        }
    }
    response
}

/// The label of all gRPC paths that are not a method of this server.
const UNKNOWN_METHOD: &str = "unknown";
const OK: &str = "OK";

/// The names of gRPC's status codes, by number (grpc/doc/statuscodes.md).
const CODES: [&str; 17] = [
    OK,
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
];

fn code_name(number: &[u8]) -> &'static str {
    let number = std::str::from_utf8(number).ok().and_then(|text| text.parse::<usize>().ok());
    number.and_then(|number| CODES.get(number)).copied().unwrap_or("UNKNOWN")
}

fn is_grpc(headers: &http::HeaderMap) -> bool {
    headers
        .get(http::header::CONTENT_TYPE)
        .is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}

/// The HTTP method as one of a few labels, because a caller may send any word.
pub(crate) fn method_label(method: &http::Method) -> &'static str {
    match method.as_str() {
        "GET" => "GET",
        "PUT" => "PUT",
        "POST" => "POST",
        "HEAD" => "HEAD",
        "DELETE" => "DELETE",
        "OPTIONS" => "OPTIONS",
        _ => "other",
    }
}
