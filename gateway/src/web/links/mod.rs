//! Share links: people without an account read one file, or the files of one folder. `dfsctl share` makes the links.
//!
//! - `GET /s/SECRET`: a page about the file, or with what is in the folder.
//! - `GET /s/SECRET/NAME`: the content. Behind the link for a folder stands the path of a file in it.
//! - `GET /s/SECRET/FOLDER/?zip`: all files below, as one zip.
//!
//! [`visitor`]: who comes, and what the link gives. [`pages`]: the HTML. [`listed`]: what is in a folder. [`zip`]: all of it in one
//! file, whose bytes are in `archive` and whose names in `names`.
//!
//! The secret stands in the URL. So no log, metric or trace may have the URLs of this port, and a header asks browsers not to
//! pass them on.

mod archive;
mod listed;
mod names;
mod pages;
mod visitor;
pub(crate) mod zip;

use axum::Router;
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use dfs_client::Client;
use dfs_client::v1::list_entry::Kind;
use dfs_types::ids::from_hex;
use http::header::{
    ACCEPT_RANGES, CACHE_CONTROL, CONTENT_RANGE, IF_MATCH, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_RANGE,
    IF_UNMODIFIED_SINCE, RANGE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode};
use server_kit::problem;

use self::listed::Listed;
use self::pages::ErrorPage;
use self::visitor::Visitor;
use super::foreign;
use super::html::Line;
use super::strangers::SharedMemory;
use crate::content::read;
use crate::fault::Fault;
use crate::s3::list::key_of;
use crate::{Gateway, percent};

type Answer = Result<Response, ErrorPage>;

#[derive(Clone)]
struct Links {
    client: Client,
    memory: SharedMemory,
}

pub fn router(gateway: &Gateway, memory: &SharedMemory) -> Router {
    let links = Links { client: gateway.client.with_shared_memory(&memory.content), memory: memory.clone() };
    Router::new()
        .route("/s/{secret}", get(open))
        .route("/s/{secret}/", get(open))
        .route("/s/{secret}/{*path}", get(open))
        .method_not_allowed_fallback(problem::method_not_allowed)
        .with_state(links)
}

/// Answers with a page that says why a request is not served.
pub fn refuse(fault: Fault) -> Response {
    kept_private(ErrorPage::from(fault).into_response())
}

async fn open(State(links): State<Links>, request: Request) -> Response {
    let (head, _) = request.into_parts();
    kept_private(links.answer(head).await.unwrap_or_else(ErrorPage::into_response))
}

