//! SetPassword: the password with which a user logs in from now on. The user's sessions end, because a password is often
//! changed after somebody else got to know it. Only the session that asks for it goes on.
//!
//! A password does not end. So users who call with something that ends must show the present one too: otherwise
//! somebody who found an open session could take over the account. An invitation needs none. Every new password ends the
//! user's invitation, so that works once, and never replaces a password that is newer than itself.

use dfs_proto::v1;
use dfs_types::limits::{MAX_CREDENTIALS, MAX_PASSWORD_MEMORY_KIB, MAX_PASSWORD_PASSES};
use dfs_types::{CredentialId, ErrorCode};

use super::ctx::{Ctx, OpResult, refuse};
use super::put_credential::own;
use crate::rights::Operation;
use crate::rules::forms::{self, Check, invalid};
use crate::rules::{credentials, principals};

pub(super) fn check(c: &v1::SetPassword) -> Check {
    forms::id(&c.credential_id, "credential id")?;
    forms::id(&c.principal_id, "user id")?;
    if !c.password_id.is_empty() {
        forms::id(&c.password_id, "id of the present password")?;
    }
    let Some(hash) = &c.hash else { return Err(invalid("the hash of the password is missing")) };
    forms::id(&hash.salt, "salt")?;
    forms::hash(&hash.hash, "hash of the password")?;
    // Each login makes a member pay these costs.
    let bearable = (8..=MAX_PASSWORD_MEMORY_KIB).contains(&hash.memory_kib)
        && (1..=MAX_PASSWORD_PASSES).contains(&hash.passes);
    if bearable { Ok(()) } else { Err(invalid("the hash of the password costs too much or too little")) }
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetPassword) -> OpResult {
    ctx.require(Operation::SetPassword)?;
    let (principal, user) = principals::find_user(ctx, &c.principal_id)?;
    own(ctx, principal)?;
    if !user.identity_id.is_empty() {
        let message = format!("{} logs in with single sign-on, and cannot have a password here", user.name);
        return refuse(ErrorCode::FailedPrecondition, message);
    }
    let is_invited = ctx.credential_kind() == Some(v1::CredentialKind::Invitation);
    if is_invited && ctx.caller != principal {
        return refuse(ErrorCode::PermissionDenied, "an invitation sets only the password of its own user");
    }
    if ctx.caller == principal
        && !is_invited
        && credentials::caller_ends(ctx)?
        && !credentials::has_shown_password(ctx, &c.password_id)?
    {
        let message = "with a session, or an API key that ends, you must show your present password too: if you do not \
                       know it, ask an administrator for a new one";
        return refuse(ErrorCode::PermissionDenied, message);
    }
    let id = CredentialId::from_slice(&c.credential_id)?;
    credentials::must_be_free(ctx, id)?;
    let mut left = 0;
    for (other, row) in credentials::live(ctx, principal)? {
        let goes = match row.kind() {
            v1::CredentialKind::Password | v1::CredentialKind::Invitation => true,
            v1::CredentialKind::Session => ctx.credential() != Some(other),
            v1::CredentialKind::ApiKey
            | v1::CredentialKind::S3Key
            | v1::CredentialKind::Identity
            | v1::CredentialKind::Unspecified => false,
        };
        match goes {
            true => credentials::delete(ctx, principal, other),
            false => left += 1,
        }
    }
    if left >= MAX_CREDENTIALS {
        let message = format!("{} has {MAX_CREDENTIALS} credentials: revoke some first", user.name);
        return refuse(ErrorCode::LimitExceeded, message);
    }
    let row = v1::CredentialRow {
        credential_id: c.credential_id.clone(),
        principal_id: c.principal_id.clone(),
        kind: v1::CredentialKind::Password.into(),
        created_unix_ms: ctx.unix_ms,
        position: ctx.position,
        password: c.hash.clone(),
        ..Default::default()
    };
    credentials::put(ctx, principal, id, &row);
    Ok(v1::CommandResult { created_id: c.credential_id.clone(), ..Default::default() })
}
