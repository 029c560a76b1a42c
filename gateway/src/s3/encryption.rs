//! ?encryption of a bucket. All content is encrypted with AES-256, and nothing else can be chosen. `BucketKeyEnabled` changes nothing,
//! and is stored only because Terraform reads it back.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use http::StatusCode;

use super::error::S3Error;
use super::refused;
use super::request::Request;
use super::xml::{Element, Writer};

const ROOT: &str = "ServerSideEncryptionConfiguration";
const BUCKET_KEY: &str = "BucketKeyEnabled";

pub async fn get(request: &Request) -> Result<Response, S3Error> {
    let bucket = request.client().bucket(&request.address.bucket).await?;
    let mut document = Writer::new();
    document.open_answer(ROOT);
    document.open("Rule");
    document.fixed(
        "<ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault>",
    );
    document.text(BUCKET_KEY, if bucket.bucket_key { "true" } else { "false" });
    document.close("Rule");
    document.close(ROOT);
    Ok(document.into_response())
}

pub async fn put(request: &Request, body: Body) -> Result<Response, S3Error> {
    let document = request.document(body).await?;
    let known = [
        "Rule",
        "ApplyServerSideEncryptionByDefault",
        "SSEAlgorithm=AES256",
        BUCKET_KEY,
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
    let is_enabled = |rule: &Element| rule.text_of(BUCKET_KEY).is_some_and(|text| text.trim() == "true");
    let enabled = document.all("Rule").any(is_enabled);
    drop(document);
    set_bucket_key(request, enabled).await?;
    Ok(StatusCode::OK.into_response())
}

pub async fn delete(request: &Request) -> Result<Response, S3Error> {
    set_bucket_key(request, false).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn set_bucket_key(request: &Request, enabled: bool) -> Result<(), S3Error> {
    let (client, name) = (request.client(), request.address.bucket.as_str());
    if client.bucket(name).await?.bucket_key == enabled {
        return Ok(());
    }
    match client.set_bucket_key(name, enabled).await {
        // Such a cluster has always taken the request, and reads back `false`.
        Err(error) if error.reason() == "feature_level_too_low" => Ok(()),
        done => done.map(drop).map_err(Into::into),
    }
}
