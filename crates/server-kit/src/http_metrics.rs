//! Counts and times of every request: REST by route, method and status, gRPC by method and code.
//! The time is up to the head of the answer; bodies may stream on.

use axum::extract::{MatchedPath, Request};
use axum::response::Response;
use metrics::{Counter, Histogram};
use tokio::time::Instant;

use crate::GrpcMethods;
use crate::metrics::Series;

/// By method, then by code.
static GRPC: Series<String, Series<&'static str, Handles>> = Series::new();
/// By route, then by method and status.
static REST: Series<String, Series<(&'static str, u16), Handles>> = Series::new();

type Handles = (Counter, Histogram);

/// One request, from its head to the head of its response. Labels are the patterns of routes and the names of methods that
/// exist, never text of a caller. So their number is bounded.
pub(crate) struct Measurement<'m> {
    target: Target<'m>,
    start: Instant,
    _in_flight: InFlight,
}

enum Target<'m> {
    Grpc { method: &'m str },
    Rest { route: Option<MatchedPath>, method: &'static str },
}

impl<'m> Measurement<'m> {
    pub fn begin(methods: &'m GrpcMethods, request: &Request) -> Self {
        let target = if is_grpc(request.headers()) {
            Target::Grpc { method: methods.find(request.uri().path()).unwrap_or(UNKNOWN_METHOD) }
        } else {
            let route = request.extensions().get::<MatchedPath>().cloned();
            Target::Rest { route, method: method_label(request.method()) }
        };
        Self { target, start: Instant::now(), _in_flight: InFlight::new() }
    }

    pub fn end(self, response: &Response) {
        let took = self.start.elapsed().as_secs_f64();
        let record = |(count, seconds): &Handles| {
            count.increment(1);
            seconds.record(took);
        };
        match self.target {
            Target::Grpc { method } => {
                let code =
                    response.headers().get("grpc-status").map_or(OK, |value| code_name(value.as_bytes()));
                let register = || {
                    let labels = [("method", method.to_owned()), ("code", code.to_owned())];
                    (
                        metrics::counter!("fs_grpc_requests_total", &labels),
                        metrics::histogram!("fs_grpc_request_duration_seconds", &labels),
                    )
                };
                GRPC.with(method, Series::new, |codes| codes.with(&code, register, record));
            }
            Target::Rest { route, method } => {
                let (route, status) = (route.as_ref().map_or("none", MatchedPath::as_str), response.status());
                let register = || {
                    let labels = [("route", route), ("method", method), ("status", status.as_str())];
                    let labels = labels.map(|(name, value)| (name, value.to_owned()));
                    (
                        metrics::counter!("fs_http_requests_total", &labels),
                        metrics::histogram!("fs_http_request_duration_seconds", &labels),
                    )
                };
                REST.with(route, Series::new, |all| all.with(&(method, status.as_u16()), register, record));
            }
        }
    }
}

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
