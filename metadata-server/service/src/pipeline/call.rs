//! A call: who makes it, its request id, and until when the answer is wanted.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_proto::v1::{RequestFacts, ServerCertificate};
use server_kit::request_id::{self, RequestIdText};

use dfs_types::limits::{DEFAULT_DEADLINE_MS, MAX_DEADLINE_MS};
use dfs_types::{CredentialId, DfsError, ErrorCode, NodeId, PrincipalId};
use metadata_core::authz::{TicketScope, Viewer};
use metadata_core::kv::KvRead;
use tokio::time::Instant;

use super::ReadBarrier;
use crate::audit::origin;
use crate::audit::refusals::address_bytes;

/// People with share links take places as this one user. So they cannot take those of anybody else, also not of those who
/// made the links.
pub const LINK_USERS: PrincipalId = PrincipalId([0xfd; 16]);

/// Who calls, as far as this server has proved it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Who {
    /// Showed this credential of this principal. The id of a principal stands for its first API key.
    Principal(PrincipalId, CredentialId),
    /// Showed the certificate of this chunk server.
    Node(NodeId),
}

#[derive(Clone, Debug)]
pub struct Call {
    pub who: Who,
    /// Only of a chunk server.
    pub certificate: Option<ServerCertificate>,
    /// For the logs of every process the call goes through.
    pub request_id: RequestIdText,
    pub deadline: Instant,
    /// The other end of the caller's connection.
    pub from: Option<IpAddr>,
    /// The caller showed a ticket, which is good for no more than this.
    pub scope: Option<TicketScope>,
    /// What policies and access lists look at. Only a gateway has headers here, which its caller has signed.
    pub facts: RequestFacts,
    /// The credential is a share link, so the caller is a stranger.
    pub by_link: bool,
    /// The call is a read of a batch, for which the state of this member is known to be recent enough.
    pub barrier: Option<ReadBarrier>,
}

impl Call {
    /// A call that may take `limit`, or the default and at most that.
    pub fn new(who: Who, limit: Option<Duration>) -> Self {
        let address = origin::address().map_or_else(Bytes::new, address_bytes);
        Self::with_facts(who, limit, RequestFacts { address, ..Default::default() })
    }

    /// The same with the facts that a ticket names, in place of those of the connection.
    pub(crate) fn with_facts(who: Who, limit: Option<Duration>, facts: RequestFacts) -> Self {
        let most = Duration::from_millis(DEFAULT_DEADLINE_MS);
        Self {
            who,
            certificate: None,
            request_id: request_id::current().unwrap_or_else(RequestIdText::generate),
            deadline: Instant::now() + limit.map_or(most, |limit| limit.min(most)),
            from: origin::address(),
            scope: None,
            facts,
            by_link: false,
            barrier: None,
        }
    }

    /// The same call with all the time that its caller wants, up to [`MAX_DEADLINE_MS`]. Only callers who are known get it:
    /// strangers take places with their questions, and others need these.
    pub fn with_time(self, limit: Option<Duration>) -> Self {
        let most = Duration::from_millis(MAX_DEADLINE_MS);
        let more =
            limit.unwrap_or_default().min(most).saturating_sub(Duration::from_millis(DEFAULT_DEADLINE_MS));
        Self { deadline: self.deadline + more, ..self }
    }

    /// The call that the credential check left with its request.
    ///
    /// # Errors
    /// `unauthenticated` if there is none. So nothing runs without a caller, even if a route should ever miss the check.
    pub fn of(extensions: &http::Extensions) -> Result<Arc<Self>, DfsError> {
        let refused = || DfsError::new(ErrorCode::Unauthenticated, "this request was not authenticated");
        extensions.get::<Arc<Self>>().cloned().ok_or_else(refused)
    }

    /// Zero for a server.
    pub fn principal(&self) -> PrincipalId {
        match self.who {
            Who::Principal(principal, _) => principal,
            Who::Node(_) => PrincipalId::default(),
        }
    }

    /// Whose places the call takes.
    pub fn takes_places_of(&self) -> PrincipalId {
        if self.by_link { LINK_USERS } else { self.principal() }
    }

    /// The credential for a message that names the principal too: empty if it is the principal's first API key.
    pub fn credential_to_name(&self) -> Bytes {
        match &self.who {
            Who::Principal(principal, credential) if credential.0 != principal.0 => {
                credential.to_vec().into()
            }
            Who::Principal(..) | Who::Node(_) => Bytes::new(),
        }
    }

    /// The caller, as questions about access need it: with no more rights than a ticket gives.
    pub fn viewer(
        &self,
        kv: &dyn KvRead,
        principal: PrincipalId,
        credential: CredentialId,
    ) -> Result<Viewer, DfsError> {
        Ok(self.confine(Viewer::load(kv, principal, credential)?))
    }

    /// Adds the facts and the ticket of this call.
    pub(super) fn confine(&self, viewer: Viewer) -> Viewer {
        let viewer = viewer.with_facts(self.facts.clone());
        match &self.scope {
            Some(scope) => viewer.within(scope.clone()),
            None => viewer,
        }
    }

    pub fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A server ended every call after ten seconds, also if its caller wanted to wait longer for a slow disk.
    #[tokio::test(start_paused = true)]
    async fn callers_who_are_known_may_wait_longer_than_strangers() {
        let seconds = |wanted: Option<u64>| {
            let limit = wanted.map(Duration::from_secs);
            let stranger = Call::new(Who::Principal(PrincipalId([1; 16]), CredentialId([1; 16])), limit);
            let known = stranger.clone().with_time(limit);
            (stranger.time_left().as_secs(), known.time_left().as_secs())
        };
        assert_eq!(seconds(None), (10, 10));
        assert_eq!(seconds(Some(4)), (4, 4));
        assert_eq!(seconds(Some(30)), (10, 30));
        assert_eq!(seconds(Some(3600)), (10, 60));
    }
}
