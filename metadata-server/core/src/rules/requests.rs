//! Tells a retry from another request that reuses its request id.
//!
//! Commands cannot be compared for that: each try has other random keys and ids. So the leader gives each command a fingerprint
//! of what the caller sent, and the stored result keeps it.
//!
//! Results are kept for 2^20 log entries, because as many positions would be only 16 entries. So the busier the cluster, the
//! sooner a request is too old to repeat.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, PrincipalId, RequestId};

use super::features::RELEASE_0_9;
use crate::kv::KvRead;
use crate::rows::{self, RowError, requests::Requests};

/// Whether stored results keep the fingerprints of their requests.
pub fn keeps_fingerprints(feature_level: u32) -> bool {
    feature_level >= RELEASE_0_9
}

/// What is stored of the first try of a request, if there was one. The inner error says that another request has used the id.
/// Without both fingerprints that cannot be told, and the request counts as a retry.
pub fn first_try(
    kv: &dyn KvRead,
    request: &(PrincipalId, RequestId),
    fingerprint: &[u8],
) -> Result<Result<Option<v1::RequestRow>, DfsError>, RowError> {
    let differs = |row: &v1::RequestRow| {
        !fingerprint.is_empty() && !row.fingerprint.is_empty() && row.fingerprint != fingerprint
    };
    Ok(match rows::get::<Requests>(kv, request)? {
        Some(row) if differs(&row) => Err(request_id_reused()),
        row => Ok(row),
    })
}

pub fn request_id_reused() -> DfsError {
    let message = "the request id was already used for another operation or with other arguments, so this request was not \
                   run: draw a new request id for each change";
    DfsError::new(ErrorCode::InvalidArgument, message)
}
