//! The password of a link.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderMap;
use http::header::AUTHORIZATION;

/// The password of the request. Browsers also ask for a user name, which does not matter here.
pub fn of(headers: &HeaderMap) -> String {
    let given = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
    let basic = given.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"));
    let text = basic.and_then(|(_, text)| String::from_utf8(STANDARD.decode(text.trim()).ok()?).ok());
    text.and_then(|text| Some(text.split_once(':')?.1.to_owned())).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_comes_as_browsers_send_it() {
        let read = |value: &str| of(&HeaderMap::from_iter([(AUTHORIZATION, value.parse().unwrap())]));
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
}
