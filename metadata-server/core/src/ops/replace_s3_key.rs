//! ReplaceS3Key: replaces the secret, the expiry and the policy of an imported S3 key, whose access key cannot be imported again.
//! A key that was revoked or has expired stays so.

use dfs_proto::v1;
use dfs_types::{CredentialId, ErrorCode, PrincipalId};

use super::ctx::{Ctx, OpResult, refuse};
use super::put_credential::terms;
use super::put_s3_key::check_pair;
use crate::authz::{has_expired, iam};
use crate::rights::Operation;
use crate::rows::credentials::Credentials;
use crate::rules::forms::{self, Check, invalid};
use crate::rules::{credentials, identities, principals};

pub(super) fn check(c: &v1::ReplaceS3Key) -> Check {
    forms::id(&c.credential_id, "credential id")?;
    forms::id(&c.principal_id, "user id")?;
    match &c.imported {
        Some(pair) if pair.root => return Err(invalid("the root key is replaced by a command of its own")),
        Some(pair) => {
            forms::wrapped(&c.wrapped_secret, "wrapped secret")?;
            check_pair(pair)?;
        }
        None if c.wrapped_secret.is_empty() => {}
        None => return Err(invalid("a new secret needs its sealed pair")),
    }
    c.iam_policy.iter().try_for_each(iam::check)?;
    terms("", c.lifetime_ms, &[], None)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::ReplaceS3Key) -> OpResult {
    ctx.require(Operation::ReplaceS3Key)?;
    let id = CredentialId::from_slice(&c.credential_id)?;
    let (_, user) = principals::find_user(ctx, &c.principal_id)?;
    let is_meant = |row: &v1::CredentialRow| {
        row.principal_id == c.principal_id
            && row.imported.as_ref().is_some_and(|pair| !pair.root)
            && !has_expired(row, &ctx.clock)
    };
    let Some(before) = ctx.get::<Credentials>(&id)?.filter(is_meant) else {
        let message = format!("{} has no such imported S3 key, or it was revoked or has expired", user.name);
        return refuse(ErrorCode::NotFound, message);
    };
    let mut row = before.clone();
    if c.imported.is_some() {
        row.wrapped_secret = c.wrapped_secret.clone();
        row.imported.clone_from(&c.imported);
    }
    let only = v1::Restriction {
        iam_policy: c.iam_policy.clone().map(Box::new),
        ..row.restriction.unwrap_or_default()
    };
    row.restriction = Some(only).filter(|only| *only != v1::Restriction::default());
    let is_federated = !user.identity_id.is_empty();
    let lifetime_ms = if is_federated { identities::key_lifetime(c.lifetime_ms)? } else { c.lifetime_ms };
    credentials::extend(&mut row, &ctx.clock, lifetime_ms);
    // As for a new key: an API key that ends makes nothing that outlives it.
    if ctx.credential_kind() != Some(v1::CredentialKind::Session) {
        credentials::end_with_caller(ctx, &mut row)?;
    }
    if row.restriction != before.restriction {
        row.position = ctx.position;
    }
    if row != before {
        credentials::put(ctx, PrincipalId::from_slice(&c.principal_id)?, id, &row);
    }
    Ok(v1::CommandResult { created_id: c.credential_id.clone(), ..Default::default() })
}
