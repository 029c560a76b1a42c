//! The CORS rules of a bucket, and questions of browsers about them. What they mean is in `crate::cors`.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use dfs_client::ErrorCode;
use dfs_client::v1::CorsRule;
use http::request::Parts;
use http::{Method, StatusCode};
use s3_protocol::cors_rules::{CONFIGURATION, read};

use super::address::Address;
use super::error::S3Error;
use super::request::Request;
use super::xml::Writer;
use crate::Gateway;
use crate::cors::{self, Page, Refusal};

/// The page of another site that wants to read an answer, and the bucket that it is about.
pub fn page(gateway: &Gateway, head: &Parts) -> Option<(Page, String)> {
    let page = Page::of(head).filter(|_| head.method != Method::OPTIONS)?;
    let address = Address::of(&head.uri, &head.headers, &gateway.behaviour.hosts).ok()?;
    (!address.bucket.is_empty()).then_some((page, address.bucket))
}

/// OPTIONS. What the URL asks for does not matter, and nothing of it is looked at but the bucket.
pub async fn preflight(gateway: &Gateway, head: &Parts) -> Result<Response, S3Error> {
    let address = Address::of(&head.uri, &head.headers, &gateway.behaviour.hosts)?;
    let page = Page::of(head).filter(|page| page.asks).ok_or_else(|| {
        S3Error::new("BadRequest", "the headers origin and access-control-request-method are needed")
    })?;
    let answer = cors::preflight(gateway, &address.bucket, &page, &gateway.behaviour.default_cors)
        .await
        .map_err(|no| match no {
            Refusal::Forbidden => S3Error::new("AccessForbidden", "no CORS rule of the bucket allows this"),
            Refusal::Failed(error) => error.into(),
        })?;
    Ok((StatusCode::OK, answer).into_response())
}

/// GET ?cors.
pub async fn get(request: &Request) -> Result<Response, S3Error> {
    let rules = request.client().cors(&request.address.bucket).await?;
    if rules.is_empty() {
        return Err(S3Error::new("NoSuchCORSConfiguration", "the bucket has no CORS rules"));
    }
    let mut document = Writer::new();
    document.open_answer(CONFIGURATION);
    for rule in &rules {
        document.open("CORSRule");
        if !rule.id.is_empty() {
            document.text("ID", &rule.id);
        }
        for (element, texts) in [
            ("AllowedMethod", &rule.methods),
            ("AllowedOrigin", &rule.origins),
            ("AllowedHeader", &rule.headers),
            ("ExposeHeader", &rule.exposed),
        ] {
            texts.iter().for_each(|text| document.text(element, text));
        }
        if let Some(age) = rule.max_age_s {
            document.text("MaxAgeSeconds", &age.to_string());
        }
        document.close("CORSRule");
    }
    document.close(CONFIGURATION);
    Ok(document.into_response())
}

/// PUT ?cors.
pub async fn put(request: &Request, body: Body) -> Result<Response, S3Error> {
    let rules = read(&request.document(body).await?)?;
    set(request, rules).await?;
    Ok(StatusCode::OK.into_response())
}

/// DELETE ?cors.
pub async fn delete(request: &Request) -> Result<Response, S3Error> {
    set(request, Vec::new()).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn set(request: &Request, rules: Vec<CorsRule>) -> Result<(), S3Error> {
    let bucket = &request.address.bucket;
    request.client().set_cors(bucket, &rules).await.map_err(|error| match error.code {
        ErrorCode::InvalidArgument => S3Error::new("InvalidRequest", error.message),
        _ => error.into(),
    })?;
    request.gateway.cors.remember(bucket, rules);
    Ok(())
}
