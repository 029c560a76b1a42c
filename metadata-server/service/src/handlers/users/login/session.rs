//! What the leader does for logins: it begins, renews and ends sessions, and sets passwords.
//!
//! The previous refresh token works without a time limit, or a user whose response was lost while there was no leader would be
//! logged out. The price: a copied session is noticed only after one side has renewed it twice.

use bytes::Bytes;
use chunk_format::login::RefreshToken;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{ACCESS_TOKEN_MS, SESSION_MS};
use dfs_types::{CredentialId, DfsError, ErrorCode, PrincipalId};
use metadata_core::query;
use zeroize::Zeroizing;

use super::attempts::Subject;
use super::passwords::check_new;
use super::signing_keys::{self, SigningKey};
use super::tokens::{self, Shown};
use crate::handlers::users::principals::name_of;
use crate::pipeline::Operations;
use crate::pipeline::session::Session;
use crate::raft::StateView;

impl Session {
    pub(crate) async fn begin_session(
        &self,
        request: v1::BeginSessionRequest,
    ) -> Result<v1::SessionTokens, DfsError> {
        // Without a key to sign with, nothing is begun.
        let key = self.operations.signing_key()?;
        let session = CredentialId(self.operations.draw16());
        let kind = Kind::BeginSession(v1::BeginSession {
            credential_id: session.to_vec().into(),
            label: request.label,
        });
        let done = self.propose(&Some(self.operations.new_mutation()), kind).await?;
        self.operations.session_tokens(&key, self.principal_id()?, session, 0, done.position)
    }

    pub(crate) async fn renew_session(
        &self,
        request: v1::RenewSessionRequest,
    ) -> Result<v1::SessionTokens, DfsError> {
        let key = self.operations.signing_key()?;
        let session = self.viewer()?.credential();
        let kind = Kind::RenewSession(v1::RenewSession { generation: request.generation });
        let done = self.propose(&Some(self.operations.new_mutation()), kind).await?;
        match u32::try_from(done.count) {
            Ok(generation) if generation > 0 => {
                self.operations.session_tokens(&key, self.principal_id()?, session, generation, done.position)
            }
            _ => {
                tracing::warn!(user = self.principal()?.name, %session, "an old refresh token was shown: the session ends");
                Err(DfsError::new(
                    ErrorCode::Unauthenticated,
                    "this refresh token was used before, so somebody may have copied it: the session has ended, log in again",
                ))
            }
        }
    }

    pub async fn logout(&self, request: v1::LogoutRequest) -> Result<v1::CommitPosition, DfsError> {
        let kind = Kind::EndSessions(v1::EndSessions { all: request.everywhere });
        let done = self.propose(&request.mutation, kind).await?;
        Ok(v1::CommitPosition { position: done.position })
    }

    pub async fn set_password(
        &self,
        mut request: v1::SetPasswordRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let password = Zeroizing::new(std::mem::take(&mut request.password));
        let current = Zeroizing::new(std::mem::take(&mut request.current));
        let is_invited = self.viewer()?.credential_kind() == v1::CredentialKind::Invitation;
        if is_invited && request.user != self.principal()?.name {
            return Err(DfsError::new(ErrorCode::Unauthenticated, "the invitation is for another user"));
        }
        if let Some(position) = self.answered(&request.mutation)? {
            self.must_be_same_password(&request.mutation, password).await?;
            return Ok(v1::CommitPosition { position });
        }
        let (user, view) = self.look_to_write(|view| self.credentials_owner(view, &request.user)).await?;
        check_new(&password, &user.name)?;
        let pepper = self.operations.pepper(&view)?;
        let owner = PrincipalId::from_slice(&user.principal_id)?;
        let password_id = self.shown_password(&current, owner, &view).await?;
        let hash =
            self.parts().users.passwords.hash(password.clone(), pepper, self.operations.draw16()).await?;
        let kind = Kind::SetPassword(v1::SetPassword {
            credential_id: self.id_of_mutation(&request.mutation, "password")?.to_vec().into(),
            principal_id: user.principal_id,
            hash: Some(hash),
            password_id,
        });
        let done = self.propose(&request.mutation, kind).await?;
        if done.replayed {
            self.must_be_same_password(&request.mutation, password).await?;
        }
        Ok(v1::CommitPosition { position: done.position })
    }

