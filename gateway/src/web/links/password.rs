//! The password of a link. Programs send it with HTTP Basic. The recipient's page does that once and gets a cookie, because
//! images and downloads cannot have a header.
//!
//! The cookie holds the password itself, as a browser's cache of Basic credentials does. So every gateway can use it without
//! shared state or a key, and the metadata service checks and throttles it like any other attempt. Encrypting it with the link's
//! secret would add nothing: that is in the cookie's path.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use dfs_types::ids::hex;
use http::header::{AUTHORIZATION, COOKIE};
use http::request::Parts;
use http::{HeaderMap, HeaderValue};

use crate::plain_http;

/// Empty if the request has none. The cookie comes first, because a browser that has prompted for the password of one link
/// sends that to all of them.
pub fn of(headers: &HeaderMap, secret: &[u8; 16]) -> String {
    from_cookie(headers, secret).or_else(|| from_basic(headers)).unwrap_or_default()
}

/// The `Set-Cookie` for a request whose Basic password was accepted. It ends when the browser is closed. `link` is the path
/// `/s/SECRET`.
pub fn cookie(head: &Parts, link: &str, secret: &[u8; 16]) -> Option<HeaderValue> {
    let (name, value) = (cookie_name(secret), URL_SAFE_NO_PAD.encode(from_basic(&head.headers)?));
    // Any proxy is believed: a caller who lies only gets a wrong cookie.
    let scheme = head.headers.get("x-forwarded-proto");
    let is_tls = scheme.map_or(!plain_http::is_plain(head), |scheme| scheme.as_bytes().starts_with(b"https"));
    let secure = if is_tls { "; Secure" } else { "" };
    let line = format!("{name}={value}; Path={link}; HttpOnly; SameSite=Lax{secure}");
    let mut line = HeaderValue::try_from(line).ok()?;
    line.set_sensitive(true);
    Some(line)
}

/// A published site on a subdomain can set cookies for this host. Without the link it cannot find this name, so it cannot make
/// a visitor send wrong passwords.
fn cookie_name(secret: &[u8; 16]) -> String {
    format!("dfs-link-{}", hex(&blake3::derive_key("dfs link cookie v1", secret)[..8]))
}

fn from_cookie(headers: &HeaderMap, secret: &[u8; 16]) -> Option<String> {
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
    String::from_utf8(URL_SAFE_NO_PAD.decode(value).ok()?).ok()
}

/// The user name does not matter.
fn from_basic(headers: &HeaderMap) -> Option<String> {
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
        let read =
            |value: &str| of(&HeaderMap::from_iter([(AUTHORIZATION, value.parse().unwrap())]), &SECRET);
        for (given, want) in [
            ("Basic OnNlc2FtZQ==", "sesame"),
            ("basic YW5uOnNlOnNhbWU=", "se:same"),
            ("Basic YW5u", ""),
            ("Basic ?", ""),
            ("Bearer dfs_00", ""),
            ("", ""),
        ] {
            assert_eq!(read(given), want, "{given}");
        }
    }

    #[test]
    fn a_cookie_gives_any_password_back_for_its_own_link() {
        let password = "ü; Path=/\r\n:\"";
        let basic = format!("Basic {}", STANDARD.encode(format!(":{password}")));
        let (head, ()) = http::Request::get("/").header(AUTHORIZATION, basic).body(()).unwrap().into_parts();
        let line = cookie(&head, "/s/01", &SECRET).unwrap();
        let (pair, attributes) = line.to_str().unwrap().split_once("; ").unwrap();
        assert_eq!(attributes, "Path=/s/01; HttpOnly; SameSite=Lax; Secure");
        let headers = HeaderMap::from_iter([(COOKIE, format!("a=b; {pair}; c=d").parse().unwrap())]);
        assert_eq!(of(&headers, &SECRET), password);
        assert_eq!(of(&headers, &[2; 16]), "");
    }
}
