//! Users, groups, their keys, and logins.

pub mod login;
pub mod oidc;

pub(crate) mod api_keys;
pub mod principals;
pub mod root_key;
pub(crate) mod s3_keys;

/// What these handlers keep in memory.
#[derive(Default)]
pub struct UserParts {
    passwords: login::Passwords,
    /// Failed logins at this server, and wrong passwords of share links.
    pub(super) attempts: login::Attempts,
    providers: oidc::Providers,
    /// Held by the STS call that writes to the log.
    sts_writer: tokio::sync::Mutex<()>,
}

impl UserParts {
    pub fn new(providers: oidc::Providers) -> Self {
        Self { providers, ..Self::default() }
    }
}
