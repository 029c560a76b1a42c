//! What a request with a link asks for, and in which form it wants to be refused.

use axum::response::{IntoResponse as _, Response};
use dfs_types::ids::from_hex;
use http::request::Parts;

use super::pages::ErrorPage;
use super::shell;
use crate::percent;

/// What the query and the headers choose.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum View {
    /// Content, or HTML without scripts.
    Plain,
    /// A browser's navigation: content, or the recipient's page.
    Page,
    Json,
    /// Exchanges the password for a cookie.
    Unlock,
    Preview,
    /// Has the name of the size.
    Thumbnail(String),
}

impl View {
    pub fn of(head: &Parts) -> Self {
        let has = |name| parameter(head, name).is_some();
        if let Some(size) = parameter(head, "thumbnail") {
            Self::Thumbnail(size)
        } else if has("preview") {
            Self::Preview
        } else if has("json") {
            Self::Json
        } else if has("unlock") {
            Self::Unlock
        } else if shell::is_navigation(&head.headers) && !has("plain") && !has("page") {
            Self::Page
        } else {
            Self::Plain
        }
    }

    /// Only [`Self::Plain`] asks for HTTP Basic.
    pub fn refuse(&self, error: ErrorPage) -> Response {
        match self {
            Self::Plain => error.into_response(),
            Self::Page => shell::refusal(&error),
            Self::Json | Self::Unlock | Self::Preview | Self::Thumbnail(_) => error.as_json(),
        }
    }
}

pub struct LinkRequest {
    /// The path of the link itself: `/s/SECRET`.
    pub link: String,
    pub secret: [u8; 16],
    /// The rest of the path, without the first slash.
    pub path: String,
    pub zip: bool,
    /// A browser is to save the file, even if it could show it.
    pub download: bool,
    /// Where this page of a folder begins.
    pub place: String,
}

impl LinkRequest {
    /// None: no link looks like this.
    pub fn read(head: &Parts) -> Option<Self> {
        let rest = head.uri.path().strip_prefix("/s/")?;
        let (secret, path) = rest.split_once('/').unwrap_or((rest, ""));
        Some(Self {
            link: format!("/s/{secret}"),
            secret: from_hex(secret)?,
            path: percent::decode(path)?,
            zip: parameter(head, "zip").is_some(),
            download: parameter(head, "download").is_some(),
            place: parameter(head, "page").unwrap_or_default(),
        })
    }

    /// The URL of a file or folder in the same link.
    pub fn href(&self, path: &str) -> String {
        format!("{}/{}", self.link, percent::encode(path, false))
    }
}

/// Other parameters are ignored, because programs that pass links on add their own.
fn parameter(head: &Parts, name: &str) -> Option<String> {
    let mut query = head.uri.query()?.split('&').filter_map(percent::query).flatten();
    query.find(|(known, _)| known == name).map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(target: &str, headers: &[(&str, &str)]) -> Parts {
        let mut request = http::Request::get(target);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(()).unwrap().into_parts().0
    }

    #[test]
    fn a_link_has_a_secret_and_perhaps_a_path() {
        let read = |target: &str| LinkRequest::read(&head(target, &[]));
        let link = format!("/s/{}", "ab".repeat(16));
        let request = read(&format!("{link}?utm_source=mail&x=%zz")).unwrap();
        assert_eq!((request.secret, request.path.as_str(), request.zip), ([0xab; 16], "", false));
        let request = read(&format!("{link}/a%20b/c?zip&page=x")).unwrap();
        assert_eq!((request.path.as_str(), request.zip, request.place.as_str()), ("a b/c", true, "x"));
        assert_eq!(request.href("a b/"), format!("{link}/a%20b/"));
        for bad in ["/s/ab", &link[..link.len() - 1], &format!("{link}/%ff"), "/x/"] {
            assert!(read(bad).is_none(), "{bad}");
        }
    }

    #[test]
    fn only_a_browsers_navigation_gets_the_page() {
        let (tab, upgrade) = (("sec-fetch-dest", "document"), ("upgrade-insecure-requests", "1"));
        for (target, headers, want) in [
            ("/", vec![], View::Plain),
            ("/", vec![("accept", "text/html")], View::Plain),
            ("/", vec![("sec-fetch-dest", "iframe"), upgrade], View::Plain),
            ("/", vec![upgrade], View::Page),
            ("/?utm_source=mail", vec![tab], View::Page),
            ("/?plain", vec![tab], View::Plain),
            ("/?page=x", vec![tab], View::Plain),
            ("/?json&page=x", vec![tab], View::Json),
            ("/?x=%zz&thumbnail=viewer", vec![], View::Thumbnail("viewer".into())),
        ] {
            assert_eq!(View::of(&head(target, &headers)), want, "{target} {headers:?}");
        }
    }
}
