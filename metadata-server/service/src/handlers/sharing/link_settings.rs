//! Changes a link that exists, and the policy for new ones. Apply decides who may.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{CredentialId, DfsError, ErrorCode};
use metadata_core::query;

use super::links::info;
use crate::pipeline::session::Session;

impl Session {
    pub async fn set_link(&self, request: v1::SetLinkRequest) -> Result<v1::LinkInfo, DfsError> {
        let v1::SetLinkRequest { mutation, link_id, label, lifetime_ms } = request;
        let id = CredentialId::from_slice(&link_id)?;
        self.note_link(&link_id)?;
        let result =
            self.propose(&mutation, Kind::SetLink(v1::SetLink { link_id, label, lifetime_ms })).await?;
        let (view, viewer) = (self.local()?, self.viewer()?);
        let row = query::link(&view, id)?.filter(|row| viewer.acts_as(&row.principal_id));
        let row = row.ok_or_else(|| DfsError::new(ErrorCode::NotFound, "the link was removed meanwhile"))?;
        info(&view, id, &row, result.position)
    }

    pub async fn set_link_policy(
        &self,
        request: v1::SetLinkPolicyRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let kind =
            Kind::SetLinkPolicy(v1::SetLinkPolicy { bucket: request.bucket, policy: request.link_policy });
        let result = self.propose(&request.mutation, kind).await?;
        Ok(v1::CommitPosition { position: result.position })
    }
}
