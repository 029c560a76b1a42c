//! The files of the page, which `build.rs` embeds, and the Content Security Policy under which they run. The web port serves
//! them too, for the page of a link's recipient.
//!
//! The page has no build step, so a gateway needs only Rust, and what runs in the browser is what was reviewed. The price is
//! one request for each module, and tsc does not check the attributes in templates. So that only the first load pays for those
//! requests, the console names its assets by `/static/BUILD/`, which a browser may keep for good.

use std::sync::LazyLock;

use aws_lc_rs::digest::{SHA256, digest};
use axum::Router;
use axum::extract::Path;
use axum::response::{Html, IntoResponse as _, Response};
use axum::routing::get;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use dfs_types::ErrorCode;
use http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG,
    IF_NONE_MATCH, VARY, X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderMap, HeaderValue, StatusCode};
use server_kit::Problem;

/// Path, content type, content, and the content with gzip.
type Asset = (&'static str, &'static str, &'static [u8], &'static [u8]);

static ASSETS: &[Asset] = include!(concat!(env!("OUT_DIR"), "/console_assets.rs"));

/// Changes with any asset.
static BUILD: LazyLock<String> = LazyLock::new(|| {
    let mut hasher = blake3::Hasher::new();
    for (path, _, content, _) in ASSETS {
        hasher.update(path.as_bytes()).update(blake3::hash(content).as_bytes());
    }
    // The headers are cached too.
    hasher.update(ASSET_POLICY.as_bytes()).finalize().to_hex()[..16].to_owned()
});

/// Attributes and the values of the import map get the build. Its key `/assets/` stays, so that a module is one instance by either URL.
static PAGE: LazyLock<String> = LazyLock::new(|| {
    let build = BUILD.as_str();
    include_str!("../../console/index.html")
        .replace("=\"/assets/", &format!("=\"/static/{build}/"))
        .replace(": \"/assets/", &format!(": \"/static/{build}/"))
});

/// A worker runs under the policy of its own script. That of pdf.js parses users' files, so it may only import its decoders.
const ASSET_POLICY: &str = "default-src 'none'; script-src 'self'; frame-ancestors 'none'";

static PAGE_POLICY: LazyLock<String> = LazyLock::new(|| page_policy(&PAGE));

/// The policy for a document made of these assets. With Trusted Types no string can become markup or code: the one policy that
/// may exist gives the URL of one worker (`lib/pdf.js`).
pub fn page_policy(page: &str) -> String {
    let import_map = page
        .split_once("<script type=\"importmap\">")
        .and_then(|(_, rest)| rest.split_once("</script>"))
        .map(|(map, _)| format!(" 'sha256-{}'", STANDARD.encode(digest(&SHA256, map.as_bytes()))))
        .unwrap_or_default();
    format!(
        "default-src 'none'; script-src 'self'{import_map}; style-src 'self'; img-src 'self'; media-src 'self'; \
         connect-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'; \
         require-trusted-types-for 'script'; trusted-types pdf-worker"
    )
}

/// A provider sends the browser back to the page, which finishes the login with a POST. So no GET changes anything.
pub fn router() -> Router {
    let page = get(async || ([(CONTENT_SECURITY_POLICY, PAGE_POLICY.as_str())], Html(PAGE.as_str())));
    Router::new()
        .route("/", page.clone())
        .route("/oidc/{provider}", page)
        .route("/assets/{*path}", get(asset))
        .route("/static/{build}/{*path}", get(asset_of_build))
        .fallback(async || not_found())
}

async fn asset(Path(path): Path<String>, request: HeaderMap) -> Result<Response, Problem> {
    response(&path, &request).ok_or_else(not_found)
}

/// During an upgrade, a page of another build can ask. It gets our file, but must not keep that under its own build's name.
async fn asset_of_build(
    Path((build, path)): Path<(String, String)>,
    request: HeaderMap,
) -> Result<Response, Problem> {
    let mut response = response(&path, &request).ok_or_else(not_found)?;
    if build == *BUILD {
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("max-age=31536000, immutable"));
    }
    Ok(response)
}

