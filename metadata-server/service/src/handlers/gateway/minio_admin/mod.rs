//! The `mc admin` commands of set-up scripts, for the root key. Any member verifies the signature, and the leader verifies it
//! again and runs the command. Each change is an ordinary call of the user `admin`, with its own record in the audit log.
//!
//! - `signature`: who may call, and why a signature changes something only once. `sealed`: MinIO's encrypted bodies.
//! - `users`, `policies`, `service_accounts`: the commands. `outcome`: their errors in MinIO's words.

mod outcome;
mod policies;
mod sealed;
mod service_accounts;
mod signature;
mod users;

use std::time::Duration;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::AdmitRefusal;
use dfs_types::{CredentialId, DfsError, ErrorCode, PrincipalId};
use metadata_core::apply::{RELEASE_0_12, require_level};
use prost::Message as _;
use s3_protocol::minio_admin::AdminCommand;
use serde::de::DeserializeOwned;
use serde_json::Value;
use server_kit::BlockingPool;
use tokio::time::Instant;
use zeroize::Zeroizing;

use self::outcome::{Failure, Outcome};
use self::signature::SignedCommand;
use super::signing_row;
use crate::audit::refusals::{Refusal, address_bytes, address_of};
use crate::handlers::users::s3_keys::credential_id;
use crate::pipeline::{Call, Method, Operation, Operations, Who};
use crate::raft::StateView;

const OPERATION: &str = "MinioAdmin";
const AUDIT_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_WAITING_COMMANDS: usize = 16;
/// Half of what a message can have.
const MAX_RESPONSE_BYTES: usize = dfs_types::limits::MAX_GRPC_MESSAGE_BYTES / 2;

struct CommandQueue {
    /// For commands that run or wait.
    slots: tokio::sync::Semaphore,
    /// A command reads and then makes several calls, so one runs at a time.
    turn: tokio::sync::Mutex<()>,
}

impl Default for CommandQueue {
    fn default() -> Self {
        Self { slots: tokio::sync::Semaphore::new(MAX_WAITING_COMMANDS), turn: Default::default() }
    }
}

/// What the leader keeps for these commands.
pub struct MinioAdminParts {
    changes: CommandQueue,
    /// Whoever has seen a read can repeat it. That must not keep a change from spending its signature.
    reads: CommandQueue,
    /// Opening a body takes 64 MiB, and goes on if its caller has gone.
    opener: BlockingPool,
}

impl Default for MinioAdminParts {
    fn default() -> Self {
        Self {
            changes: CommandQueue::default(),
            reads: CommandQueue::default(),
            opener: BlockingPool::new(1, 1),
        }
    }
}

impl Operations {
    pub(super) async fn minio_admin(
        &self,
        request: v1::MinioAdminRequest,
        limit: Option<Duration>,
    ) -> Result<v1::MinioAdminResponse, DfsError> {
        let access_key = request.signature.as_ref().map_or("", |shown| shown.access_key.as_str());
        let key = self.s3_key(access_key, limit).await?;
        if let Err(failure) = signature::verify(self, &self.parts.consensus.local_view()?, key, &request) {
            if !matches!(failure, Failure::Cluster(_)) {
                let address = address_of(&request.client_address);
                self.parts.audit.refused(Refusal::new(address, OPERATION, access_key));
            }
            return failure.into_response();
        }
        require_level(&self.parts.consensus.local_view()?, RELEASE_0_12)
            .map_err(|error| error.context("mc admin"))?;
        let question = Call::new(Who::Principal(PrincipalId::default(), CredentialId([0; 16])), limit);
        let answer = self.ask_leader(&question, Method::MinioAdmin, request.encode_to_vec().into()).await?;
        v1::MinioAdminResponse::decode(answer)
            .map_err(|_| DfsError::new(ErrorCode::Internal, "the leader's answer does not decode"))
    }

    /// The leader's side.
    pub(crate) async fn answer_minio_admin(
        &self,
        payload: &Bytes,
        deadline: Instant,
    ) -> Result<Bytes, DfsError> {
        let request = v1::MinioAdminRequest::decode(payload.clone())
            .map_err(|_| DfsError::new(ErrorCode::InvalidArgument, "the question does not decode"))?;
        let response = match self.run_minio_admin(request, deadline).await {
            Ok(response) => response,
            Err(failure) => failure.into_response()?,
        };
        Ok(response.encode_to_vec().into())
    }

