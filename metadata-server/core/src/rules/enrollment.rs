//! What the commands of joining share: bounds, the form of a server, and which names are free.

use dfs_proto::join::MAX_DISKS;
use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, Step};

use super::features::RELEASE_0_10;
use super::forms::{self, Check, invalid};
use crate::ops::ctx::{Ctx, Fault, refuse};
use crate::query;
use crate::rows::enrollment::{EnrolledServers, JoinTokens};
use crate::rows::nodes::Nodes;
use crate::rows::{self, RowError, Tail};

/// All tokens and all servers fit into one response.
pub(crate) const MAX_JOIN_TOKENS: usize = 128;
pub(crate) const MAX_ENROLLED_SERVERS: usize = 8192;
const MAX_HOSTS: usize = 32;
const MAX_PEM_BYTES: usize = 16 << 10;

pub(crate) fn check_hosts(hosts: &[String]) -> Check {
    if hosts.len() > MAX_HOSTS {
        return Err(invalid(format!("a certificate has at most {MAX_HOSTS} host names")));
    }
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._:*".contains(c);
    match hosts.iter().find(|host| !(1..=253).contains(&host.len()) || !host.chars().all(is_plain)) {
        Some(host) => Err(invalid(format!("{host:?} is neither a host name nor an IP address"))),
        None => Ok(()),
    }
}

pub(crate) fn check_pem(pem: &str) -> Check {
    forms::at_most(pem.as_bytes(), MAX_PEM_BYTES, "certificate")
}

pub(crate) fn check_key(server: &v1::EnrolledServer) -> Check {
    if server.role() == v1::ServerRole::Unspecified {
        return Err(invalid("a server needs a role"));
    }
    forms::at_most(&server.public_key, 65, "public key")?;
    forms::hash(&server.fingerprint, "fingerprint")
}

pub(crate) fn check_claim(claim: Option<&v1::JoinClaim>) -> Check {
    let claim = claim.ok_or_else(|| invalid("the join names no server"))?;
    if !(1..=MAX_DISKS as usize + 2).contains(&claim.servers.len()) {
        return Err(invalid(format!("a join has at least one server, and at most {MAX_DISKS} disks")));
    }
    forms::hash(&claim.envelope_key, "envelope key")?;
    forms::label(&claim.address)?;
    claim.servers.iter().try_for_each(check_key)
}

pub(crate) fn token_id(bytes: &[u8]) -> Result<[u8; 8], dfs_types::DfsError> {
    bytes.try_into().map_err(|_| invalid("the id of a join token has 8 bytes"))
}

/// With the wall clock of the command, because the state has none before the first tick.
pub(crate) fn now(ctx: &Ctx<'_>) -> v1::Moment {
    v1::Moment { cluster_ms: ctx.clock.cluster_ms, unix_ms: ctx.unix_ms }
}

/// The names of removed servers stay taken.
pub(crate) fn is_taken(ctx: &Ctx<'_>, name: &str) -> Result<bool, RowError> {
    let name = Tail(name.to_owned());
    Ok(ctx.get::<EnrolledServers>(&name)?.is_some() || ctx.get::<Nodes>(&name)?.is_some())
}

pub(crate) fn must_be_free(ctx: &Ctx<'_>, name: &str) -> Result<(), Fault> {
    if is_taken(ctx, name)? {
        let message = format!(
            "the cluster has or had a server {name}: make a token with another machine name, or without that role"
        );
        return refuse(ErrorCode::AlreadyExists, message);
    }
    Ok(())
}

/// During a recovery, a machine that replaces a lost one may give its metadata server and its gateway their old names.
pub(crate) fn may_reuse(ctx: &Ctx<'_>, role: v1::ServerRole, name: &str) -> Result<bool, Fault> {
    Ok(role != v1::ServerRole::Chunk
        && ctx.feature_level()? >= RELEASE_0_10
        && query::open_recovery(ctx.kv())?.is_some()
        && query::enrolled_server(ctx.kv(), name)?.is_some_and(|old| old.role() == role))
}

/// Whether a new key may take this name over, if the operator approves.
pub(crate) fn must_be_replaceable(ctx: &Ctx<'_>, server: &v1::EnrolledServer) -> Result<(), Fault> {
    let name = &server.name;
    if query::enrolled_server(ctx.kv(), name)?.is_some_and(|old| old.role != server.role) {
        return refuse(
            ErrorCode::FailedPrecondition,
            format!("{name} is the name of a server with another role"),
        );
    }
    if ctx.get::<Nodes>(&Tail(name.clone()))?.is_some_and(|node| node.state() == v1::NodeState::Removed) {
        let message =
            format!("node {name} was removed from the cluster, and its data directory cannot come back");
        return refuse(ErrorCode::FailedPrecondition, message);
    }
    Ok(())
}

pub(crate) fn must_have_space(ctx: &Ctx<'_>, servers: usize) -> Result<(), Fault> {
    if query::enrolled_servers(ctx.kv())?.len() + servers > MAX_ENROLLED_SERVERS {
        let message = format!("a cluster enrolls at most {MAX_ENROLLED_SERVERS} servers");
        let remedy = ": use `dfsctl pki issue` for more";
        let error = DfsError::new(ErrorCode::LimitExceeded, message).with_reason("too_many_servers");
        return Err(error.with_remedy(remedy, [Step::new("manual", &[])]).into());
    }
    Ok(())
}

/// Enrolls the servers of a spent token. The caller writes its row.
pub(crate) fn admit(ctx: &mut Ctx<'_>, token: &mut v1::JoinTokenRow) -> Result<(), Fault> {
    let servers = token.claim.as_ref().map_or(&[][..], |claim| &claim.servers);
    must_have_space(ctx, servers.len())?;
    for server in servers {
        if token.reused_names.contains(&server.name) {
            must_be_replaceable(ctx, server)?;
        } else {
            must_be_free(ctx, &server.name)?;
        }
        ctx.put::<EnrolledServers>(&Tail(server.name.clone()), server);
    }
    token.admitted = true;
    Ok(())
}

/// An older state does not know which tokens were spent or removed after it.
pub(crate) fn void_tokens(ctx: &mut Ctx<'_>) -> Result<(), RowError> {
    for (id, _) in rows::scan_each::<JoinTokens>(ctx.kv(), &(), None, MAX_JOIN_TOKENS)? {
        ctx.delete::<JoinTokens>(&id);
    }
    Ok(())
}
