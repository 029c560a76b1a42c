//! Requests whose client has used no TLS. `server/proxies.rs` marks them. Every call that is made for such a client says so
//! to the metadata service, where bucket policies see `aws:SecureTransport` as false.

use dfs_client::Client;
use http::request::Parts;
use ipfs_content::Published;

/// The extension that marks such a request.
#[derive(Clone, Copy, Debug)]
pub struct PlainHttp;

pub fn is_plain(head: &Parts) -> bool {
    head.extensions.get::<PlainHttp>().is_some()
}

/// For cookies and origins. Any proxy is believed: a caller who lies only gets a wrong cookie.
pub fn browser_has_tls(head: &Parts) -> bool {
    let scheme = head.headers.get("x-forwarded-proto");
    scheme.map_or(!is_plain(head), |scheme| scheme.as_bytes().starts_with(b"https"))
}

/// The client from which that of this request's caller is made. `base` acts for nobody.
pub fn client(base: &Client, head: &Parts) -> Client {
    if is_plain(head) { base.for_plain_http() } else { base.clone() }
}

/// What is published to this request's caller.
pub fn published(base: &Published, head: &Parts) -> Published {
    if is_plain(head) { base.for_plain_http() } else { base.clone() }
}
