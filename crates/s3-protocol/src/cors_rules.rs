//! Reads the CORS rules of S3, and says which of their entries a browser can match.

use dfs_proto::v1::CorsRule;
use http::HeaderName;

use crate::xml::{DocumentError, Element};

/// The outermost element.
pub const CONFIGURATION: &str = "CORSConfiguration";

/// The rules of a document, of which there is at least one.
pub fn read(document: &Element) -> Result<Vec<CorsRule>, DocumentError> {
    let malformed = || {
        DocumentError::new(
            "MalformedXML",
            "the document must be a list of CORS rules, each with an AllowedOrigin and an AllowedMethod, and a number as MaxAgeSeconds",
        )
    };
    let rule = |element: &Element| {
        let all =
            |name: &str| element.all(name).map(|child| child.text.trim().to_owned()).collect::<Vec<_>>();
        let age = element.text_of("MaxAgeSeconds").map(|text| text.trim().parse::<u32>());
        let rule = CorsRule {
            id: element.text_of("ID").unwrap_or_default().to_owned(),
            origins: all("AllowedOrigin"),
            methods: all("AllowedMethod"),
            headers: all("AllowedHeader"),
            exposed: all("ExposeHeader"),
            max_age_s: age.transpose().map_err(|_| malformed())?,
        };
        if rule.origins.is_empty() || rule.methods.is_empty() { Err(malformed()) } else { Ok(rule) }
    };
    let rules: Vec<_> = document.all("CORSRule").map(rule).collect::<Result<_, _>>()?;
    if rules.is_empty() || document.name != CONFIGURATION { Err(malformed()) } else { Ok(rules) }
}

/// The origins or header names in these entries. People write several in one, as they stand in a header.
pub fn items(entries: &[String]) -> impl Iterator<Item = &str> {
    entries.iter().flat_map(|entry| entry.split(',')).map(str::trim).filter(|item| !item.is_empty())
}

/// The patterns of a rule's origins. The address bar ends an origin with a slash, and browsers send none.
pub fn origins(rule: &CorsRule) -> impl Iterator<Item = &str> {
    items(&rule.origins).map(|origin| origin.trim_end_matches('/'))
}

/// # Errors
/// The reason, if the rule has an origin or a header name that no browser sends.
pub fn check_patterns(rule: &CorsRule) -> Result<(), String> {
    let none = origins(rule).next().is_none().then_some("");
    if let Some(origin) = origins(rule).find(|origin| !can_match(origin)).or(none) {
        let origin = &origin[..origin.floor_char_boundary(100)];
        return Err(format!(
            "no browser sends the origin {origin:?}: write a scheme and an ASCII host without a path, as in https://app.example.com"
        ));
    }
    match items(&rule.headers).chain(items(&rule.exposed)).find(|name| HeaderName::try_from(*name).is_err()) {
        Some(name) => {
            let name = &name[..name.floor_char_boundary(100)];
            Err(format!(
                "{name:?} is not the name of a header: write names such as Content-Type, with commas between them"
            ))
        }
        None => Ok(()),
    }
}

fn can_match(origin: &str) -> bool {
    let is_scheme =
        |text: &str| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-*".contains(&byte));
    let host = match (origin.split_once("://"), origin.split_once('*')) {
        (Some((scheme, host)), _) if !scheme.is_empty() && is_scheme(scheme) => host,
        // The star stands for the end of the scheme too.
        (None, Some((start, _))) if is_scheme(start) => origin,
        // `null`, or a word that a program sends as its origin, as ceph's s3-tests do.
        _ => return !origin.is_empty() && is_scheme(origin) && !origin.eq_ignore_ascii_case("localhost"),
    };
    let is_port = |port: &str| {
        port.contains(['*', ']']) || port.parse::<u16>().is_ok_and(|number| number.to_string() == port)
    };
    host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._*:[]".contains(&byte))
        && !host.is_empty()
        && host.rsplit_once(':').is_none_or(|(name, port)| !name.is_empty() && is_port(port))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str) -> Result<Vec<CorsRule>, &'static str> {
        read(&Element::read(text.as_bytes()).unwrap()).map_err(|error| error.code)
    }

    #[test]
    fn what_no_browser_sends_is_refused() {
        let passes = |origin: &str, header: &str| {
            let (origins, headers) = (vec![origin.to_owned()], vec![header.to_owned()]);
            check_patterns(&CorsRule { origins, headers, ..Default::default() }).is_ok()
        };
        let good = "* null *.a.test http*.test https://A.test:443/ http://[::1] http://localhost:* app://a,https://*.b.test";
        for origin in good.split(' ') {
            assert!(passes(origin, "Content-Type, x-amz-*,"), "{origin}");
        }
        let bad = ", a.test localhost localhost:* https:// https://a.test/app https://a.test/* https://a.test:0443 https://ü.test https://u@a";
        for origin in bad.split(' ') {
            assert!(!passes(origin, "*"), "{origin}");
        }
        for header in ["Content-Type Authorization", "Content-Type: text/html", "a;b", "\"ETag\""] {
            assert!(!passes("*", header), "{header}");
        }
    }

    #[test]
    fn rules_are_read_as_boto3_sends_them() {
        let list = |rules: &str| format!("<CORSConfiguration>{rules}</CORSConfiguration>");
        let rule = "<CORSRule><AllowedMethod>GET</AllowedMethod><AllowedMethod>PUT</AllowedMethod>\
                    <AllowedOrigin>*</AllowedOrigin><MaxAgeSeconds>5</MaxAgeSeconds></CORSRule>";
        let want = CorsRule {
            origins: vec!["*".to_owned()],
            methods: vec!["GET".to_owned(), "PUT".to_owned()],
            max_age_s: Some(5),
            ..Default::default()
        };
        assert_eq!(check(&list(rule)), Ok(vec![want]));
        for bad in [
            list(""),
            list("<CORSRule><AllowedMethod>GET</AllowedMethod></CORSRule>"),
            list(&rule.replace(">5<", ">soon<")),
            rule.to_owned(),
        ] {
            assert_eq!(check(&bad), Err("MalformedXML"), "{bad}");
        }
    }
}
