//! RenewCertificate on the leader. A signature by the enrolled key is the proof, so an expired certificate or a revoked issuer
//! strands no server. The new certificate has the key, role and names of the row, whatever the old one says.
//!
//! The first machine, a cluster that opts in, a server with a new key and a machine that joined after a restored backup all
//! have a valid certificate and no row. One rule enrolls them: the root or the current issuing CA has signed it, and no
//! unrevoked key has that name. Of two valid certificates for one name, the first to ask wins.

use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{self, ServerRole};
use dfs_types::ids::hex;
use dfs_types::{DfsError, ErrorCode};
use metadata_core::kv::KvRead;
use metadata_core::query;
use transport::{Certificate, ChainSummary};

use super::issuer::certify;
use super::service::EnrollmentSession;
use crate::pipeline::Operations;

fn unauthenticated(message: impl Into<String>) -> DfsError {
    DfsError::new(ErrorCode::Unauthenticated, message)
}

impl EnrollmentSession<'_> {
    pub async fn renew(
        self,
        request: v1::RenewCertificateRequest,
    ) -> Result<v1::RenewCertificateResponse, DfsError> {
        let chain = ChainSummary::read(&request.chain_pem).ok();
        let chain = chain.filter(|chain| chain.key.has_signed(&request.transcript(), &request.signature));
        let chain = chain
            .ok_or_else(|| unauthenticated("the request is not signed by the key of its certificate"))?;
        let issuer = query::issuer(&self.view)?.unwrap_or_default();
        let is_of_issuer =
            issuer.current.as_ref().is_some_and(|current| chain.is_issued_by(&current.fingerprint));

        let (identity, _) = Certificate::read(request.chain_pem.as_bytes())
            .map_err(|error| unauthenticated(error.to_string()))?;
        let enrolled = query::enrolled_server(&self.view, identity.id.as_str())?;
        let mut server = match enrolled.filter(|server| server.public_key == chain.key.0[..]) {
            Some(server) => server,
            // A former issuer may be stolen, and what it has signed must not outlive its revocation.
            None if chain.length == 1 || is_of_issuer => self.verified_server(&request.chain_pem, &chain)?,
            None => {
                let message = format!(
                    "the key of {} is not enrolled, and its issuing CA is not the cluster's current one",
                    identity.id
                );
                return Err(unauthenticated(message));
            }
        };
        self.operations.must_be_renewable(&self.view, &query::revoked_certificates(&self.view)?, &server)?;

        let report = Some(v1::CertificateReport {
            issuer: chain.issuer.map(|issuer| issuer.to_vec()).unwrap_or_default().into(),
            expires_unix_ms: chain.expires_unix_ms,
            has_recovery_kit: request.has_recovery_kit,
        });
        let details = format!("server={:?} fingerprint={}", server.name, hex(&server.fingerprint));
        if server.report != report {
            let is_first = std::mem::replace(&mut server.report, report).is_none();
            let kind = Kind::EnrollServer(v1::EnrollServer { server: Some(server.clone()) });
            self.operations.propose_as_cluster(kind, self.deadline).await?;
            if is_first {
                self.audit("EnrollServer", details.clone(), None).await;
            }
        }
        let now_ms = self.operations.unix_millis();
        let mut chain_pem = String::new();
        if issuer.current.is_some() && (!is_of_issuer || chain.is_due(now_ms)) {
            chain_pem = certify(&self.view, &self.operations.parts.keyring, &server, now_ms)?;
            self.audit("RenewCertificate", details, None).await;
        }
        Ok(v1::RenewCertificateResponse {
            chain_pem,
            root_pem: match issuer.root_pem.as_str() {
                "" => String::new(),
                stored => self.operations.root_to_send(stored),
            },
            // The machine may belong to a newer history whose members still run, and must not forget them.
            metadata: match query::open_recovery(&self.view)? {
                Some(_) => Vec::new(),
                None => self.metadata_addresses()?,
            },
        })
    }

    /// The row for a key that is not enrolled yet, if a handshake would accept its certificate now.
    fn verified_server(&self, pem: &str, chain: &ChainSummary) -> Result<v1::EnrolledServer, DfsError> {
        let identity = self.operations.tls().verify_chain(pem.as_bytes());
        let identity = identity.map_err(|error| {
            let error = unauthenticated(format!("this key is not enrolled; {error}"));
            let is_revoked = self.operations.tls().is_revoked(pem.as_bytes());
            if is_revoked { error.with_reason("certificate_revoked") } else { error }
        })?;
        let role = ServerRole::ALL.into_iter().find(|role| role.word() == identity.role.as_str());
        Ok(v1::EnrolledServer {
            role: role.unwrap_or_default().into(),
            name: identity.id.to_string(),
            public_key: chain.key.0.to_vec().into(),
            fingerprint: chain.key.fingerprint().to_vec().into(),
            hosts: transport::ca::host_names(pem.as_bytes())?,
            report: None,
        })
    }
}

impl Operations {
    /// # Errors
    /// `permission_denied` for a server that is revoked, removed, or no member.
    pub(super) fn must_be_renewable(
        &self,
        kv: &dyn KvRead,
        revoked: &v1::RevokedCertificatesRow,
        server: &v1::EnrolledServer,
    ) -> Result<(), DfsError> {
        if server.role() == ServerRole::Metadata && !self.parts.consensus.has_member(&server.name) {
            let message = format!("{} gets no certificate: it is no member of the cluster", server.name);
            return Err(DfsError::new(ErrorCode::PermissionDenied, message).with_reason("server_retired"));
        }
        query::must_be_certifiable(kv, revoked, server)
    }
}