    /// Refuses a repeated request with another password than its first try has set. The fingerprint of a request is a fast
    /// hash, so it leaves the password out. If that was replaced since, there is nothing to compare.
    async fn must_be_same_password(
        &self,
        mutation: &Option<v1::Mutation>,
        password: Zeroizing<String>,
    ) -> Result<(), DfsError> {
        let view = self.local()?;
        let id = CredentialId(self.id_of_mutation(mutation, "password")?);
        let Some(first) = query::credential(&view, id)? else { return Ok(()) };
        match self.is_password(password, first.password, &view).await? {
            true => Ok(()),
            false => Err(query::request_id_reused()),
        }
    }

    /// The id of the caller's password, if `current` is it. Empty if none was shown, or if another user is concerned.
    /// The command says whether it is needed: somebody who finds an open session must not be able to take over the
    /// account.
    pub(crate) async fn shown_password(
        &self,
        current: &Zeroizing<String>,
        concerned: PrincipalId,
        view: &StateView,
    ) -> Result<Bytes, DfsError> {
        if current.is_empty() || concerned != self.principal_id()? {
            return Ok(Bytes::new());
        }
        let present = query::password_of(view, &self.principal()?.name)?.unwrap_or_default();
        match self.is_password(current.clone(), present.password, view).await? {
            true => Ok(present.credential_id),
            false => Err(DfsError::new(ErrorCode::PermissionDenied, "the present password is wrong")),
        }
    }

    /// Compares a password with a hash. A caller who guesses has to wait longer each time.
    async fn is_password(
        &self,
        password: Zeroizing<String>,
        hash: Option<v1::PasswordHash>,
        view: &StateView,
    ) -> Result<bool, DfsError> {
        let pepper = self.operations.pepper(view)?;
        let subjects = Subject::known(self.principal_id()?);
        let attempts = &self.parts().users.attempts;
        attempts.begin(&subjects, self.operations.now())?;
        let is_right = self.parts().users.passwords.is_right(password, pepper, hash).await;
        match is_right {
            Ok(true) => attempts.succeeded(&subjects),
            Ok(false) => {}
            Err(_) => attempts.undecided(&subjects),
        }
        is_right
    }
}

impl Operations {
    pub(crate) fn signing_key(&self) -> Result<SigningKey, DfsError> {
        let found = query::signing_key_in_use(&self.parts.consensus.local_view()?)?;
        let (id, row) = found.ok_or_else(|| {
            DfsError::new(
                ErrorCode::Unavailable,
                "the cluster is making its key for sessions: try again in a moment",
            )
        })?;
        signing_keys::open(&self.parts.keyring, id, &row)
    }

    pub(crate) fn session_tokens(
        &self,
        key: &SigningKey,
        principal: PrincipalId,
        session: CredentialId,
        generation: u32,
        position: u64,
    ) -> Result<v1::SessionTokens, DfsError> {
        let view = self.parts.consensus.local_view()?;
        let clock = query::clock(&view)?;
        if clock.unix_ms == 0 {
            return Err(DfsError::new(ErrorCode::Unavailable, "the members have not agreed on the time yet"));
        }
        let fixed = query::credential(&view, session)?.filter(|row| row.oidc_session.is_some());
        let cluster = self.parts.cluster;
        let refresh = RefreshToken { principal, session, generation };
        Ok(v1::SessionTokens {
            access_token: tokens::sign(key, cluster, Shown { principal, session }, &clock)?,
            access_token_ms: ACCESS_TOKEN_MS,
            refresh_token: refresh.to_text(&key.secret, &cluster).to_string(),
            session_expires_unix_ms: fixed.map_or(clock.unix_ms + SESSION_MS, |row| row.expires_unix_ms),
            user: name_of(&view, principal.as_bytes())?,
            position,
        })
    }
}
