//! MinIO's admin API on the port for S3, as far as set-up scripts use it. The gateway passes the signed request on with its
//! body, which it cannot open. The metadata service verifies and runs it (`handlers/gateway/minio_admin/`).

use std::time::Duration;

use axum::body::to_bytes;
use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use dfs_client::v1::admit_request::Shown;
use dfs_client::v1::{AdmitRefusal, MinioAdminRequest};
use dfs_client::{DfsError, ErrorCode};
use http::StatusCode;
use http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, USER_AGENT};
use s3_protocol::canonical::denied;
use s3_protocol::minio_admin::{AdminCommand, MAX_BODY_BYTES, PREFIX};
use serde_json::json;
use server_kit::request_id;
use tokio::time::timeout;

use crate::fault::Fault;
use crate::s3::error::S3Error;
use crate::signed::question;
use crate::telemetry::Operation;
use crate::{Gateway, virtual_host};

const BODY_TIMEOUT: Duration = Duration::from_secs(5);
const UNSUPPORTED: &str = "this is Distribute, which of `mc admin` supports only user add, info, list, disable, enable and remove, \
                           policy create, info, list, attach and detach, and user svcacct add, info, list and remove. Use \
                           dfsctl for everything else: see `dfsctl --help`";

/// The path could also name an object in a bucket `minio`. So the request must come from MinIO's admin library, or be signed
/// without a region, as that library does.
pub fn is_admin_request(request: &Request, domains: &[String]) -> bool {
    let has = |name, part: &str| {
        let value = request.headers().get(name).and_then(|value| value.to_str().ok());
        value.is_some_and(|value| value.contains(part))
    };
    request.uri().path().starts_with(PREFIX)
        && (has(USER_AGENT, "madmin") || has(AUTHORIZATION, "//s3/aws4_request"))
        && matches!(virtual_host::bucket(request.uri(), request.headers(), domains), Ok(None))
}

pub async fn answer(gateway: &Gateway, request: Request) -> Response {
    let mut response = pass_on(gateway, request).await.unwrap_or_else(|fault| {
        let error = S3Error::from(fault);
        error_document(error.status(), error.code(), error.message())
    });
    response.extensions_mut().insert(Operation("MinioAdmin"));
    response
}

async fn pass_on(gateway: &Gateway, request: Request) -> Result<Response, Fault> {
    let (head, body) = request.into_parts();
    if head.uri.path().strip_prefix(PREFIX).is_some_and(|rest| rest.starts_with("v4/")) {
        // Clients then repeat the request with version 3.
        let why = "only version 3 of the admin API is supported";
        return Ok(error_document(StatusCode::UPGRADE_REQUIRED, "XMinioAdminVersionMismatch", why));
    }
    if AdminCommand::of(head.method.as_str(), head.uri.path()).is_none() {
        return Err(DfsError::new(ErrorCode::Unimplemented, UNSUPPORTED).into());
    }
    let (asked, _) = question(gateway, &head)?;
    let Some(Shown::V4(signature)) = asked.shown else {
        return Err(denied("the admin API needs the root key and Signature Version 4").into());
    };
    // Read before the permit is taken, so slow senders hold none, as for STS.
    let body = timeout(BODY_TIMEOUT, to_bytes(body, MAX_BODY_BYTES)).await.map_err(|_| Fault::TooSlow)?;
    let body = body.map_err(|_| Fault::TooLarge(MAX_BODY_BYTES as u64))?;
    let _permit = timeout(BODY_TIMEOUT, gateway.unproven.acquire()).await.map_err(|_| {
        DfsError::new(
            ErrorCode::Overloaded,
            "this gateway has too many unauthenticated requests: retry later",
        )
    })?;
    let request =
        MinioAdminRequest { signature: Some(signature), body, client_address: asked.client_address };
    let answer = gateway.client.minio_admin(request).await.map_err(|error| match error.code {
        ErrorCode::Unimplemented => {
            DfsError::new(error.code, "`mc admin` needs newer metadata servers: finish the upgrade")
        }
        _ => error,
    })?;
    if answer.refusal() != AdmitRefusal::Unspecified {
        return Err(Fault::Refused(answer.refusal()));
    }
    let status = u16::try_from(answer.status).ok().and_then(|status| StatusCode::from_u16(status).ok());
    Ok(match status.unwrap_or(StatusCode::BAD_GATEWAY) {
        status if status.is_success() => document(status, answer.body.into()),
        status => error_document(status, &answer.code, &answer.message),
    })
}

fn error_document(status: StatusCode, code: &str, message: &str) -> Response {
    let id = request_id::current().map(|id| id.as_str().to_owned()).unwrap_or_default();
    document(status, json!({ "Code": code, "Message": message, "RequestId": id }).to_string().into())
}

/// MinIO calls a sealed body JSON too.
fn document(status: StatusCode, body: Vec<u8>) -> Response {
    (status, [(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-store")], body).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_of_a_bucket_minio_stay_within_reach() {
        let is_admin = |host: &str, header: (&str, &str)| {
            let request = Request::get("/minio/admin/v3/list-users").header("host", host);
            let request = request.header(header.0, header.1).body(axum::body::Body::empty()).unwrap();
            is_admin_request(&request, &["s3.test".to_owned()])
        };
        let mc = ("user-agent", "MinIO (linux; amd64) madmin-go/3.0.70");
        assert!(is_admin("s3.test", mc));
        assert!(is_admin("s3.test", ("authorization", "Credential=a/20270105//s3/aws4_request")));
        assert!(!is_admin("s3.test", ("authorization", "Credential=a/20270105/eu/s3/aws4_request")));
        assert!(!is_admin("photos.s3.test", mc));
    }
}
