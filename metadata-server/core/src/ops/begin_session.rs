//! BeginSession: somebody has logged in. The caller's credential is the password that a member has checked. A password that
//! was changed meanwhile is another credential, and then this command is refused.

use dfs_proto::v1;
use dfs_types::limits::{MAX_CREDENTIALS, MAX_SESSIONS, SESSION_MS};
use dfs_types::{CredentialId, ErrorCode, PrincipalId};

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rules::credentials;
use crate::rules::forms::{self, Check};

pub(super) fn check(c: &v1::BeginSession) -> Check {
    forms::id(&c.credential_id, "credential id")?;
    forms::label(&c.label)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::BeginSession) -> OpResult {
    ctx.require(Operation::BeginSession)?;
    begin(ctx, ctx.caller, c, SESSION_MS, None)
}

pub(super) fn begin(
    ctx: &mut Ctx<'_>,
    principal: PrincipalId,
    c: &v1::BeginSession,
    lifetime_ms: u64,
    oidc_session: Option<v1::OidcSession>,
) -> OpResult {
    let id = CredentialId::from_slice(&c.credential_id)?;
    credentials::must_be_free(ctx, id)?;
    let live = credentials::live(ctx, principal)?;
    let sessions: Vec<_> = live.iter().filter(|(_, row)| row.kind() == v1::CredentialKind::Session).collect();
    if sessions.len() >= MAX_SESSIONS || live.len() >= MAX_CREDENTIALS {
        // The end of a session says when it was renewed last.
        let Some((oldest, _)) = sessions.iter().min_by_key(|(id, row)| (row.expires_ms, *id)) else {
            let message = format!("this user has {MAX_CREDENTIALS} API keys: revoke some first");
            return refuse(ErrorCode::LimitExceeded, message);
        };
        credentials::delete(ctx, principal, *oldest);
    }
    let mut row = v1::CredentialRow {
        credential_id: c.credential_id.clone(),
        principal_id: principal.to_vec().into(),
        kind: v1::CredentialKind::Session.into(),
        label: c.label.clone(),
        created_unix_ms: ctx.unix_ms,
        position: ctx.position,
        oidc_session,
        ..Default::default()
    };
    credentials::extend(&mut row, &ctx.clock, lifetime_ms);
    credentials::put(ctx, principal, id, &row);
    Ok(v1::CommandResult { created_id: c.credential_id.clone(), ..Default::default() })
}
