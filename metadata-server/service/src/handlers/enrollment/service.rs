//! The gRPC service `Enrollment`. Its callers are anonymous, so the member that gets a call limits it by address and by
//! concurrency before the leader hears of it.

use std::net::IpAddr;

use bytes::Bytes;
use dfs_proto::status::to_status;
use dfs_proto::v1;
use dfs_proto::v1::enrollment_call::Request as CallKind;
use dfs_proto::v1::enrollment_server::Enrollment;
use dfs_types::{CredentialId, DfsError, ErrorCode, PrincipalId};
use prost::Message;
use tokio::time::{Instant, timeout_at};
use tonic::{Request, Response, Status};

use crate::audit::refusals::{address_bytes, address_of};
use crate::handlers::users::login::{self, attempts::Subject};
use crate::pipeline::grpc_guard::time_limit;
use crate::pipeline::{Call, Method, Operations, Who};
use crate::raft::StateView;

#[derive(Clone)]
pub struct EnrollmentService(pub Operations);

#[tonic::async_trait]
impl Enrollment for EnrollmentService {
    async fn join(&self, request: Request<v1::JoinRequest>) -> Result<Response<v1::JoinResponse>, Status> {
        respond(self.forward(request.map(CallKind::Join)).await)
    }

    async fn renew_certificate(
        &self,
        request: Request<v1::RenewCertificateRequest>,
    ) -> Result<Response<v1::RenewCertificateResponse>, Status> {
        respond(self.forward(request.map(CallKind::Renewal)).await)
    }

    async fn get_admin_challenge(
        &self,
        request: Request<v1::GetAdminChallengeRequest>,
    ) -> Result<Response<v1::AdminChallenge>, Status> {
        respond(self.forward(request.map(CallKind::AdminChallenge)).await)
    }

    async fn recover_admin(
        &self,
        request: Request<v1::RecoverAdminRequest>,
    ) -> Result<Response<v1::RecoveredAdmin>, Status> {
        respond(self.forward(request.map(CallKind::AdminRecovery)).await)
    }
}

fn respond<M: Message + Default>(encoded: Result<Bytes, DfsError>) -> Result<Response<M>, Status> {
    encoded.and_then(decode).map(Response::new).map_err(|error| to_status(&error))
}

fn decode<M: Message + Default>(bytes: Bytes) -> Result<M, DfsError> {
    M::decode(bytes)
        .map_err(|_| DfsError::new(ErrorCode::Internal, "the message of another member does not decode"))
}

impl EnrollmentService {
    async fn forward(&self, request: Request<CallKind>) -> Result<Bytes, DfsError> {
        let (operations, parts) = (&self.0, &self.0.parts);
        let from = login::address(request.extensions())?.to_canonical();
        let anonymous = Who::Principal(PrincipalId::default(), CredentialId::default());
        let call = Call::new(anonymous, time_limit(request.metadata().as_ref()));
        let is_join = matches!(request.get_ref(), CallKind::Join(_));
        let _permit = parts.pipeline.key_questions.try_acquire().map_err(|_| {
            DfsError::new(
                ErrorCode::Overloaded,
                "this server is checking too many unknown callers: retry later",
            )
        })?;
        let subjects = Subject::enrollment(from);
        parts.users.attempts.begin_of("joins or renewals from this address", &subjects, operations.now())?;
        let payload =
            v1::EnrollmentCall { address: address_bytes(from), request: Some(request.into_inner()) };
        let response = operations.ask_leader(&call, Method::Enroll, payload.encode_to_vec().into()).await;
        // A removed server goes on asking, and must not lock out the others on its machine.
        let counts =
            |error: &DfsError| error.code == ErrorCode::Unauthenticated || (is_join && !error.is_retryable());
        if !response.as_ref().is_err_and(counts) {
            parts.users.attempts.undecided(&subjects);
        }
        response
    }
}

/// Such a call on the leader.
pub(super) struct EnrollmentSession<'a> {
    pub operations: &'a Operations,
    /// Linearizable.
    pub view: StateView,
    pub from: Option<IpAddr>,
    pub deadline: Instant,
}

impl Operations {
    pub(crate) async fn answer_enrollment(
        &self,
        view: StateView,
        payload: &Bytes,
        deadline: Instant,
    ) -> Result<Bytes, DfsError> {
        let call: v1::EnrollmentCall = decode(payload.clone())?;
        let session = EnrollmentSession { operations: self, view, from: address_of(&call.address), deadline };
        match call.request {
            Some(CallKind::Join(request)) => Ok(session.join(request).await?.encode_to_vec().into()),
            Some(CallKind::Renewal(request)) => Ok(session.renew(request).await?.encode_to_vec().into()),
            Some(CallKind::AdminChallenge(request)) => {
                Ok(session.admin_challenge(&request)?.encode_to_vec().into())
            }
            Some(CallKind::AdminRecovery(request)) => {
                Ok(session.recover_admin(request).await?.encode_to_vec().into())
            }
            None => {
                Err(DfsError::new(ErrorCode::InvalidArgument, "the call is neither a join nor a renewal"))
            }
        }
    }
}

impl EnrollmentSession<'_> {
    /// Apply does not record what the cluster proposes in its own name, so this does.
    pub async fn audit(&self, operation: &str, details: String, error: Option<&DfsError>) {
        let address = self.from.map_or_else(Bytes::new, address_bytes);
        let record = v1::AuditRecord {
            unix_ms: self.operations.parts.clock.unix_millis(),
            asked: Some(v1::Asked {
                operation: operation.to_owned(),
                details,
                address,
                ..Default::default()
            }),
            error: error.map_or(0, |error| error.code as u32),
            ..Default::default()
        };
        // A full audit disk must not let certificates expire. The audit log reports its own failure.
        let _ = timeout_at(self.deadline, self.operations.parts.audit.record(record)).await;
    }
}
