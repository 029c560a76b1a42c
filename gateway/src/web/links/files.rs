//! The content of a shared file.

use axum::response::Response;
use http::header::{
    ACCEPT_RANGES, CACHE_CONTROL, CONTENT_RANGE, IF_MATCH, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_RANGE,
    IF_UNMODIFIED_SINCE, RANGE,
};
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode};

use super::Answer;
use super::visitor::Visitor;
use crate::content::read;
use crate::web::foreign;

/// The content of a file. It counts as a download if it begins with the first byte.
pub async fn download(visitor: &Visitor, mut head: Parts, key: &str) -> Answer {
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
