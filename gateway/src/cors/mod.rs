//! CORS: which pages of other sites may use a bucket in a browser. It gives nobody a right to a file. It only lets the page
//! read the answer that its user would get anyway.
//!
//! - [`page`]: who asks, and what the rules say. [`crate::remembered`]: the rules.
//!
//! A preflight is not signed and so has no ticket. A gateway may therefore read every bucket's rules, which give no right to
//! a file. They are not in the bucket's row, because nearly every command reads that.

pub mod page;

use std::sync::Arc;

use axum::response::Response;
use dfs_client::DfsError;
use dfs_client::v1::CorsRule;
use http::header::VARY;
use http::{HeaderMap, HeaderValue};

pub use self::page::Page;
use crate::Gateway;

/// The answer depends on these headers of the request, which caches have to know.
const DEPENDS: &str = "Origin, Access-Control-Request-Headers, Access-Control-Request-Method";

/// What `cors_origins` exposes, beside the headers that every page may read.
#[rustfmt::skip]
const EXPOSED: &[&str] = &[
    "ETag", "Content-Range", "Content-Disposition", "x-amz-version-id", "Accept-Ranges", "Content-Encoding", "Date",
    "Retry-After", "x-amz-bucket-region", "x-amz-request-id", "*",
];

/// Why a page may not send its request.
#[derive(Debug)]
pub enum Refusal {
    /// No rule allows it.
    Forbidden,
    /// The rules could not be read.
    Failed(DfsError),
}

/// The rules that the setting `cors_origins` stands for: these origins may send any request, and read all of the response.
pub fn default_rules(origins: &[String]) -> Vec<CorsRule> {
    let owned = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
    let origins = origins.iter().map(|origin| origin.trim().to_owned()).filter(|origin| !origin.is_empty());
    let rule = CorsRule {
        origins: origins.collect(),
        methods: owned(&["GET", "HEAD", "PUT", "POST", "DELETE"]),
        headers: owned(&["*"]),
        // A browser takes the star as a name if the page sends credentials.
        exposed: owned(EXPOSED),
        ..Default::default()
    };
    if rule.origins.is_empty() { Vec::new() } else { vec![rule] }
}

/// Answers a browser that asks whether a page may send a request. Nobody has signed this question. `defaults` count if the
/// bucket has no rules.
///
/// # Errors
/// If no rule allows it, or the rules cannot be read.
pub async fn preflight(
    gateway: &Gateway,
    bucket: &str,
    page: &Page,
    defaults: &[CorsRule],
) -> Result<HeaderMap, Refusal> {
    let rules = rules_of(gateway, bucket).await.map_err(Refusal::Failed)?;
    let rules = if rules.is_empty() { defaults } else { &rules[..] };
    let mut answer = page.allowed(rules).ok_or(Refusal::Forbidden)?;
    answer.insert(VARY, HeaderValue::from_static(DEPENDS));
    Ok(answer)
}

/// Adds the headers to a response with which the browser lets the page read it. `asked` is the page and its bucket, if a page of
/// another site has asked.
pub async fn show(
    gateway: &Gateway,
    asked: Option<(&Page, &str)>,
    defaults: &[CorsRule],
    response: &mut Response,
) {
    let Some((page, bucket)) = asked else {
        // Otherwise a cache would give this response, which allows no page, to a page that asks later.
        response.headers_mut().append(VARY, HeaderValue::from_static("Origin"));
        return;
    };
    response.headers_mut().append(VARY, HeaderValue::from_static(DEPENDS));
    let rules = match Box::pin(rules_of(gateway, bucket)).await {
        Ok(rules) => rules,
        // The bucket may allow less than the defaults. An error of the server tells nothing about it.
        Err(_) if response.status().is_server_error() => Arc::default(),
        Err(_) => return,
    };
    let rules = if rules.is_empty() { defaults } else { &rules[..] };
    response.headers_mut().extend(page.allowed(rules).unwrap_or_default());
}

/// An empty name stands for a request that is about no bucket.
async fn rules_of(gateway: &Gateway, bucket: &str) -> Result<Arc<Vec<CorsRule>>, DfsError> {
    if bucket.is_empty() { Ok(Arc::default()) } else { gateway.cors.get(&gateway.client, bucket).await }
}
