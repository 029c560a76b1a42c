//! The page that browsers get for a link, and its assets, which are the console's. The document has no names or other user
//! content: its script (`gateway/console/recipient/`) fetches those as JSON.

use std::sync::LazyLock;

use axum::extract::Path;
use axum::response::{Html, IntoResponse as _, Response};
use http::HeaderMap;
use http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, UPGRADE_INSECURE_REQUESTS};

use super::pages::ErrorPage;
use crate::console::assets;

const PAGE: &str = include_str!("../../../console/recipient/index.html");
/// The content of the page's element `refusal`.
const NO_REFUSAL: &str = ">null</script>";

static POLICY: LazyLock<String> = LazyLock::new(|| assets::page_policy(PAGE));

/// Whether a browser loads this into a tab. `Accept` does not tell, because crawlers such as wget2 ask for HTML too. Over plain
/// HTTP browsers send no `Sec-Fetch-Dest`.
pub fn is_navigation(headers: &HeaderMap) -> bool {
    match headers.get("sec-fetch-dest") {
        Some(destination) => destination == "document",
        None => headers.contains_key(UPGRADE_INSECURE_REQUESTS),
    }
}

pub fn page() -> Response {
    respond(PAGE.to_owned())
}

/// The page, showing an error or the password form. It has no `WWW-Authenticate`, which would open the browser's prompt.
pub fn refusal(error: &ErrorPage) -> Response {
    let json = error.document().to_string().replace('<', "\\u003c");
    error.with_status(respond(PAGE.replacen(NO_REFUSAL, &format!(">{json}</script>"), 1)))
}

fn respond(page: String) -> Response {
    ([(CONTENT_SECURITY_POLICY, POLICY.as_str()), (CACHE_CONTROL, "no-store")], Html(page)).into_response()
}

/// They are below `/s/`, so that a proxy which passes on only share links needs no other rule.
pub async fn asset(Path(path): Path<String>, request: HeaderMap) -> Result<Response, ErrorPage> {
    assets::response(&path, &request).ok_or_else(ErrorPage::nothing)
}
