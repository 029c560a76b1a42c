//! ApproveJoin: enrolls the servers of a join that waits. The leader has checked that the operator has the master key.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, Step};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use super::revoke_certificate;
use crate::query;
use crate::rights::Operation;
use crate::rows::enrollment::JoinTokens;
use crate::rules::enrollment::{self, token_id};
use crate::rules::forms::{Check, invalid};

pub(super) fn check(c: &v1::ApproveJoin) -> Check {
    token_id(&c.token_id)?;
    enrollment::check_claim(c.claim.as_ref())?;
    if !c.certificates.is_empty() && c.claim.iter().any(|claim| claim.servers.len() != c.certificates.len()) {
        return Err(invalid("an approval has a certificate for each server, or none"));
    }
    c.certificates.iter().try_for_each(|pem| enrollment::check_pem(pem))
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::ApproveJoin) -> OpResult {
    ctx.require(Operation::ApproveJoin)?;
    let id = token_id(&c.token_id)?;
    let Some(mut token) = ctx.get::<JoinTokens>(&id)?.filter(|token| token.claim == c.claim) else {
        return refuse(ErrorCode::NotFound, "no join with this fingerprint waits");
    };
    // The new member would get a file that is about to be replaced.
    if query::master_key(ctx.kv())?.is_some_and(|rotation| rotation.done_position == 0) {
        let message = "the master key is being rotated";
        let remedy = ": approve the join when `dfsctl key status` says that this is done";
        let error = DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("key_rotation_running");
        return Err(error.with_remedy(remedy, [Step::new("wait", &[])]).into());
    }
    if token.admitted {
        return Ok(v1::CommandResult::default());
    }
    if c.certificates.is_empty() && query::issuer(ctx.kv())?.is_none() {
        let message = "the cluster has no issuing CA";
        let remedy = ": answer the join with `dfsctl pki sign`, where the root's key is";
        let error = DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("no_issuer");
        return Err(error.with_remedy(remedy, [Step::new("manual", &[])]).into());
    }
    token.certificates.clone_from(&c.certificates);
    revoke_replaced_keys(ctx, &token)?;
    enrollment::admit(ctx, &mut token)?;
    ctx.put::<JoinTokens>(&id, &token);
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}

/// A name has one key. The machine with the old one may still turn up, or be in other hands.
fn revoke_replaced_keys(ctx: &mut Ctx<'_>, token: &v1::JoinTokenRow) -> Result<(), Fault> {
    let servers = token.claim.iter().flat_map(|claim| &claim.servers);
    for server in servers.filter(|server| token.reused_names.contains(&server.name)) {
        let old = query::enrolled_server(ctx.kv(), &server.name)?;
        let Some(old) = old.filter(|old| old.fingerprint != server.fingerprint) else { continue };
        let certificate = Some(v1::ServerCertificate {
            server: format!("{}/{}", old.role().word(), old.name),
            fingerprint: old.fingerprint,
            expires_unix_ms: 0,
        });
        revoke_certificate::apply(ctx, &v1::RevokeCertificate { certificate })?;
    }
    Ok(())
}
