//! SpendJoinToken: binds a token to the keys of one machine. Certificates are signed only after this is committed, so of two
//! joiners that race, one gets nothing.
//!
//! Chunk servers hold only ciphertext, and are enrolled at once. A join with any other role waits for ApproveJoin, and so does
//! every join of a cluster without an issuing CA.

use dfs_proto::v1::{self, ServerRole};
use dfs_types::ErrorCode;

use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::query;
use crate::rights::Operation;
use crate::rows::enrollment::JoinTokens;
use crate::rules::enrollment;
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
            return refuse(
                ErrorCode::PermissionDenied,
                format!("the join token was used already, from {}", first.address),
            );
        }
        None if token.has_expired(enrollment::now(ctx)) => {
            return refuse(ErrorCode::PermissionDenied, "the join token has expired");
        }
        None => {}
    }
    let offer = token.offer.clone().unwrap_or_default();
    must_be_offered(&offer, &claim)?;
    assign_names(ctx, &offer, &mut claim)?;
    let only_chunk_servers = claim.servers.iter().all(|server| server.role() == ServerRole::Chunk);
    token.claim = Some(claim);
    if only_chunk_servers && query::issuer(ctx.kv())?.is_some() {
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

/// A chunk server gets the machine's next free number, so a second token adds disks.
fn assign_names(ctx: &Ctx<'_>, offer: &v1::JoinOffer, claim: &mut v1::JoinClaim) -> Result<(), Fault> {
    let mut disk = 0;
    for server in &mut claim.servers {
        let role = server.role();
        if role == ServerRole::Chunk {
            disk += 1;
            while enrollment::is_taken(ctx, &offer.server_name(role, disk))? {
                disk += 1;
            }
        }
        (server.name, server.hosts, server.report) = (offer.server_name(role, disk), offer.hosts(role), None);
        enrollment::must_be_free(ctx, &server.name)?;
    }
    Ok(())
}
