//! Certificates of servers: which ones are in use, and which ones are revoked. Each server refuses a revoked
//! certificate in the handshake (`crates/transport/src/verify.rs`). The leader also looks at the certificates of chunk servers
//! whose calls were passed on, because the member that took the call may not know yet that theirs is revoked.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{DfsError, ErrorCode, Fingerprint};
use metadata_core::kv::KvRead;
use metadata_core::query;
use transport::{Certificate, Identity, PeerIdentity, Role};

use crate::handlers::enrollment::issuer::list_enrolled;
use crate::handlers::users::principals::name_of;
use crate::pipeline::Operations;
use crate::pipeline::session::Session;

fn message(server: &Identity, certificate: &Certificate) -> v1::ServerCertificate {
    v1::ServerCertificate {
        fingerprint: certificate.fingerprint.to_vec().into(),
        server: server_name(server.role, server.id.as_str()),
        expires_unix_ms: certificate.expires_unix_ms,
    }
}

fn server_name(role: Role, name: &str) -> String {
    format!("{role}/{name}")
}

/// The certificate that the caller of a request has shown.
pub fn shown(extensions: &http::Extensions) -> Option<v1::ServerCertificate> {
    let server = extensions.get::<PeerIdentity>()?.0.as_ref()?;
    Some(message(server, extensions.get::<Certificate>()?))
}

/// The revoked certificates, for a chunk server that knows those of `position`. None if it knows all.
pub(crate) fn revoked_since(
    kv: &dyn KvRead,
    position: u64,
) -> Result<Option<v1::RevokedCertificates>, DfsError> {
    let row = query::revoked_certificates(kv)?;
    Ok((row.position != position).then(|| v1::RevokedCertificates {
        position: row.position,
        fingerprints: fingerprints(&row).cloned().collect(),
    }))
}

pub(super) fn fingerprints(row: &v1::RevokedCertificatesRow) -> impl Iterator<Item = &bytes::Bytes> {
    row.certificates.iter().filter_map(|revoked| Some(&revoked.certificate.as_ref()?.fingerprint))
}

impl Operations {
    /// Takes over from the state which certificates are revoked. If the state cannot be read, those that were revoked
    /// before stay so. A state that stands still is read too: after a start, this server knows none of them yet.
    pub fn follow_revoked_certificates(&self) {
        let row = self.parts.consensus.own_old_state(|view| query::revoked_certificates(view));
        let Ok(row) = row else { return };
        let all: BTreeSet<_> =
            fingerprints(&row).filter_map(|text| Fingerprint::from_slice(text).ok()).collect();
        self.parts.pipeline.members.dialer().tls().revoke(all);
    }

    /// Notes that a server has shown this certificate.
    pub(crate) fn note_certificate(&self, certificate: &v1::ServerCertificate) {
        self.parts.admin.certificates.note(certificate, (self.now(), self.parts.clock.unix_millis()));
    }

    /// The same for this server's own certificate. It is noted again and again, so that the old one is still known
    /// after a renewal, and can be revoked.
    pub fn note_own_certificate(&self) {
        let tls = self.parts.pipeline.members.dialer().tls();
        if let Some((server, certificate)) = tls.identity().zip(tls.certificate()) {
            self.note_certificate(&message(&server, &certificate));
        }
    }

    /// # Errors
    /// `unauthenticated` if the certificate is revoked.
    pub(crate) fn check_certificate(&self, certificate: &v1::ServerCertificate) -> Result<(), DfsError> {
        let row = query::revoked_certificates(&self.parts.consensus.local_view()?)?;
        if fingerprints(&row).any(|revoked| *revoked == certificate.fingerprint) {
            let message = format!("this certificate of {} was revoked", certificate.server);
            return Err(DfsError::new(ErrorCode::Unauthenticated, message).with_reason("certificate_revoked"));
        }
        self.note_certificate(certificate);
        Ok(())
    }
}

impl Session {
    /// The certificates that this server and others have shown.
    fn certificates_in_use(&self) -> Vec<v1::CertificateInfo> {
        self.operations.note_own_certificate();
        let shown = self.parts().admin.certificates.all().into_iter().map(|shown| v1::CertificateInfo {
            certificate: Some(shown.certificate),
            shown_unix_ms: shown.unix_ms,
            ..Default::default()
        });
        shown.collect()
    }

    pub(crate) async fn list_certificates(
        &self,
        _: v1::ListCertificatesRequest,
    ) -> Result<v1::ListCertificatesResponse, DfsError> {
        let view = self.view().await?;
        let mut certificates = self.certificates_in_use();
        list_enrolled(&view, &mut certificates)?;
        for revoked in query::revoked_certificates(&view)?.certificates {
            let fingerprint = |certificate: &Option<v1::ServerCertificate>| {
                certificate.as_ref().map(|certificate| certificate.fingerprint.clone())
            };
            let wanted = fingerprint(&revoked.certificate);
            let place = certificates.iter().position(|info| fingerprint(&info.certificate) == wanted);
            let place = place.unwrap_or_else(|| {
                let certificate = revoked.certificate.clone();
                certificates.push(v1::CertificateInfo { certificate, ..Default::default() });
                certificates.len() - 1
            });
            certificates[place].revoked_unix_ms = revoked.unix_ms;
            certificates[place].revoked_by = name_of(&view, &revoked.revoked_by)?;
        }
        Ok(v1::ListCertificatesResponse { certificates, position: view.position().0 })
    }

    /// The member that uses this certificate now. Without its certificate it would be cut off, and if that happened to
    /// a majority, nobody could take it back.
    fn member_with(&self, fingerprint: &[u8]) -> Option<String> {
        self.operations.note_own_certificate();
        let now = self.operations.now();
        let shown = self.parts().admin.certificates.all().into_iter();
        let mut shown =
            shown.filter(|shown| shown.certificate.fingerprint == fingerprint && shown.is_in_use(now));
        let server = shown.next()?.certificate.server;
        let name = server.strip_prefix(&server_name(Role::MetadataServer, ""))?;
        self.parts().consensus.has_member(name).then(|| name.to_owned())
    }

    pub(crate) async fn revoke_certificate(
        &self,
        request: v1::RevokeCertificateRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let certificate = request.certificate.unwrap_or_default();
        if let Some(member) = self.member_with(&certificate.fingerprint) {
            return Err(DfsError::new(
                ErrorCode::FailedPrecondition,
                format!(
                    "metadata server {member} uses this certificate now: give it a new one first \
                     (`dfsctl pki issue --renew`, copy it, SIGHUP) and wait ten seconds, or take {member} out with \
                     `dfsctl cluster members remove {member}`"
                ),
            ));
        }
        self.must_not_be_needed_issuer(&self.view().await?, &certificate.fingerprint)?;
        let server = certificate.server.clone();
        let kind = Kind::RevokeCertificate(v1::RevokeCertificate { certificate: Some(certificate) });
        let result = self.propose(&request.mutation, kind).await?;
        self.operations.follow_revoked_certificates();
        tracing::warn!(server, "an operator revoked a certificate");
        Ok(v1::CommitPosition { position: result.position })
    }

    pub(crate) async fn accept_certificate(
        &self,
        request: v1::AcceptCertificateRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let kind = Kind::AcceptCertificate(v1::AcceptCertificate { fingerprint: request.fingerprint });
        let result = self.propose(&request.mutation, kind).await?;
        self.operations.follow_revoked_certificates();
        tracing::warn!("an operator accepted a revoked certificate again");
        Ok(v1::CommitPosition { position: result.position })
    }
}
