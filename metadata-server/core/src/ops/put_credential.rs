//! PutCredential: gives a user another way to prove who calls. Users do this for themselves, administrators for all.
//!
//! Nobody gets more out of a credential that was lent, found or copied than it is good for. So an API key makes none
//! that lives longer than itself, and a session makes one for its user only together with the password. A restricted
//! key makes none at all (`authz/rights.rs`).

use dfs_proto::v1;
use dfs_types::limits::{MAX_CREDENTIAL_LIFETIME_MS, MAX_CREDENTIALS, MAX_RESTRICTION_BUCKETS};
use dfs_types::{CredentialId, DfsError, ErrorCode, PrincipalId};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::authz::Actions;
use crate::rights::Operation;
use crate::rules::forms::{self, Check, invalid};
use crate::rules::{credentials, identities, principals};

pub(super) fn check(c: &v1::PutCredential) -> Check {
    forms::id(&c.credential_id, "credential id")?;
    forms::id(&c.principal_id, "user id")?;
    match c.kind() {
        v1::CredentialKind::ApiKey => forms::hash(&c.verifier, "key hash")?,
        v1::CredentialKind::Password | v1::CredentialKind::Session => {
            return Err(invalid("passwords and sessions have commands of their own"));
        }
        // Members that do not know S3 keys say the same.
        v1::CredentialKind::S3Key | v1::CredentialKind::Identity | v1::CredentialKind::Invitation => {
            return Err(invalid("the kind of credential is missing or unknown"));
        }
        v1::CredentialKind::Unspecified => {
            return Err(invalid("the kind of credential is missing or unknown"));
        }
    }
    terms(&c.label, c.lifetime_ms, &c.password_id, c.restriction.as_ref())
}

/// What API keys and S3 keys have in common.
pub(super) fn terms(
    label: &str,
    lifetime_ms: u64,
    password_id: &[u8],
    only: Option<&v1::Restriction>,
) -> Check {
    forms::label(label)?;
    if lifetime_ms > MAX_CREDENTIAL_LIFETIME_MS {
        return Err(invalid(
            "a credential cannot live that long: leave the time out, and it does not expire",
        ));
    }
    if !password_id.is_empty() {
        forms::id(password_id, "id of the password")?;
    }
    only.map_or(Ok(()), restriction)
}

fn restriction(only: &v1::Restriction) -> Check {
    if only.buckets.len() > MAX_RESTRICTION_BUCKETS {
        let message = format!("a credential can be restricted to at most {MAX_RESTRICTION_BUCKETS} buckets");
        return Err(DfsError::new(ErrorCode::LimitExceeded, message));
    }
    only.buckets.iter().try_for_each(|id| forms::id(id, "bucket id"))?;
    Actions::from_bits(only.actions).map(drop).ok_or_else(|| invalid("there is no such action"))
}

/// Users may change their own credentials, and administrators those of all.
pub(super) fn own(ctx: &Ctx<'_>, principal: PrincipalId) -> Result<(), Fault> {
    if ctx.caller == principal || ctx.is_admin() {
        return Ok(());
    }
    refuse(ErrorCode::PermissionDenied, "only administrators may change the credentials of others")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PutCredential) -> OpResult {
    let row = v1::CredentialRow {
        credential_id: c.credential_id.clone(),
        principal_id: c.principal_id.clone(),
        kind: c.kind,
        verifier: c.verifier.clone(),
        restriction: c.restriction.clone(),
        label: c.label.clone(),
        ..Default::default()
    };
    give(ctx, row, c.lifetime_ms, &c.password_id)
}

/// Gives a user this credential. What follows from the command's time and caller is still missing in the row.
pub(super) fn give(
    ctx: &mut Ctx<'_>,
    mut row: v1::CredentialRow,
    lifetime_ms: u64,
    password_id: &[u8],
) -> OpResult {
    ctx.require(Operation::CreateApiKey)?;
    let (principal, user) = principals::find_user(ctx, &row.principal_id)?;
    own(ctx, principal)?;
    let by_session = ctx.credential_kind() == Some(v1::CredentialKind::Session);
    let is_federated = !user.identity_id.is_empty();
    let lifetime_ms = if is_federated { identities::key_lifetime(lifetime_ms)? } else { lifetime_ms };
    let needs_proof = by_session && ctx.caller == principal;
    if needs_proof && is_federated {
        identities::require_fresh_login(ctx)?;
    } else if needs_proof && !credentials::has_shown_password(ctx, password_id)? {
        let message = "you are logged in: to make an API key of your own, show your password too";
        return refuse(ErrorCode::PermissionDenied, message);
    }
    let id = CredentialId::from_slice(&row.credential_id)?;
    credentials::must_be_free(ctx, id)?;
    if credentials::count_live(ctx, principal)? >= MAX_CREDENTIALS {
        let message = format!("{} has {MAX_CREDENTIALS} credentials: revoke some first", user.name);
        return refuse(ErrorCode::LimitExceeded, message);
    }
    row.created_unix_ms = ctx.unix_ms;
    row.position = ctx.position;
    credentials::extend(&mut row, &ctx.clock, lifetime_ms);
    if !by_session {
        credentials::end_with_caller(ctx, &mut row)?;
    }
    credentials::put(ctx, principal, id, &row);
    Ok(v1::CommandResult { created_id: row.credential_id, ..Default::default() })
}
