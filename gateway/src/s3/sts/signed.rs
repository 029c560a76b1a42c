//! Has the signature of a request to STS checked.

use aws_lc_rs::digest::{SHA256, digest};
use axum::response::Response;
use bytes::Bytes;
use dfs_client::v1::admit_request::Shown;
use dfs_client::v1::{AdmitRefusal, AdmitRequest, AdmitResponse};
use dfs_types::ids::hex;
use http::request::Parts;
use http::{HeaderValue, StatusCode};

use super::{assume_role, error_document, failure};
use crate::Gateway;
use crate::s3::error::S3Error;
use crate::signed::{BodySignature, question};

/// Whose signature it is, with credentials if the action is `AssumeRole`. The error is the response for the caller.
pub(super) async fn admit(
    gateway: &Gateway,
    mut head: Parts,
    body: Bytes,
    action: &str,
) -> Result<AdmitResponse, Box<Response>> {
    // Clients sign the hash of the body, but send it only to S3.
    let hash = digest(&SHA256, &body);
    let header = HeaderValue::from_str(&hex(hash.as_ref())).expect("hex digits fit into a header");
    head.headers.entry("x-amz-content-sha256").or_insert(header);
    let request = match question(gateway, &head) {
        Ok((_, BodySignature::Hash(signed))) if signed.as_slice() != hash.as_ref() => {
            return Err(refused(AdmitRefusal::WrongSignature).into());
        }
        Ok((request, _)) => request,
        Err(fault) => {
            let error = S3Error::from(fault);
            return Err(
                error_document(StatusCode::BAD_REQUEST, "IncompleteSignature", error.message()).into()
            );
        }
    };
    if !matches!(request.shown, Some(Shown::V4(_))) {
        let why = format!("{action} must be signed with Signature Version 4");
        return Err(error_document(StatusCode::FORBIDDEN, "MissingAuthenticationToken", &why).into());
    }
    let assume_role_form = (action == assume_role::ACTION).then_some(body);
    match gateway.client.admit(AdmitRequest { assume_role_form, ..request }).await {
        Ok(answer) if answer.user.is_empty() => Err(refused(answer.refusal()).into()),
        Ok(answer) => Ok(answer),
        Err(error) => Err(failure(&error).into()),
    }
}

fn refused(refusal: AdmitRefusal) -> Response {
    let (code, why) = match refusal {
        AdmitRefusal::UnknownKey => {
            ("InvalidClientTokenId", "there is no such S3 key, it has ended, or its session token is wrong")
        }
        AdmitRefusal::SessionExpired => ("ExpiredToken", crate::s3::error::SESSION_EXPIRED),
        AdmitRefusal::WrongSignature => {
            ("SignatureDoesNotMatch", "the signature is not that of this request and key")
        }
        AdmitRefusal::WrongTime | AdmitRefusal::Expired => {
            ("RequestExpired", "the request was signed too long ago, or in the future")
        }
        AdmitRefusal::Disabled => ("AccessDenied", "this user may do nothing now"),
        AdmitRefusal::Malformed
        | AdmitRefusal::BadPolicy
        | AdmitRefusal::AgainstPolicy
        | AdmitRefusal::Unsigned
        | AdmitRefusal::Unspecified => (
            "IncompleteSignature",
            "this and its body are not signed for the service sts, or the metadata servers are older than 0.10",
        ),
    };
    error_document(StatusCode::FORBIDDEN, code, why)
}
