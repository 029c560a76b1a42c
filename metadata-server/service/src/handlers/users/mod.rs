//! Users, groups, their keys, and logins.

pub mod login;
pub mod oidc;

pub(crate) mod api_keys;
mod assignees;
mod iam_document;
mod iam_policies;
mod import_iam;
pub mod principals;
pub mod root_key;
pub(crate) mod s3_keys;

/// What these handlers keep in memory.
#[derive(Default)]
pub struct UserParts {
    passwords: login::Passwords,
    /// Failed logins at this server, and wrong passwords of share links.
    pub(super) attempts: login::Attempts,
    pub(super) providers: oidc::Providers,
    /// Held by the STS call that writes to the log.
    sts_writer: tokio::sync::Mutex<()>,
    pub(super) minio_admin: super::gateway::minio_admin::MinioAdminParts,
}

impl UserParts {
    pub fn new(providers: oidc::Providers) -> Self {
        Self { providers, ..Self::default() }
    }
}
