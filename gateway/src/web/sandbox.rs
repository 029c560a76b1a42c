//! The page for link recipients runs scripts on this port's origin, so nothing else there may. Every response is sandboxed
//! unless its route has chosen a policy: the page and its assets, the lists without scripts (`html.rs`), and stored content,
//! which is sandboxed on every port.
//!
//! Published sites with scripts have origins of their own (`ipfs/host.rs`). Their routes are not behind this middleware, and
//! share links are not among them.

use axum::response::Response;
use http::header::{CONTENT_SECURITY_POLICY, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderValue, StatusCode};

/// Middleware (`axum::middleware::map_response`).
pub async fn by_default(mut response: Response) -> Response {
    // The headers of a 304 replace those that the browser has cached.
    if response.status() != StatusCode::NOT_MODIFIED {
        let headers = response.headers_mut();
        headers.entry(CONTENT_SECURITY_POLICY).or_insert(HeaderValue::from_static("sandbox"));
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    }
    response
}
