//! What S3 can set on buckets, and we cannot. A read of it answers what is true, because many tools look before
//! they begin. A write is refused, unless it asks for what is so anyway.

use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use s3_protocol::Operation;

use super::error::S3Error;
use super::request::Request;
use super::xml::Writer;

pub const PAYER: &str = "<Payer>BucketOwner</Payer>";

/// GET of what is true of all buckets: a document with this name and content.
pub async fn get(request: &Request, root: &'static str, content: &'static str) -> Result<Response, S3Error> {
    must_exist(request).await?;
    let mut document = Writer::new();
    document.open_answer(root);
    document.fixed(content);
    document.close(root);
    Ok(document.into_response())
}

/// GET of what was never set. S3 has a code for each.
pub async fn never_set(
    request: &Request,
    operation: Operation,
    code: &'static str,
) -> Result<Response, S3Error> {
    must_exist(request).await?;
    Err(S3Error::new(code, format!("{} was never set here", operation.subresource())))
}

/// DELETE. It was never set, so there is nothing to do.
pub async fn delete(request: &Request) -> Result<Response, S3Error> {
    must_exist(request).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Refuses requests for a bucket that does not exist, or that the caller may not see.
async fn must_exist(request: &Request) -> Result<(), S3Error> {
    request.client().bucket(&request.address.bucket).await?;
    Ok(())
}
