//! Errors: why a mount does not start, and the errno of a call.

use std::io;

use dfs_client::{DfsError, ErrorCode};

const LEASE_REVOKED: &str = "lease_revoked";

/// Why a mount did not start or end.
#[derive(Debug, thiserror::Error)]
pub enum MountError {
    #[error(transparent)]
    Cluster(#[from] DfsError),
    #[error("{0}")]
    Options(String),
    /// The mount point, the spool or FUSE.
    #[error("{0}")]
    Local(String),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Errno(pub i32);

pub(crate) type Result<T> = std::result::Result<T, Errno>;

impl Errno {
    pub fn of(error: &DfsError) -> Self {
        Self(match error.code {
            ErrorCode::QuotaExceeded => libc::EDQUOT,
            ErrorCode::NoSpace => libc::ENOSPC,
            ErrorCode::Unauthenticated | ErrorCode::PermissionDenied => libc::EACCES,
            ErrorCode::FailedPrecondition if !is_revoked(error) => libc::EPERM,
            // A name that is missing is no error of the store. This is a version that has gone.
            ErrorCode::NotFound | ErrorCode::BucketNotFound | ErrorCode::VersionMismatch => libc::ESTALE,
            ErrorCode::AlreadyExists => libc::EEXIST,
            ErrorCode::InvalidName => libc::ENAMETOOLONG,
            ErrorCode::InvalidArgument => libc::EINVAL,
            ErrorCode::LimitExceeded => libc::EFBIG,
            _ => libc::EIO,
        })
    }
}

/// The caller only gets a number, so the log gets the sentence.
impl From<DfsError> for Errno {
    fn from(error: DfsError) -> Self {
        tracing::warn!(code = %error.code, error = ?error.message, "a call failed");
        Self::of(&error)
    }
}

/// Whether the same call may work in a moment.
pub(crate) fn is_transient(error: &DfsError) -> bool {
    matches!(
        error.code,
        ErrorCode::Unavailable
            | ErrorCode::Timeout
            | ErrorCode::UnknownOutcome
            | ErrorCode::Overloaded
            | ErrorCode::NotEnoughNodes
            | ErrorCode::RequestTooOld
    )
}

/// A change that was made under a lock which another mount has taken since.
pub(crate) fn revoked() -> DfsError {
    let message = "the mount has lost its lock on this file: close the file, and lock it again";
    DfsError::new(ErrorCode::FailedPrecondition, message).with_reason(LEASE_REVOKED)
}

pub(crate) fn is_revoked(error: &DfsError) -> bool {
    error.reason().as_str() == LEASE_REVOKED
}

pub(crate) fn of_spool(error: io::Error) -> DfsError {
    let is_full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
    DfsError::new(if is_full { ErrorCode::NoSpace } else { ErrorCode::Io }, format!("the spool: {error}"))
}
