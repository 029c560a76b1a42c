//! What somebody has signed can come along with the first call that a gateway makes for it (`proto/src/signed.rs`). The
//! member then does what would otherwise take two calls: it gives a ticket, and serves the call with that. So the call may
//! do no more than with a ticket that was asked for before.

use std::time::Duration;

use dfs_proto::{signed, v1};
use dfs_types::{DfsError, ErrorCode};
use http::HeaderMap;
use server_kit::credentials::bearer;

use super::tickets;
use crate::audit::origin;
use crate::pipeline::{Call, Operations};

/// What came along with a call, if anything did. Only a gateway may show it.
pub fn shown(headers: &HeaderMap) -> Option<v1::AdmitRequest> {
    bearer(headers).ok().and_then(signed::from_credential)
}

impl Operations {
    /// The call of somebody who has signed this, or the reason why it is refused. The response tells the gateway the same. It
    /// is missing if this member cannot decide now.
    pub(crate) async fn admit_along(
        &self,
        shown: v1::AdmitRequest,
        limit: Option<Duration>,
    ) -> (Result<Call, DfsError>, Option<v1::AdmitResponse>) {
        let (answer, claims) = match self.admit_with_claims(shown, limit).await {
            Ok(admitted) => admitted,
            Err(error) => return (Err(error), None),
        };
        let call = if let Some(claims) = claims {
            tickets::call_with(claims, limit)
        } else {
            // This refusal was counted already, with the address of the client.
            origin::refusal_is_recorded();
            Err(DfsError::new(ErrorCode::PermissionDenied, "this call needs a good signature"))
        };
        (call, Some(answer))
    }
}
