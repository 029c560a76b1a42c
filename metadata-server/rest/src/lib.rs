//! REST: the operations for curl and simple programs. Each handler reads its input strictly, calls
//! one or a few operations, and shapes the answer; it decides nothing itself.
//!
//! - [`api`]: the route table and the OpenAPI document, both from one list. [`openapi_markdown`]: the same document as
//!   Markdown, which is docs/reference/rest.md. [`docs`]: serves them, and the entries of error codes.
//! - [`guard`]: checks that every request passes before a handler sees it.
//! - [`shapes`]: the JSON. [`problems`]: which errors each route can answer. [`asked`]: what a handler takes from a
//!   request; [`input`]: query strings and bodies. [`conditional`]: etags.
//! - `files`, `uploads`, `buckets`, `links`, `sharing`, `users`, `policies`, `s3_keys`, `quotas`, `login`, `cluster`: the
//!   handlers, by area.

mod api;
mod asked;
mod buckets;
mod changes;
mod cluster;
mod conditional;
mod docs;
mod files;
mod folders;
mod guard;
mod html;
mod input;
mod links;
mod login;
pub mod openapi_markdown;
mod policies;
mod problems;
mod quotas;
mod s3_keys;
mod shapes;
mod sharing;
mod uploads;
mod users;
mod workers;

use axum::extract::State;
use axum::http::header::{CACHE_CONTROL, ETAG, HeaderName};
use axum::response::Response;
use axum::{Json, Router, middleware};
use http::{HeaderValue, StatusCode};
use metadata_core::rights::Operation;
use server_kit::problem::{method_not_allowed, no_such_route};
use server_kit::wrong_port::{self, Port};
use server_kit::{Health, Problem};
use transport::BodyLimits;

use self::asked::Asked;
use self::problems::OfLook;
use metadata_server_service::pipeline::Operations;
use metadata_server_service::pipeline::request_memory::RequestMemory;

pub use api::document;

/// What a handler answers.
type Answer<T> = Result<Json<T>, Problem>;
/// The same with the version as etag.
type Tagged<T> = ([(HeaderName, HeaderValue); 1], Json<T>);
/// An answer with a key or a token, which nobody but the caller may keep.
type Secret<T> = ([(HeaderName, &'static str); 1], Json<T>);

fn secret<T>(body: T) -> Secret<T> {
    ([(CACHE_CONTROL, "no-store")], Json(body))
}

/// Shared by all handlers.
#[derive(Clone)]
pub struct Rest {
    pub operations: Operations,
    pub metrics: server_kit::metrics::Metrics,
    pub memory: RequestMemory,
}

/// All routes. Only health, readiness, the documents and logins are open to callers without a credential. Unknown paths and
/// methods are answered with problem documents. The caller merges the gRPC routes in. `strangers`: the room for logins.
pub fn router(rest: Rest, strangers: BodyLimits, health: &Health) -> Router {
    let api::Parts { with_credential, logins, open, .. } = api::parts();
    let logins = logins
        .layer(middleware::from_fn_with_state((rest.operations.clone(), strangers), guard::bound_body))
        .with_state(rest.clone());
    let with_credential = with_credential
        .method_not_allowed_fallback(method_not_allowed)
        .fallback(no_such_route)
        .layer(middleware::from_fn_with_state(rest.clone(), guard::authenticate))
        .with_state(rest);
    open.merge(logins)
        .merge(health.routes())
        .method_not_allowed_fallback(method_not_allowed)
        .merge(with_credential)
        .layer(server_kit::middleware::from_fn_with_state(Port::Rest, wrong_port::middleware))
        .layer(middleware::from_fn(guard::guard))
}

/// Show metrics
///
/// In the text format of Prometheus. Not for API keys that are restricted to files.
#[utoipa::path(get, path = "/metrics", tag = "server", operation_id = "metrics",
    responses((status = 200, description = "The metrics of this server.", body = String, content_type = "text/plain"), OfLook))]
async fn metrics(State(rest): State<Rest>, asked: Asked) -> Result<Response, Problem> {
    asked.require_here(Operation::Metrics)?;
    metadata_server_service::gauges::member(&rest.operations);
    Ok(rest.metrics.response())
}

/// Where the next page begins, if there is one.
fn next_cursor(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}

/// An answer about this version.
fn tagged<T>(version: u64, body: T) -> Tagged<T> {
    ([(ETAG, conditional::etag(version))], Json(body))
}

/// 201 with a body.
fn created<T>(version: u64, body: T) -> (StatusCode, Tagged<T>) {
    (StatusCode::CREATED, tagged(version, body))
}
