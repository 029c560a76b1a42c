//! What joiners, operators and the metadata service must read alike in `join.proto`: names, and the bytes that are signed.

use crate::v1::{self, ServerRole};

/// Chunk servers of one token. A request with as many keys is still within the size of a login.
pub const MAX_DISKS: u32 = 48;
pub const MAX_TOKEN_LIFETIME_MS: u64 = 7 * 24 * 3_600_000;

/// Each part behind its length, so that no two lists give the same bytes.
fn framed<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for part in parts {
        bytes.extend_from_slice(&(part.len() as u32).to_be_bytes());
        bytes.extend_from_slice(part);
    }
    bytes
}

/// `host:port`, with an IPv6 address in brackets.
pub fn address(host: &str, port: u32) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

impl ServerRole {
    pub const ALL: [Self; 3] = [Self::Metadata, Self::Chunk, Self::Gateway];

    /// As certificates have it. It is also the name of the program.
    pub fn word(self) -> &'static str {
        match self {
            Self::Metadata => "metadata-server",
            Self::Chunk => "chunk-server",
            Self::Gateway => "gateway",
            Self::Unspecified => "unknown",
        }
    }
}

impl v1::JoinOffer {
    /// How many servers of this role it admits.
    pub fn allowance(&self, role: ServerRole) -> u32 {
        match role {
            ServerRole::Metadata => u32::from(self.metadata_port != 0),
            ServerRole::Chunk => self.disks,
            ServerRole::Gateway => u32::from(self.gateway),
            ServerRole::Unspecified => 0,
        }
    }

    /// `disk` counts from 1, and matters only for a chunk server.
    pub fn server_name(&self, role: ServerRole, disk: u32) -> String {
        match role {
            ServerRole::Metadata => format!("{}-meta", self.machine),
            ServerRole::Gateway => format!("{}-gateway", self.machine),
            ServerRole::Chunk | ServerRole::Unspecified => format!("{}-disk{disk}", self.machine),
        }
    }

    /// The host names in a certificate. A chunk server gets none: it joins without approval, and must not be able to pose as
    /// a gateway to an S3 client.
    pub fn hosts(&self, role: ServerRole) -> Vec<String> {
        match role {
            ServerRole::Metadata => vec![self.host.clone()],
            ServerRole::Gateway => std::iter::once(&self.host).chain(&self.gateway_hosts).cloned().collect(),
            ServerRole::Chunk | ServerRole::Unspecified => Vec::new(),
        }
    }

    pub fn metadata_address(&self) -> Option<String> {
        (self.metadata_port != 0).then(|| address(&self.host, self.metadata_port))
    }
}

impl v1::JoinClaim {
    pub fn server(&self, role: ServerRole) -> Option<&v1::EnrolledServer> {
        self.servers.iter().find(|server| server.role() == role)
    }

    /// Whether both come from the same joiner.
    pub fn has_same_keys(&self, other: &Self) -> bool {
        let key = |server: &v1::EnrolledServer| (server.role, server.public_key.clone());
        self.envelope_key == other.envelope_key
            && self.servers.iter().map(key).eq(other.servers.iter().map(key))
    }

    /// What its fingerprint covers.
    pub fn transcript(&self) -> Vec<u8> {
        let mut bytes = framed([&self.envelope_key[..]]);
        for server in &self.servers {
            let hosts = framed(server.hosts.iter().map(String::as_bytes));
            bytes.extend(framed([
                server.role().word().as_bytes(),
                server.name.as_bytes(),
                &server.public_key,
                &hosts,
            ]));
        }
        bytes
    }
}

impl v1::JoinTokenRow {
    pub fn id(&self) -> [u8; 8] {
        token_id(&self.secret_hash)
    }

    pub fn has_expired(&self, now: v1::Moment) -> bool {
        let end = self.expires.unwrap_or_default();
        now.cluster_ms >= end.cluster_ms || now.unix_ms >= end.unix_ms
    }
}

/// The public name of a token.
pub fn token_id(secret_hash: &[u8]) -> [u8; 8] {
    secret_hash.first_chunk().copied().unwrap_or_default()
}

impl v1::JoinRequest {
    /// What each key signs.
    pub fn transcript(&self) -> Vec<u8> {
        framed([&b"dfs join v1"[..], &self.secret, &self.envelope_key])
    }
}

impl v1::RenewCertificateRequest {
    /// What the key signs.
    pub fn transcript(&self) -> Vec<u8> {
        framed([&b"dfs renew v1"[..], self.chain_pem.as_bytes(), &[u8::from(self.has_recovery_kit)]])
    }
}

impl v1::SetIssuerRequest {
    /// What the MAC covers.
    pub fn transcript(&self) -> Vec<u8> {
        framed([self.certificate_pem.as_bytes(), &self.wrapped_key[..], self.root_pem.as_bytes()])
    }
}

impl v1::ApproveJoinRequest {
    /// What the MAC covers.
    pub fn transcript(&self) -> Vec<u8> {
        framed(
            [&self.fingerprint[..], &self.envelope]
                .into_iter()
                .chain(self.certificates.iter().map(String::as_bytes)),
        )
    }
}

impl v1::RecoverAdminRequest {
    /// What the MAC and the signature cover.
    pub fn transcript(&self) -> Vec<u8> {
        framed([&b"dfs admin recovery v1"[..], &self.challenge, &self.root_key, &self.key_hash])
    }
}
