//! Credentials of principals: written and deleted together with their index.

use dfs_proto::v1;
use dfs_types::limits::MAX_CREDENTIALS;
use dfs_types::{CredentialId, ErrorCode, PrincipalId};

use crate::ops::ctx::{Ctx, Fault, refuse};
use crate::rows::credentials::{Credentials, CredentialsByPrincipal};
use crate::rows::key_uses::KeyUses;
use crate::rows::principals::{Principals, PrincipalsByKey};
use crate::rows::{self, RowError};

pub(crate) fn delete(ctx: &mut Ctx<'_>, principal: PrincipalId, credential: CredentialId) {
    ctx.delete::<Credentials>(&credential);
    ctx.delete::<CredentialsByPrincipal>(&(principal, credential));
    ctx.delete::<KeyUses>(&credential);
}

/// The first API key of a principal, whose hash stands in its row. False if it was revoked before.
pub(crate) fn revoke_first_key(ctx: &mut Ctx<'_>, principal: PrincipalId) -> Result<bool, RowError> {
    let mut row = ctx.must_get::<Principals>(&principal)?;
    let Ok(hash) = std::mem::take(&mut row.key_hash).as_ref().try_into() else { return Ok(false) };
    ctx.delete::<PrincipalsByKey>(&hash);
    ctx.delete::<KeyUses>(&CredentialId(principal.0));
    row.position = ctx.position;
    ctx.put::<Principals>(&principal, &row);
    Ok(true)
}

/// The credentials of a principal beside its first key, after those that have expired are deleted. Only cluster time
/// deletes one. Wall clocks can be wrong for a while, and when they are right again, the credential is good again.
pub(crate) fn live(
    ctx: &mut Ctx<'_>,
    principal: PrincipalId,
) -> Result<Vec<(CredentialId, v1::CredentialRow)>, RowError> {
    let mut live = Vec::new();
    for ((_, id), ()) in
        rows::scan::<CredentialsByPrincipal>(ctx.kv(), &principal, None, MAX_CREDENTIALS + 1)?
    {
        match ctx.get::<Credentials>(&id)? {
            Some(row) if row.expires_ms == 0 || ctx.clock.cluster_ms < row.expires_ms => live.push((id, row)),
            _ => delete(ctx, principal, id),
        }
    }
    Ok(live)
}

pub(crate) fn count_live(ctx: &mut Ctx<'_>, principal: PrincipalId) -> Result<usize, RowError> {
    Ok(live(ctx, principal)?.len())
}

/// Writes a credential that belongs to `principal`, with its index.
pub(crate) fn put(ctx: &mut Ctx<'_>, principal: PrincipalId, id: CredentialId, row: &v1::CredentialRow) {
    ctx.put::<Credentials>(&id, row);
    ctx.put::<CredentialsByPrincipal>(&(principal, id), &());
}

/// Refuses the id of another credential. The id of a principal stands for its first key.
pub(crate) fn must_be_free(ctx: &Ctx<'_>, id: CredentialId) -> Result<(), Fault> {
    if ctx.get::<Credentials>(&id)?.is_some() || ctx.get::<Principals>(&PrincipalId(id.0))?.is_some() {
        return refuse(ErrorCode::AlreadyExists, "the credential id is taken");
    }
    Ok(())
}

/// Lets a credential live for so long from now on, by both clocks.
pub(crate) fn extend(row: &mut v1::CredentialRow, clock: &v1::ClockRow, lifetime_ms: u64) {
    let ends = lifetime_ms != 0;
    // 0 stands for wall clocks that are not known yet. Then cluster time alone ends the credential.
    let by_wall_clocks = ends && clock.unix_ms != 0;
    row.expires_ms = if ends { clock.cluster_ms + lifetime_ms } else { 0 };
    row.expires_unix_ms = if by_wall_clocks { clock.unix_ms + lifetime_ms } else { 0 };
}

/// Whether the caller has also shown the password with this id. It must still be the present one.
pub(crate) fn has_shown_password(ctx: &Ctx<'_>, id: &[u8]) -> Result<bool, RowError> {
    let Ok(id) = CredentialId::from_slice(id) else { return Ok(false) };
    let row = ctx.get::<Credentials>(&id)?;
    Ok(row.is_some_and(|row| {
        row.kind() == v1::CredentialKind::Password && row.principal_id.as_ref() == ctx.caller.as_bytes()
    }))
}

/// The row of the caller's credential. None: a first API key, which does not end.
pub(crate) fn of_caller(ctx: &Ctx<'_>) -> Result<Option<v1::CredentialRow>, RowError> {
    ctx.credential().map_or(Ok(None), |id| ctx.get::<Credentials>(&id))
}

/// Whether the caller's credential ends by itself, as sessions do.
pub(crate) fn caller_ends(ctx: &Ctx<'_>) -> Result<bool, RowError> {
    Ok(of_caller(ctx)?.is_some_and(|row| row.expires_ms != 0))
}

/// Whether this credential is the only one with which the principal can still get in when all that ends has ended.
pub(crate) fn is_last_way_in(
    ctx: &mut Ctx<'_>,
    principal: PrincipalId,
    credential: CredentialId,
) -> Result<bool, RowError> {
    let has_first_key = !ctx.must_get::<Principals>(&principal)?.key_hash.is_empty();
    // Nobody can make another credential with an S3 key.
    let lasts = |row: &v1::CredentialRow| {
        row.expires_ms == 0
            && row.restriction.is_none()
            && row.kind() != v1::CredentialKind::S3Key
            && !super::identities::is_workload(row)
    };
    let others = live(ctx, principal)?.into_iter().filter(|(_, row)| lasts(row)).map(|(id, _)| id);
    let all: Vec<_> = has_first_key.then_some(CredentialId(principal.0)).into_iter().chain(others).collect();
    Ok(all == [credential])
}

/// Lets a credential end at the latest with that of the caller.
pub(crate) fn end_with_caller(ctx: &Ctx<'_>, row: &mut v1::CredentialRow) -> Result<(), RowError> {
    if let Some(own) = of_caller(ctx)? {
        end_with(row, &own);
    }
    Ok(())
}

/// The same for any other credential.
pub(crate) fn end_with(row: &mut v1::CredentialRow, other: &v1::CredentialRow) {
    let earlier = |one: u64, other: u64| match (one, other) {
        (0, end) | (end, 0) => end,
        _ => one.min(other),
    };
    row.expires_ms = earlier(row.expires_ms, other.expires_ms);
    row.expires_unix_ms = earlier(row.expires_unix_ms, other.expires_unix_ms);
}

/// All credentials of a principal that goes. Its row is written by the caller.
pub(crate) fn drop_all(ctx: &mut Ctx<'_>, principal: PrincipalId) -> Result<(), RowError> {
    for ((_, id), ()) in
        rows::scan::<CredentialsByPrincipal>(ctx.kv(), &principal, None, MAX_CREDENTIALS + 1)?
    {
        delete(ctx, principal, id);
    }
    Ok(())
}
