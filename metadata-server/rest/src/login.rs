//! `/login`, `/token`, `/logout`, passwords, and the public keys of the tokens.

use std::net::IpAddr;

use axum::Json;
use axum::extract::{FromRequest, FromRequestParts, Request, State};
use dfs_proto::v1;
use dfs_types::limits::MAX_LOGIN_BYTES;
use http::Extensions;
use http::request::Parts;
use metadata_core::query;
use serde::de::DeserializeOwned;
use server_kit::Problem;

use super::asked::{Body, InPath, Plain};
use super::docs::OfOpen;
use super::input::{self, Query};
use super::problems::{OfLogin, OfLogout, OfUserChange};
use super::shapes::{Done, KeySet, Login, Logout, PublicKey, Refresh, SetPassword, Tokens};
use super::users::Name;
use super::{Answer, Rest, Secret, secret};
use metadata_server_service::handlers::users::login;
use metadata_server_service::pipeline::Operations;

/// Somebody who has shown no credential yet. Such a request has no parameters.
pub struct Stranger {
    operations: Operations,
    from: IpAddr,
    extensions: Extensions,
}

impl Stranger {
    /// The connection belongs to a known client from now on.
    fn admit(&self) {
        transport::admit(&self.extensions);
    }
}

impl FromRequestParts<Rest> for Stranger {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        Query::read(parts.uri.query(), &[])?;
        let from = login::address(&parts.extensions)?;
        Ok(Self { operations: rest.operations.clone(), from, extensions: parts.extensions.clone() })
    }
}

/// A short body of a stranger.
pub struct ShortBody<T>(T);

impl<T: DeserializeOwned> FromRequest<Rest> for ShortBody<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, _: &Rest) -> Result<Self, Problem> {
        let (parts, body) = request.into_parts();
        Ok(Self(input::json_up_to(MAX_LOGIN_BYTES, &parts.headers, body).await?))
    }
}

/// Log in
///
/// Begins a session. No credential needed. The answer is the same for a wrong password and for a name that does not exist.
/// Who fails often has to wait.
#[utoipa::path(post, path = "/login", tag = "login", operation_id = "login", request_body = Login, security(()),
    responses((status = 200, description = "Logged in.", body = Tokens), OfLogin))]
pub async fn log_in(
    stranger: Stranger,
    ShortBody(wanted): ShortBody<Login>,
) -> Result<Secret<Tokens>, Problem> {
    let request = v1::LoginRequest {
        user: wanted.user,
        password: wanted.password,
        label: wanted.label.unwrap_or_default(),
        ..Default::default()
    };
    let tokens = stranger.operations.login(request, stranger.from, None).await?;
    stranger.admit();
    Ok(secret(tokens.into()))
}

/// Renew a session
///
/// No credential needed but the refresh token. Each token works for one renewal. If its answer was lost, the same token
/// works once more. An older one ends the session, because somebody has copied it.
#[utoipa::path(post, path = "/token", tag = "login", operation_id = "refresh", request_body = Refresh, security(()),
    responses((status = 200, description = "New tokens.", body = Tokens), OfLogin))]
pub async fn refresh(
    stranger: Stranger,
    ShortBody(wanted): ShortBody<Refresh>,
) -> Result<Secret<Tokens>, Problem> {
    let request = v1::RefreshRequest { refresh_token: wanted.refresh_token };
    let tokens = stranger.operations.refresh(request, None).await?;
    stranger.admit();
    Ok(secret(tokens.into()))
}

/// Log out
///
/// All servers refuse the tokens of the session from the next call on.
#[utoipa::path(post, path = "/logout", tag = "login", operation_id = "logout", request_body = Logout,
    responses((status = 200, description = "Logged out.", body = Done), OfLogout))]
pub async fn log_out(Plain(asked): Plain, Body(wanted): Body<Logout>) -> Answer<Done> {
    let everywhere = wanted.everywhere.unwrap_or(false);
    let done = asked.call(v1::LogoutRequest { mutation: asked.new_mutation(), everywhere }).await?;
    Ok(Json(Done { position: done.position }))
}

/// Set a password
///
/// Your own, or as an administrator that of another user. The user's other sessions end.
#[utoipa::path(put, path = "/users/{name}/password", tag = "login", operation_id = "set_password", request_body = SetPassword,
    params(("name" = String, Path, description = "name of the user")),
    responses((status = 200, description = "The new password is good from now on.", body = Done), OfUserChange))]
pub async fn set_password(
    Plain(asked): Plain,
    InPath(name): InPath<Name>,
    Body(wanted): Body<SetPassword>,
) -> Answer<Done> {
    let request = v1::SetPasswordRequest {
        mutation: asked.new_mutation(),
        user: name.0,
        password: wanted.password,
        current: wanted.current_password.unwrap_or_default(),
    };
    Ok(Json(Done { position: asked.call(request).await?.position }))
}

/// Show the keys of access tokens
///
/// With them, another program can check who somebody is. It cannot see whether the session was ended. No credential needed.
#[utoipa::path(get, path = "/.well-known/jwks.json", tag = "login", operation_id = "jwks", security(()),
    responses((status = 200, description = "The public keys (RFC 7517).", body = KeySet), OfOpen))]
pub async fn keys(State(rest): State<Rest>) -> Answer<KeySet> {
    let keys = query::signing_keys(&rest.operations.parts.consensus.local_view()?)?;
    Ok(Json(KeySet { keys: keys.iter().map(|(id, row)| PublicKey::of(*id, row)).collect() }))
}
