//! Files over plain HTTP, for curl and for programs without an S3 library. `docs/guides/http-and-links.md` shows how to use it. Callers show
//! an API key or the access token of a session, as to the metadata service. Callers who show neither get files that everybody
//! may read, by their names.
//!
//! - By name: `GET|HEAD|PUT|DELETE /b/BUCKET/KEY`, and `POST /files/upload` ([`posted`]).
//! - An older version becomes the current one again: `POST /b/BUCKET/KEY?restore=VERSION`.
//! - By id: `GET|HEAD /files/ID`, and `GET /files/metadata/ID`.
//! - Changes as they happen: `GET /events/BUCKET` ([`events`], [`websocket`]).
//! - With a share link, without a credential: `GET /s/SECRET` ([`links`]).
//! - Published files, also without one: `GET /ipfs/CID` ([`ipfs`]).
//! - Other peers of IPFS: `GET /ipfs-bridge/peers` and others ([`peers`]).
//! - Pins, for content that has to stay here, also if nobody else has it any more: `GET|POST /pins` ([`pins`]).
//!
//! [`caller`]: who calls. [`foreign`]: how browsers have to treat what users have uploaded. [`cors`]: web pages of other sites
//! that use files. [`sandbox`]: what may run on this port's origin. [`shapes`]: the JSON.

pub(crate) mod caller;
mod cors;
mod events;
mod foreign;
pub(crate) mod html;
pub mod ipfs;
pub mod links;
mod peers;
pub mod pins;
mod posted;
pub(crate) mod sandbox;
mod shapes;
pub mod strangers;
mod websocket;
mod written;

use std::num::NonZeroU64;

use axum::extract::{Request, State};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use dfs_client::{Client, Condition, ErrorCode, FileId, FileRef, PutOptions};
use http::header::{AUTHORIZATION, ETAG};
use http::request::Parts;
use http::{HeaderValue, StatusCode};
use server_kit::{Problem, problem};

use self::caller::Callers;
use self::shapes::{Metadata, Uploaded};
use crate::bridge::Bridge;
use crate::content::store::{self, Claims, Stored};
use crate::content::{conditions, headers, ranges, read};
use crate::fault::Fault;
use crate::s3::own_headers;
use crate::signed::{self, Incoming};
use crate::{Gateway, etag, percent};

type Answer = Result<Response, Problem>;

#[derive(Clone)]
struct Web {
    gateway: Gateway,
    callers: Callers,
    bridge: Option<Bridge>,
}

/// The routes on the port for HTTP, without those for share links and published files.
pub fn router(gateway: Gateway, bridge: Option<Bridge>) -> Router {
    let for_pages = from_fn_with_state(gateway.clone(), cors::middleware);
    Router::new()
        .route("/b/{*path}", get(download).put(upload).post(restore).delete(remove))
        .route("/files/upload", post(upload_to))
        .route("/files/{id}", get(download_by_id))
        .route("/files/metadata/{id}", get(metadata_by_id))
        .route("/events/{bucket}", get(events::follow))
        .route("/events/{bucket}/", get(events::follow))
        .route("/metrics", get(metrics_for_callers))
        .route("/ipfs-bridge/peers", get(peers::list))
        .route("/ipfs-bridge/providers/{cid}", get(peers::providers))
        .route("/ipfs-bridge/dht", get(peers::dht))
        .route("/ipfs-bridge/pubsub", get(peers::announcements))
        .route("/ipfs-bridge/connect", post(peers::connect))
        .method_not_allowed_fallback(problem::method_not_allowed)
        .fallback(no_such_route)
        .with_state(Web { gateway, callers: Callers::default(), bridge })
        .layer(for_pages)
}

/// Only the change feed, for the console.
pub(crate) fn events_router(gateway: Gateway) -> Router {
    let web = Web { gateway, callers: Callers::default(), bridge: None };
    Router::new().route("/events/{bucket}", get(events::follow)).with_state(web)
}

async fn no_such_route() -> Problem {
    Problem::new(
        ErrorCode::NotFound,
        "there is no such route; files are below /b/BUCKET/KEY, and published ones below /ipfs/CID",
    )
}

