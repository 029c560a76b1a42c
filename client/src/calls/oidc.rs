//! Single sign-on with OpenID Connect. The metadata service talks to the provider; this client never does.

use std::time::Duration;

use dfs_proto::{Question, v1};
use dfs_types::{DfsError, ErrorCode};
use tokio::time::{Instant, sleep};

use crate::credential::ask;
use crate::session::Session;
use crate::{Client, Result};

/// One try has to outlast the server's calls to the provider, because a second try cannot redeem the code again.
const LOGIN_DEADLINE: Duration = Duration::from_secs(60);
const SLOW_DOWN: Duration = Duration::from_secs(5);

impl Client {
    /// Begins a login. Send the user to the response's `url`, and go on with [`finish_oidc`](Self::finish_oidc), or with
    /// [`wait_for_device_login`](Self::wait_for_device_login) in the device flow.
    ///
    /// A web server keeps `sealed_login` in an `HttpOnly` `__Host-` cookie with `SameSite=Lax`, which binds the login to the
    /// browser that began it.
    ///
    /// # Errors
    /// `failed_precondition` if the cluster does not offer this flow, or the provider is down.
    pub async fn begin_oidc(&self, request: v1::BeginOidcRequest) -> Result<v1::BeginOidcResponse> {
        self.ask_anonymously(self.operation().max(LOGIN_DEADLINE), request).await
    }

    /// Finishes the code flow. `callback_url` is the whole URL to which the provider sent the browser. Gives a session as
    /// [`log_in`](Self::log_in) does, and the `return_to` with which the login began.
    ///
    /// # Errors
    /// `unauthenticated` if the login proves nobody, `permission_denied` if the cluster does not let that person in.
    pub async fn finish_oidc(
        &self,
        sealed_login: &str,
        callback_url: &str,
        label: &str,
    ) -> Result<(Session, String)> {
        let response = self.redeem(sealed_login, callback_url, label).await?;
        let tokens = response.tokens.ok_or_else(|| {
            DfsError::new(
                ErrorCode::InvalidArgument,
                "this login uses the device flow: call wait_for_device_login",
            )
        })?;
        Ok((Session::of(self.config().cluster_id, tokens), response.return_to))
    }

    /// Polls at the provider's pace until the user has approved the device, also through an outage of the provider.
    ///
    /// # Errors
    /// As [`finish_oidc`](Self::finish_oidc); `unauthenticated` also if the user declines, or the code expires.
    pub async fn wait_for_device_login(&self, begun: &v1::BeginOidcResponse, label: &str) -> Result<Session> {
        let (started, mut interval) = (Instant::now(), Duration::from_millis(begun.interval_ms));
        let mut provider_error = String::new();
        let mut failure =
            DfsError::new(ErrorCode::Unauthenticated, "the code was not approved in time: log in again");
        while started.elapsed() < Duration::from_millis(begun.expires_in_ms) {
            sleep(interval).await;
            match self.redeem(&begun.sealed_login, "", label).await {
                Ok(v1::FinishOidcResponse { tokens: Some(tokens), .. }) => {
                    return Ok(Session::of(self.config().cluster_id, tokens));
                }
                Ok(pending) => {
                    if pending.slow_down {
                        interval += SLOW_DOWN;
                    }
                    provider_error = pending.provider_error;
                }
                Err(error) if error.code == ErrorCode::Overloaded => interval += SLOW_DOWN,
                Err(error) => {
                    failure = error;
                    break;
                }
            }
        }
        if !provider_error.is_empty() {
            failure.message =
                format!("{} (the identity provider was failing: {provider_error})", failure.message);
        }
        Err(failure)
    }

    /// Lets a user log in with this `sub` of a provider; an empty `provider` means the only one. The user's password and
    /// sessions end. For administrators.
    pub async fn link_identity(
        &self,
        user: &str,
        provider: &str,
        subject: &str,
    ) -> Result<v1::PrincipalInfo> {
        let build = |mutation| v1::LinkIdentityRequest {
            mutation: Some(mutation),
            user: user.to_owned(),
            provider: provider.to_owned(),
            subject: subject.to_owned(),
            clear: false,
        };
        self.change(build).await
    }

    /// Makes a federated user a local one, without the groups and the role that came from claims. For administrators.
    pub async fn unlink_identity(&self, user: &str) -> Result<v1::PrincipalInfo> {
        let build = |mutation| v1::LinkIdentityRequest {
            mutation: Some(mutation),
            user: user.to_owned(),
            clear: true,
            ..Default::default()
        };
        self.change(build).await
    }

    /// Exchanges a provider's token for temporary S3 credentials. Only for gateways.
    pub async fn assume_role(&self, request: v1::AssumeRoleRequest) -> Result<v1::TemporaryCredentials> {
        self.ask_anonymously(self.operation(), request).await
    }

    async fn redeem(
        &self,
        sealed_login: &str,
        callback_url: &str,
        label: &str,
    ) -> Result<v1::FinishOidcResponse> {
        let request = v1::FinishOidcRequest {
            sealed_login: sealed_login.to_owned(),
            callback_url: callback_url.to_owned(),
            label: label.to_owned(),
        };
        self.ask_anonymously(self.operation().max(LOGIN_DEADLINE), request).await
    }

    async fn ask_anonymously<Q: Question>(&self, limit: Duration, request: Q) -> Result<Q::Answer> {
        ask(&self.inner.dials, &self.inner.rpc.servers, &self.inner.awake.deadline(limit), request).await
    }
}
