//! STS `AssumeRole`: temporary credentials for the holder of an S3 key. The metadata service reads the form, because it has to
//! know that the session policy in it was signed.

use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use http::StatusCode;
use http::request::Parts;

use super::{error_document, signed, write_credentials, write_request_id};
use crate::Gateway;
use crate::s3::xml::Writer;

pub(super) const ACTION: &str = "AssumeRole";

pub(super) async fn assume(gateway: &Gateway, head: Parts, body: Bytes) -> Response {
    let answer = match signed::admit(gateway, head, body, ACTION).await {
        Ok(answer) => answer,
        Err(response) => return *response,
    };
    let Some(credentials) = answer.credentials else {
        let why = "AssumeRole needs metadata servers of release 1.0 or later";
        return error_document(StatusCode::BAD_REQUEST, "InvalidAction", why);
    };
    let mut xml = Writer::new();
    xml.fixed(r#"<AssumeRoleResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleResult>"#);
    write_credentials(&mut xml, &credentials);
    xml.fixed("</AssumeRoleResult><ResponseMetadata>");
    write_request_id(&mut xml);
    xml.fixed("</ResponseMetadata></AssumeRoleResponse>");
    xml.into_response()
}
