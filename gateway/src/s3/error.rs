//! Errors of S3: a code that programs know, a status, and a sentence for people, in a short document.

use axum::response::{IntoResponse, Response};
use dfs_client::v1::AdmitRefusal;
use dfs_client::{DfsError, ErrorCode};
use http::StatusCode;
use http::header::CONTENT_TYPE;
use server_kit::request_id::{self, RequestIdText};

use super::versions;
use super::xml::Writer;
use crate::fault::Fault;

pub const SESSION_EXPIRED: &str = "these temporary credentials have expired: get new ones";

/// The codes that are answered, and their statuses.
const CODES: &[(&str, u16)] = &[
    ("AccessControlListNotSupported", 400),
    ("AccessDenied", 403),
    ("AccessForbidden", 403),
    ("AuthorizationHeaderMalformed", 400),
    ("BadDigest", 400),
    ("BadRequest", 400),
    ("BucketAlreadyExists", 409),
    ("BucketAlreadyOwnedByYou", 409),
    ("BucketNotEmpty", 409),
    ("EntityTooLarge", 400),
    ("EntityTooSmall", 400),
    ("ExpiredToken", 400),
    ("IllegalVersioningConfigurationException", 400),
    ("IncompleteBody", 400),
    ("InsufficientStorage", 507),
    ("InternalError", 500),
    ("InvalidAccessKeyId", 403),
    ("InvalidArgument", 400),
    ("InvalidBucketAclWithObjectOwnership", 400),
    ("InvalidBucketName", 400),
    ("InvalidBucketState", 409),
    ("InvalidDigest", 400),
    ("InvalidPart", 400),
    ("InvalidPartOrder", 400),
    ("InvalidRange", 416),
    ("InvalidRedirectLocation", 400),
    ("InvalidRequest", 400),
    ("InvalidRetentionPeriod", 400),
    ("InvalidStorageClass", 400),
    ("InvalidTag", 400),
    ("InvalidURI", 400),
    ("KeyTooLongError", 400),
    ("MalformedACLError", 400),
    ("MalformedPolicy", 400),
    ("MalformedXML", 400),
    ("MetadataTooLarge", 400),
    ("MethodNotAllowed", 405),
    ("MissingContentLength", 411),
    ("NoSuchBucket", 404),
    ("NoSuchBucketPolicy", 404),
    ("NoSuchCORSConfiguration", 404),
    ("NoSuchKey", 404),
    ("NoSuchLifecycleConfiguration", 404),
    ("NoSuchObjectLockConfiguration", 404),
    ("NoSuchPublicAccessBlockConfiguration", 404),
    ("NoSuchTagSet", 404),
    ("NoSuchUpload", 404),
    ("NoSuchVersion", 404),
    ("NoSuchWebsiteConfiguration", 404),
    ("NotImplemented", 501),
    ("ObjectLockConfigurationNotFoundError", 404),
    ("OperationAborted", 409),
    ("OwnershipControlsNotFoundError", 404),
    ("PreconditionFailed", 412),
    ("QuotaExceeded", 403),
    ("ReplicationConfigurationNotFoundError", 404),
    ("RequestIsNotMultiPartContent", 400),
    ("RequestTimeTooSkewed", 403),
    ("RequestTimeout", 400),
    ("ServiceUnavailable", 503),
    ("SignatureDoesNotMatch", 403),
    ("SlowDown", 503),
    ("UnresolvableGrantByEmailAddress", 400),
];

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct S3Error {
    code: &'static str,
    message: String,
    /// The path that was asked for.
    resource: String,
    /// Further elements of the document, such as `Condition`, with their texts.
    details: Vec<(&'static str, String)>,
    /// The version id of the delete marker that is there instead of an object. Empty: there is none.
    delete_marker: String,
}

impl From<s3_protocol::xml::DocumentError> for S3Error {
    fn from(error: s3_protocol::xml::DocumentError) -> Self {
        Self::new(error.code, error.message)
    }
}

impl S3Error {
    /// `code` must be one of the codes above.
    pub fn new(code: &'static str, message: impl Into<String>) -> Self {
        debug_assert!(CODES.iter().any(|(known, _)| *known == code), "{code} has no status");
        Self {
            code,
            message: message.into(),
            resource: String::new(),
            details: Vec::new(),
            delete_marker: String::new(),
        }
    }

    pub fn code(&self) -> &'static str {
        self.code
    }

    pub fn message(&self) -> &str {
        &self.message
    }

    pub fn about(self, resource: impl Into<String>) -> Self {
        Self { resource: resource.into(), ..self }
    }

    /// Adds an element to the document, unless it has one of this name.
    pub fn with(mut self, element: &'static str, text: impl Into<String>) -> Self {
        if self.details.iter().all(|(known, _)| *known != element) {
            self.details.push((element, text.into()));
        }
        self
    }

    /// Adds a sentence for people.
    pub fn with_hint(self, hint: &str) -> Self {
        Self { message: format!("{}. {hint}", self.message), ..self }
    }

    pub fn with_delete_marker(self, version_id: String) -> Self {
        Self { delete_marker: version_id, ..self }
    }

    pub fn status(&self) -> StatusCode {
        let known = CODES.iter().find(|(code, _)| *code == self.code);
        known.and_then(|(_, status)| StatusCode::from_u16(*status).ok()).unwrap_or(StatusCode::BAD_REQUEST)
    }

    /// As a whole document. `id` is that of the request.
    pub fn write(&self, document: &mut Writer, id: Option<&RequestIdText>) {
        document.open("Error");
        document.text("Code", self.code);
        document.text("Message", &self.message);
        document.text("Resource", &self.resource);
        self.details.iter().for_each(|(element, text)| document.text(element, text));
        if let Some(id) = id {
            document.text("RequestId", id.as_str());
        }
        document.close("Error");
    }
}

