//! Says what the cluster has refused. A refusal for a role, a user's quota, a lock or a version names no bucket, and its text
//! cannot change, because it is part of the replicated state.

use std::fmt::Display;

use crate::{CliError, Exit, format};

/// Puts `request` before a refusal. Errors of usage and about what does not exist name their subject already.
pub(super) fn naming(request: impl Display, error: CliError) -> CliError {
    if error.code == "usage" || matches!(error.exit, Exit::NotFound | Exit::Unavailable | Exit::Interrupted) {
        return error;
    }
    prefixed(request, error)
}

pub(super) fn prefixed(request: impl Display, error: CliError) -> CliError {
    CliError { message: format!("{}: {}", format::printable(&request.to_string()), error.message), ..error }
}

#[cfg(test)]
mod tests {
    use dfs_client::{DfsError, ErrorCode};

    use super::*;

    #[test]
    fn a_refusal_names_its_request() {
        let said = |code| naming("dfs://photos/a", DfsError::new(code, "no").into()).message;
        let refusals = [ErrorCode::PermissionDenied, ErrorCode::QuotaExceeded, ErrorCode::VersionMismatch];
        assert_eq!(refusals.map(said), ["dfs://photos/a: no"; 3]);
        assert_eq!([ErrorCode::BucketNotFound, ErrorCode::Unavailable].map(said), ["no"; 2]);
    }
}
