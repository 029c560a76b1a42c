//! Share links: people without an account read one file or the files of one folder, or send files to a folder. `dfsctl share`
//! makes the links.
//!
//! - `GET /s/SECRET`: a page about the file, or with what is in the folder. `?json`: the same as JSON.
//! - `GET /s/SECRET/NAME`: the content, also as a `?download`, or its `?preview` or `?thumbnail`. Behind the link for a folder
//!   stands the path of a file in it.
//! - `GET /s/SECRET/FOLDER/?zip`: all files below, as one zip.
//! - `GET /s/SECRET?unlock`: a cookie for the password.
//! - `PUT /s/SECRET/NAME`: a file for an upload link ([`upload`], [`reservations`]).
//!
//! [`request`]: what is asked for. [`visitor`], [`password`]: who comes, and what the link gives. [`shell`], [`facts`]: the page for
//! browsers, and its JSON. [`pages`]: HTML without scripts, and errors. [`files`]: content. [`listed`]: what is in a folder.
//! [`zip`]: all of it in one file, whose bytes are in `archive` and whose names in `names`.
//!
//! The secret stands in the URL. So no log, metric or trace may have the URLs of this port, and a header asks browsers not to
//! pass them on.

mod archive;
mod facts;
mod files;
mod listed;
mod names;
mod omissions;
mod pages;
mod password;
mod request;
mod reservations;
mod shell;
mod upload;
mod visitor;
pub(crate) mod zip;

use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Json, Router};
use dfs_client::Client;
use dfs_client::v1::list_entry::Kind;
use http::header::{CACHE_CONTROL, COOKIE, ORIGIN, REFERRER_POLICY, SET_COOKIE, X_CONTENT_TYPE_OPTIONS};
use http::request::Parts;
use http::{HeaderValue, StatusCode};
use server_kit::problem;

use self::facts::LinkFacts;
use self::listed::Listed;
use self::pages::ErrorPage;
use self::request::{LinkRequest, View};
use self::upload::Uploads;
use self::visitor::Visitor;
use super::html::Line;
use super::strangers::SharedMemory;
use crate::fault::Fault;
use crate::thumbnails::Thumbnails;
use crate::{Gateway, percent};

type Answer = Result<Response, ErrorPage>;

#[derive(Clone)]
struct Links {
    client: Client,
    memory: SharedMemory,
    thumbnails: Thumbnails,
    uploads: Uploads,
}

pub fn router(gateway: &Gateway, memory: &SharedMemory) -> Router {
    let links = Links {
        client: gateway.client.with_shared_memory(&memory.content),
        memory: memory.clone(),
        thumbnails: gateway.thumbnails.clone(),
        uploads: Uploads::new(gateway, memory),
    };
    Router::new()
        .route("/s/assets/{*path}", get(shell::asset))
        .route("/s/{secret}", get(open))
        .route("/s/{secret}/", get(open))
        .route("/s/{secret}/{*path}", get(open).put(receive))
        .method_not_allowed_fallback(problem::method_not_allowed)
        .with_state(links)
}

/// Answers with a page that says why a request is not served.
pub fn refuse(fault: Fault) -> Response {
    kept_private(ErrorPage::from(fault).into_response())
}

async fn open(State(links): State<Links>, head: Parts) -> Response {
    let view = View::of(&head);
    kept_private(links.answer(head, &view).await.unwrap_or_else(|error| view.refuse(error)))
}

