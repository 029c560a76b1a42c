//! Requests that are signed with temporary credentials from STS. The access key names an identity and says when it ends.

use chunk_format::oidc::TemporaryKey;
use dfs_proto::v1;
use dfs_proto::v1::AdmitRefusal;
use dfs_proto::v1::admit_request::Shown;
use metadata_core::kv::KvRead;
use metadata_core::query;
use s3_protocol::{sigv2, sigv4};
use server_kit::credentials::equal;

use super::decide::NoTicket;
use crate::keyring::Keyring;

const SESSION_TOKEN: &str = "x-amz-security-token";

/// Refuses a key that has expired or comes without its session token. The signature is checked afterwards, as for any key.
pub(super) fn check(
    kv: &dyn KvRead,
    keyring: &Keyring,
    row: &v1::CredentialRow,
    key: &TemporaryKey,
    request: &v1::AdmitRequest,
) -> Result<(), NoTicket> {
    let expected = key.session_token(&keyring.s3_secret(&key.identity, &row.wrapped_secret)?);
    let is_token = |name: &str, value: &str| {
        name.eq_ignore_ascii_case(SESSION_TOKEN) && equal(value.as_bytes(), expected.as_bytes())
    };
    let has_token = match &request.shown {
        Some(Shown::V4(shown)) => {
            let signed =
                sigv4::canonical(&shown.request, &request.host_bucket).ok_or(AdmitRefusal::Malformed)?;
            signed.headers.iter().chain(&signed.query).any(|(name, value)| is_token(name, value))
        }
        // The signed text has the token among its headers, also if a URL has it in its query.
        Some(Shown::V2(shown)) => {
            let (_, signed) = sigv2::read(shown, &request.host_bucket).ok_or(AdmitRefusal::Malformed)?;
            signed.headers.iter().any(|(name, value)| is_token(name, value))
        }
        Some(Shown::Form(form)) => form.fields.iter().any(|field| is_token(&field.name, &field.value)),
        Some(Shown::Unsigned(_)) | None => false,
    };
    let clock = query::clock(kv)?;
    if has_token && clock.cluster_ms < key.expires_ms && clock.unix_ms < key.expires_unix_ms {
        return Ok(());
    }
    Err(AdmitRefusal::UnknownKey.into())
}
