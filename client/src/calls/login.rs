//! Logins, and what belongs to them.

use dfs_proto::v1;

use crate::credential::ask;
use crate::session::Session;
use crate::{Client, Result};

impl Client {
    /// Begins a session. This client goes on with the credential that it has: store the session, and make a client with
    /// its file ([`Config::session_file`](crate::Config::session_file)). `label` is for people, such as the name of this
    /// machine.
    ///
    /// # Errors
    /// `unauthenticated` for a wrong name or password, `overloaded` after many failures.
    pub async fn log_in(&self, user: &str, password: &str, label: &str) -> Result<Session> {
        self.accept_invitation(user, "", password, label).await
    }

    /// Sets the user's password with the `token` of an [invitation](Self::invite_user), and [logs in](Self::log_in).
    ///
    /// # Errors
    /// `unauthenticated` if the invitation has ended. `invalid_argument` for a weak password, which leaves it good.
    pub async fn accept_invitation(
        &self,
        user: &str,
        token: &str,
        password: &str,
        label: &str,
    ) -> Result<Session> {
        let request = v1::LoginRequest {
            user: user.to_owned(),
            password: password.to_owned(),
            label: label.to_owned(),
            invitation: token.to_owned(),
        };
        let deadline = self.inner.awake.deadline(self.operation());
        let tokens = ask(&self.inner.dials, &self.inner.rpc.servers, &deadline, request);
        Ok(Session::of(self.config().cluster_id, tokens.await?))
    }

    /// Ends the session of this client on all servers, or all sessions of its user.
    pub async fn log_out(&self, everywhere: bool) -> Result<v1::CommitPosition> {
        let build = |mutation| v1::LogoutRequest { mutation: Some(mutation), everywhere };
        self.change(build).await
    }

    /// Sets the password of a user; an empty name means the caller. The user's other sessions end. `current` is the
    /// present password. It is needed if this client uses a session of the same user, or an API key of that user that
    /// ends.
    pub async fn set_password(
        &self,
        user: &str,
        password: &str,
        current: &str,
    ) -> Result<v1::CommitPosition> {
        let build = |mutation| v1::SetPasswordRequest {
            mutation: Some(mutation),
            user: user.to_owned(),
            password: password.to_owned(),
            current: current.to_owned(),
        };
        self.change(build).await
    }

    /// The value of the header `authorization`, for programs that also speak REST. Ask again for each connection, because
    /// the token of a session is good for minutes.
    pub async fn authorization(&self) -> Result<String> {
        let deadline = self.inner.awake.deadline(self.operation());
        let value = self.inner.rpc.authorization(&self.inner.dials, &deadline).await?;
        Ok(value.to_str().unwrap_or_default().to_owned())
    }
}
