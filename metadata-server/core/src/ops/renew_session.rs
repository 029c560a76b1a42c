//! RenewSession: somebody has shown a refresh token. Each token has a generation, and is replaced by that of the next one.
//!
//! The last token but one works too, and gives the same successor: its answer may have been lost, or two processes renew the
//! same session. An older one was copied by somebody, because its owner has a newer one. So the session ends.

use dfs_proto::v1;
use dfs_types::ErrorCode;
use dfs_types::limits::SESSION_MS;

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::credentials::Credentials;
use crate::rules::forms::{Check, invalid};
use crate::rules::{credentials, links};

pub(super) fn check(c: &v1::RenewSession) -> Check {
    if c.generation < u32::MAX { Ok(()) } else { Err(invalid("no session is renewed that often")) }
}

/// The answer's `count` is the generation of the next refresh token. 0: the session has ended.
pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::RenewSession) -> OpResult {
    ctx.require(Operation::RenewSession)?;
    let (Some(id), Some(v1::CredentialKind::Session)) = (ctx.credential(), ctx.credential_kind()) else {
        return refuse(ErrorCode::FailedPrecondition, "only a session is renewed");
    };
    let mut row = ctx.must_get::<Credentials>(&id)?;
    let next = c.generation + 1;
    // After the recovery of an older state, a token can be ahead of the row.
    if next > row.generation {
        row.generation = next;
        // Only a new login shows that the provider still knows the user.
        if row.oidc_session.is_none() {
            credentials::extend(&mut row, &ctx.clock, SESSION_MS);
        }
        ctx.put::<Credentials>(&id, &row);
    } else if next < row.generation {
        credentials::delete(ctx, ctx.caller, id);
        links::end_with(ctx, ctx.caller, id)?;
        return Ok(v1::CommandResult::default());
    }
    Ok(v1::CommandResult { count: next.into(), ..Default::default() })
}
