//! What the leader does with claims that a member has verified, and how an administrator links an identity.

use std::time::Duration;

use bytes::Bytes;
use chunk_format::oidc::TemporaryKey;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{CredentialId, DfsError, ErrorCode, PrincipalId, RealmId};
use metadata_core::kv::KvRead;
use metadata_core::{apply, query};
use prost::Message;
use tokio::time::{Instant, timeout_at};

use super::id_token::check_expiry;
use super::invalid;
use crate::handlers::users::principals::{name_of, named};
use crate::pipeline::session::Session;
use crate::pipeline::{Call, Method, Operations, Who};
use crate::raft::StateView;

fn decode<M: Message + Default>(bytes: Bytes) -> Result<M, DfsError> {
    M::decode(bytes)
        .map_err(|_| DfsError::new(ErrorCode::Internal, "the message of another member does not decode"))
}

/// The member that asks tries again at this error.
fn raced() -> DfsError {
    DfsError::new(ErrorCode::Unavailable, "the identity has just been changed: try again")
}

fn identity_in(kv: &dyn KvRead, claims: &v1::ApplyClaims) -> Result<Option<v1::CredentialRow>, DfsError> {
    query::identity(kv, &claims.issuer, &claims.subject)
}

impl Operations {
    /// Gives `SessionTokens` if the claims ask for a session, and otherwise `TemporaryCredentials`.
    pub(super) async fn federate<M: Message + Default>(
        &self,
        call: v1::FederationCall,
        limit: Option<Duration>,
    ) -> Result<M, DfsError> {
        let anonymous = Call::new(Who::Principal(PrincipalId::default(), CredentialId::default()), limit);
        decode(self.ask_leader(&anonymous, Method::Federate, call.encode_to_vec().into()).await?)
    }

    /// `view` is linearizable.
    pub(crate) async fn answer_federation(
        &self,
        view: StateView,
        payload: &Bytes,
        deadline: Instant,
    ) -> Result<Bytes, DfsError> {
        let call: v1::FederationCall = decode(payload.clone())?;
        let Some(mut claims) = call.claims else { return Ok(Bytes::new()) };
        // The clock in the state of the member that asks may lag.
        check_expiry(call.token_expires_unix_ms, self.unix_millis())?;
        let identity = self.apply_claims(&view, &mut claims, deadline).await?;
        let user = PrincipalId::from_slice(&identity.principal_id)?;
        let (operation, credential_id, response) = match &claims.session {
            Some(session) => {
                let id = CredentialId::from_slice(&session.credential_id)?;
                let tokens = self.session_tokens(&self.signing_key()?, user, id, 0, identity.position)?;
                ("FinishOidc", session.credential_id.clone(), tokens.encode_to_vec())
            }
            None => {
                let credentials = self.temporary_credentials(&identity, call.sts_lifetime_ms)?;
                ("AssumeRole", identity.credential_id, credentials.encode_to_vec())
            }
        };
        // Apply does not record what the cluster proposes in its own name.
        let v1::ApplyClaims { issuer, subject, groups, admin, .. } = claims;
        let details =
            format!("issuer={issuer:?} subject={subject:?} groups={:?} admin={admin}", groups.join(","));
        let record = v1::AuditRecord {
            unix_ms: self.parts.clock.unix_millis(),
            principal_id: identity.principal_id,
            credential_id,
            asked: Some(v1::Asked {
                operation: operation.to_owned(),
                details,
                address: call.address,
                ..Default::default()
            }),
            ..Default::default()
        };
        // A full audit disk locks no user out. The audit log reports its own failure.
        let _ = timeout_at(deadline, self.parts.audit.record(record)).await;
        Ok(response.into())
    }

    /// Gives the identity's row. Claims that would be refused, or change nothing, take no log entry.
    async fn apply_claims(
        &self,
        view: &StateView,
        claims: &mut v1::ApplyClaims,
        deadline: Instant,
    ) -> Result<v1::CredentialRow, DfsError> {
        if let Some(row) = self.unchanged_identity(view, claims)? {
            return Ok(row);
        }
        // The processes of a fleet start together with the same claims. One writes them, and the others find them written.
        let _writer;
        if claims.session.is_none() {
            _writer = timeout_at(deadline, self.parts.users.sts_writer.lock()).await.map_err(|_| {
                DfsError::new(ErrorCode::Overloaded, "too many STS calls bring new claims: retry later")
            })?;
            if let Some(row) = self.unchanged_identity(&self.parts.consensus.local_view()?, claims)? {
                return Ok(row);
            }
        }
        for name in &claims.groups {
            if !query::principal_by_name(view, name)?.is_some_and(|row| row.group) {
                tracing::warn!(group = name, "oidc_providers_file maps to a group that does not exist");
            }
        }
        let kind = Kind::ApplyClaims(claims.clone());
        // A repetition leaves at worst a session whose tokens nobody has.
        let done = self.propose_as_cluster(kind, deadline).await.map_err(|error| match error.code {
            ErrorCode::UnknownOutcome => DfsError::new(ErrorCode::Unavailable, error.message),
            _ => error,
        })?;
        let row = identity_in(&self.parts.consensus.local_view()?, claims)?.ok_or_else(raced)?;
        if row.principal_id == done.created_id { Ok(row) } else { Err(raced()) }
    }

