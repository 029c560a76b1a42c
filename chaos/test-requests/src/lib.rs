//! For tests of access: a good request for each operation of the metadata service, and what a caller needs for it. They are
//! sent to one server by `metadata-server/tests/servers/matrix.rs`, and to a cluster by `chaos/src/abuse/tenants.rs`. Neither
//! compiles if an operation is missing in [`requests`].

pub mod requests;
mod things;

use dfs_proto::v1;
use dfs_types::{Entropy as _, ErrorCode, OsEntropy};

pub use things::Things;

/// What a caller needs for an operation.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Need {
    /// Any credential, also a restricted one.
    Anything,
    /// A credential that is not restricted.
    Whole,
    /// The role `user`.
    User,
    Admin,
    /// To be the user that is meant, or an administrator.
    Self_,
    /// To have begun the upload, or to be an administrator.
    OwnUpload,
    See,
    Read,
    List,
    Write,
    Delete,
    History,
    Manage,
    /// To read, with a credential that is not restricted.
    Share,
    /// A share link, which only gateways can show.
    Link,
}

/// Errors that say no, and do not tell more than that.
pub fn is_refusal(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::Unauthenticated
            | ErrorCode::PermissionDenied
            | ErrorCode::BucketNotFound
            | ErrorCode::NotFound
            | ErrorCode::UploadNotFound
    )
}

fn mutation() -> Option<v1::Mutation> {
    Some(v1::Mutation { request_id: OsEntropy.array::<16>().to_vec().into(), ..Default::default() })
}
