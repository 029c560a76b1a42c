//! The two calls that need no credential: a login, and the renewal of a session.
//!
//! The stored hash is fetched from the leader. This member's state may be a moment old, and would then refuse a new password
//! and accept a replaced one.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use axum::extract::ConnectInfo;
use bytes::Bytes;
use chunk_format::login::{RefreshToken, password_pepper};
use dfs_proto::v1;
use dfs_types::limits::{MAX_PASSWORD_BYTES, MAX_PRINCIPAL_NAME_BYTES};
use dfs_types::s3_pair::MAX_ACCESS_KEY_BYTES;
use dfs_types::{CredentialId, DfsError, ErrorCode, PrincipalId, RealmId, Secret};
use metadata_core::kv::KvRead;
use metadata_core::query;
use prost::Message as _;
use zeroize::Zeroizing;

use super::attempts::Subject;
use crate::audit::origin;
use crate::handlers::users::root_key::user_of_login;
use crate::pipeline::methods::Method;
use crate::pipeline::session::cluster_row;
use crate::pipeline::{Call, Operations, Who};

impl Operations {
    /// Begins a session for the user with this name and password. With an invitation, the password is a new one.
    ///
    /// # Errors
    /// `unauthenticated` with one text for all that is wrong. `overloaded` if this address has to wait.
    pub async fn login(
        &self,
        mut request: v1::LoginRequest,
        from: IpAddr,
        limit: Option<Duration>,
    ) -> Result<v1::SessionTokens, DfsError> {
        let password = Zeroizing::new(std::mem::take(&mut request.password));
        origin::logs_in(&request.user);
        let subjects = Subject::login(from, &request.user);
        self.parts.users.attempts.begin(&subjects, self.now())?;
        let answer = self.try_login(request, password, limit).await;
        match &answer {
            Ok(_) => self.parts.users.attempts.succeeded(&subjects),
            Err(error) if error.code == ErrorCode::Unauthenticated => {}
            Err(_) => self.parts.users.attempts.undecided(&subjects),
        }
        answer
    }

    async fn try_login(
        &self,
        mut request: v1::LoginRequest,
        password: Zeroizing<String>,
        limit: Option<Duration>,
    ) -> Result<v1::SessionTokens, DfsError> {
        let invitation = Zeroizing::new(std::mem::take(&mut request.invitation));
        let refusal = match invitation.is_empty() {
            true => "the name or the password is wrong",
            false => {
                "this invitation was used, has expired or was revoked: ask an administrator for a new one"
            }
        };
        let wrong = || DfsError::new(ErrorCode::Unauthenticated, refusal);
        if !invitation.is_empty() && request.user.len() <= MAX_PRINCIPAL_NAME_BYTES {
            Box::pin(self.accept_invitation(&invitation, &request.user, &password, limit)).await?;
        }
        // The root key's access key can be longer than a user's name.
        if request.user.len() > MAX_ACCESS_KEY_BYTES || password.len() > MAX_PASSWORD_BYTES {
            return Err(wrong());
        }
        // Nobody is known yet. No principal has the id zero, so this call is good for nothing but the question.
        let call = Call::new(Who::Principal(PrincipalId::default(), CredentialId::default()), limit);
        let found = self.ask_leader(&call, Method::FindPassword, request.user.into()).await?;
        let row = v1::CredentialRow::decode(found)
            .map_err(|_| DfsError::new(ErrorCode::Internal, "the leader's answer does not decode"))?;
        let pepper = self.pepper(&self.parts.consensus.local_view()?)?;
        if !self.parts.users.passwords.is_right(password, pepper, row.password).await? {
            return Err(wrong());
        }
        let owner = PrincipalId::from_slice(&row.principal_id)?;
        let call = Call { who: Who::Principal(owner, CredentialId::from_slice(&row.credential_id)?), ..call };
        let begun = self.call(&call, v1::BeginSessionRequest { label: request.label }).await;
        // The password was changed after it was looked up.
        begun.map_err(|error| if error.code == ErrorCode::Unauthenticated { wrong() } else { error })
    }

    /// Gives a session new tokens.
    ///
    /// # Errors
    /// `unauthenticated` if the token is not one of this cluster's, or the session has ended.
    pub async fn refresh(
        &self,
        request: v1::RefreshRequest,
        limit: Option<Duration>,
    ) -> Result<v1::SessionTokens, DfsError> {
        let text = Zeroizing::new(request.refresh_token);
        let token = self.refresh_token(&self.parts.consensus.local_view()?, &text)?;
        let token = token
            .ok_or_else(|| DfsError::new(ErrorCode::Unauthenticated, "the refresh token is not valid"))?;
        let call = Call::new(Who::Principal(token.principal, token.session), limit);
        self.call(&call, v1::RenewSessionRequest { generation: token.generation }).await
    }

    fn refresh_token(&self, kv: &dyn KvRead, text: &str) -> Result<Option<RefreshToken>, DfsError> {
        for (id, row) in query::signing_keys(kv)? {
            let secret = self.parts.keyring.signing_secret(&id, &row.wrapped_secret)?;
            if let Some(token) = RefreshToken::verify(text, &secret, &self.parts.cluster) {
                return Ok(Some(token));
            }
        }
        Ok(None)
    }

    /// What goes into every password hash beside the password.
    pub(crate) fn pepper(&self, kv: &dyn KvRead) -> Result<Secret<32>, DfsError> {
        let row = cluster_row(kv)?;
        let realm = RealmId::from_slice(&row.shared_realm_id)?;
        Ok(password_pepper(&self.parts.keyring.realm_secret(&realm, &row.wrapped_shared_realm_secret)?))
    }
}

/// The address at the other end of the connection, as it counts for failed logins.
pub fn address(extensions: &http::Extensions) -> Result<IpAddr, DfsError> {
    let peer = extensions.get::<ConnectInfo<SocketAddr>>();
    let unknown = || DfsError::new(ErrorCode::Internal, "this request came without an address");
    peer.map(|ConnectInfo(address)| address.ip()).ok_or_else(unknown)
}

/// What the leader answers to a member that checks a login: the password of the user with this name, or nothing.
pub fn find_password(kv: &dyn KvRead, name: &[u8]) -> Result<Bytes, DfsError> {
    let Ok(name) = std::str::from_utf8(name) else { return Ok(Bytes::new()) };
    let name = user_of_login(kv, name)?;
    Ok(query::password_of(kv, name)?.map_or_else(Bytes::new, |row| row.encode_to_vec().into()))
}
