//! Why a request fails, in the words of no protocol. `s3/error.rs` says it in those of S3, and `web/` as a problem document.

use dfs_client::v1::AdmitRefusal;
use dfs_client::{DfsError, ErrorCode};
use http::StatusCode;
use s3_protocol::canonical::SignatureError;
use server_kit::Problem;

#[derive(Clone, Debug)]
pub enum Fault {
    /// The cluster refuses it, or cannot do it now.
    Cluster(DfsError),
    /// The caller has not proved who it is.
    Refused(AdmitRefusal),
    /// Nobody can understand this request. With a sentence for people.
    Malformed(String),
    /// The content is not what the header with this name says.
    WrongContent(&'static str),
    /// The body has fewer or more bytes than was announced.
    Incomplete,
    /// Nothing has moved for too long.
    TooSlow,
    /// The body may have at most so many bytes.
    TooLarge(u64),
    /// The file in a form must have at least so many bytes.
    TooSmall(u64),
    /// The caller has to say how long the body is.
    NoLength,
    /// The file is deleted. Has the version id of the delete marker, which is empty if the bucket has no versioning.
    Deleted(String),
}

impl Fault {
    pub fn malformed(why: impl Into<String>) -> Self {
        Self::Malformed(why.into())
    }
}

impl From<DfsError> for Fault {
    fn from(error: DfsError) -> Self {
        Self::Cluster(error)
    }
}

impl From<SignatureError> for Fault {
    fn from(error: SignatureError) -> Self {
        match error {
            SignatureError::Malformed(why) => Self::Malformed(why),
            SignatureError::Denied(why) => DfsError::new(ErrorCode::PermissionDenied, why).into(),
        }
    }
}

/// For callers that do not speak S3.
impl From<Fault> for Problem {
    fn from(fault: Fault) -> Self {
        // Where HTTP has a better word than the code's own.
        let status = match fault {
            Fault::TooSlow => Some(StatusCode::REQUEST_TIMEOUT),
            Fault::NoLength => Some(StatusCode::LENGTH_REQUIRED),
            _ => None,
        };
        let (code, text) = match fault {
            Fault::Cluster(error) => return error.into(),
            Fault::Refused(_) => {
                (ErrorCode::Unauthenticated, "the signature of this request is not good".into())
            }
            Fault::Malformed(text) => (ErrorCode::InvalidArgument, text),
            Fault::WrongContent(header) => {
                (ErrorCode::InvalidArgument, format!("the content is not what the header {header} says"))
            }
            Fault::Incomplete => {
                (ErrorCode::InvalidArgument, "the body has another length than announced".into())
            }
            Fault::TooSlow => (ErrorCode::Timeout, "the body came too slowly".into()),
            Fault::TooLarge(most) => {
                (ErrorCode::LimitExceeded, format!("at most {most} bytes are allowed here"))
            }
            Fault::TooSmall(least) => {
                (ErrorCode::InvalidArgument, format!("at least {least} bytes are needed here"))
            }
            Fault::NoLength => (ErrorCode::InvalidArgument, "the header content-length is needed".into()),
            Fault::Deleted(_) => (ErrorCode::NotFound, "the file is deleted".into()),
        };
        let problem = Problem::new(code, text);
        match status {
            Some(status) => problem.with_status(status),
            None => problem,
        }
    }
}