impl Web {
    /// A client for the caller, whose credential is good.
    async fn client(&self, head: &Parts) -> Result<Client, Fault> {
        self.callers.client(&self.gateway, head).await
    }
}

async fn download(State(web): State<Web>, request: Request) -> Answer {
    let (head, _) = request.into_parts();
    let [version] = query(&head, ["version"])?;
    let file = at_version(path(&head)?.into(), version)?;
    if !head.headers.contains_key(AUTHORIZATION)
        && let Some(answer) = show_to_everybody(&web, &head, file.clone()).await?
    {
        return Ok(answer);
    }
    Ok(show(&web.client(&head).await?, &head, file).await?)
}

/// None: not everybody may read this file, so the caller has to show a credential.
async fn show_to_everybody(web: &Web, head: &Parts, file: FileRef) -> Result<Option<Response>, Fault> {
    let path = head.uri.path().strip_prefix("/b").unwrap_or_default();
    let Some(client) = signed::stranger(&web.gateway, head, path).await? else { return Ok(None) };
    match show(&client, head, file).await {
        Err(Fault::Cluster(error)) if is_denied(error.code) => Ok(None),
        answer => answer.map(Some),
    }
}

fn is_denied(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::PermissionDenied | ErrorCode::BucketNotFound | ErrorCode::Unauthenticated)
}

async fn download_by_id(State(web): State<Web>, request: Request) -> Answer {
    let (head, _) = request.into_parts();
    let [version] = query(&head, ["version"])?;
    let file = at_version(id(&head)?.into(), version)?;
    Ok(show(&web.client(&head).await?, &head, file).await?)
}

async fn show(client: &Client, head: &Parts, file: FileRef) -> Result<Response, Fault> {
    let (info, mut response) = read::answer(client, file, head, None).await?;
    if response.status() == StatusCode::RANGE_NOT_SATISFIABLE {
        let detail = format!("the file has {} bytes, and none of those that were asked for", info.size);
        let problem = Problem::new(ErrorCode::InvalidArgument, detail).with_status(response.status());
        let mut answer = problem.into_response();
        answer.headers_mut().extend(std::mem::take(response.headers_mut()));
        return Ok(answer);
    }
    foreign::guard(&info, response.headers_mut());
    Ok(response)
}

async fn metadata_by_id(State(web): State<Web>, request: Request) -> Answer {
    let (head, _) = request.into_parts();
    let [version] = query(&head, ["version"])?;
    let file = at_version(id(&head)?.into(), version)?;
    let info = web.client(&head).await?.stat(file).await?;
    Ok(Json(Metadata::of(info)?).into_response())
}

async fn upload(State(web): State<Web>, request: Request) -> Answer {
    let (head, body) = request.into_parts();
    query(&head, [])?;
    let path = path(&head)?;
    let (client, user) = web.callers.caller(&web.gateway, &head).await?;
    let incoming = Incoming::plain(&head.headers, body)?;
    receive(&web, user, &client, path, &head, incoming).await
}

/// The same for forms, and for programs that can only POST.
async fn upload_to(State(web): State<Web>, request: Request) -> Answer {
    let (mut head, body) = request.into_parts();
    let [path] = query(&head, ["path"])?;
    let (client, user) = web.callers.caller(&web.gateway, &head).await?;
    let (path, incoming) = posted::read(path, &mut head.headers, body).await?;
    receive(&web, user, &client, path, &head, incoming).await
}

async fn receive(
    web: &Web,
    user: dfs_types::PrincipalId,
    client: &Client,
    path: String,
    head: &Parts,
    incoming: Incoming,
) -> Answer {
    ranges::check_whole(&head.headers, incoming.length())?;
    let claims = Claims::of(&head.headers)?;
    let if_version = conditions::for_write(client, &path, &head.headers).await?;
    own_headers::redirect(&head.headers).map_err(|error| Fault::malformed(error.message()))?;
    let (content_type, user_metadata) = headers::keep(&head.headers);
    let options = PutOptions { if_version, content_type, user_metadata, ..Default::default() };
    let stored = store::put(&web.gateway, user, client, &path, incoming, &claims, options).await?;
    Ok(created(path, &stored))
}

