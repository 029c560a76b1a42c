//! Identities at OpenID Connect providers. Each is a credential row, with an index by issuer and subject.
//!
//! A **federated** user logs in with one identity, which the user's row names. A local user can have identities of workloads.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::limits::MAX_CREDENTIALS;
use dfs_types::{CredentialId, DfsError, ErrorCode, PrincipalId, Step};

use super::forms::{Check, invalid};
use super::{credentials, features, principals};
use crate::kv::KvRead;
use crate::ops::ctx::{Ctx, Fault, refuse};
use crate::rows::credentials::{Credentials, CredentialsByIdentity};
use crate::rows::meta::{Clock, Field};
use crate::rows::principals::Principals;
use crate::rows::{self, RowError};

pub(crate) const DAY_MS: u64 = 24 * 3_600_000;
/// Providers do not tell us who has left. So a user's keys and links pause this long after the last login.
pub(crate) const ACTIVE_MS: u64 = 30 * DAY_MS;
const MAX_KEY_LIFETIME_MS: u64 = 90 * DAY_MS;
/// Of an issuer or a subject.
const MAX_NAME_BYTES: usize = 512;

pub(crate) fn check(issuer: &str, subject: &str) -> Check {
    let fits = |text: &str| (1..=MAX_NAME_BYTES).contains(&text.len()) && !text.contains(char::is_control);
    if fits(issuer) && fits(subject) {
        return Ok(());
    }
    Err(invalid(format!(
        "an issuer and a subject have 1 to {MAX_NAME_BYTES} bytes and no control characters"
    )))
}

pub(crate) fn index_key(issuer: &str, subject: &str) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new_derive_key("dfs oidc identity v1");
    hasher.update(&(issuer.len() as u64).to_be_bytes()).update(issuer.as_bytes()).update(subject.as_bytes());
    hasher.finalize().into()
}

pub(crate) fn find(
    kv: &dyn KvRead,
    issuer: &str,
    subject: &str,
) -> Result<Option<v1::CredentialRow>, RowError> {
    let index = rows::get::<CredentialsByIdentity>(kv, &index_key(issuer, subject))?;
    by_id(kv, &index.unwrap_or_default().id)
}

/// None: the id is empty, as in the row of a local user.
pub(crate) fn by_id(kv: &dyn KvRead, id: &[u8]) -> Result<Option<v1::CredentialRow>, RowError> {
    if id.is_empty() {
        return Ok(None);
    }
    let id = CredentialId::from_slice(id)
        .map_err(|error| RowError::inconsistent(rows::Kind::Credential, error.to_string()))?;
    rows::must_get::<Credentials>(kv, &id).map(Some)
}

pub(crate) fn is_workload(row: &v1::CredentialRow) -> bool {
    row.identity.as_ref().is_some_and(|identity| identity.workload)
}

pub(crate) fn is_person(row: &v1::CredentialRow) -> bool {
    row.identity.as_ref().is_some_and(|identity| !identity.workload)
}

pub(crate) fn create(
    ctx: &mut Ctx<'_>,
    owner: PrincipalId,
    id: &[u8],
    mut identity: v1::OidcIdentity,
) -> Result<v1::CredentialRow, Fault> {
    let id = CredentialId::from_slice(id)?;
    credentials::must_be_free(ctx, id)?;
    if credentials::count_live(ctx, owner)? >= MAX_CREDENTIALS {
        let message = format!("this user has {MAX_CREDENTIALS} credentials: revoke some first");
        return refuse(ErrorCode::LimitExceeded, message);
    }
    let key = index_key(&identity.issuer, &identity.subject);
    ctx.put::<CredentialsByIdentity>(&key, &v1::IdRow { id: id.to_vec().into() });
    identity.active_until = (!identity.workload).then(|| after(&ctx.clock, ACTIVE_MS));
    let row = v1::CredentialRow {
        credential_id: id.to_vec().into(),
        principal_id: owner.to_vec().into(),
        kind: v1::CredentialKind::Identity.into(),
        created_unix_ms: ctx.unix_ms,
        position: ctx.position,
        identity: Some(identity),
        ..Default::default()
    };
    credentials::put(ctx, owner, id, &row);
    Ok(row)
}

/// Deletes a credential, with its entry in the index if it is an identity.
pub(crate) fn delete(ctx: &mut Ctx<'_>, row: &v1::CredentialRow) -> Result<(), Fault> {
    if let Some(identity) = &row.identity {
        ctx.delete::<CredentialsByIdentity>(&index_key(&identity.issuer, &identity.subject));
    }
    let owner = PrincipalId::from_slice(&row.principal_id)?;
    credentials::delete(ctx, owner, CredentialId::from_slice(&row.credential_id)?);
    Ok(())
}

