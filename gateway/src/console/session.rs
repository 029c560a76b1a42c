//! `POST /session/ACTION`: logging in, staying so, and logging out. Tokens go into cookies and never into a body.
//!
//! A provider redirects to the page, which posts that URL here. So no GET changes anything, and every cookie is `Strict`. A
//! callback route would need a `Lax` cookie and an exception from the check of `Origin`.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::{Body, to_bytes};
use axum::extract::{Path, State};
use dfs_client::{ApiKeyOptions, Client, DfsError, ErrorCode, v1};
use dfs_types::limits::BODY_DEADLINE_MS;
use http::HeaderMap;
use http::request::Parts;
use serde::Deserialize;
use serde_json::{Value, json};
use server_kit::Problem;

use super::cookies::Cookie;
use super::{Console, api, codes};
use crate::fault::Fault;

const MAX_SESSION_FORM_BYTES: usize = 8 * 1024;
const SESSION_LABEL: &str = "web console";

/// The fields of all actions.
#[derive(Deserialize, Default)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct SessionForm {
    user: String,
    password: String,
    /// With it, `password` is the one that the user has just chosen.
    invitation: String,
    code: String,
    provider: String,
    reauthenticate: bool,
    return_to: String,
    callback_url: String,
}

pub async fn handle(
    State(console): State<Arc<Console>>,
    Path(action): Path<String>,
    head: Parts,
    body: Body,
) -> Result<(HeaderMap, Json<Value>), Problem> {
    let form = read(body).await?;
    let (client, label) = (console.gateway.client_for(&head), SESSION_LABEL.to_owned());
    let site = &console.options.site;
    let cookie = |cookie: Cookie, missing: &str| {
        cookie.read(site, &head).ok_or_else(|| DfsError::new(ErrorCode::Unauthenticated, missing))
    };
    let (mut headers, mut response) = (HeaderMap::new(), json!({}));
    let tokens = match action.as_str() {
        "options" => {
            let ports = &console.ports;
            let url = |set: &Option<String>, listen| {
                set.clone().unwrap_or_else(|| site.url_of_port(ports.scheme, listen, &head.headers))
            };
            response = json!({ "providers": console.options.providers });
            response["webUrl"] = json!(url(&ports.web_url, ports.web));
            response["s3Url"] = json!(url(&console.options.s3_url, ports.s3));
            response["s3Region"] = json!(console.gateway.behaviour.region);
            None
        }
        "password" => {
            let SessionForm { user, password, invitation, .. } = form;
            Some(client.relay_login(v1::LoginRequest { user, password, label, invitation }).await?)
        }
        "code" => {
            let access_token = codes::redeem(console.options.login_codes.as_deref(), &form.code).await?;
            Some(v1::SessionTokens { access_token, ..Default::default() })
        }
        "begin-oidc" => {
            let SessionForm { provider, reauthenticate, return_to, .. } = form;
            let request = v1::BeginOidcRequest { provider, reauthenticate, return_to, device: false };
            let begun = client.relay_login(request).await?;
            Cookie::PendingLogin.write(&begun.sealed_login, site, &head, &mut headers);
            response = json!({ "url": begun.url });
            None
        }
        "finish-oidc" => {
            let sealed_login =
                cookie(Cookie::PendingLogin, "this browser has not begun that login: log in again")?;
            let request = v1::FinishOidcRequest { sealed_login, callback_url: form.callback_url, label };
            let finished = client.relay_login(request).await?;
            Cookie::PendingLogin.write("", site, &head, &mut headers);
            response = json!({ "returnTo": finished.return_to });
            finished.tokens
        }
        "refresh" => {
            let refresh_token = cookie(Cookie::Refresh, "you are not logged in")?;
            Some(client.relay_login(v1::RefreshRequest { refresh_token }).await?)
        }
        "logout" => {
            let client = client.acting_for(&cookie(Cookie::Access, "you are not logged in")?)?;
            // A disabled user may do nothing, but must be able to leave the browser to somebody else.
            if let Err(error) = log_out(&client).await
                && error.code != ErrorCode::PermissionDenied
            {
                return Err(error.into());
            }
            Some(v1::SessionTokens::default())
        }
        _ => return Err(Problem::new(ErrorCode::NotFound, "there is no such action: reload the page")),
    };
    if let Some(tokens) = tokens {
        Cookie::Access.write(&tokens.access_token, site, &head, &mut headers);
        Cookie::Refresh.write(&tokens.refresh_token, site, &head, &mut headers);
    }
    Ok((headers, Json(response)))
}

async fn log_out(client: &Client) -> Result<v1::CommitPosition, DfsError> {
    let caller = client.who_am_i().await?;
    if caller.by_login {
        return client.log_out(false).await;
    }
    // The API key of a login code cannot revoke itself. The key that does never leaves this function.
    let options = ApiKeyOptions { label: "console logout".into(), lifetime_ms: 60_000, ..Default::default() };
    let helper = client.create_api_key(&options, "").await?;
    client.acting_for(&helper.api_key)?.revoke_api_key(&caller.credential_id).await
}

async fn read(body: Body) -> Result<SessionForm, Fault> {
    let read =
        tokio::time::timeout(Duration::from_millis(BODY_DEADLINE_MS), to_bytes(body, MAX_SESSION_FORM_BYTES));
    let bytes = read.await.map_err(|_| Fault::TooSlow)?;
    api::parse(&bytes.map_err(|_| Fault::TooLarge(MAX_SESSION_FORM_BYTES as u64))?)
}
