//! The id of a request, in the header `x-request-id` of every call and its answer, in the `request_id`
//! field of every log line, and passed on to the servers called on its behalf. Beside it goes the
//! request's place in its trace, where traces are sent: header `traceparent`, field `trace_id`.

use std::fmt;
use std::future::Future;
use std::io::Write as _;

use axum::body::Bytes;
use axum::extract::{MatchedPath, Request};
use dfs_types::{BufferedEntropy, RequestId, SystemClock};
use futures::FutureExt as _;
use http::{HeaderMap, HeaderName, HeaderValue};
use tracing::field::Empty;
use tracing::{Instrument, Span};

use crate::GrpcMethods;
use crate::http_metrics::method_label;

pub const HEADER: HeaderName = HeaderName::from_static("x-request-id");
const MAX_BYTES: usize = 128;

tokio::task_local! {
    static CURRENT: RequestIdText;
}

/// What [`current`] returns: 1-128 of `A-Z a-z 0-9 . _ -`. Clones share the text.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequestIdText(HeaderValue);

/// The text and its reference count in one allocation. A slice of the caller's header would keep its whole frame alive.
struct Text {
    bytes: [u8; MAX_BYTES],
    length: usize,
}

impl AsRef<[u8]> for Text {
    fn as_ref(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

impl RequestIdText {
    /// A new one: a UUIDv7.
    pub fn generate() -> Self {
        Self::of(&RequestId::generate(&SystemClock::new(), &BufferedEntropy))
    }

    /// The caller's, if it is fit for a log line and a header.
    pub fn parse(text: &str) -> Option<Self> {
        let fits = (1..=MAX_BYTES).contains(&text.len())
            && text.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-'));
        fits.then(|| Self::of(&text))
    }

    fn of(id: &dyn fmt::Display) -> Self {
        let mut bytes = [0; MAX_BYTES];
        let mut free = &mut bytes[..];
        write!(free, "{id}").expect("a request id fits");
        let length = MAX_BYTES - free.len();
        let value = HeaderValue::from_maybe_shared(Bytes::from_owner(Text { bytes, length }));
        Self(value.expect("a request id is made of header characters"))
    }

    pub fn as_str(&self) -> &str {
        std::str::from_utf8(self.0.as_bytes()).expect("a request id is ASCII")
    }

    pub fn header(&self) -> HeaderValue {
        self.0.clone()
    }
}

impl fmt::Display for RequestIdText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The id of the request this task works for, if any. A task spawned from a handler has none
/// unless it runs inside [`scope`].
pub fn current() -> Option<RequestIdText> {
    CURRENT.try_with(Clone::clone).ok()
}

/// Runs `work` as part of the request `id`: in its span, and with [`current`] giving the id.
pub fn scope<T>(id: RequestIdText, work: impl Future<Output = T>) -> impl Future<Output = T> {
    let span = tracing::info_span!("request", request_id = id.as_str());
    scope_in(span, id, work)
}

/// Not an `async fn`, whose future would hold `work` twice.
pub(crate) fn scope_in<T>(
    span: Span,
    id: RequestIdText,
    work: impl Future<Output = T>,
) -> impl Future<Output = T> {
    CURRENT.scope(id, work.instrument(span))
}

/// Calls of users begin a trace if they bring none. Calls that servers make by themselves do not.
const USERS_CALLS: [&str; 2] = ["/dfs.v1.Metadata/", "/v1/"];

/// The span of a request that came from outside, the child of its caller's.
pub(crate) fn span_of(id: &RequestIdText, request: &Request, methods: &GrpcMethods) -> Span {
    if !traces::on() {
        return tracing::info_span!("request", request_id = id.as_str());
    }
    let path = request.uri().path();
    let parent = traces::Parent::of(request.headers());
    let asked = parent.is_some() || USERS_CALLS.iter().any(|start| path.starts_with(start));
    let kind = if asked { "server" } else { "internal" };
    let span = tracing::info_span!(
        "request",
        request_id = id.as_str(),
        trace_id = Empty,
        otel.name = span_name(request, methods),
        otel.kind = kind
    );
    if let Some(parent) = parent {
        traces::set_parent(&span, &parent);
    }
    if let Some(trace) = traces::trace_id(&span) {
        span.record("trace_id", trace);
    }
    span
}

/// A gRPC method or the pattern of a REST path. The path itself would show names of files to the collector.
fn span_name(request: &Request, methods: &GrpcMethods) -> String {
    if let Some(method) = methods.find(request.uri().path()) {
        return method.to_owned();
    }
    let pattern = request.extensions().get::<MatchedPath>().map_or("other", MatchedPath::as_str);
    format!("{} {pattern}", method_label(request.method()))
}

/// Makes `work`, to be spawned, a part of the request and span of the task that spawns it.
pub fn carry<T>(work: impl Future<Output = T>) -> impl Future<Output = T> {
    let work = match current() {
        Some(id) => CURRENT.scope(id, work).left_future(),
        None => work.right_future(),
    };
    work.instrument(Span::current())
}

/// Puts the current request's id and trace, if there are, into the headers of a call to another server.
/// For `tonic`: `propagate(request.metadata_mut().as_mut())`.
pub fn propagate(headers: &mut HeaderMap) {
    if let Some(id) = current() {
        headers.insert(HEADER, id.header());
    }
    traces::inject(headers);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_id_goes_on_to_the_next_server() {
        let mut headers = HeaderMap::new();
        propagate(&mut headers);
        assert!(headers.is_empty());
        let id = RequestIdText::parse("r-9").unwrap();
        // Also from a task of its own.
        let spawned = scope(id.clone(), async { tokio::spawn(carry(async { current() })).await }).await;
        assert_eq!(spawned.unwrap(), Some(id.clone()));
        scope(id, async { propagate(&mut headers) }).await;
        assert_eq!(headers[HEADER], "r-9");
    }
}