    async fn run_minio_admin(
        &self,
        request: v1::MinioAdminRequest,
        deadline: Instant,
    ) -> Outcome<v1::MinioAdminResponse> {
        let parts = &self.parts.users.minio_admin;
        let shown = request.signature.as_ref().ok_or(AdmitRefusal::Malformed)?;
        let queue = if signature::asks_to_read(shown) { &parts.reads } else { &parts.changes };
        let busy = || DfsError::new(ErrorCode::Overloaded, "too many `mc admin` commands wait: retry later");
        let _slot = queue.slots.try_acquire().map_err(|_| busy())?;
        let _turn = tokio::time::timeout_at(deadline, queue.turn.lock()).await.map_err(|_| busy())?;
        let view = self.parts.consensus.read(deadline).await?;
        let key = signing_row(&view, credential_id(&shown.access_key).ok_or(AdmitRefusal::UnknownKey)?)?;
        let signed = signature::verify(self, &view, key, &request)?;
        if !signed.command.is_read() {
            signature::spend(self, shown, deadline).await?;
        }
        let from = address_of(&request.client_address);
        let facts =
            v1::RequestFacts { address: from.map(address_bytes).unwrap_or_default(), ..Default::default() };
        let who = Who::Principal(signed.root.id(), signed.root.credential());
        let call = Call { from, deadline, ..Call::with_facts(who, None, facts) };
        let context = AdminContext { operations: self, view, call, signed, body: request.body };
        context.record().await;
        let body = context.run().await?;
        if body.len() > MAX_RESPONSE_BYTES {
            return Err(outcome::too_long());
        }
        // mc takes any other status for a failure.
        let status = if context.signed.command == AdminCommand::RemoveServiceAccount { 204 } else { 200 };
        Ok(v1::MinioAdminResponse { status, body: body.into(), ..Default::default() })
    }
}

/// One verified command on the leader.
struct AdminContext<'a> {
    operations: &'a Operations,
    /// As the command began.
    view: StateView,
    call: Call,
    signed: SignedCommand,
    body: Bytes,
}

impl AdminContext<'_> {
    async fn run(&self) -> Outcome<Vec<u8>> {
        let plain = |value: Value| value.to_string().into_bytes();
        let nothing = |()| Vec::new();
        match self.signed.command {
            AdminCommand::AddUser => self.add_user().await.map(nothing),
            AdminCommand::UserInfo => self.user_info().map(plain),
            AdminCommand::ListUsers => self.seal(&self.list_users()?),
            AdminCommand::RemoveUser => self.remove_user().await.map(nothing),
            AdminCommand::SetUserStatus => self.set_user_status().await.map(nothing),
            AdminCommand::GroupInfo => self.group_info().map(plain),
            AdminCommand::CreatePolicy => self.create_policy().await.map(nothing),
            AdminCommand::PolicyInfo => self.policy_info().map(plain),
            AdminCommand::ListPolicies => self.list_policies().map(plain),
            AdminCommand::AttachPolicy => self.seal(&self.attach_policies(true).await?),
            AdminCommand::DetachPolicy => self.seal(&self.attach_policies(false).await?),
            AdminCommand::AddServiceAccount => self.seal(&self.add_service_account().await?),
            AdminCommand::ServiceAccountInfo => self.seal(&self.service_account_info()?),
            AdminCommand::ListServiceAccounts => self.seal(&self.list_service_accounts()?),
            AdminCommand::ListAccessKeys => self.seal(&self.list_access_keys()?),
            AdminCommand::RemoveServiceAccount => self.remove_service_account().await.map(nothing),
        }
    }

    /// Reads make no call that would be recorded.
    async fn record(&self) {
        let record = v1::AuditRecord {
            unix_ms: self.operations.unix_millis(),
            principal_id: self.signed.root.row().principal_id.clone(),
            credential_id: self.call.credential_to_name(),
            asked: Some(v1::Asked {
                operation: OPERATION.to_owned(),
                details: format!("command={:?}", self.signed.command),
                address: self.call.facts.address.clone(),
                ..Default::default()
            }),
            ..Default::default()
        };
        // The audit log reports its own failure, and the calls of a change are refused then.
        let _ = tokio::time::timeout(AUDIT_TIMEOUT, self.operations.parts.audit.record(record)).await;
    }

    fn parameter(&self, name: &str) -> Outcome<&str> {
        let value = self.signed.request.parameter(name).filter(|value| !value.is_empty());
        value.ok_or_else(|| outcome::invalid(format!("the parameter {name} is missing")))
    }

    /// One call as the user `admin`.
    async fn change<R: Operation>(
        &self,
        build: impl FnOnce(Option<v1::Mutation>) -> R,
    ) -> Result<R::Response, DfsError> {
        self.operations.call(&self.call, build(Some(self.operations.new_mutation()))).await
    }

    /// The sealed JSON of the request. No error quotes it, because it has secrets.
    async fn open<T: DeserializeOwned>(&self) -> Outcome<T> {
        let (secret, body) = (self.signed.secret.clone(), self.body.clone());
        let opener = &self.operations.parts.users.minio_admin.opener;
        let opened = opener.run(move || sealed::open(&secret, &body)).await?;
        opened.and_then(|json| serde_json::from_slice(&json).ok()).ok_or_else(|| {
            let why = "the body is not the JSON of this command, sealed with the root key's secret";
            Failure::minio(400, "XMinioAdminConfigBadJSON", why)
        })
    }

    fn seal(&self, value: &Value) -> Outcome<Vec<u8>> {
        let json = Zeroizing::new(value.to_string());
        Ok(sealed::seal(&self.signed.secret, json.as_bytes(), &*self.operations.parts.entropy)?)
    }
}
