//! PutInvitation: an administrator gives a user a credential that is good for one SetPassword, which deletes it.
//!
//! The same command can make the user and a home bucket, so a refusal leaves none of the three behind.

use dfs_proto::v1;
use dfs_proto::v1::CredentialKind;
use dfs_types::limits::{MAX_CREDENTIALS, MAX_INVITATION_MS};
use dfs_types::{BucketId, CredentialId, ErrorCode};

use super::ctx::{Ctx, OpResult, refuse};
use super::{put_bucket, put_principal};
use crate::rights::Operation;
use crate::rows::buckets::Buckets;
use crate::rules::forms::{self, Check, invalid};
use crate::rules::{credentials, principals, shares};

pub(super) fn check(c: &v1::PutInvitation) -> Check {
    forms::id(&c.credential_id, "credential id")?;
    forms::id(&c.principal_id, "user id")?;
    forms::hash(&c.verifier, "hash of the invitation")?;
    if !(1..=MAX_INVITATION_MS).contains(&c.lifetime_ms) {
        return Err(invalid("an invitation lasts at most 90 days: choose a shorter time"));
    }
    if let Some(user) = &c.new_user {
        put_principal::check(user)?;
        if user.principal_id != c.principal_id {
            return Err(invalid("the new user is not the invited one"));
        }
    }
    let Some(bucket) = &c.home_bucket else { return Ok(()) };
    if c.new_user.as_ref().is_none_or(|user| user.role() == v1::Role::Readonly) {
        return Err(invalid("only a new user who may write gets a home bucket: leave it out"));
    }
    put_bucket::check(bucket)
}

/// The result's `created_id` is that of the home bucket, if there is one.
pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PutInvitation) -> OpResult {
    ctx.require(Operation::InviteUser)?;
    let id = CredentialId::from_slice(&c.credential_id)?;
    if let Some(user) = &c.new_user {
        // PutPrincipal would overwrite a user who has this id.
        credentials::must_be_free(ctx, CredentialId::from_slice(&c.principal_id)?)?;
        put_principal::apply(ctx, user)?;
    }
    let (principal, user) = principals::find_user(ctx, &c.principal_id)?;
    if c.new_user.is_some() {
        credentials::revoke_first_key(ctx, principal)?;
    }
    let (name, live) = (&user.name, credentials::live(ctx, principal)?);
    let obstacle = if principal == ctx.caller {
        // Otherwise a stolen session could replace the password without showing it.
        Some("you cannot invite yourself: change your password instead".to_owned())
    } else if !user.identity_id.is_empty() {
        Some(format!("{name} logs in with single sign-on, and needs no invitation"))
    } else if user.disabled {
        Some(format!("{name} is disabled: enable the user first"))
    } else if !c.reset && live.iter().any(|(_, row)| row.kind() == CredentialKind::Password) {
        Some(format!("{name} has a password: if {name} has forgotten it, ask for a reset"))
    } else {
        None
    };
    if let Some(message) = obstacle {
        return refuse(ErrorCode::FailedPrecondition, message);
    }
    credentials::must_be_free(ctx, id)?;
    match live.iter().find(|(_, row)| row.kind() == CredentialKind::Invitation) {
        Some((replaced, _)) => credentials::delete(ctx, principal, *replaced),
        None if live.len() >= MAX_CREDENTIALS => {
            let message = format!("{name} has {MAX_CREDENTIALS} credentials: revoke some first");
            return refuse(ErrorCode::LimitExceeded, message);
        }
        None => {}
    }
    let mut row = v1::CredentialRow {
        credential_id: c.credential_id.clone(),
        principal_id: c.principal_id.clone(),
        kind: CredentialKind::Invitation.into(),
        verifier: c.verifier.clone(),
        created_unix_ms: ctx.unix_ms,
        position: ctx.position,
        ..Default::default()
    };
    credentials::extend(&mut row, &ctx.clock, c.lifetime_ms);
    credentials::put(ctx, principal, id, &row);
    let Some(home) = &c.home_bucket else { return Ok(v1::CommandResult::default()) };
    let created = put_bucket::create(ctx, home, principal)?;
    if shares::are_bound(ctx)? {
        // Those with whom a person shares a folder must not put it on the web.
        let link_policy = Some(v1::LinkPolicy { makers: v1::LinkMakers::Owner.into(), ..Default::default() });
        let id = BucketId::from_slice(&home.bucket_id)?;
        let bucket = ctx.must_get::<Buckets>(&id)?;
        ctx.put::<Buckets>(&id, &v1::BucketRow { link_policy, ..bucket });
    }
    Ok(created)
}