/// Copies a version that is kept onto its own file. No content moves.
async fn restore(State(web): State<Web>, request: Request) -> Answer {
    let (head, _) = request.into_parts();
    let [version, consent] = query(&head, ["restore", "allow_shared"])?;
    let allow_shared = match consent.as_deref() {
        None | Some("false") => false,
        Some("" | "true") => true,
        Some(_) => return Err(Fault::malformed("allow_shared is true or false").into()),
    };
    let version =
        version.ok_or_else(|| Fault::malformed("restore=VERSION is needed; content comes with PUT"))?;
    let path = path(&head)?;
    let file = at_version(FileRef::from(&path), Some(version))?;
    let client = web.client(&head).await?;
    // If somebody writes over the copy at once, the cluster answers only its version. So the rest comes from here.
    let old = client.stat(file.clone()).await?;
    let if_to_version = conditions::for_write(&client, &path, &head.headers).await?;
    let own = dfs_client::CopyOptions { allow_shared, ..Default::default() };
    let copy = client.copy_with(file, &path, Condition { if_to_version, ..Default::default() }, &own).await?;
    let etag = old.etag.unwrap_or_else(|| etag::of(&copy));
    Ok(created(
        path,
        &Stored {
            size: old.size,
            etag,
            checksum: None,
            version: copy.version,
            own_id: false,
            expiration: None,
        },
    ))
}

/// The answer to a request that has made a new version.
fn created(path: String, stored: &Stored) -> Response {
    let mut response = (StatusCode::CREATED, Json(Uploaded::new(path, stored))).into_response();
    if let Ok(tag) = HeaderValue::from_str(&etag::quoted(&stored.etag)) {
        response.headers_mut().insert(ETAG, tag);
    }
    response
}

async fn remove(State(web): State<Web>, request: Request) -> Answer {
    let (head, _) = request.into_parts();
    let [version] = query(&head, ["version"])?;
    let path = path(&head)?;
    if version.is_some() && conditions::has_any(&head.headers) {
        let message = "a condition is about the current file, and cannot go together with a version";
        return Err(Fault::malformed(message).into());
    }
    let client = web.client(&head).await?;
    let if_version = conditions::for_write(&client, &path, &head.headers).await?;
    let condition = Condition { if_version, ..Default::default() };
    client.delete(at_version(path.into(), version)?, condition, false).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Only for callers who may see the servers of the cluster, as on a metadata server.
async fn metrics_for_callers(State(web): State<Web>, request: Request) -> Answer {
    let (head, _) = request.into_parts();
    web.client(&head).await?.members().await?;
    Ok(server_kit::metrics::response())
}

/// The file that a URL below `/b` names.
fn path(head: &Parts) -> Result<String, Fault> {
    let path = head.uri.path().strip_prefix("/b").and_then(percent::decode);
    path.ok_or_else(|| Fault::malformed("the path cannot be decoded"))
}

/// The id at the end of a URL.
fn id(head: &Parts) -> Result<FileId, Fault> {
    Ok(head.uri.path().rsplit('/').next().unwrap_or_default().parse()?)
}

pub(crate) fn at_version(file: FileRef, version: Option<String>) -> Result<FileRef, Fault> {
    let Some(version) = version else { return Ok(file) };
    // To the cluster 0 is the version that S3 calls `null`, which can be the current file.
    let version: NonZeroU64 =
        version.parse().map_err(|_| Fault::malformed("version is not a number from 1 on"))?;
    Ok(file.at_version(version.get()))
}

/// The values of these parameters. A read ignores all others, such as the `?v=4` of a web page. A change refuses them,
/// because a misspelt one would change what is done.
pub(crate) fn query<const N: usize>(head: &Parts, names: [&str; N]) -> Result<[Option<String>; N], Fault> {
    let given = percent::query(head.uri.query().unwrap_or_default());
    let given = given.ok_or_else(|| Fault::malformed("the query cannot be decoded"))?;
    let mut found = [const { None }; N];
    for (name, value) in given {
        match names.iter().position(|known| *known == name) {
            Some(place) => found[place] = Some(value),
            None if head.method.is_safe() => {}
            None => return Err(Fault::malformed(format!("there is no parameter {name:?} here"))),
        }
    }
    Ok(found)
}