/// The code for an error of the cluster. Operations may know a better one.
fn of_cluster(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::PermissionDenied | ErrorCode::Unauthenticated => "AccessDenied",
        ErrorCode::AccessListsOff => "AccessControlListNotSupported",
        ErrorCode::BucketNotFound => "NoSuchBucket",
        ErrorCode::NotFound => "NoSuchKey",
        ErrorCode::UploadNotFound => "NoSuchUpload",
        ErrorCode::VersionMismatch => "PreconditionFailed",
        ErrorCode::BucketNotEmpty => "BucketNotEmpty",
        ErrorCode::AlreadyExists => "BucketAlreadyExists",
        ErrorCode::FailedPrecondition => "OperationAborted",
        ErrorCode::LimitExceeded => "EntityTooLarge",
        ErrorCode::QuotaExceeded => "QuotaExceeded",
        ErrorCode::NoSpace => "InsufficientStorage",
        ErrorCode::InvalidArgument | ErrorCode::InvalidName => "InvalidArgument",
        ErrorCode::Unimplemented => "NotImplemented",
        ErrorCode::Overloaded => "SlowDown",
        ErrorCode::Internal | ErrorCode::Integrity => "InternalError",
        _ => "ServiceUnavailable",
    }
}

impl From<DfsError> for S3Error {
    fn from(error: DfsError) -> Self {
        Self::new(of_cluster(error.code), error.message)
    }
}

impl From<Fault> for S3Error {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Cluster(error) => error.into(),
            Fault::Refused(refusal) => match refusal {
                AdmitRefusal::UnknownKey => {
                    Self::new("InvalidAccessKeyId", "there is no such S3 key, or it has ended")
                }
                AdmitRefusal::SessionExpired => Self::new("ExpiredToken", SESSION_EXPIRED),
                AdmitRefusal::WrongSignature => {
                    Self::new("SignatureDoesNotMatch", "the signature is not that of this request and key")
                }
                AdmitRefusal::WrongTime => {
                    Self::new("RequestTimeTooSkewed", "the request was signed too long ago, or in the future")
                }
                AdmitRefusal::Malformed | AdmitRefusal::BadPolicy | AdmitRefusal::Unspecified => {
                    Self::new("AuthorizationHeaderMalformed", "this cannot be what a request to S3 signs")
                }
                AdmitRefusal::Expired => Self::new("AccessDenied", "the signed URL or form has expired"),
                AdmitRefusal::AgainstPolicy => {
                    Self::new("AccessDenied", "the policy does not allow this form")
                }
                AdmitRefusal::Disabled => Self::new("AccessDenied", "this user may do nothing now"),
                AdmitRefusal::Unsigned => Self::new("AccessDenied", "this request is not signed"),
            },
            Fault::Malformed(text) => Self::new("InvalidArgument", text),
            Fault::WrongContent(header) => {
                Self::new("BadDigest", format!("the content is not what the header {header} says"))
            }
            Fault::Incomplete => {
                Self::new("IncompleteBody", "the body has another length than the request says")
            }
            Fault::TooSlow => Self::new("RequestTimeout", "nothing came for too long"),
            Fault::TooLarge(most) => Self::new("EntityTooLarge", format!("at most {most} bytes are allowed")),
            Fault::TooSmall(least) => {
                Self::new("EntityTooSmall", format!("at least {least} bytes are needed"))
            }
            Fault::NoLength => Self::new("MissingContentLength", "the header content-length is needed"),
            Fault::Deleted(_) => Self::new("NoSuchKey", "the object was deleted"),
        }
    }
}

impl IntoResponse for S3Error {
    fn into_response(self) -> Response {
        let mut document = Writer::new();
        self.write(&mut document, request_id::current().as_ref());
        let mut answer =
            (self.status(), [(CONTENT_TYPE, "application/xml")], document.finish()).into_response();
        if !self.delete_marker.is_empty() {
            versions::show_marker(answer.headers_mut());
            versions::show(&self.delete_marker, answer.headers_mut());
        }
        answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_error_of_the_cluster_has_a_code_of_s3() {
        for code in ErrorCode::ALL {
            let error = S3Error::from(Fault::Cluster(DfsError::new(*code, "why")));
            assert!(CODES.iter().any(|(known, _)| *known == error.code), "{code}");
            assert!(error.status().as_u16() >= 400);
        }
    }
}
