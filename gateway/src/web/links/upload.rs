//! `PUT /s/SECRET/NAME`: the visitor of an upload link adds a file. The metadata service enforces the link's limits and chooses the
//! name. Here a file that cannot fit is refused before its body is read.
//!
//! Of the request only the name, the length and the content count. Responses are fixed sentences, because the cluster's own
//! messages name buckets, users and quotas.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use dfs_client::{DfsError, ErrorCode, PutOptions};
use dfs_types::media_types;
use dfs_types::path::{FILE_NAME_RULE, check_file_name};
use http::header::{CACHE_CONTROL, RETRY_AFTER};
use http::request::Parts;
use http::{HeaderValue, StatusCode};

use super::request::LinkRequest;
use super::reservations::Reservations;
use super::visitor::Visitor;
use crate::Gateway;
use crate::content::ranges;
use crate::content::store::{self, Claims};
use crate::fault::Fault;
use crate::signed::Incoming;
use crate::web::strangers::{SharedMemory, network};

#[derive(Clone)]
pub struct Uploads {
    /// Receives content into the memory of anonymous callers, so that they take none from users.
    gateway: Gateway,
    reservations: Reservations,
}

impl Uploads {
    pub fn new(gateway: &Gateway, memory: &SharedMemory) -> Self {
        let gateway = Gateway { incoming: memory.uploads.clone(), ..gateway.clone() };
        Self { gateway, reservations: Reservations::default() }
    }
}

/// The response to a file that was stored has nothing in it, so it is the same whether or not the name was taken.
pub async fn receive(
    uploads: &Uploads,
    visitor: &Visitor,
    request: &LinkRequest,
    head: &Parts,
    body: Body,
) -> Response {
    let (status, text) = match put(uploads, visitor, request, head, body).await {
        Ok(()) => return StatusCode::CREATED.into_response(),
        Err(fault) => refusal(&fault),
    };
    let mut response = (status, [(CACHE_CONTROL, "no-store")], format!("{text}\n")).into_response();
    if matches!(status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS) {
        response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
    }
    response
}

async fn put(
    Uploads { gateway, reservations }: &Uploads,
    visitor: &Visitor,
    request: &LinkRequest,
    head: &Parts,
    body: Body,
) -> Result<(), Fault> {
    let allowance =
        visitor.upload.ok_or_else(|| DfsError::new(ErrorCode::NotFound, "this link only reads"))?;
    let (name, headers) = (&request.path, &head.headers);
    check_file_name(name)?;
    let incoming = Incoming::plain(headers, body)?;
    let length = incoming.length().ok_or(Fault::NoLength)?;
    if length > allowance.bytes_left {
        return Err(Fault::TooLarge(allowance.bytes_left));
    }
    // The rest of an interrupted upload must not be stored as if it were the file.
    ranges::check_whole(headers, Some(length))?;
    let _reservation = reservations
        .reserve(request.secret, length, &allowance)
        .ok_or_else(|| DfsError::new(ErrorCode::Overloaded, "other uploads may fill the link"))?;
    let path = format!("/{}/{}{name}", visitor.bucket, visitor.key);
    // Never the visitor's own claim. Whatever the type, gateways serve content in a sandbox (`content/read.rs`).
    let content_type = media_types::by_name(name).unwrap_or_default().to_owned();
    let options = PutOptions { content_type, ..PutOptions::default() };
    store::put(gateway, network(head), &visitor.client, &path, incoming, &Claims::default(), options).await?;
    Ok(())
}

fn refusal(fault: &Fault) -> (StatusCode, String) {
    let no_room = (StatusCode::PAYLOAD_TOO_LARGE, "This link has no room left for this file.");
    let (status, text) = match fault {
        Fault::Cluster(error) => match error.code {
            ErrorCode::InvalidName => {
                return (StatusCode::BAD_REQUEST, format!("Rename the file: {FILE_NAME_RULE}."));
            }
            ErrorCode::LimitExceeded => no_room,
            ErrorCode::QuotaExceeded | ErrorCode::NoSpace => (
                StatusCode::INSUFFICIENT_STORAGE,
                "There is no space for this file. Tell the person who gave you the link.",
            ),
            ErrorCode::NotFound
            | ErrorCode::BucketNotFound
            | ErrorCode::PermissionDenied
            | ErrorCode::Unauthenticated => (
                StatusCode::NOT_FOUND,
                "This link has ended, or does not take this file. Ask the person who gave it to you.",
            ),
            ErrorCode::Overloaded => {
                (StatusCode::TOO_MANY_REQUESTS, "The server is busy. Send the file again.")
            }
            _ => (StatusCode::SERVICE_UNAVAILABLE, "The file may not have been stored. Send it again."),
        },
        Fault::TooLarge(_) => no_room,
        Fault::NoLength => (StatusCode::LENGTH_REQUIRED, "The header Content-Length is needed."),
        Fault::TooSlow => (StatusCode::REQUEST_TIMEOUT, "The file came too slowly. Send it again."),
        _ => (StatusCode::BAD_REQUEST, "The file did not arrive as a whole. Send all of it in one request."),
    };
    (status, text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn visitors_read_no_message_of_the_cluster() {
        for (code, status) in [
            (ErrorCode::QuotaExceeded, 507),
            (ErrorCode::PermissionDenied, 404),
            (ErrorCode::LimitExceeded, 413),
            (ErrorCode::InvalidName, 400),
            (ErrorCode::Internal, 503),
        ] {
            let (found, text) = refusal(&DfsError::new(code, "the bucket payroll of ann").into());
            assert_eq!((found.as_u16(), text.contains("payroll")), (status, false), "{code}");
        }
    }
}
