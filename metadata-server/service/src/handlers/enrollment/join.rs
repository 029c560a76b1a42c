//! Join on the leader: spends the token, and hands out certificates once the servers are enrolled.

use std::collections::BTreeSet;

use chunk_format::join::{claim_fingerprint, secret_hash};
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::ids::hex;
use dfs_types::{DfsError, ErrorCode};
use metadata_core::apply::{RELEASE_0_10, require_level};
use metadata_core::kv::KvRead;
use metadata_core::query;
use transport::PublicKey;

use super::issuer::certify;
use super::service::EnrollmentSession;
use crate::pipeline::Operations;

/// How long after its token's expiry an admitted machine can still fetch its certificates.
const PICKUP_MS: u64 = 7 * 86_400_000;

impl Operations {
    /// No node that a join takes over may run elsewhere: the approval would revoke its key.
    pub(super) fn must_be_silent(&self, kv: &dyn KvRead, names: &[String]) -> Result<(), DfsError> {
        for name in names.iter().filter(|name| !name.is_empty()) {
            let Some(found) = query::node(kv, name)? else { continue };
            let at = self.replicas().node_at(found.row)?;
            // A new leader calls nodes alive that it has not heard yet.
            if at.alive && self.parts.registry.life(&at.node).is_some_and(|life| life.heard.is_some()) {
                let message = format!(
                    "node {name} runs at {}, so the disk that joins is a copy of its data directory",
                    at.row.address
                );
                return Err(DfsError::new(ErrorCode::FailedPrecondition, message));
            }
        }
        Ok(())
    }
}

impl EnrollmentSession<'_> {
    pub async fn join(mut self, request: v1::JoinRequest) -> Result<v1::JoinResponse, DfsError> {
        let hash = secret_hash(&request.secret);
        let mut token = query::join_token(&self.view, &hash)?;
        let claim = self.claim(&request)?;
        // A joiner that waits for its approval polls, and that writes nothing.
        if !token.claim.as_ref().is_some_and(|first| first.has_same_keys(&claim)) {
            let adopted = self.adopted(&request)?;
            self.spend(&token, claim, adopted).await?;
            self.view = self.operations.parts.consensus.read(self.deadline).await?;
            token = query::join_token(&self.view, &hash)?;
        }
        let (issuer, claim) = (query::issuer(&self.view)?, token.claim.clone().unwrap_or_default());
        let envelopes = &self.operations.parts.envelopes;
        Ok(v1::JoinResponse {
            certificates: if token.admitted { self.certificates(&token, &claim)? } else { Vec::new() },
            envelope: envelopes.get(&claim_fingerprint(&claim.transcript()), self.operations.now()),
            root_pem: match &issuer {
                Some(issuer) => self.operations.root_to_send(&issuer.root_pem),
                None => String::from_utf8_lossy(&self.operations.tls().ca_pem()).into_owned(),
            },
            metadata: self.metadata_addresses()?,
            has_issuer: issuer.is_some(),
            offer: token.offer,
            claim: Some(claim),
        })
    }

    fn claim(&self, request: &v1::JoinRequest) -> Result<v1::JoinClaim, DfsError> {
        let transcript = request.transcript();
        let server = |key: &v1::JoinKey| {
            let public = PublicKey::from_slice(&key.public_key)?;
            if !public.has_signed(&transcript, &key.signature) {
                return Err(DfsError::new(ErrorCode::Unauthenticated, "a key of the join has not signed it"));
            }
            let fingerprint = public.fingerprint().to_vec().into();
            Ok(v1::EnrolledServer {
                role: key.role,
                public_key: key.public_key.clone(),
                fingerprint,
                ..Default::default()
            })
        };
        Ok(v1::JoinClaim {
            servers: request.keys.iter().map(server).collect::<Result<_, _>>()?,
            envelope_key: request.envelope_key.clone(),
            address: self.from.map(|from| from.to_string()).unwrap_or_default(),
        })
    }

    /// The nodes whose disks the joiner brings.
    fn adopted(&self, request: &v1::JoinRequest) -> Result<Vec<String>, DfsError> {
        let names: Vec<String> = request.keys.iter().map(|key| key.adopts.clone()).collect();
        if names.iter().all(String::is_empty) {
            return Ok(Vec::new());
        }
        require_level(&self.view, RELEASE_0_10).map_err(|error| error.context("adopting a disk"))?;
        self.operations.must_be_silent(&self.view, &names)?;
        Ok(names)
    }

    async fn spend(
        &self,
        token: &v1::JoinTokenRow,
        claim: v1::JoinClaim,
        adopted: Vec<String>,
    ) -> Result<(), DfsError> {
        let kind = Kind::SpendJoinToken(v1::SpendJoinToken {
            secret_hash: token.secret_hash.clone(),
            claim: Some(claim),
            adopted,
        });
        let spent = self.operations.propose_as_cluster(kind, self.deadline).await;
        let machine = token.offer.as_ref().map_or("", |offer| &offer.machine);
        let reason =
            spent.as_ref().err().map(|error| format!(" reason={:?}", error.message)).unwrap_or_default();
        self.audit(
            "Join",
            format!("token_id={} machine={machine:?}{reason}", hex(&token.id())),
            spent.as_ref().err(),
        )
        .await;
        spent.map(drop)
    }

    fn certificates(&self, token: &v1::JoinTokenRow, claim: &v1::JoinClaim) -> Result<Vec<String>, DfsError> {
        let (parts, now_ms) = (&self.operations.parts, self.operations.unix_millis());
        // Otherwise a removed member could renew through its old token.
        if now_ms > token.expires.unwrap_or_default().unix_ms.saturating_add(PICKUP_MS) {
            return Err(DfsError::new(ErrorCode::PermissionDenied, "the join token has expired"));
        }
        if !token.certificates.is_empty() {
            return Ok(token.certificates.clone());
        }
        claim.servers.iter().map(|server| certify(&self.view, &parts.keyring, server, now_ms)).collect()
    }

    /// With those that are about to join, so that the first machines know all three from their first start.
    pub fn metadata_addresses(&self) -> Result<Vec<String>, DfsError> {
        let now = self.operations.moment(&self.view)?;
        let members: BTreeSet<_> = self.operations.parts.consensus.addresses().into_iter().collect();
        let open = query::join_tokens(&self.view)?.into_iter().filter(|token| !token.has_expired(now));
        let mut expected = BTreeSet::new();
        for offer in open.filter_map(|token| token.offer) {
            // Only a member can report. So one that has reported is not about to join: it is a member, or was removed.
            let server = query::enrolled_server(&self.view, &offer.server_name(v1::ServerRole::Metadata, 0))?;
            if server.is_none_or(|server| server.report.is_none()) {
                expected.extend(offer.metadata_address());
            }
        }
        Ok(members.iter().chain(expected.difference(&members)).cloned().collect())
    }
}
