//! SpendJoinToken: binds a token to the keys of one machine. Certificates are signed only after this is committed, so of two
//! joiners that race, one gets nothing.
//!
//! Chunk servers hold only ciphertext, and are enrolled at once. A join with any other role waits for ApproveJoin, and so does
//! every join of a cluster without an issuing CA, and one that takes over the name of another key.

use dfs_proto::v1::{self, ServerRole};
use dfs_types::{DfsError, ErrorCode};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::query;
use crate::rights::Operation;
use crate::rows::enrollment::JoinTokens;
use crate::rules::enrollment;
use crate::rules::features::RELEASE_0_10;
use crate::rules::forms::{self, Check};

pub(super) fn check(c: &v1::SpendJoinToken) -> Check {
    forms::hash(&c.secret_hash, "hash of the secret")?;
    enrollment::check_claim(c.claim.as_ref())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SpendJoinToken) -> OpResult {
    ctx.require(Operation::Background)?;
    let mut token = query::join_token(ctx.kv(), &c.secret_hash)?;
    let mut claim = c.claim.clone().unwrap_or_default();
    match &token.claim {
        Some(first) if first.has_same_keys(&claim) => return Ok(v1::CommandResult::default()),
        Some(first) => {
            let message = format!("the join token was used already, from {}", first.address);
            return Err(DfsError::new(ErrorCode::PermissionDenied, message)
                .with_reason("join_token_spent")
                .into());
        }
        None if token.has_expired(enrollment::now(ctx)) => {
            return refuse(ErrorCode::PermissionDenied, "the join token has expired");
        }
        None => {}
    }
    let offer = token.offer.clone().unwrap_or_default();
    must_be_offered(&offer, &claim)?;
    let adopted: &[String] = if ctx.feature_level()? >= RELEASE_0_10 { &c.adopted } else { &[] };
    token.reused_names = assign_names(ctx, &offer, adopted, &mut claim)?;
    let only_chunk_servers = claim.servers.iter().all(|server| server.role() == ServerRole::Chunk);
    token.claim = Some(claim);
    if only_chunk_servers && token.reused_names.is_empty() && query::issuer(ctx.kv())?.is_some() {
        enrollment::admit(ctx, &mut token)?;
    }
    ctx.put::<JoinTokens>(&token.id(), &token);
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}

fn must_be_offered(offer: &v1::JoinOffer, claim: &v1::JoinClaim) -> Result<(), Fault> {
    for role in ServerRole::ALL {
        let wanted = claim.servers.iter().filter(|server| server.role() == role).count();
        let message = match offer.allowance(role) {
            allowed if wanted <= allowed as usize => continue,
            0 => format!("the join token is not for the role {}", role.word()),
            allowed => format!("the join token is for {allowed} of the role {}, not {wanted}", role.word()),
        };
        return refuse(ErrorCode::PermissionDenied, message);
    }
    Ok(())
}

/// A chunk server gets the machine's next free number, so a second token adds disks. One that brings a data directory keeps the
/// name in it. Returns the names that another key may have.
fn assign_names(
    ctx: &Ctx<'_>,
    offer: &v1::JoinOffer,
    adopted: &[String],
    claim: &mut v1::JoinClaim,
) -> Result<Vec<String>, Fault> {
    let (mut disk, mut reused) = (0, Vec::new());
    for (index, server) in claim.servers.iter_mut().enumerate() {
        let role = server.role();
        (server.hosts, server.report) = (offer.hosts(role), None);
        if let Some(name) = adopted.get(index).filter(|name| !name.is_empty()) {
            forms::node_id(name)?;
            let is_offered = |role| *name == offer.server_name(role, 0);
            if role != ServerRole::Chunk
                || reused.contains(name)
                || is_offered(ServerRole::Metadata)
                || is_offered(ServerRole::Gateway)
            {
                return refuse(
                    ErrorCode::InvalidArgument,
                    format!("only one chunk server of a join can be {name}"),
                );
            }
            server.name.clone_from(name);
            enrollment::must_be_replaceable(ctx, server)?;
            reused.push(name.clone());
            continue;
        }
        if role == ServerRole::Chunk {
            disk += 1;
            while adopted.contains(&offer.server_name(role, disk))
                || enrollment::is_taken(ctx, &offer.server_name(role, disk))?
            {
                disk += 1;
            }
        }
        server.name = offer.server_name(role, disk);
        if enrollment::may_reuse(ctx, role, &server.name)? {
            reused.push(server.name.clone());
        } else {
            enrollment::must_be_free(ctx, &server.name)?;
        }
    }
    Ok(reused)
}
