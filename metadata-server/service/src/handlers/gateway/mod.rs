//! The service for gateways. A gateway shows what its caller has signed, and gets a ticket for just that. A request that
//! nobody has signed gets one too, with which it may do what everybody may do.
//!
//! - [`decide`]: the decision. It needs nothing but the state and what was shown. [`s3_protocol`] says whether a
//!   signature is good, and what a request may do.
//! - `links`: the same for somebody who has opened a share link. `unlock_tokens`: what a browser keeps of its password.
//! - `read_tickets`: the same for a download that outlasts an access token.
//! - `assume_role`: credentials from STS for an S3 key. `session_document`: their policy. `temporary`: what credentials from
//!   STS need beside a signature.
//! - `minio_admin`: the commands of `mc admin` that set-up scripts use.
//! - `published`: published files, which everybody can read.
//! - [`tickets`]: what a gateway shows afterwards, with each call that it makes for its caller.
//! - `facts`: what policies look at in a request.
//! - `along`: what was signed comes along with the first call for it.

pub(crate) mod along;
mod assume_role;
pub mod decide;
mod facts;
mod links;
pub(crate) mod minio_admin;
mod published;
mod read_tickets;
pub(crate) mod session_document;
mod temporary;
pub mod tickets;
mod unlock_tokens;

use std::time::Duration;

use bytes::Bytes;
use chunk_format::oidc::TemporaryKey;
use dfs_proto::status::to_status;
use dfs_proto::v1;
use dfs_proto::v1::AdmitRefusal;
use dfs_proto::v1::admit_request::Shown;
use dfs_proto::v1::gateway_server::Gateway;
use dfs_proto::v1::published_question::Asked;
use dfs_types::limits::MAX_CHECKED_PIECES;
use dfs_types::{CredentialId, DfsError, ErrorCode, Position, PrincipalId};
use metadata_core::kv::KvRead;
use metadata_core::query;
use prost::Message as _;
use s3_protocol::sigv4;
use tonic::{Request, Response, Status};

use self::decide::{Issued, NoTicket, secret_of};
use super::users::s3_keys::credential_id;
use crate::audit::refusals::{Refusal, address_of};
use crate::pipeline::grpc_guard::time_limit;
use crate::pipeline::methods::Method;
use crate::pipeline::{Call, Operations, Who};

/// The `Gateway` service: callers show the certificate of a gateway, which `admission.rs` has checked.
#[derive(Clone)]
pub struct GatewayService(pub Operations);

