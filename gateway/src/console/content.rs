//! Uploads, downloads and thumbnails. The path is in the query, because browsers would resolve `..` in a key.
//!
//! What users have stored never becomes a document, script or style sheet of this origin: every file is an attachment in a
//! sandbox, and its type is `image/svg+xml` or `application/octet-stream`.
//!
//! Downloads come from this origin so that the cookie authorizes them: no URL holds a secret, and previews work where the
//! browser does not trust the web port's certificate. Isolation rests on those headers. A download can outlast its access
//! token, so it runs on a read ticket.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use dfs_client::v1::{ChosenPart, Edit};
use dfs_client::{Client, DfsError, ErrorCode, PutOptions, UploadId};
use dfs_types::path::split_path;
use http::header::{
    ACCEPT_RANGES, CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG,
    VARY,
};
use http::request::Parts;
use http::{HeaderMap, HeaderValue};
use serde::Deserialize;
use serde_json::{Value, json};
use server_kit::{Problem, bearer};

use super::Console;
use crate::content::store::{self, Claims, PartOf};
use crate::content::{headers, read};
use crate::fault::Fault;
use crate::percent;
use crate::signed::Incoming;
use crate::thumbnails::Size;
use crate::web::{at_version, query};

pub async fn download(State(console): State<Arc<Console>>, head: Parts) -> Result<Response, Problem> {
    let (client, _) = console.caller(&head).await?;
    let [path, version] = query(&head, ["path", "version"])?;
    let path = path.unwrap_or_default();
    let (bucket, _) = split_path(&path)?;
    let file = at_version(path.into(), version)?;
    let with_ticket = outlasting_token(client.clone(), &head, bucket.as_str()).await?;
    let (info, mut response) = match read::answer(&with_ticket, file.clone(), &head, None).await {
        // A ticket is refused as in S3, which tells a foreign bucket from a missing one. The token is refused as in other calls.
        Err(Fault::Cluster(error)) if error.code == ErrorCode::PermissionDenied => {
            read::answer(&client, file, &head, None).await?
        }
        outcome => outcome?,
    };
    *response.headers_mut() = inert(&info.path, response.headers());
    Ok(response)
}

/// The same caller with a read ticket for the bucket, which ends with the session and not with the access token.
pub async fn outlasting_token(client: Client, head: &Parts, bucket: &str) -> Result<Client, DfsError> {
    match client.issue_read_ticket(bearer(&head.headers)?, bucket).await {
        Ok(ticket) => client.acting_for(&ticket),
        // A member of an older release.
        Err(error) if error.code == ErrorCode::Unimplemented => Ok(client),
        Err(error) => Err(error),
    }
}

/// Drops all headers that the writer of the file has chosen. `guard.rs` adds the sandbox.
pub fn inert(path: &str, stored: &HeaderMap) -> HeaderMap {
    let kept = [ACCEPT_RANGES, CONTENT_LENGTH, CONTENT_RANGE, ETAG].into_iter();
    let mut headers: HeaderMap =
        kept.filter_map(|name| Some((name.clone(), stored.get(name)?.clone()))).collect();
    let name = path.rsplit('/').next().unwrap_or_default();
    // `<img>`, `<audio>` and `<video>` recognize every other format by its first bytes.
    let is_svg = name.to_ascii_lowercase().ends_with(".svg");
    let kind = if is_svg { "image/svg+xml" } else { "application/octet-stream" };
    let named =
        HeaderValue::try_from(format!("attachment; filename*=UTF-8''{}", percent::encode(name, true)));
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    headers.insert(CONTENT_DISPOSITION, named.unwrap_or(HeaderValue::from_static("attachment")));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("private, no-cache"));
    headers
}

pub async fn thumbnail(State(console): State<Arc<Console>>, head: Parts) -> Result<Response, Problem> {
    let (client, _) = console.caller(&head).await?;
    let [path, version, size] = query(&head, ["path", "version", "size"])?;
    let (size, is_immutable) = (Size::parse(size.as_deref())?, version.is_some());
    let file = at_version(path.unwrap_or_default().into(), version)?;
    let mut response = console.gateway.thumbnails.respond(&client, file, size, &head).await?;
    let headers = response.headers_mut();
    if is_immutable {
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("private, max-age=900, immutable"));
    }
    // The next user of this browser must not get it from the cache.
    headers.insert(VARY, HeaderValue::from_static("cookie"));
    Ok(response)
}

