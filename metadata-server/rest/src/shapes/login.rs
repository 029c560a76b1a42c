//! Logins, sessions and passwords. None of these types can be printed, because they have secrets in them.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use dfs_proto::v1;
use dfs_types::SigningKeyId;
use s3_protocol::dates::iso as rfc3339;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A name and a password.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"user": "ann", "password": "correct horse battery"}))]
pub struct Login {
    pub user: String,
    #[schema(max_length = 1024)]
    pub password: String,
    /// What the session is for, such as the name of the machine.
    #[schema(max_length = 255)]
    pub label: Option<String>,
}

/// The token that renews a session.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"refresh_token": "dfsr_.."}))]
pub struct Refresh {
    pub refresh_token: String,
}

/// The tokens of a session.
#[derive(Serialize, ToSchema)]
pub struct Tokens {
    /// Send it like an API key: `authorization: Bearer ACCESS_TOKEN`. It is a JWT (RS256); `/.well-known/jwks.json` has
    /// the keys to check it.
    pub access_token: String,
    /// `Bearer`.
    pub token_type: &'static str,
    /// Seconds that the access token is good.
    pub expires_in: u64,
    /// Give it to `POST /token` before the access token ends. Each answer there has the next one.
    pub refresh_token: String,
    /// When the session ends, unless it is renewed before.
    #[schema(format = DateTime)]
    pub session_expires_at: String,
    pub user: String,
}

impl From<v1::SessionTokens> for Tokens {
    fn from(tokens: v1::SessionTokens) -> Self {
        Self {
            access_token: tokens.access_token,
            token_type: "Bearer",
            expires_in: tokens.access_token_ms / 1000,
            refresh_token: tokens.refresh_token,
            session_expires_at: rfc3339(tokens.session_expires_unix_ms),
            user: tokens.user,
        }
    }
}

/// Which sessions to end.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"everywhere": true}))]
pub struct Logout {
    /// All sessions of the caller. Absent: only the one with which the call is made.
    pub everywhere: Option<bool>,
}

/// A change that has no other answer.
#[derive(Serialize, ToSchema)]
pub struct Done {
    pub position: u64,
}

/// A new password.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"password": "correct horse battery"}))]
pub struct SetPassword {
    /// At least 12 characters.
    #[schema(min_length = 12, max_length = 1024)]
    pub password: String,
    /// The present one: needed to change your own while logged in, or with an API key that has an expiry date.
    pub current_password: Option<String>,
}

/// Public keys, as RFC 7517 has them.
#[derive(Serialize, ToSchema)]
pub struct KeySet {
    pub keys: Vec<PublicKey>,
}

/// An RSA key with which access tokens are signed.
#[derive(Serialize, ToSchema)]
pub struct PublicKey {
    pub kty: &'static str,
    pub r#use: &'static str,
    pub alg: &'static str,
    pub kid: String,
    pub n: String,
    pub e: String,
}

impl PublicKey {
    pub fn of(id: SigningKeyId, row: &v1::SigningKeyRow) -> Self {
        Self {
            kty: "RSA",
            r#use: "sig",
            alg: "RS256",
            kid: id.to_string(),
            n: URL_SAFE_NO_PAD.encode(&row.modulus),
            e: URL_SAFE_NO_PAD.encode(&row.exponent),
        }
    }
}
