//! Administrators make, list and remove join tokens.

use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{self, ServerRole};
use dfs_types::{DfsError, ErrorCode};
use metadata_core::kv::KvRead;
use metadata_core::query;

use crate::pipeline::Operations;
use crate::pipeline::session::Session;

impl Operations {
    /// The time by which tokens and maintenances expire.
    pub(crate) fn moment(&self, kv: &dyn KvRead) -> Result<v1::Moment, DfsError> {
        Ok(v1::Moment { cluster_ms: query::clock(kv)?.cluster_ms, unix_ms: self.unix_millis() })
    }
}

impl Session {
    pub(crate) async fn create_join_token(
        &self,
        request: v1::CreateJoinTokenRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let v1::CreateJoinTokenRequest { mutation, secret_hash, join_offer: offer, lifetime_ms } = request;
        if let Some(offer) = offer.as_ref().filter(|offer| offer.metadata_port != 0) {
            self.must_not_be_member(&offer.server_name(ServerRole::Metadata, 0))?;
        }
        let kind = Kind::PutJoinToken(v1::PutJoinToken { secret_hash, offer, lifetime_ms });
        Ok(v1::CommitPosition { position: self.propose(&mutation, kind).await?.position })
    }

    /// Apply cannot check this: the members are not in the state.
    pub(super) fn must_not_be_member(&self, name: &str) -> Result<(), DfsError> {
        if self.parts().consensus.has_member(name) {
            let message = format!(
                "the cluster has a server {name}: make a token with another machine name, or without that role"
            );
            return Err(DfsError::new(ErrorCode::AlreadyExists, message));
        }
        Ok(())
    }

    pub(crate) async fn remove_join_token(
        &self,
        request: v1::RemoveJoinTokenRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let kind = Kind::DropJoinToken(v1::DropJoinToken { token_id: request.token_id });
        Ok(v1::CommitPosition { position: self.propose(&request.mutation, kind).await?.position })
    }

    pub(crate) async fn get_enrollment(
        &self,
        _: v1::GetEnrollmentRequest,
    ) -> Result<v1::EnrollmentStatus, DfsError> {
        let view = self.view().await?;
        let (mut issuer, revoked) =
            (query::issuer(&view)?.unwrap_or_default(), query::revoked_certificates(&view)?);
        issuer.former.retain(|former| !query::is_revoked(&revoked, &former.fingerprint));
        let mut tokens = query::join_tokens(&view)?;
        tokens.iter_mut().for_each(|token| token.certificates.clear());
        let mut servers = query::enrolled_servers(&view)?;
        servers.retain(|server| self.operations.must_be_renewable(&view, &revoked, server).is_ok());
        Ok(v1::EnrollmentStatus {
            issuer: issuer.current,
            former_issuers: issuer.former,
            tokens,
            servers,
            members: self.parts().consensus.addresses(),
            master_key_id: self.parts().keyring.master().1.to_vec().into(),
            now: Some(self.operations.moment(&view)?),
            position: view.position().0,
        })
    }
}