async fn receive(State(links): State<Links>, head: Parts, body: Body) -> Response {
    kept_private(match links.visit(&head).await {
        Ok((request, visitor)) => upload::receive(&links.uploads, &visitor, &request, &head, body).await,
        // It comes from the page, which has a form for the password.
        Err(error) if head.headers.contains_key(ORIGIN) => error.as_text(),
        Err(error) => pages::with_challenge(error.as_text()),
    })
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
    async fn visit(&self, head: &Parts) -> Result<(LinkRequest, Visitor), ErrorPage> {
        let request = LinkRequest::read(head).ok_or_else(ErrorPage::nothing)?;
        let visitor = Visitor::open(&self.client, head, request.secret).await?;
        Ok((request, visitor))
    }

    async fn answer(&self, head: Parts, view: &View) -> Answer {
        if head.headers.contains_key("service-worker") {
            // A shared script would answer in place of the page.
            return Err(Fault::malformed("a link cannot have a service worker").into());
        }
        if *view == View::Unlock {
            return self.unlock(head).await;
        }
        let (request, visitor) = self.visit(&head).await?;
        if let Some(allowance) = &visitor.upload {
            return match view {
                _ if !request.path.is_empty() || request.zip => Err(ErrorPage::nothing()),
                View::Page => Ok(shell::page()),
                View::Json => Ok(json(LinkFacts::upload(&visitor, allowance))),
                _ => Ok(pages::upload(&visitor.caption.title, allowance)),
            };
        }
        let key = match visitor.is_folder {
            true => format!("{}{}", visitor.key, request.path),
            false => visitor.key.clone(),
        };
        if request.path.is_empty() || request.path.ends_with('/') {
            return match view {
                _ if !visitor.is_folder => about_file(&visitor, &request, view).await,
                _ if request.zip => zip::answer(&visitor, &self.memory, &head.method, &key).await,
                View::Page => Ok(shell::page()),
                View::Json => LinkFacts::folder(&visitor, &request.path, &request.place).await.map(json),
                _ => folder(&visitor, &request, &key).await,
            };
        }
        if !visitor.is_folder && request.path != visitor.name_of(&key) {
            return Err(ErrorPage::nothing());
        }
        match view {
            View::Preview => files::preview(&visitor, &head, &key).await,
            View::Thumbnail(size) => files::thumbnail(&self.thumbnails, &visitor, &head, &key, size).await,
            _ => files::download(&visitor, head, &key, request.download).await,
        }
    }

    async fn unlock(&self, mut head: Parts) -> Answer {
        // The password that was typed is to be checked, whatever was unlocked before.
        head.headers.remove(COOKIE);
        let (request, visitor) = self.visit(&head).await?;
        let mut response = (StatusCode::NO_CONTENT, [(CACHE_CONTROL, "no-store")]).into_response();
        if let Some(cookie) = password::cookie(&head, &request.link, &request.secret, &visitor.unlock_token) {
            response.headers_mut().insert(SET_COOKIE, cookie);
        }
        Ok(response)
    }
}

fn json(facts: LinkFacts) -> Response {
    ([(CACHE_CONTROL, "no-store")], Json(facts)).into_response()
}

/// The page of a link to one file.
async fn about_file(visitor: &Visitor, request: &LinkRequest, view: &View) -> Answer {
    let info = visitor.client.stat(visitor.file(&visitor.key)).await?;
    if info.deleted {
        return Err(ErrorPage::nothing());
    }
    let name = visitor.name_of(&visitor.key);
    Ok(match view {
        View::Page => shell::page(),
        View::Json => json(LinkFacts::file(visitor, &info)),
        _ => pages::file(name, info.size, &request.href(name)),
    })
}

/// A page without scripts, with the files and folders right in a folder.
async fn folder(visitor: &Visitor, request: &LinkRequest, key: &str) -> Answer {
    let mut listed = Listed::one_level(&visitor.client, &visitor.bucket, key, request.place.clone());
    let entries = listed.next().await?;
    let lines = entries.iter().filter_map(|entry| {
        let name = facts::name_in(key, entry)?;
        let size = match entry {
            Kind::File(info) => Some(info.size),
            Kind::CommonPrefix(_) => None,
        };
        Some(Line { name: name.to_owned(), href: request.href(&format!("{}{name}", request.path)), size })
    });
    let here = request.href(&request.path);
    let more = format!("{here}?page={}", percent::encode(listed.place(), true));
    let more = (!listed.place().is_empty()).then_some(more.as_str());
    let lines: Vec<_> = lines.collect();
    Ok(pages::folder(visitor.name_of(key), &format!("{here}?zip"), &lines, more))
}
