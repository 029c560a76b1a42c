//! FinishOidc: redeems the code of a login at the provider that the sealed login names, and has the leader begin a session.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::{DfsError, percent};
use serde_json::Value;
use server_kit::credentials::equal;

use super::begin::{outage, redirect_uri, require_device_flow};
use super::id_token::{MAX_TOKEN_BYTES, UnverifiedToken, VerifiedToken, rejected, strings};
use super::oauth_client::OAuthRequest;
use super::oauth_error::OAuthError;
use super::provider::{Discovery, Provider};
use super::{claims, unauthenticated};
use crate::audit::origin;
use crate::audit::refusals::address_bytes;
use crate::handlers::users::login::attempts::Subject;
use crate::pipeline::Operations;

const DEVICE_GRANT: &str = "urn:ietf:params:oauth:grant-type:device_code";

impl Operations {
    /// # Errors
    /// `unauthenticated` if the login proves nobody, `permission_denied` if that person gets no session, and those of
    /// [`Self::begin_oidc`].
    pub async fn finish_oidc(
        &self,
        request: v1::FinishOidcRequest,
        from: IpAddr,
        limit: Option<Duration>,
    ) -> Result<v1::FinishOidcResponse, DfsError> {
        self.parts.users.attempts.spend(Subject::oidc(from), self.now())?;
        let login = self.open_login(&request.sealed_login)?;
        origin::logs_in(&format!("oidc:{}", login.provider));
        let provider = self.parts.users.providers.named(&login.provider)?;
        let settings = &provider.settings;
        if settings.issuer_id() != login.issuer {
            return Err(unauthenticated("the provider's settings changed during this login: log in again"));
        }
        let is_device = !login.device_code.is_empty();
        let discovery = match provider.discovery(self.now()).await {
            Err(error) if is_device => return Ok(pending(&OAuthError::outage(error.message))),
            discovery => discovery?,
        };
        // A code is good once, so it is not spent while there is no leader.
        self.federate::<()>(v1::FederationCall::default(), limit).await?;
        let grant = match redeem(provider, &discovery, &login, &request.callback_url).await? {
            Ok(grant) => grant,
            Err(error) if is_device && (error.is_pending() || error.is_outage()) => {
                return Ok(pending(&error));
            }
            Err(error) if error.is_outage() => return Err(outage(&error)),
            Err(error) => return Err(refused_by_provider(&error)),
        };
        let token = self.id_token(provider, &grant, &login).await?;
        let user_info = user_info(provider, &discovery, &grant, &token).await?;
        let session = v1::NewOidcSession {
            label: request.label,
            lifetime_ms: settings.session_lifetime_ms,
            fresh_ms: claims::fresh_ms(settings, &token, &login, self.oidc_now_ms()?),
            not_for_admin: is_device && !settings.device_flow_for_admins,
            ..Default::default()
        };
        let call = v1::FederationCall {
            claims: Some(v1::ApplyClaims {
                session: Some(session),
                ..claims::map(settings, &token, &user_info)?
            }),
            address: address_bytes(from.to_canonical()),
            token_expires_unix_ms: token.expires_unix_ms,
            sts_lifetime_ms: 0,
        };
        let tokens = Some(self.federate(call, limit).await?);
        Ok(v1::FinishOidcResponse { tokens, return_to: login.return_to, ..Default::default() })
    }

    async fn id_token(
        &self,
        provider: &Arc<Provider>,
        grant: &Value,
        login: &v1::PendingOidcLogin,
    ) -> Result<VerifiedToken, DfsError> {
        let text =
            grant["id_token"].as_str().ok_or_else(|| rejected("is missing: allow the scope openid there"))?;
        let client =
            if login.device_code.is_empty() { &provider.code_client } else { &provider.device_client };
        let client_id = &client.id;
        let token = self
            .verify_token(provider, UnverifiedToken::parse(text)?, std::slice::from_ref(client_id))
            .await?;
        let is_ours = match token.claims.get("azp") {
            Some(party) => party == client_id,
            None => strings(&token.claims["aud"]).len() == 1,
        };
        if !is_ours {
            return Err(rejected("was issued to another client (azp)"));
        }
        // The device flow has no nonce: its code never passes through a browser.
        if login.device_code.is_empty() && token.claims["nonce"] != login.nonce {
            return Err(rejected("has the nonce of another login"));
        }
        Ok(token)
    }
}