/// `path` is relative to `gateway/console/`.
pub fn response(path: &str, request: &HeaderMap) -> Option<Response> {
    let &(_, kind, plain, gzip) = ASSETS.iter().find(|(name, ..)| *name == path)?;
    let (content, encoding) = match accepts_gzip(request) {
        true => (gzip, Some([(CONTENT_ENCODING, "gzip")])),
        false => (plain, None),
    };
    let tag = format!("\"{}\"", &blake3::hash(content).to_hex()[..16]);
    let headers = [
        (CONTENT_TYPE, kind),
        (ETAG, tag.as_str()),
        (CACHE_CONTROL, "no-cache"),
        (VARY, "accept-encoding"),
        (CONTENT_SECURITY_POLICY, ASSET_POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    Some(match request.get(IF_NONE_MATCH).is_some_and(|known| *known == tag) {
        true => (StatusCode::NOT_MODIFIED, headers).into_response(),
        false => (headers, encoding, content).into_response(),
    })
}

/// Browsers send no weights. A client that does gets the plain content, which is always right.
fn accepts_gzip(request: &HeaderMap) -> bool {
    let accepted = request.get(ACCEPT_ENCODING).and_then(|value| value.to_str().ok());
    accepted.is_some_and(|list| list.split(',').any(|coding| coding.trim() == "gzip"))
}

fn not_found() -> Problem {
    Problem::new(ErrorCode::NotFound, "there is no such route; the console is at /")
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use axum::body::to_bytes;
    use flate2::read::GzDecoder;

    use super::*;

    const WORKER: &str = "vendor/pdfjs/worker.js";

    fn accepting(codings: &str) -> HeaderMap {
        HeaderMap::from_iter([(ACCEPT_ENCODING, codings.parse().unwrap())])
    }

    #[tokio::test]
    async fn only_a_client_that_accepts_gzip_gets_it() {
        let plain = response(WORKER, &accepting("gzip;q=0")).unwrap();
        let packed = response(WORKER, &accepting("deflate, gzip, br")).unwrap();
        assert!(!plain.headers().contains_key(CONTENT_ENCODING));
        assert_eq!(packed.headers()[CONTENT_ENCODING], "gzip");
        assert_ne!(plain.headers()[ETAG], packed.headers()[ETAG]);
        let plain = to_bytes(plain.into_body(), usize::MAX).await.unwrap();
        let packed = to_bytes(packed.into_body(), usize::MAX).await.unwrap();
        let mut unpacked = Vec::new();
        GzDecoder::new(&packed[..]).read_to_end(&mut unpacked).unwrap();
        assert!(unpacked == plain && packed.len() < plain.len() / 2);
    }

    /// The headers of a 304 replace the cached ones, and the port's default policy would stop the worker.
    #[test]
    fn a_cached_worker_keeps_its_policy() {
        let mut request = accepting("gzip");
        let tag = response(WORKER, &request).unwrap().headers()[ETAG].clone();
        request.insert(IF_NONE_MATCH, tag);
        let again = response(WORKER, &request).unwrap();
        assert_eq!(again.status(), StatusCode::NOT_MODIFIED);
        assert_eq!(again.headers()[CONTENT_SECURITY_POLICY], ASSET_POLICY);
    }

    #[tokio::test]
    async fn a_browser_keeps_only_the_assets_of_this_build() {
        for (build, caching) in [(BUILD.as_str(), "max-age=31536000, immutable"), ("0123", "no-cache")] {
            let path = Path((build.to_owned(), "main.js".to_owned()));
            let Ok(response) = asset_of_build(path, HeaderMap::new()).await else { panic!("{build}") };
            assert_eq!(response.headers()[CACHE_CONTROL], caching);
        }
    }

    #[test]
    fn the_page_names_only_embedded_files() {
        let prefix = format!("\"/static/{}/", *BUILD);
        let paths: Vec<_> = PAGE.split(&prefix).skip(1).map(|rest| rest.split_once('"').unwrap().0).collect();
        assert!(paths.contains(&"main.js") && paths.contains(&"vendor/preact.js"), "{paths:?}");
        for path in paths.into_iter().filter(|path| !path.is_empty()) {
            assert!(response(path, &HeaderMap::new()).is_some(), "{path}");
        }
        assert_eq!(PAGE.matches("/assets/").count(), 1, "only the key of the import map");
        assert!(response("index.html", &HeaderMap::new()).is_none());
    }
}
