//! A client that is registered at a provider, and how it authenticates there.
//!
//! Discovery lists the methods of the provider, not the one of our registration, and no request suits all providers. So a request
//! whose client authentication is refused is sent again with the next method. Such a refusal comes before the code is spent.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use dfs_types::input::plain_text;
use dfs_types::{DfsError, percent};
use serde_json::Value;
use zeroize::Zeroizing;

use super::http::{ProviderClient, encode_form};
use super::oauth_error::OAuthError;
use super::settings::ClientAuth;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OAuthRequest {
    RedeemCode,
    AuthorizeDevice,
    PollDevice,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum AuthMethod {
    /// With `client_id` in the form too, which some providers need and Okta refuses.
    BasicAndId,
    Basic,
    Post,
    /// Only `client_id`. Entra's device flow refuses the secret that its code flow needs.
    Public,
}

pub(super) struct OAuthClient {
    pub id: String,
    secret: Option<Zeroizing<String>>,
    auth: ClientAuth,
    /// For each [`OAuthRequest`], the index of the method that was accepted last.
    accepted: [AtomicUsize; 3],
}

impl OAuthClient {
    pub fn new(id: &str, secret_file: Option<&Path>, auth: ClientAuth) -> Result<Self, String> {
        let secret = secret_file.map(read_secret).transpose()?;
        Ok(Self { id: id.to_owned(), secret, auth, accepted: Default::default() })
    }

    /// Whether it has a secret, and the operator has not said how to send it.
    pub fn chooses_auth(&self) -> bool {
        self.secret.is_some() && self.auth == ClientAuth::Auto
    }

    /// Posts a form to the endpoint that the discovery document names for this request.
    pub async fn post(
        &self,
        http: &ProviderClient,
        document: &Value,
        request: OAuthRequest,
        fields: &[(&str, &str)],
    ) -> Result<Result<Value, OAuthError>, DfsError> {
        let begins = request == OAuthRequest::AuthorizeDevice;
        let url =
            http.url_in(document, if begins { "device_authorization_endpoint" } else { "token_endpoint" })?;
        let methods = if self.secret.is_some() {
            methods(self.auth, request, document)
        } else {
            vec![AuthMethod::Public]
        };
        let accepted = &self.accepted[request as usize];
        let start = accepted.load(Ordering::Relaxed);
        let mut refusals: Vec<OAuthError> = Vec::new();
        for step in 0..methods.len() {
            let index = (start + step) % methods.len();
            let (authorization, form) = self.authenticated(methods[index], fields);
            let outcome = http.post(url, authorization.as_deref(), &form, begins).await?;
            let error = match outcome.map_err(|error| self.redacted(error, fields)) {
                Err(error) if !error.is_pending() => error,
                outcome => {
                    accepted.store(index, Ordering::Relaxed);
                    return Ok(outcome);
                }
            };
            // A request for a device code spends nothing, so any refusal is worth the next method.
            if error.is_outage() || error.asks_for_pkce() || !(begins || error.may_be_about_client()) {
                refusals.insert(0, error);
                break;
            }
            if !refusals.contains(&error) {
                refusals.push(error);
            }
        }
        // Only the operator knows which method is the registered one, so each different refusal is shown.
        let joined = refusals.into_iter().reduce(|first, other| OAuthError {
            description: format!("{}; with another client authentication: {other}", first.description),
            code: first.code,
        });
        Ok(Err(joined.expect("there is at least one method")))
    }

    /// The header `authorization`, and the form.
    fn authenticated(&self, method: AuthMethod, fields: &[(&str, &str)]) -> (Option<String>, String) {
        let (id, secret) = (self.id.as_str(), self.secret.as_ref().map_or("", |secret| secret.as_str()));
        let mut fields = fields.to_vec();
        if method != AuthMethod::Basic {
            fields.push(("client_id", id));
        }
        if method == AuthMethod::Post {
            fields.push(("client_secret", secret));
        }
        let basic = matches!(method, AuthMethod::Basic | AuthMethod::BasicAndId)
            .then(|| format!("Basic {}", self.basic_credentials(secret)));
        (basic, encode_form(&fields))
    }

    fn basic_credentials(&self, secret: &str) -> String {
        STANDARD.encode([self.id.as_str(), secret].map(|part| percent::encode(part, true)).join(":"))
    }

    /// Anonymous callers and the audit log get to see the description, and a provider may quote the request in it.
    fn redacted(&self, mut error: OAuthError, fields: &[(&str, &str)]) -> OAuthError {
        let codes = fields.iter().filter(|(name, _)| ["code", "device_code", "code_verifier"].contains(name));
        let secret = self.secret.as_ref().map(|secret| secret.as_str());
        let basic = secret.map(|secret| self.basic_credentials(secret));
        // The codes come last: a caller could choose one that overlaps the secret, and so keep the rest of it from matching.
        let secrets = basic.as_deref().into_iter().chain(secret).chain(codes.map(|(_, value)| *value));
        // A shorter one would also match words.
        for secret in secrets.filter(|secret| secret.len() >= 8) {
            error.description =
                error.description.replace(secret, "***").replace(&percent::encode(secret, true), "***");
        }
        error
    }
}

/// The methods for a client that has a secret, in the order in which they are tried. Never empty.
fn methods(auth: ClientAuth, request: OAuthRequest, document: &Value) -> Vec<AuthMethod> {
    use AuthMethod::{Basic, BasicAndId, Post, Public};
    let listed = document["token_endpoint_auth_methods_supported"].as_array();
    let is_listed = |name: &str| listed.is_some_and(|all| all.iter().any(|method| method == name));
    // A provider may accept any request for a device code, and fail only in the browser if the secret was not in the form.
    let form_first = (listed.is_some() && !is_listed("client_secret_basic"))
        || (request == OAuthRequest::AuthorizeDevice && is_listed("client_secret_post"));
    let mut methods = match auth {
        ClientAuth::Basic => return vec![Basic],
        ClientAuth::Post => return vec![Post],
        ClientAuth::Auto if form_first => vec![Post, BasicAndId, Basic],
        ClientAuth::Auto => vec![BasicAndId, Basic, Post],
    };
    methods.extend((request != OAuthRequest::RedeemCode).then_some(Public));
    methods
}

fn read_secret(file: &Path) -> Result<Zeroizing<String>, String> {
    let bytes = server_kit::secret_file::read(file).map_err(|error| error.to_string())?;
    match std::str::from_utf8(&plain_text(&bytes)).map(str::trim) {
        Ok(secret) if secret.lines().count() == 1 => Ok(Zeroizing::new(secret.to_owned())),
        _ => Err(format!("{} must hold one line with the secret", file.display())),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::AuthMethod::{Basic, BasicAndId, Post, Public};
    use super::OAuthRequest::{AuthorizeDevice, PollDevice, RedeemCode};
    use super::*;

    #[test]
    fn the_first_method_follows_from_discovery() {
        let listing = |names: &[&str]| json!({ "token_endpoint_auth_methods_supported": names });
        let both = listing(&["client_secret_basic", "client_secret_post"]);
        for (document, request, first) in [
            (json!({}), RedeemCode, BasicAndId),
            (json!({}), AuthorizeDevice, BasicAndId),
            (listing(&["client_secret_post"]), RedeemCode, Post),
            (both.clone(), AuthorizeDevice, Post),
            (both.clone(), PollDevice, BasicAndId),
        ] {
            assert_eq!(methods(ClientAuth::Auto, request, &document)[0], first, "{request:?} {document}");
        }
        assert!(!methods(ClientAuth::Auto, RedeemCode, &both).contains(&Public));
        assert_eq!(methods(ClientAuth::Basic, AuthorizeDevice, &both), [Basic]);
    }

    #[test]
    fn a_quoted_request_shows_no_secret() {
        let secret = Some(Zeroizing::new("hunter2/hunter3".to_owned()));
        let client = OAuthClient { secret, ..OAuthClient::new("dfs", None, ClientAuth::Auto).unwrap() };
        let fields = [("code", "client_secret=h")];
        for (method, shown) in
            [(Basic, "Basic *** code=***"), (Post, " code=***&client_id=dfs&client_secret=***")]
        {
            let (header, form) = client.authenticated(method, &fields);
            let quote = OAuthError::outage(format!("{} {form}", header.unwrap_or_default()));
            assert_eq!(client.redacted(quote, &fields).description, shown);
        }
    }
}
