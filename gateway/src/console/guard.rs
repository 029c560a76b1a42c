//! Keeps other pages out. `SameSite` does not: a page on another port of the host, such as a published site, is same-site,
//! and the browser sends the cookies with its requests.

use std::net::SocketAddr;

use axum::extract::{ConnectInfo, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use dfs_types::ErrorCode;
use http::header::{AUTHORIZATION, REFERER, UPGRADE};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use server_kit::Problem;

use super::cookies::Cookie;
use super::{BrowserAddress, ConsoleSite};

/// For every response that does not set them itself.
const DEFAULT_HEADERS: [(&str, &str); 6] = [
    ("content-security-policy", "sandbox; default-src 'none'; frame-ancestors 'none'"),
    ("cache-control", "no-store"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
];

/// Middleware around all routes.
pub async fn own_host(State(site): State<ConsoleSite>, request: Request, next: Next) -> Response {
    let (head, body) = request.into_parts();
    let mut response = if site.origin(&head).is_some() {
        next.run(Request::from_parts(head, body)).await
    } else {
        let detail = "the console has another host name: use console_url, or localhost if that is not set. \
                      A proxy must pass the header Host on";
        Problem::new(ErrorCode::InvalidArgument, detail)
            .with_status(StatusCode::MISDIRECTED_REQUEST)
            .into_response()
    };
    for (name, value) in DEFAULT_HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}

/// Middleware around all routes but the page itself. Only here does the cookie become a credential.
pub async fn same_origin(State(site): State<ConsoleSite>, request: Request, next: Next) -> Response {
    let (mut head, body) = request.into_parts();
    if !site.origin(&head).is_some_and(|own| is_from(&own, &head.method, head.uri.path(), &head.headers)) {
        let detail = "only the console's own page may call this: programs use the REST API or S3. \
                      A proxy must pass Host on with its port, and set X-Forwarded-Proto";
        return Problem::new(ErrorCode::PermissionDenied, detail).into_response();
    }
    if let Some(&ConnectInfo(peer)) = head.extensions.get::<ConnectInfo<SocketAddr>>() {
        head.extensions.insert(BrowserAddress(peer.ip()));
    }
    head.headers.remove(AUTHORIZATION);
    let token = Cookie::Access.read(&site, &head);
    if let Some(Ok(mut bearer)) = token.map(|token| HeaderValue::try_from(format!("Bearer {token}"))) {
        bearer.set_sensitive(true);
        head.headers.insert(AUTHORIZATION, bearer);
    }
    next.run(Request::from_parts(head, body)).await
}

fn is_from(own: &str, method: &Method, path: &str, headers: &HeaderMap) -> bool {
    let has = |name: &str, value: &str| headers.get(name).is_some_and(|found| found == value);
    let is_same_origin = match headers.get("sec-fetch-site") {
        Some(site) => site == "same-origin",
        // Browsers do not send that header over plain HTTP. Another page can omit its Referer, but not forge it.
        None => {
            let page = headers.get(REFERER).and_then(|url| url.as_bytes().strip_prefix(own.as_bytes()));
            own.starts_with("http:") && page.is_some_and(|path| path.starts_with(b"/"))
        }
    };
    if method == Method::POST && path == "/zip" {
        // A form cannot add a header. This one changes nothing.
        has("origin", own) && is_same_origin
    } else if !method.is_safe() {
        has("origin", own) && has("x-dfs-console", "1")
    } else if headers.contains_key(UPGRADE) {
        has("origin", own)
    } else {
        // Images and downloads have no Origin. `none` is the user's own doing, such as a download that is resumed.
        is_same_origin || has("sec-fetch-site", "none")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_of_other_pages_are_refused() {
        let (own, other) = (("origin", "http://localhost:1"), ("origin", "http://localhost:2"));
        let (marked, socket) = (("x-dfs-console", "1"), ("upgrade", "websocket"));
        for (method, headers, allowed) in [
            (Method::POST, vec![own, marked], true),
            (Method::POST, vec![own], false),
            (Method::POST, vec![marked], false),
            (Method::PUT, vec![other, marked], false),
            (Method::POST, vec![("origin", "null"), marked], false),
            (Method::GET, vec![own, socket], true),
            (Method::GET, vec![other, socket], false),
            (Method::GET, vec![("sec-fetch-site", "same-origin")], true),
            (Method::GET, vec![("sec-fetch-site", "same-site")], false),
            (Method::GET, vec![], false),
            (Method::GET, vec![("referer", "http://localhost:1/")], true),
            (Method::GET, vec![("referer", "http://localhost:12/")], false),
            (Method::GET, vec![("referer", "http://localhost:1/"), ("sec-fetch-site", "same-site")], false),
        ] {
            let map =
                headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
            assert_eq!(is_from(own.1, &method, "/content", &map), allowed, "{method} {headers:?}");
        }
    }

    #[test]
    fn only_a_zip_can_be_asked_for_with_a_form() {
        let own = "http://localhost:1";
        for (path, origin, site, allowed) in [
            ("/zip", own, "same-origin", true),
            ("/zip", "null", "same-origin", false),
            ("/zip", "http://localhost:2", "same-site", false),
            ("/api/Delete", own, "same-origin", false),
        ] {
            let headers = [("origin", origin), ("sec-fetch-site", site)];
            let map =
                headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
            assert_eq!(is_from(own, &Method::POST, path, &map), allowed, "{path} {origin}");
        }
    }
}
