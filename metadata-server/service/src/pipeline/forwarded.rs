//! Calls that another member passed on to this one, which leads.

use std::time::Duration;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::{CredentialId, DfsError, ErrorCode, NodeId, PrincipalId};
use prost::Message;
use server_kit::request_id::{self, RequestIdText};
use tokio::time::Instant;

use super::call::{Call, Who};
use super::methods::Method;
use super::operation::decoder;
use super::{Operations, auth};
use crate::audit::refusals::address_of;
use crate::handlers::cluster::audit::is_for_members;
use crate::raft::ForwardHandler;

#[async_trait::async_trait]
impl ForwardHandler for Operations {
    async fn forward(&self, from: &NodeId, request: v1::ForwardRequest) -> v1::ForwardResponse {
        // The call names any user, and only members are trusted to have checked the credential. Questions about the
        // audit log are for members too, and servers that do not lead answer them.
        let is_answered = self.leads() || is_for_members(&request.method);
        if is_answered && !self.parts.consensus.has_member(from.as_str()) {
            let message = format!("{from} is no member of the cluster: ask another metadata server");
            let error = DfsError::new(ErrorCode::Unavailable, message);
            return v1::ForwardResponse {
                payload: Bytes::new(),
                error: Some((&error).into()),
                not_a_member: true,
            };
        }
        let id = RequestIdText::parse(&request.request_id).unwrap_or_else(RequestIdText::generate);
        match request_id::scope(id, self.execute_forwarded(request)).await {
            Ok(payload) => v1::ForwardResponse { payload, ..Default::default() },
            Err(error) => v1::ForwardResponse { error: Some((&error).into()), ..Default::default() },
        }
    }
}

impl Operations {
    async fn execute_forwarded(&self, request: v1::ForwardRequest) -> Result<Bytes, DfsError> {
        if let Some(answer) = self.answer_member(&request).await {
            return answer;
        }
        let method = Method::from_name(&request.method).ok_or_else(|| {
            DfsError::new(ErrorCode::Unimplemented, format!("no operation is called {:?}", request.method))
        })?;
        if !self.leads() {
            return Err(DfsError::new(ErrorCode::Unavailable, "this server does not lead"));
        }
        let limit = Duration::from_millis(request.deadline_ms);
        let principal = || {
            let principal = PrincipalId::from_slice(&request.principal_id)?;
            let credential = match request.credential_id.is_empty() {
                true => CredentialId(principal.0),
                false => CredentialId::from_slice(&request.credential_id)?,
            };
            Ok::<_, DfsError>(Who::Principal(principal, credential))
        };
        let call = |who| Call {
            certificate: request.certificate.clone(),
            from: address_of(&request.address),
            scope: request.scope.clone().map(Into::into),
            facts: request.facts.clone().unwrap_or_default(),
            by_link: request.by_link,
            ..Call::new(who, Some(limit)).with_time(Some(limit))
        };
        match method {
            Method::Authenticate
            | Method::FindPassword
            | Method::FindS3Key
            | Method::AskPublished
            | Method::Enroll
            | Method::Federate
            | Method::MinioAdmin
            | Method::ReadIndex => {
                let (id, payload) = (&request.principal_id, &request.payload);
                let answer = auth::answer(self, method, id, payload, Instant::now() + limit).await;
                answer.map_err(|error| self.hand_over(error))
            }
            Method::BeginSession => {
                let message: v1::BeginSessionRequest = decode(request.payload.clone())?;
                self.execute(&call(principal()?), &message).await
            }
            Method::RenewSession => {
                let message: v1::RenewSessionRequest = decode(request.payload.clone())?;
                self.execute(&call(principal()?), &message).await
            }
            // The member that passes a node's call on has checked its certificate against the node id
            // inside.
            Method::RegisterNode => {
                let message: v1::RegisterNodeRequest = decode(request.payload.clone())?;
                let call = call(Who::Node(NodeId::new(message.node_id.as_str())?));
                self.execute(&call, &message).await
            }
            Method::Heartbeat => {
                let message: v1::HeartbeatRequest = decode(request.payload.clone())?;
                let call = call(Who::Node(NodeId::new(message.node_id.as_str())?));
                self.execute(&call, &message).await
            }
            method => {
                let call = call(principal()?);
                let refused = || DfsError::new(ErrorCode::PermissionDenied, "only servers may call this");
                let decode = decoder(method).ok_or_else(refused)?;
                let message = decode(request.payload.clone()).map_err(|_| undecodable())?;
                self.execute(&call, &*message).await
            }
        }
    }
}

pub(super) fn decode<M: Message + Default>(payload: Bytes) -> Result<M, DfsError> {
    M::decode(payload).map_err(|_| undecodable())
}

fn undecodable() -> DfsError {
    DfsError::new(ErrorCode::InvalidArgument, "the request does not decode")
}
