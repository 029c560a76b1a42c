//! BeginOidc. All that FinishOidc has to know goes to the caller, sealed, so anonymous callers fill no memory and no log.

use std::net::IpAddr;
use std::sync::atomic::Ordering;

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chunk_format::oidc::{open_pending_login, seal_pending_login};
use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode};
use metadata_core::query;
use prost::Message as _;
use serde_json::Value;

use super::http::encode_form;
use super::id_token::millis;
use super::oauth_client::OAuthRequest;
use super::oauth_error::OAuthError;
use super::provider::{Discovery, Provider};
use super::{excerpt, invalid, unauthenticated, unusable};
use crate::handlers::users::login::attempts::Subject;
use crate::pipeline::Operations;

const LOGIN_MS: u64 = 10 * 60_000;
/// With these bounds the sealed login fits into a cookie, and into a request.
const MAX_RETURN_BYTES: usize = 2048;
const MAX_DEVICE_CODE_BYTES: usize = 4096;

impl Operations {
    /// # Errors
    /// `failed_precondition` if the flow is off or the provider fails, `overloaded` if this address has to wait.
    pub async fn begin_oidc(
        &self,
        request: v1::BeginOidcRequest,
        from: IpAddr,
    ) -> Result<v1::BeginOidcResponse, DfsError> {
        self.parts.users.attempts.spend(Subject::oidc(from), self.now())?;
        let provider = self.parts.users.providers.named(&request.provider)?;
        check_return_target(&request.return_to)?;
        let now_ms = self.oidc_now_ms()?;
        let (key, row) =
            query::signing_key_in_use(&self.parts.consensus.local_view()?)?.ok_or_else(|| {
                DfsError::new(ErrorCode::Unavailable, "the cluster is making its key for sessions: try again")
            })?;
        let secret = self.parts.keyring.signing_secret(&key, &row.wrapped_secret)?;
        let discovery = provider.discovery(self.now()).await?;
        let mut login = v1::PendingOidcLogin {
            provider: provider.name.clone(),
            issuer: provider.settings.issuer_id().to_owned(),
            reauthenticate: request.reauthenticate,
            ..Default::default()
        };
        let scope = provider.settings.scope();
        let mut fields = vec![("scope", scope.as_str())];
        fields.extend(request.reauthenticate.then_some(("max_age", "0")));
        let random = || URL_SAFE_NO_PAD.encode(self.parts.keyring.draw().expose());
        login.verifier = random();
        let response = if request.device {
            begin_device_flow(provider, &discovery, &fields, &mut login).await?
        } else {
            (login.nonce, login.state) = (random(), random());
            login.return_to = request.return_to;
            begin_code_flow(provider, &discovery, &fields, &login)?
        };
        login.expires_unix_ms = now_ms + response.expires_in_ms;
        let sealed =
            seal_pending_login(&secret, &self.parts.cluster, &login.encode_to_vec(), &*self.parts.entropy);
        Ok(v1::BeginOidcResponse { sealed_login: URL_SAFE_NO_PAD.encode(sealed), ..response })
    }

    pub(super) fn open_login(&self, sealed: &str) -> Result<v1::PendingOidcLogin, DfsError> {
        let sealed = URL_SAFE_NO_PAD.decode(sealed).unwrap_or_default();
        for (key, row) in query::signing_keys(&self.parts.consensus.local_view()?)? {
            let secret = self.parts.keyring.signing_secret(&key, &row.wrapped_secret)?;
            if let Some(plain) = open_pending_login(&secret, &self.parts.cluster, &sealed)
                && let Ok(login) = v1::PendingOidcLogin::decode(&plain[..])
                && self.oidc_now_ms()? < login.expires_unix_ms
            {
                return Ok(login);
            }
        }
        Err(unauthenticated("this login has expired, or did not begin in this cluster: log in again"))
    }
}

/// Browsers take `//host` and `/\host` for another site, and drop tabs and line breaks first.
fn check_return_target(path: &str) -> Result<(), DfsError> {
    let is_local = path.starts_with('/')
        && !path.contains("//")
        && path.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
    if path.is_empty() || (is_local && path.len() <= MAX_RETURN_BYTES) {
        return Ok(());
    }
    Err(invalid(format!(
        "return_to must be a percent-encoded path of at most {MAX_RETURN_BYTES} bytes, such as /files"
    )))
}

fn pkce_challenge(verifier: &str) -> String {
    URL_SAFE_NO_PAD.encode(digest(&SHA256, verifier.as_bytes()))
}

