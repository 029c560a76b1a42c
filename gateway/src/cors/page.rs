//! A web page of another site that asks for something in a bucket, as its browser tells, and what the rules of the bucket
//! allow it. The first rule that fits counts, as in S3.

use dfs_client::v1::CorsRule;
use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE,
    ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD, ORIGIN,
};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use s3_protocol::cors_rules::{items, origins};

/// Most headers that a page can ask for at once. Each is compared with all rules, and anybody can send such a question.
const MOST_HEADERS: usize = 64;

pub struct Page {
    /// The browser only asks whether the page may send a request.
    pub asks: bool,
    origin: String,
    method: String,
    /// Headers that the request will have, beside those that every page may send.
    headers: Vec<String>,
}

impl Page {
    /// None: no page of another site asks.
    pub fn of(head: &Parts) -> Option<Self> {
        let text = |name: &HeaderName| head.headers.get(name).and_then(|value| value.to_str().ok());
        let method = text(&ACCESS_CONTROL_REQUEST_METHOD);
        let headers = text(&ACCESS_CONTROL_REQUEST_HEADERS).unwrap_or_default();
        let headers = headers.split(',').map(|name| name.trim().to_ascii_lowercase());
        Some(Self {
            asks: head.method == Method::OPTIONS && method.is_some(),
            origin: text(&ORIGIN)?.to_owned(),
            method: method.unwrap_or(head.method.as_str()).to_owned(),
            headers: headers.filter(|name| !name.is_empty()).take(MOST_HEADERS + 1).collect(),
        })
    }

    /// The headers that tell the browser that the page may do this. None: no rule allows it.
    pub fn allowed(&self, rules: &[CorsRule]) -> Option<HeaderMap> {
        let (rule, pattern) = rules.iter().find_map(|rule| Some((rule, self.fits(rule)?)))?;
        let mut answer = HeaderMap::new();
        let mut say = |name: HeaderName, text: &str| {
            // A rule can have characters that a header cannot have.
            if let Some(value) = HeaderValue::from_str(text).ok().filter(|value| !value.is_empty()) {
                answer.insert(name, value);
            }
        };
        say(ACCESS_CONTROL_ALLOW_ORIGIN, if pattern == "*" { pattern } else { self.origin.as_str() });
        // Cookies and passwords that the browser knows are only for sites that the rule names in full. `null` is no site.
        if !pattern.contains('*') && pattern != "null" {
            say(ACCESS_CONTROL_ALLOW_CREDENTIALS, "true");
        }
        say(ACCESS_CONTROL_ALLOW_METHODS, &rule.methods.join(", "));
        say(ACCESS_CONTROL_ALLOW_HEADERS, &self.headers.join(", "));
        say(ACCESS_CONTROL_EXPOSE_HEADERS, &rule.exposed.join(", "));
        say(ACCESS_CONTROL_MAX_AGE, &rule.max_age_s.map(|age| age.to_string()).unwrap_or_default());
        Some(answer)
    }

    /// The pattern in the rule that fits the page's site, if the rule allows what the page wants.
    fn fits<'r>(&self, rule: &'r CorsRule) -> Option<&'r str> {
        // Browsers leave out the port of the scheme, and rules may name it.
        let port = if self.origin.starts_with("https:") { 443 } else { 80 };
        let has_port = self.origin.rsplit(':').next().is_some_and(|end| end.parse::<u16>().is_ok());
        let with_port =
            (self.origin.starts_with("http") && !has_port).then(|| format!("{}:{port}", self.origin));
        let origin = origins(rule).find(|pattern| {
            matches(pattern, &self.origin)
                || with_port.as_ref().is_some_and(|origin| matches(pattern, origin))
        })?;
        let known = |name: &String| items(&rule.headers).any(|pattern| matches(pattern, name));
        let fits = rule.methods.contains(&self.method)
            && self.headers.len() <= MOST_HEADERS
            && self.headers.iter().all(known);
        fits.then_some(origin)
    }
}

