//! Why a command fails. Scripts and `mc` look at MinIO's codes, so those are kept.

use dfs_proto::v1;
use dfs_proto::v1::AdmitRefusal;
use dfs_types::{DfsError, ErrorCode};

pub(super) type Outcome<T> = Result<T, Failure>;

#[derive(Debug)]
pub(super) enum Failure {
    /// The caller has not proved who it is.
    Refused(AdmitRefusal),
    Minio {
        status: u32,
        code: &'static str,
        message: String,
    },
    Cluster(DfsError),
}

impl Failure {
    pub fn minio(status: u32, code: &'static str, message: impl Into<String>) -> Self {
        Self::Minio { status, code, message: message.into() }
    }

    pub fn into_response(self) -> Result<v1::MinioAdminResponse, DfsError> {
        match self {
            Self::Refused(refusal) => {
                Ok(v1::MinioAdminResponse { refusal: refusal.into(), ..Default::default() })
            }
            Self::Minio { status, code, message } => {
                Ok(v1::MinioAdminResponse { status, code: code.to_owned(), message, ..Default::default() })
            }
            // The gateway would say these in the words for buckets and objects.
            Self::Cluster(error)
                if error.code.is_not_found()
                    || matches!(error.code, ErrorCode::AlreadyExists | ErrorCode::LimitExceeded) =>
            {
                invalid(error.message).into_response()
            }
            Self::Cluster(error) => Err(error),
        }
    }
}

impl From<AdmitRefusal> for Failure {
    fn from(refusal: AdmitRefusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<DfsError> for Failure {
    fn from(error: DfsError) -> Self {
        Self::Cluster(error)
    }
}

pub(super) fn invalid(message: impl Into<String>) -> Failure {
    Failure::minio(400, "XMinioAdminInvalidArgument", message)
}

pub(super) fn too_long() -> Failure {
    invalid("this list is too long for `mc admin`: use dfsctl")
}
