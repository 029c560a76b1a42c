//! STS `GetCallerIdentity`: says whose S3 key or temporary credentials have signed the request. It needs no right.

use aws_lc_rs::digest::{SHA256, digest};
use axum::response::{IntoResponse as _, Response};
use dfs_client::v1::admit_request::Shown;
use dfs_client::v1::{AdmitRefusal, AdmitResponse};
use dfs_types::ids::hex;
use http::request::Parts;
use http::{HeaderValue, StatusCode};

use super::{ACCOUNT, assumed_role_arn, error_document, failure, write_request_id};
use crate::Gateway;
use crate::s3::error::S3Error;
use crate::s3::xml::Writer;
use crate::signed::{BodySignature, question};

pub(super) const ACTION: &str = "GetCallerIdentity";

pub(super) async fn get(gateway: &Gateway, mut head: Parts, body: &[u8]) -> Response {
    // Clients sign the hash of the body, but send it only to S3.
    let hash = digest(&SHA256, body);
    let header = HeaderValue::from_str(&hex(hash.as_ref())).expect("hex digits fit into a header");
    head.headers.entry("x-amz-content-sha256").or_insert(header);
    let request = match question(gateway, &head) {
        Ok((_, BodySignature::Hash(signed))) if signed.as_slice() != hash.as_ref() => {
            return refused(AdmitRefusal::WrongSignature);
        }
        Ok((request, _)) => request,
        Err(fault) => {
            return error_document(
                StatusCode::BAD_REQUEST,
                "IncompleteSignature",
                S3Error::from(fault).message(),
            );
        }
    };
    if !matches!(request.shown, Some(Shown::V4(_))) {
        let why = "GetCallerIdentity must be signed with Signature Version 4";
        return error_document(StatusCode::FORBIDDEN, "MissingAuthenticationToken", why);
    }
    let is_temporary = head.headers.contains_key("x-amz-security-token")
        || head.uri.query().is_some_and(|query| query.contains("X-Amz-Security-Token="));
    match gateway.client.admit(request).await {
        Ok(answer) if answer.user.is_empty() => refused(answer.refusal()),
        Ok(answer) => success(&answer, is_temporary).into_response(),
        Err(error) => failure(&error),
    }
}

fn success(answer: &AdmitResponse, is_temporary: bool) -> Writer {
    // Temporary credentials have the identity that AssumeRoleWithWebIdentity has named.
    let (arn, id) = match is_temporary {
        true => (assumed_role_arn(&answer.user), answer.user.clone()),
        false => (format!("arn:aws:iam::{ACCOUNT}:user/{}", answer.user), hex(&answer.principal_id)),
    };
    let mut xml = Writer::new();
    xml.fixed(r#"<GetCallerIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">"#);
    xml.open("GetCallerIdentityResult");
    xml.text("Arn", &arn);
    xml.text("UserId", &id);
    xml.text("Account", ACCOUNT);
    xml.fixed("</GetCallerIdentityResult><ResponseMetadata>");
    write_request_id(&mut xml);
    xml.fixed("</ResponseMetadata></GetCallerIdentityResponse>");
    xml
}

fn refused(refusal: AdmitRefusal) -> Response {
    let (code, why) = match refusal {
        AdmitRefusal::UnknownKey => {
            ("InvalidClientTokenId", "there is no such S3 key, it has ended, or its session token is wrong")
        }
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
            "this is not signed for the service sts, or the metadata servers are older than 0.10",
        ),
    };
    error_document(StatusCode::FORBIDDEN, code, why)
}
