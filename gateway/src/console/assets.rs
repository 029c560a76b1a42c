//! The files of the page, which `build.rs` embeds, and the Content Security Policy under which they run.
//!
//! The page has no build step, so a gateway needs only Rust, and what runs in the browser is what was reviewed. The price is
//! about 45 requests at the first load, and tsc does not check the attributes in templates.

use std::sync::LazyLock;

use aws_lc_rs::digest::{SHA256, digest};
use axum::Router;
use axum::extract::Path;
use axum::response::{Html, IntoResponse as _, Response};
use axum::routing::get;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use dfs_types::ErrorCode;
use http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use http::{HeaderMap, StatusCode};
use server_kit::Problem;

/// Path, content type and content.
const ASSETS: &[(&str, &str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/console_assets.rs"));
const PAGE: &str = include_str!("../../console/index.html");

/// Trusted Types without a policy: no string can become markup or code.
static PAGE_POLICY: LazyLock<String> = LazyLock::new(|| {
    let import_map =
        PAGE.split_once("<script type=\"importmap\">").and_then(|(_, rest)| rest.split_once("</script>"));
    let hash = STANDARD.encode(digest(&SHA256, import_map.expect("the page has an import map").0.as_bytes()));
    format!(
        "default-src 'none'; script-src 'self' 'sha256-{hash}'; style-src 'self'; img-src 'self'; media-src 'self'; \
         connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
         require-trusted-types-for 'script'; trusted-types 'none'"
    )
});

/// A provider sends the browser back to the page, which finishes the login with a POST. So no GET changes anything.
pub fn router() -> Router {
    let page = get(async || ([(CONTENT_SECURITY_POLICY, PAGE_POLICY.as_str())], Html(PAGE)));
    Router::new()
        .route("/", page.clone())
        .route("/oidc/{provider}", page)
        .route("/assets/{*path}", get(asset))
        .fallback(async || not_found())
}

async fn asset(Path(path): Path<String>, request: HeaderMap) -> Result<Response, Problem> {
    let (_, kind, content) = ASSETS.iter().find(|(name, ..)| *name == path).ok_or_else(not_found)?;
    let tag = format!("\"{}\"", &blake3::hash(content).to_hex()[..16]);
    let headers = [(CONTENT_TYPE, *kind), (ETAG, tag.as_str()), (CACHE_CONTROL, "no-cache")];
    Ok(match request.get(IF_NONE_MATCH).is_some_and(|known| *known == tag) {
        true => (StatusCode::NOT_MODIFIED, headers).into_response(),
        false => (headers, *content).into_response(),
    })
}

fn not_found() -> Problem {
    Problem::new(ErrorCode::NotFound, "there is no such route; the console is at /")
}
