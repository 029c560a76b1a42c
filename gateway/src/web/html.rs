//! The HTML pages of this port: those for people with share links, and the folders of published files. They have no scripts
//! and load nothing. Other people choose the names in them, so these are shown as text and as nothing else.

use axum::response::{Html, IntoResponse as _, Response};
use http::HeaderValue;
use http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY};
use quick_xml::escape::escape;

pub const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";
const STYLE: &str = "body{font:16px/1.5 system-ui,sans-serif;max-width:40rem;margin:3rem auto;padding:0 1rem;color:#1b1f24;background:#fff}\
h1{font-size:1.4rem;line-height:1.3;overflow-wrap:anywhere}ul{list-style:none;padding:0}\
li{display:flex;gap:1rem;justify-content:space-between;padding:.4rem 0;border-bottom:1px solid #d0d7de}\
li a{overflow-wrap:anywhere}small{white-space:nowrap;color:#57606a}\
.button{display:inline-block;padding:.6rem 1.4rem;border-radius:6px;background:#0a58ca;color:#fff;text-decoration:none}\
@media(prefers-color-scheme:dark){body{color:#e6edf3;background:#0d1117}a{color:#6cb6ff}li{border-color:#30363d}small{color:#9198a1}}";

/// A page with this title. `body` is HTML.
pub fn page(title: &str, body: &str) -> Response {
    let title = escape(shown(title)).into_owned();
    let html = format!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><meta name=\"viewport\" content=\"width=device-width\">\
         <title>{title}</title><style>{STYLE}</style>\n<h1><bdi>{title}</bdi></h1>\n{body}\n"
    );
    let mut response = Html(html).into_response();
    let headers = response.headers_mut();
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// A line of a folder's page.
pub struct Line {
    pub name: String,
    pub href: String,
    /// None: it is a folder.
    pub size: Option<u64>,
}

/// The list of what is in a folder.
pub fn list(lines: &[Line]) -> String {
    let mut list = "<ul>\n".to_owned();
    for Line { name, href, size } in lines {
        let size = size.map_or_else(|| "folder".to_owned(), size_of);
        let name = escape(shown(name));
        let href = escape(href.as_str());
        list += &format!("<li><bdi><a href=\"{href}\">{name}</a></bdi><small>{size}</small></li>\n");
    }
    list + "</ul>"
}

/// Without characters that cannot be seen. Some turn the order of the others around, so that a program looks like a picture.
pub fn shown(name: &str) -> String {
    name.chars().map(|c| if is_hidden(c) { '\u{fffd}' } else { c }).collect()
}

/// Whether nobody sees this character, or it makes the text around it look different.
pub fn is_hidden(c: char) -> bool {
    // Not the joiners U+200C and U+200D, with which Persian, Sinhala and emoji are written.
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}')
        || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
}

/// `1.4 MB`
pub fn size_of(bytes: u64) -> String {
    let mut size = bytes as f64;
    for unit in ["bytes", "kB", "MB", "GB"] {
        if size < 999.95 {
            return if unit == "bytes" { format!("{bytes} bytes") } else { format!("{size:.1} {unit}") };
        }
        size /= 1000.0;
    }
    format!("{size:.1} TB")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_a_unit_that_people_know() {
        for (bytes, want) in [
            (0, "0 bytes"),
            (999, "999 bytes"),
            (1_000, "1.0 kB"),
            (999_949, "999.9 kB"),
            (999_950, "1.0 MB"),
            (1_400_000, "1.4 MB"),
            (7_300_000_000_000, "7.3 TB"),
        ] {
            assert_eq!(size_of(bytes), want);
        }
    }
}
