//! LinkIdentity: an administrator says with which identity a user logs in, or that the user is a local one again.
//!
//! The user's password, invitation, sessions and former identities end, so the provider alone decides who logs in. Keys stay.

use dfs_proto::v1;
use dfs_proto::v1::CredentialKind;
use dfs_types::{CredentialId, DfsError, ErrorCode, Step};

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::principals::Principals;
use crate::rules::forms::{self, Check};
use crate::rules::{credentials, identities, links, principals};

pub(super) fn check(c: &v1::LinkIdentity) -> Check {
    forms::id(&c.principal_id, "user id")?;
    forms::id(&c.identity_id, "identity id")?;
    if c.issuer.is_empty() && c.subject.is_empty() {
        Ok(())
    } else {
        identities::check(&c.issuer, &c.subject)
    }
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::LinkIdentity) -> OpResult {
    ctx.require(Operation::LinkIdentity)?;
    let (id, mut user) = principals::find_user(ctx, &c.principal_id)?;
    let unlinks = c.issuer.is_empty();
    if unlinks && user.identity_id.is_empty() {
        return Ok(v1::CommandResult::default());
    }
    if ctx.caller == id {
        let message = "changing your own identity could lock you out: ask another administrator";
        return refuse(ErrorCode::FailedPrecondition, message);
    }
    match identities::find(ctx.kv(), &c.issuer, &c.subject)? {
        Some(row) if identities::is_workload(&row) => identities::delete(ctx, &row)?,
        Some(row) if row.principal_id == c.principal_id => return Ok(v1::CommandResult::default()),
        Some(row) => {
            let other = principals::find(ctx, &row.principal_id)?.1.name;
            let message = format!("{other} has this identity");
            let remedy = format!(": run `dfsctl user unlink {other}` first");
            let error = DfsError::new(ErrorCode::AlreadyExists, message).with_reason("identity_taken");
            return Err(error.with_remedy(remedy, [Step::new("unlink_identity", &[&other])]).into());
        }
        None => {}
    }
    let identity_id = CredentialId::from_slice(&c.identity_id)?;
    for (_, row) in credentials::live(ctx, id)? {
        if row.kind() == CredentialKind::Password {
            links::rebind(ctx, id, Some(identity_id), |link| link.login_id == row.credential_id)?;
        }
        if matches!(
            row.kind(),
            CredentialKind::Password
                | CredentialKind::Invitation
                | CredentialKind::Session
                | CredentialKind::Identity
        ) {
            identities::delete(ctx, &row)?;
        }
    }
    identities::unmap(&mut user);
    user.identity_id.clear();
    if !unlinks {
        let identity =
            v1::OidcIdentity { issuer: c.issuer.clone(), subject: c.subject.clone(), ..Default::default() };
        user.identity_id = identities::create(ctx, id, &c.identity_id, identity)?.credential_id;
    }
    user.position = ctx.position;
    ctx.put::<Principals>(&id, &user);
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}
