//! The content of a shared file: as a download, as a preview, or as a thumbnail.
//!
//! Previews and thumbnails are not downloads, so a link with a download limit gives neither. Through other links they are
//! audited like the later parts of a download.

use axum::response::Response;
use dfs_client::FileRef;
use http::header::{
    ACCEPT_RANGES, CACHE_CONTROL, CONTENT_RANGE, CONTENT_SECURITY_POLICY, CONTENT_TYPE, IF_MATCH,
    IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_RANGE, IF_UNMODIFIED_SINCE, RANGE,
};
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode};

use super::Answer;
use super::pages::ErrorPage;
use super::visitor::Visitor;
use crate::console::inert;
use crate::content::read;
use crate::thumbnails::{Size, Thumbnails};
use crate::web::foreign;

/// It counts as a download if it begins with the first byte.
pub async fn download(visitor: &Visitor, mut head: Parts, key: &str, as_attachment: bool) -> Answer {
    if visitor.is_limited {
        // Otherwise a program that fetches a file in parts would use up all downloads for one file.
        for name in [RANGE, IF_RANGE, IF_MATCH, IF_NONE_MATCH, IF_MODIFIED_SINCE, IF_UNMODIFIED_SINCE] {
            head.headers.remove(name);
        }
    }
    let (info, mut response) = read::answer(&visitor.client, visitor.file(key), &head, None).await?;
    let headers = response.headers_mut();
    if as_attachment {
        // No browser shows this type, so the guard makes it an attachment.
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    }
    foreign::guard(&info, headers);
    // The file can have a header of its own that lets caches keep it. Then it could be read after the link has ended.
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("private, no-cache"));
    if visitor.is_limited {
        headers.insert(ACCEPT_RANGES, HeaderValue::from_static("none"));
    }
    if head.method == Method::GET && begins(&response) {
        visitor.count("file").await?;
        return Ok(response);
    }
    audited(visitor, &head, response).await
}

/// Has the headers of the console's previews, whose modules the page shares.
pub async fn preview(visitor: &Visitor, head: &Parts, key: &str) -> Answer {
    let (info, mut response) = read::answer(&visitor.client, viewable(visitor, key)?, head, None).await?;
    *response.headers_mut() = inert(&info.path, response.headers());
    response.headers_mut().insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    audited(visitor, head, response).await
}

pub async fn thumbnail(
    thumbnails: &Thumbnails,
    visitor: &Visitor,
    head: &Parts,
    key: &str,
    size: &str,
) -> Answer {
    let (file, size) = (viewable(visitor, key)?, Size::parse(Some(size))?);
    let response = thumbnails.respond(&visitor.client, file, size, head).await?;
    audited(visitor, head, response).await
}

fn viewable(visitor: &Visitor, key: &str) -> Result<FileRef, ErrorPage> {
    if visitor.is_limited { Err(ErrorPage::no_previews()) } else { Ok(visitor.file(key)) }
}

/// For content that does not count as a download.
async fn audited(visitor: &Visitor, head: &Parts, response: Response) -> Answer {
    if head.method == Method::GET && response.status().is_success() {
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