/// Ends all temporary S3 credentials that derive from this row. The next STS call brings a new secret.
///
/// A person's identity moves to a new id, because tickets name the old one and are checked without the secret.
pub(crate) fn revoke_temporary(ctx: &mut Ctx<'_>, row: &v1::CredentialRow) -> Result<(), Fault> {
    let Some(identity) = row.identity.as_ref().filter(|_| !row.wrapped_secret.is_empty()) else {
        return Ok(());
    };
    delete(ctx, row)?;
    if identity.workload {
        return Ok(());
    }
    let (owner, user) = principals::find_user(ctx, &row.principal_id)?;
    // No user knows the wrapped secret, so none can take the new id first.
    let seed = [&row.credential_id[..], &row.wrapped_secret[..]].concat();
    let id = CredentialId::from_slice(&blake3::derive_key("dfs oidc next identity id v1", &seed)[..16])?;
    credentials::must_be_free(ctx, id)?;
    let (credential_id, position) = (Bytes::from(id.to_vec()), ctx.position);
    let key = index_key(&identity.issuer, &identity.subject);
    ctx.put::<CredentialsByIdentity>(&key, &v1::IdRow { id: credential_id.clone() });
    ctx.put::<Principals>(&owner, &v1::PrincipalRow { identity_id: credential_id.clone(), position, ..user });
    let moved = v1::CredentialRow { credential_id, position, wrapped_secret: Bytes::new(), ..row.clone() };
    credentials::put(ctx, owner, id, &moved);
    Ok(())
}

/// Takes away the groups and the role that claims have given.
pub(crate) fn unmap(user: &mut v1::PrincipalRow) {
    let mapped = std::mem::take(&mut user.mapped_groups);
    user.groups.retain(|group| !mapped.contains(group));
    if user.unmapped_role() != v1::Role::Unspecified {
        user.role = std::mem::take(&mut user.unmapped_role);
    }
}

/// The moment so long from now. Wall clocks that are not known yet stay 0.
pub(crate) fn after(clock: &v1::ClockRow, ms: u64) -> v1::Moment {
    let unix_ms = if clock.unix_ms == 0 { 0 } else { clock.unix_ms + ms };
    v1::Moment { cluster_ms: clock.cluster_ms + ms, unix_ms }
}

/// Whether both clocks are before this moment.
fn is_before(clock: &v1::ClockRow, end: Option<v1::Moment>) -> bool {
    end.is_some_and(|end| {
        clock.cluster_ms < end.cluster_ms && (end.unix_ms == 0 || clock.unix_ms < end.unix_ms)
    })
}

/// Whether this is a federated user who has not logged in for too long.
pub(crate) fn is_paused(kv: &dyn KvRead, user: &v1::PrincipalRow) -> Result<bool, RowError> {
    let Some(row) = by_id(kv, &user.identity_id)? else { return Ok(false) };
    let clock = rows::get::<Clock>(kv, &Field)?.unwrap_or_default();
    Ok(!is_before(&clock, row.identity.and_then(|identity| identity.active_until)))
}

/// A federated user has no password to show for a new key. A recent login counts instead.
pub(crate) fn require_fresh_login(ctx: &Ctx<'_>) -> Result<(), Fault> {
    let session = credentials::of_caller(ctx)?.and_then(|row| row.oidc_session);
    if is_before(&ctx.clock, session.and_then(|session| session.fresh_until)) {
        return Ok(());
    }
    let message = "a new key needs a login at your provider within the last five minutes";
    // A refusal is stored, so its text belongs to a feature level.
    let more = if ctx.feature_level()? >= features::RELEASE_0_10 {
        ". If the provider then asks for no password, use a private browser window. If its tokens have no auth_time, \
         an operator can set keys_without_auth_time"
    } else {
        ""
    };
    let remedy = format!(": run `dfsctl login --sso --reauthenticate` first{more}");
    let error = DfsError::new(ErrorCode::PermissionDenied, message).with_reason("login_too_old");
    Err(error.with_remedy(remedy, [Step::new("reauthenticate", &[])]).into())
}

/// How long a key of a federated user lives. 0 asks for the longest time.
pub(crate) fn key_lifetime(wanted_ms: u64) -> Result<u64, Fault> {
    match wanted_ms {
        0 => Ok(MAX_KEY_LIFETIME_MS),
        1..=MAX_KEY_LIFETIME_MS => Ok(wanted_ms),
        _ => refuse(ErrorCode::InvalidArgument, "a key of a user with single sign-on lasts at most 90 days"),
    }
}