/// A whole file, or with `upload` and `part` a part. A file replaces only `if_version`; 0 means that the name is free.
pub async fn upload(
    State(console): State<Arc<Console>>,
    head: Parts,
    body: Body,
) -> Result<Json<Value>, Problem> {
    let (client, user) = console.caller(&head).await?;
    let [path, if_version, upload, part, edit] =
        query(&head, ["path", "if_version", "upload", "part", "edit"])?;
    let path = path.unwrap_or_default();
    let (incoming, claims) = (Incoming::plain(&head.headers, body)?, Claims::of(&head.headers)?);
    let stored = if let Some(upload) = upload {
        let part = PartOf { upload: UploadId::from_slice(&base64(&upload)?)?, number: number("part", part)? };
        store::put_part(&console.gateway, user, &client, &path, part, incoming, &claims).await?
    } else {
        let mut options = match edit {
            Some(_) => inherited(&client, &path).await?,
            None => of_upload(headers::keep(&head.headers).0),
        };
        options.if_version = Some(number("if_version", if_version)?);
        store::put(&console.gateway, user, &client, &path, incoming, &claims, options).await?
    };
    Ok(Json(json!({ "version": stored.version.to_string(), "digest": STANDARD.encode(&stored.etag.digest) })))
}

/// An upload may replace a file that a tag hides, or be kept beside it, and the console offers no tags of its own.
fn of_upload(content_type: String) -> PutOptions {
    PutOptions { content_type, edit: Some(Edit::protected()), ..Default::default() }
}

/// An edit keeps the type, the tags and the metadata of the file, but not what describes its former content.
async fn inherited(client: &Client, path: &str) -> Result<PutOptions, Fault> {
    let info = client.stat(path).await?;
    Ok(PutOptions {
        content_type: info.content_type,
        user_metadata: info.user_metadata.into_iter().filter(|(name, _)| !describes_content(name)).collect(),
        tags: info.tags.into_iter().collect(),
        // Only the server can pass hidden tags on.
        edit: Some(Edit { only_protection: !info.tags_hidden, ..Default::default() }),
        ..Default::default()
    })
}

/// Ours, and those by which sync tools decide that a file is unchanged.
fn describes_content(name: &str) -> bool {
    crate::s3::copy::is_about_content(name) || ["mtime", "md5chksum", "s3cmd-attrs"].contains(&name)
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BeginUploadForm {
    path: String,
    content_type: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FinishUploadForm {
    upload_id: String,
    if_version: String,
    /// Of the parts from 1 on, with spaces between them.
    digests: String,
}

pub async fn begin_upload(client: &Client, form: BeginUploadForm) -> Result<Value, Fault> {
    let options = of_upload(form.content_type);
    Ok(json!({ "uploadId": STANDARD.encode(client.begin_multipart(&form.path, &options).await?.as_bytes()) }))
}

pub async fn finish_upload(client: &Client, form: FinishUploadForm) -> Result<Value, Fault> {
    // The cluster refuses one part too many.
    let parts = (1..=dfs_types::limits::MAX_PARTS + 1).zip(form.digests.split(' '));
    let parts = parts.map(|(number, digest)| Ok(ChosenPart { number, digest: base64(digest)?.into() }));
    let parts = parts.collect::<Result<Vec<_>, Fault>>()?;
    let options =
        PutOptions { if_version: Some(number("ifVersion", Some(form.if_version))?), ..Default::default() };
    let done =
        client.complete_multipart(UploadId::from_slice(&base64(&form.upload_id)?)?, &parts, &options).await?;
    Ok(json!({ "version": done.version.to_string() }))
}

fn base64(text: &str) -> Result<Vec<u8>, Fault> {
    STANDARD.decode(text).map_err(|_| Fault::malformed("an id or a digest is not base64"))
}

fn number<N: std::str::FromStr>(name: &str, text: Option<String>) -> Result<N, Fault> {
    text.and_then(|text| text.parse().ok())
        .ok_or_else(|| Fault::malformed(format!("{name} must be a number")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_headers_cannot_make_a_file_active() {
        for (name, kind) in [("a.html", "text/html"), ("a.js", "text/javascript"), ("a.css", "text/css")] {
            let stored =
                [("content-type", kind), ("content-disposition", "inline"), ("content-encoding", "gzip")];
            let stored =
                stored.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
            let headers = inert(&format!("/b/{name}"), &stored);
            assert_eq!(headers[CONTENT_TYPE], "application/octet-stream");
            assert_eq!(headers[CONTENT_DISPOSITION], format!("attachment; filename*=UTF-8''{name}"));
            assert!(!headers.contains_key("content-encoding"));
        }
    }
}
