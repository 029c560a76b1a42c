//! The password of a link. Programs send it with HTTP Basic. The recipient's page does that once and gets a cookie, because
//! images and downloads cannot have a header.
//!
//! The cookie holds an unlock token of the metadata service. That opens one link for a day through any gateway, and tells nothing
//! about a password that people may use elsewhere too.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use dfs_types::ids::hex;
use http::header::{AUTHORIZATION, COOKIE};
use http::request::Parts;
use http::{HeaderMap, HeaderValue};

use crate::plain_http;

/// The `Set-Cookie` with an unlock token. It ends when the browser is closed. `link` is the path `/s/SECRET`.
pub fn cookie(head: &Parts, link: &str, secret: &[u8; 16], token: &[u8]) -> Option<HeaderValue> {
    if token.is_empty() {
        return None;
    }
    let (name, value) = (cookie_name(secret), URL_SAFE_NO_PAD.encode(token));
    let secure = if plain_http::browser_has_tls(head) { "; Secure" } else { "" };
    let line = format!("{name}={value}; Path={link}; HttpOnly; SameSite=Lax{secure}");
    let mut line = HeaderValue::try_from(line).ok()?;
    line.set_sensitive(true);
    Some(line)
}

/// A published site on a subdomain can set cookies for this host. Without the link it cannot find this name, so it cannot make
/// a visitor send a wrong token.
fn cookie_name(secret: &[u8; 16]) -> String {
    format!("dfs-link-{}", hex(&blake3::derive_key("dfs link cookie v1", secret)[..8]))
}

/// From the request's cookie.
pub fn unlock_token(headers: &HeaderMap, secret: &[u8; 16]) -> Option<Vec<u8>> {
    // `SameSite` lets pages on other ports and subdomains embed the files. They may only navigate to them.
    let is_foreign =
        headers.get("sec-fetch-site").is_some_and(|site| site != "same-origin" && site != "none");
    if is_foreign && !super::shell::is_navigation(headers) {
        return None;
    }
    let start = cookie_name(secret) + "=";
    let mut pairs =
        headers.get_all(COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let value = pairs.find_map(|pair| pair.trim_ascii().strip_prefix(start.as_bytes()))?;
    URL_SAFE_NO_PAD.decode(value).ok()
}

/// The user name does not matter.
pub fn from_basic(headers: &HeaderMap) -> Option<String> {
    let given = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ');
    let (_, text) = given.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"))?;
    let text = String::from_utf8(STANDARD.decode(text.trim()).ok()?).ok()?;
    Some(text.split_once(':')?.1.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: [u8; 16] = [1; 16];

    #[test]
    fn a_password_comes_as_browsers_send_it() {
        let read = |value: &str| from_basic(&HeaderMap::from_iter([(AUTHORIZATION, value.parse().unwrap())]));
        for (given, want) in [
            ("Basic OnNlc2FtZQ==", "sesame"),
            ("basic YW5uOnNlOnNhbWU=", "se:same"),
            ("Basic YW5u", ""),
            ("Basic ?", ""),
            ("Bearer dfs_00", ""),
            ("", ""),
        ] {
            assert_eq!(read(given).unwrap_or_default(), want, "{given}");
        }
    }

    #[test]
    fn a_cookie_gives_its_token_back_for_its_own_link() {
        let token = b"\xff; Path=/\r\n";
        let (head, ()) = http::Request::get("/").body(()).unwrap().into_parts();
        assert!(cookie(&head, "/s/01", &SECRET, b"").is_none());
        let line = cookie(&head, "/s/01", &SECRET, token).unwrap();
        let (pair, attributes) = line.to_str().unwrap().split_once("; ").unwrap();
        assert_eq!(attributes, "Path=/s/01; HttpOnly; SameSite=Lax; Secure");
        let headers = HeaderMap::from_iter([(COOKIE, format!("a=b; {pair}; c=d").parse().unwrap())]);
        assert_eq!(unlock_token(&headers, &SECRET), Some(token.to_vec()));
        assert_eq!(unlock_token(&headers, &[2; 16]), None);
    }
}
