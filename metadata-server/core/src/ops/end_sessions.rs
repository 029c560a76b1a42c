//! EndSessions: the caller logs out, here or everywhere. Each member refuses the tokens from this command on.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, Step};

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rules::forms::Check;
use crate::rules::{credentials, identities, links};

pub(super) fn check(_: &v1::EndSessions) -> Check {
    Ok(())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::EndSessions) -> OpResult {
    ctx.require(Operation::Logout)?;
    let principal = ctx.caller;
    let own = ctx.credential().filter(|_| ctx.credential_kind() == Some(v1::CredentialKind::Session));
    let ended = match (c.all, own) {
        (true, _) => {
            links::rebind(ctx, principal, None, |_| true)?;
            let live = credentials::live(ctx, principal)?;
            for (_, row) in &live {
                identities::revoke_temporary(ctx, row)?;
            }
            let is_session = |row: &v1::CredentialRow| row.kind() == v1::CredentialKind::Session;
            live.into_iter().filter(|(_, row)| is_session(row)).map(|(id, _)| id).collect()
        }
        (false, Some(own)) => vec![own],
        (false, None) => {
            let message = "you use an API key, which has no session";
            let remedy = ": `dfsctl apikey revoke` ends the key";
            let error = DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("no_session");
            return Err(error.with_remedy(remedy, [Step::new("revoke_key", &[])]).into());
        }
    };
    for id in &ended {
        credentials::delete(ctx, principal, *id);
    }
    Ok(v1::CommandResult { count: ended.len() as u64, ..Default::default() })
}
