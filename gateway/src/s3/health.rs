//! MinIO's health paths, so that load balancers and probes that were set up for it keep working.

use axum::response::{IntoResponse as _, Response};
use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{Method, StatusCode};
use server_kit::Health;

use crate::telemetry::Operation;
use crate::virtual_host;

/// None: the request is one of S3. So it is if it is signed, which keeps all keys of a bucket named `minio` within reach.
pub(super) fn probe(head: &Parts, domains: &[String], health: &Health) -> Option<Response> {
    let needs_cluster = match head.uri.path().strip_prefix("/minio/health/")? {
        "live" => false,
        "ready" | "cluster" | "cluster/read" => true,
        _ => return None,
    };
    let is_presigned = head.uri.query().is_some_and(|query| query.contains("Signature="));
    let is_anonymous = !head.headers.contains_key(AUTHORIZATION) && !is_presigned;
    let is_path_style = matches!(virtual_host::bucket(&head.uri, &head.headers, domains), Ok(None));
    if !(matches!(head.method, Method::GET | Method::HEAD) && is_anonymous && is_path_style) {
        return None;
    }
    let status =
        if needs_cluster && !health.is_ready() { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK };
    let mut response = status.into_response();
    response.extensions_mut().insert(Operation("Health"));
    Some(response)
}
