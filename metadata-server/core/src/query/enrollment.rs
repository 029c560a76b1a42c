//! The issuing CA, join tokens, and the servers for which the cluster signs certificates.

use dfs_proto::join::token_id;
use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode};

use crate::kv::KvRead;
use crate::rows::enrollment::{EnrolledServers, Issuer, JoinTokens};
use crate::rows::meta::Field;
use crate::rows::nodes::Nodes;
use crate::rows::{self, Tail};
use crate::rules::enrollment::{MAX_ENROLLED_SERVERS, MAX_JOIN_TOKENS};

pub fn issuer(kv: &dyn KvRead) -> Result<Option<v1::IssuerRow>, DfsError> {
    Ok(rows::get::<Issuer>(kv, &Field)?)
}

pub fn join_tokens(kv: &dyn KvRead) -> Result<Vec<v1::JoinTokenRow>, DfsError> {
    Ok(rows::scan::<JoinTokens>(kv, &(), None, MAX_JOIN_TOKENS)?.into_iter().map(|(_, row)| row).collect())
}

/// # Errors
/// `unauthenticated` if no token has this secret.
pub fn join_token(kv: &dyn KvRead, secret_hash: &[u8]) -> Result<v1::JoinTokenRow, DfsError> {
    let row = rows::get::<JoinTokens>(kv, &token_id(secret_hash))?;
    row.filter(|row| row.secret_hash == secret_hash).ok_or_else(|| {
        let message =
            "the cluster does not know this join token: it was removed, or is from before a recovery";
        DfsError::new(ErrorCode::Unauthenticated, message)
    })
}

pub fn enrolled_server(kv: &dyn KvRead, name: &str) -> Result<Option<v1::EnrolledServer>, DfsError> {
    Ok(rows::get::<EnrolledServers>(kv, &Tail(name.to_owned()))?)
}

pub fn enrolled_servers(kv: &dyn KvRead) -> Result<Vec<v1::EnrolledServer>, DfsError> {
    let all = rows::scan::<EnrolledServers>(kv, &(), None, MAX_ENROLLED_SERVERS)?;
    Ok(all.into_iter().map(|(_, row)| row).collect())
}

pub fn is_revoked(revoked: &v1::RevokedCertificatesRow, fingerprint: &[u8]) -> bool {
    revoked.certificates.iter().flat_map(|one| &one.certificate).any(|one| one.fingerprint == fingerprint)
}

/// # Errors
/// `permission_denied` if this server must get no further certificate. The caller checks whether a metadata server is a member.
pub fn must_be_certifiable(
    kv: &dyn KvRead,
    revoked: &v1::RevokedCertificatesRow,
    server: &v1::EnrolledServer,
) -> Result<(), DfsError> {
    let refuse = |why| {
        Err(DfsError::new(ErrorCode::PermissionDenied, format!("{} gets no certificate: {why}", server.name))
            .with_reason("server_retired"))
    };
    if is_revoked(revoked, &server.fingerprint) {
        return refuse("its key was revoked");
    }
    let node = rows::get::<Nodes>(kv, &Tail(server.name.clone()))?;
    if server.role() == v1::ServerRole::Chunk
        && node.is_some_and(|node| node.state() == v1::NodeState::Removed && !node.allowed)
    {
        return refuse("it was removed from the cluster");
    }
    Ok(())
}

/// Whether a join since the last recovery has made this name up. Such a server has no data directory from before.
pub fn has_joined_anew(kv: &dyn KvRead, name: &str) -> Result<bool, DfsError> {
    Ok(join_tokens(kv)?.iter().any(|token| {
        token.admitted
            && !token.reused_names.iter().any(|reused| reused == name)
            && token.claim.iter().flat_map(|claim| &claim.servers).any(|server| server.name == name)
    }))
}