#[tonic::async_trait]
impl Gateway for GatewayService {
    async fn admit(&self, request: Request<v1::AdmitRequest>) -> Result<Response<v1::AdmitResponse>, Status> {
        let limit = time_limit(request.metadata().as_ref());
        let is_heartbeat = request.get_ref().shown.is_none();
        if is_heartbeat {
            self.0.note_gateway(request.extensions(), request.get_ref().heartbeat.as_ref());
        }
        let answer = self.0.admit(request.into_inner(), limit).await;
        if is_heartbeat {
            metrics::counter!("fs_heartbeats_of_gateways_total").increment(1);
        }
        answer.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn check_pieces(
        &self,
        request: Request<v1::CheckPiecesRequest>,
    ) -> Result<Response<v1::CheckPiecesResponse>, Status> {
        let limit = time_limit(request.metadata().as_ref());
        let answer = self.0.check_pieces(request.into_inner(), limit).await;
        answer.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn assume_role(
        &self,
        request: Request<v1::AssumeRoleRequest>,
    ) -> Result<Response<v1::TemporaryCredentials>, Status> {
        let limit = time_limit(request.metadata().as_ref());
        let answer = self.0.assume_role(request.into_inner(), limit).await;
        answer.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn minio_admin(
        &self,
        request: Request<v1::MinioAdminRequest>,
    ) -> Result<Response<v1::MinioAdminResponse>, Status> {
        let limit = time_limit(request.metadata().as_ref());
        let answer = self.0.minio_admin(request.into_inner(), limit).await;
        answer.map(Response::new).map_err(|error| to_status(&self.0.hand_over(error)))
    }

    async fn find_cors(
        &self,
        request: Request<v1::FindCorsRequest>,
    ) -> Result<Response<v1::CorsRules>, Status> {
        let answer = self.0.find_cors(&request.into_inner().bucket);
        answer.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn find_website(
        &self,
        request: Request<v1::FindWebsiteRequest>,
    ) -> Result<Response<v1::BucketWebsite>, Status> {
        let answer = self.0.find_website(&request.into_inner().bucket);
        answer.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn await_change(
        &self,
        request: Request<v1::AwaitChangeRequest>,
    ) -> Result<Response<v1::AwaitChangeResponse>, Status> {
        let answer = self.0.await_change(None, request.into_inner()).await;
        answer.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn open_link(
        &self,
        request: Request<v1::OpenLinkRequest>,
    ) -> Result<Response<v1::OpenLinkResponse>, Status> {
        let answer = self.0.open_link(request.into_inner());
        answer.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn issue_read_ticket(
        &self,
        request: Request<v1::IssueReadTicketRequest>,
    ) -> Result<Response<v1::IssueReadTicketResponse>, Status> {
        let limit = time_limit(request.metadata().as_ref());
        let answer = self.0.issue_read_ticket(request.into_inner(), limit).await;
        answer.map(Response::new).map_err(|error| to_status(&self.0.hand_over(error)))
    }

    async fn find_published(
        &self,
        request: Request<v1::FindPublishedRequest>,
    ) -> Result<Response<v1::FoundPublished>, Status> {
        self.0.ask_published(request, Asked::Find).await
    }

    async fn read_published(
        &self,
        request: Request<v1::ReadPublishedRequest>,
    ) -> Result<Response<v1::PublishedData>, Status> {
        self.0.ask_published(request, Asked::Read).await
    }

    async fn list_published(
        &self,
        request: Request<v1::ListPublishedRequest>,
    ) -> Result<Response<v1::ListPublishedResponse>, Status> {
        self.0.ask_published(request, Asked::List).await
    }

    async fn next_to_publish(
        &self,
        request: Request<v1::NextToPublishRequest>,
    ) -> Result<Response<v1::ToPublish>, Status> {
        self.0.ask_published(request, Asked::Next).await
    }

    async fn read_batch(
        &self,
        request: Request<v1::ReadBatchRequest>,
    ) -> Result<Response<v1::ReadBatchResponse>, Status> {
        let limit = time_limit(request.metadata().as_ref());
        let answer = self.0.read_batch(request.into_inner(), limit).await;
        answer.map(Response::new).map_err(|error| to_status(&error))
    }
}

impl Operations {
    /// Checks what somebody has signed. Any member does so with what it has in its state, and asks the leader only for a
    /// key that it does not know.
    pub async fn admit(
        &self,
        request: v1::AdmitRequest,
        limit: Option<Duration>,
    ) -> Result<v1::AdmitResponse, DfsError> {
        Ok(self.admit_with_claims(request, limit).await?.0)
    }

    /// The same, with the claims of the ticket if there is one.
    async fn admit_with_claims(
        &self,
        request: v1::AdmitRequest,
        limit: Option<Duration>,
    ) -> Result<(v1::AdmitResponse, Option<v1::TicketClaims>), DfsError> {
        let access_key = decide::access_key(&request);
        let (refusal, why) = match self.ticket(access_key, &request, limit).await {
            Ok(Issued { answer, .. }) if answer.ticket.is_empty() => return Ok((answer, None)),
            Ok(Issued { answer, claims }) => return Ok((answer, Some(claims))),
            Err(NoTicket::Failed(error)) => return Err(self.hand_over(error)),
            Err(NoTicket::Refused(refusal)) => (refusal, String::new()),
            Err(NoTicket::Explained(refusal, why)) => (refusal, why),
        };
        // What cannot be read is no attempt to be somebody, and neither is a request without a signature. Gateways also ask
        // with nothing, to see whether we are here.
        if ![AdmitRefusal::Malformed, AdmitRefusal::BadPolicy, AdmitRefusal::Unsigned].contains(&refusal) {
            let address = address_of(&request.client_address);
            self.parts.audit.refused(Refusal::new(address, "Admit", access_key));
        }
        Ok((v1::AdmitResponse { refusal: refusal.into(), why, ..Default::default() }, None))
    }

    async fn ticket(
        &self,
        access_key: &str,
        request: &v1::AdmitRequest,
        limit: Option<Duration>,
    ) -> Result<Issued, NoTicket> {
        let parts = &self.parts;
        match &request.shown {
            None => return Err(AdmitRefusal::Malformed.into()),
            Some(Shown::Unsigned(shown)) => {
                let view = parts.consensus.local_view()?;
                return decide::decide_unsigned(&view, &parts.keyring, parts.cluster, shown, request);
            }
            Some(Shown::V4(_) | Shown::V2(_) | Shown::Form(_)) => {}
        }
        let key = self.s3_key(access_key, limit).await?.ok_or(AdmitRefusal::UnknownKey)?;
        if let Some(form) = &request.assume_role_form {
            return Box::pin(self.assume_role_of_key(&key, request, form)).await;
        }
        decide::decide(&parts.consensus.local_view()?, &parts.keyring, parts.cluster, &key, request)
    }

    /// Whether each piece was signed by the key, in this order.
    pub async fn check_pieces(
        &self,
        request: v1::CheckPiecesRequest,
        limit: Option<Duration>,
    ) -> Result<v1::CheckPiecesResponse, DfsError> {
        if request.pieces.len() > MAX_CHECKED_PIECES {
            let message = format!("at most {MAX_CHECKED_PIECES} pieces can be checked at once");
            return Err(DfsError::new(ErrorCode::LimitExceeded, message));
        }
        let good = match self.s3_key(&request.access_key, limit).await? {
            Some(key) => {
                sigv4::are_signed(&request, &secret_of(&self.parts.keyring, &key, &request.access_key)?)
            }
            None => false,
        };
        if !good {
            self.parts.audit.refused(Refusal::new(None, "CheckPieces", &request.access_key));
        }
        Ok(v1::CheckPiecesResponse { good })
    }

    /// The S3 key with this public half, or the identity or S3 key behind a temporary one. It may have expired.
    async fn s3_key(
        &self,
        access_key: &str,
        limit: Option<Duration>,
    ) -> Result<Option<v1::CredentialRow>, DfsError> {
        let temporary = TemporaryKey::parse(access_key);
        let Some(id) = temporary.map(|key| key.identity).or_else(|| credential_id(access_key)) else {
            return Ok(None);
        };
        let row = self.signing_credential(id, temporary.map_or(0, |key| key.position), limit).await?;
        Ok(row.filter(|row| row.identity.is_none() || temporary.is_some()))
    }

    /// Asks the leader unless this member has the row as of `position`.
    async fn signing_credential(
        &self,
        id: CredentialId,
        position: u64,
        limit: Option<Duration>,
    ) -> Result<Option<v1::CredentialRow>, DfsError> {
        if let Some(row) = signing_row(&self.parts.consensus.local_view()?, id)?
            && row.position >= position
        {
            return Ok(Some(row));
        }
        let question = Call::new(Who::Principal(PrincipalId::default(), id), limit);
        let row = {
            // It may be newer than this state. Anybody can invent keys, so few such questions run at once.
            let _place = self.parts.pipeline.key_questions.try_acquire().map_err(|_| {
                DfsError::new(
                    ErrorCode::Overloaded,
                    "this server is checking too many unknown keys: retry later",
                )
            })?;
            // Boxed, because it is rare and would be most of the future of every signed request.
            Box::pin(self.ask_leader(&question, Method::FindS3Key, id.to_vec().into())).await?
        };
        if row.is_empty() {
            return Ok(None);
        }
        let row = v1::CredentialRow::decode(row)
            .map_err(|_| DfsError::new(ErrorCode::Internal, "the row of an S3 key does not decode"))?;
        // Its user may be as new, and is looked up here.
        self.parts.consensus.applied(Position(row.position), question.deadline).await?;
        Ok(Some(row))
    }
}

/// The credential with this id, if requests can be signed with it.
fn signing_row(kv: &dyn KvRead, id: CredentialId) -> Result<Option<v1::CredentialRow>, DfsError> {
    Ok(query::credential(kv, id)?.filter(|row| {
        matches!(row.kind(), v1::CredentialKind::S3Key | v1::CredentialKind::Identity)
            && !row.wrapped_secret.is_empty()
    }))
}

/// What the leader answers to a member that does not know an S3 key: its row, or nothing.
pub(crate) fn find_key(kv: &dyn KvRead, id: &[u8]) -> Result<Bytes, DfsError> {
    let row = signing_row(kv, CredentialId::from_slice(id)?)?;
    Ok(row.map_or_else(Bytes::new, |row| row.encode_to_vec().into()))
}