/// Anybody who learns the URL can use the link. Browsers do not tell it to others, and search engines do not list it.
fn kept_private(mut response: Response) -> Response {
    let headers = response.headers_mut();
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    headers.insert("x-robots-tag", HeaderValue::from_static("noindex, nofollow"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// What a request with a link asks for.
struct Asked {
    /// The path of the link itself: `/s/SECRET`.
    link: String,
    secret: [u8; 16],
    /// The rest of the path, without the first slash.
    path: String,
    zip: bool,
    /// Where this page of a folder begins.
    place: String,
}

impl Asked {
    /// None: no link looks like this. Other parameters are ignored, because programs that pass links on add their own.
    fn read(head: &Parts) -> Option<Self> {
        let rest = head.uri.path().strip_prefix("/s/")?;
        let (secret, path) = rest.split_once('/').unwrap_or((rest, ""));
        let query = percent::query(head.uri.query().unwrap_or_default()).unwrap_or_default();
        let value =
            |name: &str| query.iter().find(|(known, _)| known == name).map(|(_, value)| value.clone());
        Some(Self {
            link: format!("/s/{secret}"),
            secret: from_hex(secret)?,
            path: percent::decode(path)?,
            zip: value("zip").is_some(),
            place: value("page").unwrap_or_default(),
        })
    }

    /// The URL of a file or folder in the same link.
    fn href(&self, path: &str) -> String {
        format!("{}/{}", self.link, percent::encode(path, false))
    }
}

impl Links {
    async fn answer(&self, head: Parts) -> Answer {
        let asked = Asked::read(&head).ok_or_else(ErrorPage::nothing)?;
        let visitor = Visitor::open(&self.client, &head, asked.secret).await?;
        let wants_folder = asked.path.is_empty() || asked.path.ends_with('/');
        if visitor.is_folder {
            let key = format!("{}{}", visitor.key, asked.path);
            return match (wants_folder, asked.zip) {
                (true, true) => zip::answer(&visitor, &self.memory, &head.method, &key).await,
                (true, false) => folder(&visitor, &asked, &key).await,
                (false, _) => content(&visitor, head, &key).await,
            };
        }
        let name = visitor.name_of(&visitor.key);
        if wants_folder {
            let info = visitor.client.stat(format!("/{}/{}", visitor.bucket, visitor.key)).await?;
            if info.deleted {
                return Err(ErrorPage::nothing());
            }
            return Ok(pages::file(name, info.size, &asked.href(name)));
        }
        if asked.path != name {
            return Err(ErrorPage::nothing());
        }
        content(&visitor, head, &visitor.key).await
    }
}

/// The content of a file. It counts as a download if it begins with the first byte.
async fn content(visitor: &Visitor, mut head: Parts, key: &str) -> Answer {
    if visitor.is_limited {
        // Otherwise a program that fetches a file in parts would use up all downloads for one file.
        for name in [RANGE, IF_RANGE, IF_MATCH, IF_NONE_MATCH, IF_MODIFIED_SINCE, IF_UNMODIFIED_SINCE] {
            head.headers.remove(name);
        }
    }
    let path = format!("/{}/{key}", visitor.bucket);
    let (info, mut response) = read::answer(&visitor.client, path.into(), &head, None).await?;
    let headers = response.headers_mut();
    foreign::guard(&info, headers);
    // The file can have a header of its own that lets caches keep it. Then it could be read after the link has ended.
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("private, no-cache"));
    if visitor.is_limited {
        headers.insert(ACCEPT_RANGES, HeaderValue::from_static("none"));
    }
    if head.method == Method::GET && begins(&response) {
        visitor.count("file").await?;
    } else if head.method == Method::GET && response.status() == StatusCode::PARTIAL_CONTENT {
        visitor.note_later_part().await?;
    }
    Ok(response)
}

/// Whether the answer has the first byte of the file, or all of an empty one.
fn begins(response: &Response) -> bool {
    let range = response.headers().get(CONTENT_RANGE);
    match response.status() {
        StatusCode::OK => true,
        StatusCode::PARTIAL_CONTENT => range.is_some_and(|range| range.as_bytes().starts_with(b"bytes 0-")),
        _ => false,
    }
}

/// A page with the files and folders right in a folder.
async fn folder(visitor: &Visitor, asked: &Asked, key: &str) -> Answer {
    let mut listed = Listed::one_level(&visitor.client, &visitor.bucket, key, asked.place.clone());
    let entries = listed.next().await?;
    let lines = entries.into_iter().filter_map(|entry| {
        let (full, size) = match &entry {
            Kind::File(info) => (key_of(&info.path), Some(info.size)),
            Kind::CommonPrefix(prefix) => (prefix.as_str(), None),
        };
        // Some tools keep an empty file for the folder itself.
        let name = full.strip_prefix(key).filter(|name| !name.is_empty())?;
        let href = asked.href(&format!("{}{name}", asked.path));
        Some(Line { name: name.to_owned(), href, size })
    });
    let here = asked.href(&asked.path);
    let more = format!("{here}?page={}", percent::encode(listed.place(), true));
    let more = (!listed.place().is_empty()).then_some(more.as_str());
    let lines: Vec<_> = lines.collect();
    Ok(pages::folder(visitor.name_of(key), &format!("{here}?zip"), &lines, more))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(target: &str) -> Option<Asked> {
        let (head, ()) = http::Request::get(target).body(()).unwrap().into_parts();
        Asked::read(&head)
    }

    #[test]
    fn a_link_has_a_secret_and_perhaps_a_path() {
        let link = format!("/s/{}", "ab".repeat(16));
        let asked = read(&format!("{link}?utm_source=mail&x=%zz")).unwrap();
        assert_eq!((asked.secret, asked.path.as_str(), asked.zip), ([0xab; 16], "", false));
        let asked = read(&format!("{link}/a%20b/c?zip&page=x")).unwrap();
        assert_eq!((asked.path.as_str(), asked.zip, asked.place.as_str()), ("a b/c", true, "x"));
        assert_eq!(asked.href("a b/"), format!("{link}/a%20b/"));
        for bad in ["/s/ab", &link[..link.len() - 1], &format!("{link}/%ff"), "/x/"] {
            assert!(read(bad).is_none(), "{bad}");
        }
    }
}
