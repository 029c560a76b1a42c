//! Tickets for downloads that outlast an access token. Such a ticket names the token's session, which is looked up for each call
//! as the user's rights are. So logging out ends it, and the expiry of the token does not.

use std::time::Duration;

use dfs_proto::v1;
use dfs_types::limits::TICKET_MS;
use dfs_types::{Action, Actions, BucketName, DfsError, ErrorCode};

use super::tickets;
use crate::pipeline::{Operations, Who, auth};

impl Operations {
    /// No ticket is a credential here, so none can be renewed or widened.
    pub(super) async fn issue_read_ticket(
        &self,
        request: v1::IssueReadTicketRequest,
        limit: Option<Duration>,
    ) -> Result<v1::IssueReadTicketResponse, DfsError> {
        // An empty name would stand for every bucket.
        let bucket = BucketName::new(request.bucket.as_str())?.as_str().to_owned();
        let call = auth::by_credential(self, &request.credential, limit).await?;
        let Who::Principal(principal, credential) = call.who else {
            return Err(DfsError::new(ErrorCode::PermissionDenied, "only users get read tickets"));
        };
        let actions = Actions::READ.with(Action::History).bits();
        let place = v1::ScopePlace { bucket, actions, ..Default::default() };
        let claims = v1::TicketClaims {
            principal_id: principal.to_vec().into(),
            credential_id: credential.to_vec().into(),
            scope: Some(v1::Scope { places: vec![place] }),
            ..Default::default()
        };
        let parts = &self.parts;
        let ticket =
            tickets::sign(&parts.consensus.local_view()?, &parts.keyring, parts.cluster, &claims, TICKET_MS)?;
        Ok(v1::IssueReadTicketResponse { ticket })
    }
}
