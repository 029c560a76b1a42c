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
mod asked;
mod files;
mod listed;
mod names;
mod pages;
mod password;
mod visitor;
pub(crate) mod zip;

use axum::Router;
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use dfs_client::Client;
use dfs_client::v1::list_entry::Kind;
use http::HeaderValue;
use http::header::{REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS};
use http::request::Parts;
use server_kit::problem;

use self::asked::Asked;
use self::listed::Listed;
use self::pages::ErrorPage;
use self::visitor::Visitor;
use super::html::Line;
use super::strangers::SharedMemory;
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
                (false, _) => files::download(&visitor, head, &key).await,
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
        files::download(&visitor, head, &visitor.key).await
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