fn begin_code_flow(
    provider: &Provider,
    discovery: &Discovery,
    common: &[(&str, &str)],
    login: &v1::PendingOidcLogin,
) -> Result<v1::BeginOidcResponse, DfsError> {
    let challenge = pkce_challenge(&login.verifier);
    let fields = [
        ("response_type", "code"),
        ("client_id", provider.settings.client_id.as_str()),
        ("redirect_uri", redirect_uri(provider)?),
        ("state", login.state.as_str()),
        ("nonce", login.nonce.as_str()),
        ("code_challenge", challenge.as_str()),
        ("code_challenge_method", "S256"),
    ];
    let endpoint = provider.http.url_in(&discovery.document, "authorization_endpoint")?;
    let separator = if endpoint.contains('?') { '&' } else { '?' };
    let url = format!("{endpoint}{separator}{}&{}", encode_form(&fields), encode_form(common));
    Ok(v1::BeginOidcResponse { url, expires_in_ms: LOGIN_MS, ..Default::default() })
}

async fn begin_device_flow(
    provider: &Provider,
    discovery: &Discovery,
    fields: &[(&str, &str)],
    login: &mut v1::PendingOidcLogin,
) -> Result<v1::BeginOidcResponse, DfsError> {
    require_device_flow(provider)?;
    // Anybody can begin a login and enter its code, so only the operator may decide to send Dex a secret.
    if discovery.is_dex() && provider.device_client.chooses_auth() {
        return Err(unusable(
            "Dex up to 2.45 shows the client's secret to whoever enters a device code, so it was not sent. An operator can set \
             device_client_id to a public client, or client_auth = \"post\" for a Dex that keeps the secret",
        ));
    }
    let grant = authorize_device(provider, discovery, fields, login).await?;
    let code = |name: &str| {
        let code = grant[name].as_str().filter(|code| (1..=MAX_DEVICE_CODE_BYTES).contains(&code.len()));
        code.ok_or_else(|| unusable(format!("the identity provider gave no usable {name}")))
    };
    login.device_code = code("device_code")?.to_owned();
    // Google keeps the name of a draft of RFC 8628, and so do Entra's endpoints of version 1, whose numbers are strings.
    let is_draft = grant["verification_uri"].is_null() && !grant["verification_url"].is_null();
    let url = provider.http.url_in(&grant, if is_draft { "verification_url" } else { "verification_uri" })?;
    // Their device flows have no `max_age`, so to have asked for it proves nothing.
    login.reauthenticate &= !(is_draft || discovery.is_dex());
    let duration_ms = |name: &str| {
        let in_text = grant[name].as_str().and_then(|text| text.parse::<u32>().ok());
        millis(&grant[name]).or(in_text.map(|seconds| u64::from(seconds) * 1000))
    };
    Ok(v1::BeginOidcResponse {
        url: url.to_owned(),
        user_code: excerpt(code("user_code")?),
        expires_in_ms: duration_ms("expires_in").unwrap_or(LOGIN_MS).min(LOGIN_MS),
        interval_ms: duration_ms("interval").unwrap_or(5_000).clamp(1_000, LOGIN_MS),
        ..Default::default()
    })
}

/// RFC 8628 has no PKCE, so only a provider that refuses a request without it gets it, as Keycloak can. For the others the login's
/// verifier is cleared.
async fn authorize_device(
    provider: &Provider,
    discovery: &Discovery,
    common: &[(&str, &str)],
    login: &mut v1::PendingOidcLogin,
) -> Result<Value, DfsError> {
    let challenge = pkce_challenge(&login.verifier);
    let mut with_pkce = provider.device_needs_pkce.load(Ordering::Relaxed);
    loop {
        let mut fields = common.to_vec();
        if with_pkce {
            fields.extend([("code_challenge", challenge.as_str()), ("code_challenge_method", "S256")]);
        }
        let (client, request) = (&provider.device_client, OAuthRequest::AuthorizeDevice);
        match client.post(&provider.http, &discovery.document, request, &fields).await? {
            Ok(grant) => {
                provider.device_needs_pkce.store(with_pkce, Ordering::Relaxed);
                if !with_pkce {
                    login.verifier.clear();
                }
                return Ok(grant);
            }
            Err(error) if error.is_outage() || error.is_pending() => return Err(outage(&error)),
            Err(_) if !with_pkce => with_pkce = true,
            Err(error) => {
                return Err(unusable(format!(
                    "the identity provider refuses the device flow ({error}): check the client's settings there, and device_client_id here"
                )));
            }
        }
    }
}

pub(super) fn outage(error: &OAuthError) -> DfsError {
    unusable(format!("the identity provider cannot answer now ({error}): try again"))
}

pub(super) fn redirect_uri(provider: &Provider) -> Result<&str, DfsError> {
    let missing = || {
        unusable(format!("the code flow needs the setting redirect_uri of the provider {}", provider.name))
    };
    provider.settings.redirect_uri.as_deref().ok_or_else(missing)
}

pub(super) fn require_device_flow(provider: &Provider) -> Result<(), DfsError> {
    if provider.settings.device_flow {
        return Ok(());
    }
    Err(unusable(format!("the setting device_flow of the provider {} is off: use an API key", provider.name)))
}
