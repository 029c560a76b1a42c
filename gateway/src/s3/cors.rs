//! The CORS rules of a bucket, and questions of browsers about them. What they mean is in `crate::cors`.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use dfs_client::ErrorCode;
use dfs_client::v1::CorsRule;
use dfs_types::BucketName;
use http::header::ACCESS_CONTROL_ALLOW_ORIGIN;
use http::request::Parts;
use http::{Method, StatusCode};
use s3_protocol::cors_rules::{CONFIGURATION, read};

use super::error::S3Error;
use super::request::Request;
use super::xml::Writer;
use crate::cors::{self, Page, Refusal};
use crate::{Gateway, percent, virtual_host};

/// Around every request of the S3 port, so that a page can also read why the gateway has not admitted it.
pub async fn around<F: Future<Output = Response>>(
    gateway: &Gateway,
    request: axum::extract::Request,
    next: impl FnOnce(axum::extract::Request) -> F,
) -> Response {
    let (head, body) = request.into_parts();
    let page = Page::of(&head).filter(|_| head.method != Method::OPTIONS);
    let asked = page.map(|page| (page, bucket(gateway, &head)));
    let mut response = next(axum::extract::Request::from_parts(head, body)).await;
    // A preflight that was allowed has all its headers.
    if !response.headers().contains_key(ACCESS_CONTROL_ALLOW_ORIGIN) {
        let asked = asked.as_ref().map(|(page, bucket)| (page, bucket.as_str()));
        cors::show(gateway, asked, &gateway.behaviour.default_cors, &mut response).await;
    }
    response
}

/// Also if the key is invalid. Empty: the request names nothing that could be a bucket.
fn bucket(gateway: &Gateway, head: &Parts) -> String {
    let in_host = virtual_host::bucket(&head.uri, &head.headers, &gateway.behaviour.hosts).ok().flatten();
    let in_path = || Some(percent::decode(head.uri.path().split('/').nth(1)?)?.split('/').next()?.to_owned());
    in_host.or_else(in_path).filter(|name| name.parse::<BucketName>().is_ok()).unwrap_or_default()
}

/// OPTIONS. What the URL asks for does not matter, and nothing of it is looked at but the bucket.
pub async fn preflight(gateway: &Gateway, head: &Parts) -> Result<Response, S3Error> {
    let page = Page::of(head).filter(|page| page.asks).ok_or_else(|| {
        S3Error::new("BadRequest", "the headers origin and access-control-request-method are needed")
    })?;
    let answer = cors::preflight(gateway, &bucket(gateway, head), &page, &gateway.behaviour.default_cors)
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
