//! Requests that are signed with temporary credentials from STS. The access key names an identity or an S3 key, and says when
//! it ends. The session token is a MAC, and behind it stands the session policy if there is one.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chunk_format::oidc::TemporaryKey;
use dfs_proto::v1;
use dfs_proto::v1::AdmitRefusal;
use dfs_proto::v1::admit_request::Shown;
use dfs_types::limits::MAX_SESSION_POLICY_BYTES;
use dfs_types::{DfsError, ErrorCode};
use metadata_core::apply::{RELEASE_0_11, RELEASE_0_12, require_level};
use metadata_core::authz::{
    LOCK_READS, SessionRequest, TicketScope, Viewer, session_denial, session_refusal,
};
use metadata_core::kv::KvRead;
use metadata_core::query;
use prost::Message as _;
use s3_protocol::{Operation, S3Request, iam, sigv2, sigv4};
use server_kit::credentials::equal;

use super::decide::NoTicket;
use crate::keyring::Keyring;

const SESSION_TOKEN: &str = "x-amz-security-token";

/// What a good session token says.
pub(super) struct TemporarySession {
    policy: Option<v1::SessionPolicy>,
    remaining_ms: u64,
    is_sigv2: bool,
}

/// What stands behind the MAC in a session token. Errors: `invalid_argument` with the reason `policy_too_large`.
pub(super) fn claims(policy: Option<&v1::SessionPolicy>) -> Result<String, DfsError> {
    let Some(bytes) = policy.map(v1::SessionPolicy::encode_to_vec) else { return Ok(String::new()) };
    if bytes.len() > MAX_SESSION_POLICY_BYTES {
        let message = format!(
            "the session policy packs into {} bytes, and {MAX_SESSION_POLICY_BYTES} are allowed: name fewer resources",
            bytes.len()
        );
        return Err(DfsError::new(ErrorCode::InvalidArgument, message).with_reason("policy_too_large"));
    }
    // The dot tells a policy without statements, which allows nothing, from no policy.
    Ok(format!(".{}", URL_SAFE_NO_PAD.encode(bytes)))
}

/// The holder of an S3 key knows the secret of its sessions, so a good MAC does not prove that the claims are well-formed.
fn policy_in(claims: &str) -> Option<v1::SessionPolicy> {
    let bytes = URL_SAFE_NO_PAD.decode(claims.strip_prefix('.')?).ok()?;
    v1::SessionPolicy::decode(bytes.as_slice()).ok().filter(|_| bytes.len() <= MAX_SESSION_POLICY_BYTES)
}

/// Refuses a key that has expired or comes without its session token. The signature is checked afterwards, as for any key.
pub(super) fn check(
    kv: &dyn KvRead,
    keyring: &Keyring,
    row: &v1::CredentialRow,
    key: &TemporaryKey,
    request: &v1::AdmitRequest,
) -> Result<TemporarySession, NoTicket> {
    let secret = keyring.s3_secret(&key.identity, &row.wrapped_secret)?;
    let claims_of = |name: &str, token: &str| {
        let claims = &token[token.find('.').unwrap_or(token.len())..];
        let is_good = name.eq_ignore_ascii_case(SESSION_TOKEN)
            && equal(token.as_bytes(), key.session_token_with(&secret, claims).as_bytes());
        is_good.then(|| claims.to_owned())
    };
    let claims = match &request.shown {
        Some(Shown::V4(shown)) => {
            let signed =
                sigv4::canonical(&shown.request, &request.host_bucket).ok_or(AdmitRefusal::Malformed)?;
            signed.headers.iter().chain(&signed.query).find_map(|(name, value)| claims_of(name, value))
        }
        // The signed text has the token among its headers, also if a URL has it in its query.
        Some(Shown::V2(shown)) => {
            let (_, signed) = sigv2::read(shown, &request.host_bucket).ok_or(AdmitRefusal::Malformed)?;
            signed.headers.iter().find_map(|(name, value)| claims_of(name, value))
        }
        Some(Shown::Form(form)) => form.fields.iter().find_map(|field| claims_of(&field.name, &field.value)),
        Some(Shown::Unsigned(_)) | None => None,
    };
    let policy = match claims.ok_or(AdmitRefusal::UnknownKey)?.as_str() {
        "" => None,
        claims => Some(policy_in(claims).ok_or(AdmitRefusal::UnknownKey)?),
    };
    let clock = query::clock(kv)?;
    let remaining_ms = key
        .expires_ms
        .saturating_sub(clock.cluster_ms)
        .min(key.expires_unix_ms.saturating_sub(clock.unix_ms));
    if remaining_ms == 0 && require_level(kv, RELEASE_0_12).is_ok() {
        return Err(AdmitRefusal::SessionExpired.into());
    }
    if remaining_ms == 0 || (row.identity.is_none() && require_level(kv, RELEASE_0_11).is_err()) {
        return Err(AdmitRefusal::UnknownKey.into());
    }
    Ok(TemporarySession { policy, remaining_ms, is_sigv2: matches!(request.shown, Some(Shown::V2(_))) })
}

impl TemporarySession {
    /// Refuses a request outside the session policy, and puts the policy into a ticket that is for a whole bucket.
    pub(super) fn confine(
        &self,
        kv: &dyn KvRead,
        viewer: &Viewer,
        request: &S3Request,
        deniable: &[&str],
        claims: &mut v1::TicketClaims,
    ) -> Result<(), NoTicket> {
        let Some(policy) = &self.policy else { return Ok(()) };
        // Gateways of all releases answer this refusal with AccessDenied and the sentence.
        let denied = |why: String| NoTicket::Explained(AdmitRefusal::AgainstPolicy, why);
        let facts = claims.facts.clone().unwrap_or_default();
        let mut scope = TicketScope::from(claims.scope.take().unwrap_or_default());
        let facts = v1::RequestFacts { address: claims.client_address.clone(), ..facts };
        let viewer = viewer.clone().with_facts(facts).within(scope.clone());
        let needed = iam::permissions(request, self.is_sigv2);
        let needed = needed.map_err(|why| denied(format!("the session policy cannot be applied: {why}")))?;
        for (index, one) in needed.iter().enumerate() {
            let (action, goes_on) = (one.action, one.continues_upload);
            let asked = SessionRequest { action, bucket: &one.bucket, key: &one.key, goes_on };
            // The first is the operation itself.
            let mut others = deniable.iter().copied().filter(|_| index == 0);
            let denial = || {
                others.find_map(|action| session_denial(policy, &viewer, SessionRequest { action, ..asked }))
            };
            if let Some(refusal) = session_refusal(policy, &viewer, asked).or_else(denial) {
                return Err(denied(refusal.message));
            }
        }
        if require_level(kv, RELEASE_0_12).is_ok() {
            scope = scope.narrowed();
        }
        if request.key.is_empty() {
            scope = scope.with_session_policy(policy);
        } else {
            for action in LOCK_READS {
                let asked =
                    SessionRequest { action, bucket: &request.bucket, key: &request.key, goes_on: false };
                if session_denial(policy, &viewer, asked).is_some() {
                    scope = scope.with_denied_action(action);
                }
            }
        }
        claims.scope = Some(scope.to_wire());
        Ok(())
    }

    /// A transfer that has begun may outlast the session, as at AWS. Listening for changes may not.
    pub(super) fn longest_ticket_ms(&self, request: &S3Request) -> u64 {
        let listens =
            request.key.is_empty() && request.operation() == Some(Operation::ListenBucketNotification);
        if listens { self.remaining_ms } else { u64::MAX }
    }
}
