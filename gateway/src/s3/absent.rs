//! What S3 can set on buckets, and we cannot. A read of it answers what is true, because many tools look before
//! they begin. A write is refused, unless it asks for what is so anyway.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use s3_protocol::Operation;

use super::error::S3Error;
use super::refused;
use super::request::Request;
use super::xml::{Element, Writer};

pub const PAYER: &str = "<Payer>BucketOwner</Payer>";
pub const ENCRYPTED: &str = "<Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm>\
                         </ApplyServerSideEncryptionByDefault><BucketKeyEnabled>false</BucketKeyEnabled></Rule>";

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

/// PUT ?encryption. All content is encrypted with AES-256, and nothing else can be chosen.
pub async fn put_encryption(request: &Request, body: Body) -> Result<Response, S3Error> {
    let document = request.document(body).await?;
    let known = [
        "Rule",
        "ApplyServerSideEncryptionByDefault",
        "SSEAlgorithm=AES256",
        // It only saves calls to KMS, and Terraform modules set it for AES256 too.
        "BucketKeyEnabled",
        "BlockedEncryptionTypes",
        "EncryptionType=NONE",
    ];
    refused::check_elements(&document, &known)?;
    let algorithm = |rule: &Element| {
        let default = rule.child("ApplyServerSideEncryptionByDefault")?;
        default.text_of("SSEAlgorithm").map(|text| text.trim() == "AES256")
    };
    if document.children.is_empty() || !document.all("Rule").all(|rule| algorithm(rule) == Some(true)) {
        return Err(S3Error::new(
            "NotImplemented",
            "all content is encrypted with AES256, and with nothing else",
        ));
    }
    drop(document);
    must_exist(request).await?;
    Ok(StatusCode::OK.into_response())
}
