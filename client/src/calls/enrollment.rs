//! Calls of administrators about machines that join, and about the issuing CA. They need feature level 9.

use dfs_proto::v1;

use crate::{Client, Result};

impl Client {
    /// Admin: the issuing CA, the join tokens, and the servers whose certificates the cluster renews.
    pub async fn enrollment(&self) -> Result<v1::EnrollmentStatus> {
        self.ask(v1::GetEnrollmentRequest {}).await
    }

    /// Admin: lets one machine join that knows the secret with this hash.
    pub async fn create_join_token(
        &self,
        secret_hash: &[u8],
        offer: &v1::JoinOffer,
        lifetime_ms: u64,
    ) -> Result<v1::CommitPosition> {
        let build = |mutation| v1::CreateJoinTokenRequest {
            mutation: Some(mutation),
            secret_hash: secret_hash.to_vec().into(),
            join_offer: Some(offer.clone()),
            lifetime_ms,
        };
        self.change(build).await
    }

    /// Admin: ends a token, and the join that waits with it.
    pub async fn remove_join_token(&self, id: &[u8]) -> Result<v1::CommitPosition> {
        self.change(|mutation| v1::RemoveJoinTokenRequest {
            mutation: Some(mutation),
            token_id: id.to_vec().into(),
        })
        .await
    }

    /// Admin, with the master key: admits the servers of a join. The request needs no `mutation`.
    pub async fn approve_join(&self, request: &v1::ApproveJoinRequest) -> Result<v1::CommitPosition> {
        self.change(|mutation| v1::ApproveJoinRequest { mutation: Some(mutation), ..request.clone() }).await
    }

    /// Admin, with the master key and the root's key: replaces the issuing CA. The request needs a `mac`
    /// (docs/reference/formats.md, joining), and no `mutation`.
    pub async fn set_issuer(&self, request: &v1::SetIssuerRequest) -> Result<v1::CommitPosition> {
        self.change(|mutation| v1::SetIssuerRequest { mutation: Some(mutation), ..request.clone() }).await
    }
}
