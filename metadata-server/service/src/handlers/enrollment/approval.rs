//! ApproveJoin: an administrator who also has the master key admits a machine.
//!
//! The operator's own copy of the master key file travels to a new metadata server, encrypted to the joiner. The leader only
//! relays it, from memory. If the leader changes meanwhile, `dfsctl cluster approve` sends it again.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use chunk_format::join::claim_fingerprint;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{self, ServerRole};
use dfs_types::{DfsError, ErrorCode, MonotonicMillis};
use metadata_core::query;
use server_kit::credentials::equal;

use crate::pipeline::session::Session;

const ENVELOPE_LIFETIME_MS: u64 = 10 * 60_000;
const MAX_ENVELOPES: usize = 16;
/// A master key file has at most 64 KiB.
const MAX_ENVELOPE_BYTES: usize = 65 << 10;

struct Envelope {
    claim: Bytes,
    sealed: Bytes,
    until: MonotonicMillis,
}

/// Encrypted master key files that wait for their joiners, the newest first.
#[derive(Default)]
pub struct Envelopes(Mutex<VecDeque<Envelope>>);

impl Envelopes {
    fn current(&self, now: MonotonicMillis) -> MutexGuard<'_, VecDeque<Envelope>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|envelope| now < envelope.until);
        all
    }

    fn put(&self, claim: Bytes, sealed: Bytes, now: MonotonicMillis) {
        let mut all = self.current(now);
        all.retain(|envelope| envelope.claim != claim);
        all.push_front(Envelope { claim, sealed, until: now + ENVELOPE_LIFETIME_MS });
        all.truncate(MAX_ENVELOPES);
    }

    /// Empty if there is none.
    pub(super) fn get(&self, claim: &[u8], now: MonotonicMillis) -> Bytes {
        let all = self.current(now);
        all.iter()
            .find(|envelope| envelope.claim == claim)
            .map(|envelope| envelope.sealed.clone())
            .unwrap_or_default()
    }
}

impl Session {
    pub(crate) async fn approve_join(
        &self,
        request: v1::ApproveJoinRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        if request.mac.len() != 32 || request.envelope.len() > MAX_ENVELOPE_BYTES {
            let message = "an approval has a MAC of 32 bytes, and a master key file of at most 64 KiB";
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
        if !equal(&self.parts().keyring.approval_mac(&request.transcript()), &request.mac) {
            return Err(DfsError::new(
                ErrorCode::PermissionDenied,
                "approving a join needs the cluster's current master key",
            ));
        }
        let is_meant =
            |claim: &v1::JoinClaim| request.fingerprint == claim_fingerprint(&claim.transcript())[..];
        let tokens = query::join_tokens(&self.view().await?)?;
        let token = tokens.into_iter().find(|token| token.claim.as_ref().is_some_and(is_meant));
        let token =
            token.ok_or_else(|| DfsError::new(ErrorCode::NotFound, "no join with this fingerprint waits"))?;
        let member = token.claim.as_ref().and_then(|claim| claim.server(ServerRole::Metadata));
        if let Some(member) = member.filter(|_| !token.admitted) {
            self.must_not_be_member(&member.name)?;
        }
        if !token.admitted {
            // A node may have come back while the join waited.
            self.operations.must_be_silent(&self.local()?, &token.reused_names)?;
        }
        let approval = v1::ApproveJoin {
            token_id: token.id().to_vec().into(),
            claim: token.claim.clone(),
            certificates: request.certificates,
        };
        let position = self.propose(&request.mutation, Kind::ApproveJoin(approval)).await?.position;
        if member.is_some() {
            self.parts().envelopes.put(request.fingerprint, request.envelope, self.operations.now());
        }
        Ok(v1::CommitPosition { position })
    }
}