/// One `*` stands for anything. Names of hosts and headers are the same in small and large letters.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((first, last)) = pattern.split_once('*') else { return pattern.eq_ignore_ascii_case(text) };
    let text = text.as_bytes();
    let Some(behind) = text.len().checked_sub(last.len()).filter(|behind| *behind >= first.len()) else {
        return false;
    };
    text[..first.len()].eq_ignore_ascii_case(first.as_bytes())
        && text[behind..].eq_ignore_ascii_case(last.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(origins: &[&str], methods: &[&str], headers: &[&str]) -> CorsRule {
        let all = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
        let (origins, methods, headers) = (all(origins), all(methods), all(headers));
        CorsRule { origins, methods, headers, ..Default::default() }
    }

    fn page(method: &str, headers: &[(&str, &str)]) -> Page {
        let mut request = http::Request::builder().method(method);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        Page::of(&request.body(()).unwrap().into_parts().0).unwrap()
    }

    #[test]
    fn a_star_stands_for_anything() {
        for (pattern, text, want) in [
            ("https://example.com", "https://Example.com", true),
            ("https://example.com", "https://example.com.evil", false),
            ("https://*.example.com", "https://a.b.example.com", true),
            ("https://*.example.com", "https://.example.com", true),
            ("https://*.example.com", "https://example.com", false),
            ("start*end", "startend", true),
            ("aba*aba", "aba", false),
            ("*", "", true),
            ("x-amz-*", "X-Amz-Date", true),
        ] {
            assert_eq!(matches(pattern, text), want, "{pattern} {text}");
        }
    }

    #[test]
    fn an_origin_with_a_slash_at_its_end_matches() {
        let page = page("GET", &[("origin", "https://app.example.com")]);
        assert!(page.fits(&rule(&["https://app.example.com/"], &["GET"], &[])).is_some());
    }

    #[test]
    fn a_rule_may_name_the_default_port_and_several_headers_in_one_entry() {
        let rule = rule(&["https://App.Example.com:443"], &["GET"], &["Content-Type, Authorization"]);
        for (origin, fits) in [
            ("https://app.example.com", true),
            ("http://app.example.com", false),
            ("https://app.example.com:8443", false),
        ] {
            let page =
                page("GET", &[("origin", origin), ("access-control-request-headers", "authorization")]);
            assert_eq!(page.fits(&rule).is_some(), fits, "{origin}");
        }
    }

    #[test]
    fn the_first_rule_that_fits_counts() {
        let first = CorsRule {
            exposed: vec!["etag".to_owned()],
            max_age_s: Some(60),
            ..rule(&["https://a.example"], &["PUT", "GET"], &["content-*"])
        };
        let rules = [first, rule(&["*"], &["GET"], &[])];
        let asked = [
            ("origin", "https://a.example"),
            ("access-control-request-method", "PUT"),
            ("access-control-request-headers", "Content-Type,content-md5"),
        ];
        let answer = page("OPTIONS", &asked).allowed(&rules).unwrap();
        for (name, want) in [
            ("access-control-allow-origin", "https://a.example"),
            ("access-control-allow-credentials", "true"),
            ("access-control-allow-methods", "PUT, GET"),
            ("access-control-allow-headers", "content-type, content-md5"),
            ("access-control-expose-headers", "etag"),
            ("access-control-max-age", "60"),
        ] {
            assert_eq!(answer[name], want, "{name}");
        }
        let answer = page("GET", &[("origin", "https://b.example")]).allowed(&rules).unwrap();
        assert_eq!(answer["access-control-allow-origin"], "*");
        assert_eq!(answer.len(), 2);
        assert!(page("PUT", &[("origin", "https://b.example")]).allowed(&rules).is_none());
        let other = [asked[0], asked[1], ("access-control-request-headers", "x-other")];
        assert!(page("OPTIONS", &other).allowed(&rules).is_none());
        let many = ["content-type"; MOST_HEADERS + 1].join(",");
        let many = [asked[0], asked[1], ("access-control-request-headers", many.as_str())];
        assert!(page("OPTIONS", &many).allowed(&rules).is_none());
    }

    /// Otherwise a page of any site could read what only the user may see.
    #[test]
    fn credentials_are_for_sites_that_a_rule_names() {
        for origin in ["null", "https://evil.example"] {
            let rules = [rule(&["null", "https://*"], &["GET"], &[])];
            let answer = page("GET", &[("origin", origin)]).allowed(&rules).unwrap();
            assert!(!answer.contains_key(ACCESS_CONTROL_ALLOW_CREDENTIALS), "{origin}");
        }
    }
}
