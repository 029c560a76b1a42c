//! PutJoinToken: an administrator lets one machine join. The cluster learns only the hash of the secret.

use dfs_proto::join::{MAX_DISKS, MAX_TOKEN_LIFETIME_MS, token_id};
use dfs_proto::v1::{self, ServerRole};
use dfs_types::{DfsError, ErrorCode, Step};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::query;
use crate::rights::Operation;
use crate::rows::enrollment::JoinTokens;
use crate::rules::enrollment::{self, MAX_JOIN_TOKENS};
use crate::rules::forms::{self, Check, invalid};

pub(super) fn check(c: &v1::PutJoinToken) -> Check {
    forms::hash(&c.secret_hash, "hash of the secret")?;
    if !(1..=MAX_TOKEN_LIFETIME_MS).contains(&c.lifetime_ms) {
        return Err(invalid("a join token lasts more than 0 seconds, and at most 7 days"));
    }
    let offer = c.offer.as_ref().ok_or_else(|| invalid("the token names no machine"))?;
    if ServerRole::ALL.iter().all(|role| offer.allowance(*role) == 0) || offer.disks > MAX_DISKS {
        return Err(invalid(format!("a token admits at least one server, and at most {MAX_DISKS} disks")));
    }
    forms::node_id(&offer.machine)?;
    // The longest name that it can give.
    forms::node_id(&offer.server_name(ServerRole::Chunk, 99_999))?;
    enrollment::check_hosts(&offer.hosts(ServerRole::Gateway))?;
    offer.metadata_address().map_or(Ok(()), |address| forms::address(&address))?;
    if !offer.zone.is_empty() {
        forms::domain(&offer.zone)?;
    }
    forms::domain(&offer.domain)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PutJoinToken) -> OpResult {
    ctx.require(Operation::CreateJoinToken)?;
    let (id, offer) = (token_id(&c.secret_hash), c.offer.clone().unwrap_or_default());
    if ctx.get::<JoinTokens>(&id)?.is_some() {
        return refuse(ErrorCode::AlreadyExists, "there is a join token with this id already");
    }
    for role in [ServerRole::Metadata, ServerRole::Gateway] {
        let name = offer.server_name(role, 0);
        if offer.allowance(role) > 0 && !enrollment::may_reuse(ctx, role, &name)? {
            enrollment::must_be_free(ctx, &name)?;
        }
    }
    evict(ctx)?;
    let now = enrollment::now(ctx);
    let expires = v1::Moment {
        cluster_ms: now.cluster_ms + c.lifetime_ms,
        unix_ms: now.unix_ms.saturating_add(c.lifetime_ms),
    };
    let row = v1::JoinTokenRow {
        secret_hash: c.secret_hash.clone(),
        offer: Some(offer),
        expires: Some(expires),
        ..Default::default()
    };
    ctx.put::<JoinTokens>(&id, &row);
    Ok(v1::CommandResult::default())
}

/// Finished tokens stay as long as there is space, so that a late joiner is told what became of its token.
fn evict(ctx: &mut Ctx<'_>) -> Result<(), Fault> {
    let (tokens, now) = (query::join_tokens(ctx.kv())?, enrollment::now(ctx));
    if tokens.len() < MAX_JOIN_TOKENS {
        return Ok(());
    }
    let finished =
        tokens.iter().filter(|token| token.admitted || (token.claim.is_none() && token.has_expired(now)));
    let Some(oldest) = finished.min_by_key(|token| token.expires.map(|end| end.cluster_ms)) else {
        let message = format!("{MAX_JOIN_TOKENS} join tokens are open already");
        let remedy = ": use them, or `dfsctl cluster token rm` some";
        let error = DfsError::new(ErrorCode::LimitExceeded, message).with_reason("too_many_join_tokens");
        return Err(error.with_remedy(remedy, [Step::new("manual", &[])]).into());
    };
    ctx.delete::<JoinTokens>(&oldest.id());
    Ok(())
}
