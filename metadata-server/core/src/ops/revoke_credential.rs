//! RevokeCredential: ends a credential at once. Each member refuses it from this command on.

use dfs_proto::v1;
use dfs_types::{CredentialId, ErrorCode, PrincipalId};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::credentials::{Credentials, ImportedAccessKeys};
use crate::rows::principals::Principals;
use crate::rules::forms::{self, Check};
use crate::rules::{credentials, features, links};

pub(super) fn check(c: &v1::RevokeCredential) -> Check {
    forms::id(&c.credential_id, "credential id")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::RevokeCredential) -> OpResult {
    ctx.require(Operation::RevokeApiKey)?;
    let id = CredentialId::from_slice(&c.credential_id)?;
    let owner = owner(ctx, id)?.filter(|owner| *owner == ctx.caller || ctx.is_admin());
    let Some(owner) = owner else { return refuse(ErrorCode::NotFound, "there is no such API key") };
    // Otherwise the last administrator could lock everybody out.
    if ctx.credential() == Some(id) {
        let message = "an API key cannot revoke itself: make another one, and revoke this one with that";
        return refuse(ErrorCode::FailedPrecondition, message);
    }
    if owner == ctx.caller && credentials::caller_ends(ctx)? && credentials::is_last_way_in(ctx, owner, id)? {
        let message =
            "your last credential that does not end cannot be revoked with one that does: make another first";
        return refuse(ErrorCode::FailedPrecondition, message);
    }
    if owner.0 == id.0 {
        credentials::revoke_first_key(ctx, owner)?;
    } else {
        end_logins_of_root_key(ctx, owner, id)?;
        if !c.root_secret_id.is_empty() && ctx.feature_level()? >= features::RELEASE_0_13 {
            ctx.put::<ImportedAccessKeys>(&CredentialId::from_slice(&c.root_secret_id)?, &());
        }
        credentials::delete(ctx, owner, id);
        links::end_with(ctx, owner, id)?;
    }
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}

/// The secret of a root key is also its user's password, unless that was changed since. Only level 11 has root keys.
fn end_logins_of_root_key(ctx: &mut Ctx<'_>, owner: PrincipalId, id: CredentialId) -> Result<(), Fault> {
    let is_root = |row: &v1::CredentialRow| row.imported.as_ref().is_some_and(|pair| pair.root);
    let Some(key) = ctx.get::<Credentials>(&id)?.filter(is_root) else { return Ok(()) };
    let mut logins = credentials::live(ctx, owner)?;
    logins
        .retain(|(_, row)| matches!(row.kind(), v1::CredentialKind::Password | v1::CredentialKind::Session));
    if !logins.iter().any(|(_, row)| row.password.is_some() && row.position == key.position) {
        return Ok(());
    }
    if ctx.caller == owner && credentials::caller_ends(ctx)? {
        let message = "the secret of the root key is also your password: change your password first";
        return refuse(ErrorCode::FailedPrecondition, message);
    }
    for (login, _) in logins {
        credentials::delete(ctx, owner, login);
    }
    Ok(())
}

/// To whom a credential belongs, if it was not revoked.
fn owner(ctx: &Ctx<'_>, id: CredentialId) -> Result<Option<PrincipalId>, Fault> {
    if let Some(row) = ctx.get::<Credentials>(&id)? {
        // Without the identity a user would escape the provider's control. Only LinkIdentity removes it.
        if row.identity.is_some() {
            return Ok(None);
        }
        return Ok(Some(PrincipalId::from_slice(&row.principal_id)?));
    }
    let principal = PrincipalId(id.0);
    let row = ctx.get::<Principals>(&principal)?.filter(|row| !row.key_hash.is_empty());
    Ok(row.map(|_| principal))
}
