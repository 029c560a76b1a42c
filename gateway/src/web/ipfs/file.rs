//! The content of a file as an answer.

use axum::body::Body;
use axum::response::Response;
use bytes::BytesMut;
use dfs_client::DfsError;
use futures::StreamExt as _;
use http::Method;
use http::header::{CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use http::request::Parts;

use super::part::{Part, put, sent};
use super::source::File;
use super::types;

/// What programs say if they do not know what a file is.
const SAYS_NOTHING: [&str; 3] = ["", types::UNKNOWN, "binary/octet-stream"];

/// `name` is that of the file, if the request says it. `etag` is the one of what was asked for, which may be the folder whose page
/// this is.
///
/// # Errors
/// If the file cannot be read.
pub async fn answer(head: &Parts, file: &File, name: &str, etag: &str) -> Result<Response, DfsError> {
    let part = Part::of(&head.headers, etag, file.size());
    let range = part.range();
    let body = if head.method == Method::HEAD || range.is_empty() {
        Body::empty()
    } else {
        sent(file.read(range).await?)
    };
    let mut response = part.respond(etag, body);
    if response.status().is_success() {
        put(response.headers_mut(), CONTENT_TYPE, &kind_of(file, name).await?);
    }
    put(response.headers_mut(), X_CONTENT_TYPE_OPTIONS, "nosniff");
    Ok(response)
}

/// The content type of a file. The name in the URL counts first, because equal content has one CID under all its names. Then
/// comes the type with which one of those files was stored. Only if there is neither, the first bytes are read.
async fn kind_of(file: &File, name: &str) -> Result<String, DfsError> {
    if let Some(kind) = types::by_name(name) {
        return Ok(kind.to_owned());
    }
    let said = file.content_type();
    if !SAYS_NOTHING.contains(&said) {
        return Ok(said.to_owned());
    }
    let (mut content, mut begin) = (file.read(0..types::LOOKED_AT).await?, BytesMut::new());
    while let Some(bytes) = content.next().await {
        begin.extend_from_slice(&bytes?);
    }
    Ok(types::by_content(&begin).to_owned())
}