/// The device code outlasts an outage of the provider, so the caller polls again.
fn pending(error: &OAuthError) -> v1::FinishOidcResponse {
    v1::FinishOidcResponse {
        slow_down: error.code == "slow_down",
        provider_error: if error.is_outage() { error.to_string() } else { String::new() },
        ..Default::default()
    }
}

fn refused_by_provider(error: &OAuthError) -> DfsError {
    unauthenticated(format!("the identity provider refused the login ({error}): log in again"))
}

async fn redeem(
    provider: &Provider,
    discovery: &Discovery,
    login: &v1::PendingOidcLogin,
    callback_url: &str,
) -> Result<Result<Value, OAuthError>, DfsError> {
    if !login.device_code.is_empty() {
        require_device_flow(provider)?;
        let mut fields = vec![("grant_type", DEVICE_GRANT), ("device_code", login.device_code.as_str())];
        fields.extend((!login.verifier.is_empty()).then_some(("code_verifier", login.verifier.as_str())));
        return provider
            .device_client
            .post(&provider.http, &discovery.document, OAuthRequest::PollDevice, &fields)
            .await;
    }
    let redirect_uri = redirect_uri(provider)?;
    let code = code_in(callback_url, redirect_uri, &discovery.document, &login.state)?;
    let fields = [
        ("grant_type", "authorization_code"),
        ("code", code.as_str()),
        ("redirect_uri", redirect_uri),
        ("code_verifier", login.verifier.as_str()),
    ];
    provider.code_client.post(&provider.http, &discovery.document, OAuthRequest::RedeemCode, &fields).await
}

/// The code in a callback that belongs to this login. The code of one provider must never be sent to another (mix-up attack).
fn code_in(
    callback_url: &str,
    redirect_uri: &str,
    document: &Value,
    state: &str,
) -> Result<String, DfsError> {
    let wrong =
        |what: &str| unauthenticated(format!("the callback lacks the {what} of this login: log in again"));
    let url = callback_url.split('#').next().unwrap_or_default();
    let query =
        url.strip_prefix(redirect_uri).and_then(|rest| rest.strip_prefix('?')).and_then(percent::query);
    let query = query.ok_or_else(|| wrong("redirect URI"))?;
    let values = |name: &str| -> Vec<&str> {
        query.iter().filter(|(key, _)| key == name).map(|(_, value)| value.as_str()).collect()
    };
    if !matches!(values("state")[..], [shown] if equal(shown.as_bytes(), state.as_bytes())) {
        return Err(wrong("state"));
    }
    match values("iss")[..] {
        [issuer] if document["issuer"] == issuer => {}
        [] if document["authorization_response_iss_parameter_supported"] != true => {}
        _ => return Err(wrong("issuer")),
    }
    match (values("error").first(), &values("code")[..]) {
        (Some(error), _) => {
            let description = values("error_description").join(" ");
            Err(refused_by_provider(&OAuthError { code: (*error).to_owned(), description }))
        }
        (None, [code]) => Ok((*code).to_owned()),
        (None, _) => Err(wrong("code")),
    }
}

/// Null if it is not needed or not offered. A failure refuses the login, which would otherwise take the user's groups away.
async fn user_info(
    provider: &Provider,
    discovery: &Discovery,
    grant: &Value,
    token: &VerifiedToken,
) -> Result<Value, DfsError> {
    if !claims::needs_user_info(&provider.settings, token)
        || discovery.document["userinfo_endpoint"].is_null()
    {
        return Ok(Value::Null);
    }
    let access = grant["access_token"].as_str().filter(|access| access.len() <= MAX_TOKEN_BYTES);
    let access = access.ok_or_else(|| rejected("for UserInfo is missing, or longer than 16 KiB"))?;
    let url = provider.http.url_in(&discovery.document, "userinfo_endpoint")?;
    let info = provider.http.get(url, Some(&format!("Bearer {access}"))).await?;
    if info["sub"] == token.subject { Ok(info) } else { Err(rejected("names another subject than UserInfo")) }
}