    /// Completes the claims and applies them in a dry run. None: they change something.
    fn unchanged_identity(
        &self,
        view: &StateView,
        claims: &mut v1::ApplyClaims,
    ) -> Result<Option<v1::CredentialRow>, DfsError> {
        let known = identity_in(view, claims)?;
        self.add_ids_and_keys(claims, known.as_ref())?;
        if claims.new_user.as_ref().is_some_and(|user| user.name.contains('+')) {
            // Apply would only say that the name is unusable.
            apply::require_level(view, apply::RELEASE_0_10).map_err(|error| {
                DfsError::new(
                    ErrorCode::PermissionDenied,
                    format!("your name has a `+`, and {}", error.message),
                )
            })?;
        }
        let kind = Some(Kind::ApplyClaims(claims.clone()));
        let command = v1::Command { principal_id: vec![0; 16].into(), kind, ..Default::default() };
        apply::validate(&command)?;
        let planned = identity_in(&apply::dry_run(view, view.position(), command)?, claims)?;
        Ok(if known == planned { known } else { None })
    }

    fn add_ids_and_keys(
        &self,
        claims: &mut v1::ApplyClaims,
        known: Option<&v1::CredentialRow>,
    ) -> Result<(), DfsError> {
        let keyring = &self.parts.keyring;
        let new_id = || Bytes::copy_from_slice(&self.draw16());
        self.follow_master_key()?;
        claims.new_user.take_if(|_| known.is_some());
        if let Some(user) = &mut claims.new_user {
            let realm = RealmId::generate(&*self.parts.clock, &*self.parts.entropy);
            (user.principal_id, user.realm_id) = (new_id(), realm.to_vec().into());
            user.wrapped_realm_secret = keyring.wrap_realm_secret(&realm, &keyring.draw()).into();
        }
        let without_secret = known.filter(|row| row.wrapped_secret.is_empty());
        claims.identity_id = without_secret.map_or_else(new_id, |row| row.credential_id.clone());
        match &mut claims.session {
            Some(session) => session.credential_id = new_id(),
            None => {
                let id = CredentialId::from_slice(&claims.identity_id)?;
                claims.wrapped_secret = keyring.wrap_s3_secret(&id, &keyring.draw()).into();
            }
        }
        Ok(())
    }

    fn temporary_credentials(
        &self,
        row: &v1::CredentialRow,
        lifetime_ms: u64,
    ) -> Result<v1::TemporaryCredentials, DfsError> {
        let identity = row.identity.clone().filter(|_| !row.wrapped_secret.is_empty()).ok_or_else(raced)?;
        let view = self.parts.consensus.local_view()?;
        let key = TemporaryKey {
            identity: CredentialId::from_slice(&row.credential_id)?,
            position: row.position,
            expires_ms: query::clock(&view)?.cluster_ms + lifetime_ms,
            expires_unix_ms: self.unix_millis() + lifetime_ms,
            nonce: u128::from_be_bytes(self.draw16()) as u64,
        };
        let secret = self.parts.keyring.s3_secret(&key.identity, &row.wrapped_secret)?;
        Ok(v1::TemporaryCredentials {
            access_key: key.access_key(),
            secret_key: key.secret_key(&secret).to_string(),
            session_token: key.session_token(&secret),
            expires_unix_ms: key.expires_unix_ms,
            user: name_of(&view, &row.principal_id)?,
            issuer: identity.issuer,
            subject: identity.subject,
        })
    }
}

impl Session {
    pub(crate) async fn link_identity(
        &self,
        request: v1::LinkIdentityRequest,
    ) -> Result<v1::PrincipalInfo, DfsError> {
        let issuer = match (request.clear, request.subject.is_empty()) {
            (true, true) => "",
            (false, false) => self.parts().users.providers.named(&request.provider)?.settings.issuer_id(),
            _ => return Err(invalid("give either the subject to link, or clear")),
        };
        let (user, _) = self.look_to_write(|view| named(view, &request.user)).await?;
        let kind = Kind::LinkIdentity(v1::LinkIdentity {
            principal_id: user.principal_id,
            identity_id: self.operations.draw16().to_vec().into(),
            issuer: issuer.to_owned(),
            subject: request.subject,
        });
        let done = self.propose(&request.mutation, kind).await?;
        self.principal_info(&self.local()?, &request.user, done.position)
    }
}
