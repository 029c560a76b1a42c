//! The cluster's issuing CA: installing one, signing with it, and when a former one may be revoked.

use std::collections::{BTreeMap, BTreeSet};

use chunk_format::join::issuer_key_id;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{ClusterId, DfsError, ErrorCode, NodeId, Step};
use metadata_core::kv::KvRead;
use metadata_core::query;
use server_kit::credentials::equal;
use transport::ca::root_of_key;
use transport::{ChainSummary, Identity, IssuingCa, PublicKey, Role, ServerKey, Tls};

use crate::keyring::Keyring;
use crate::pipeline::Operations;
use crate::pipeline::session::{Session, cluster_row};

/// The next certificate of an enrolled server, as a PEM chain.
pub fn certify(
    kv: &dyn KvRead,
    keyring: &Keyring,
    server: &v1::EnrolledServer,
    now_ms: u64,
) -> Result<String, DfsError> {
    query::must_be_certifiable(kv, &query::revoked_certificates(kv)?, server)?;
    let row = query::issuer(kv)?.ok_or_else(|| {
        let message = "the cluster has no issuing CA";
        let remedy = ": use `dfsctl pki issue --renew`";
        let error = DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("no_issuer");
        error.with_remedy(remedy, [Step::new("manual", &[])])
    })?;
    let key =
        keyring.issuer_key(&issuer_key_id(&row.current.unwrap_or_default().fingerprint), &row.wrapped_key)?;
    let cluster = ClusterId::from_slice(&cluster_row(kv)?.cluster_id)?;
    let identity = Identity::new(cluster, server.role().word().parse()?, NodeId::new(server.name.as_str())?);
    let public = PublicKey::from_slice(&server.public_key)?;
    Ok(IssuingCa::load(&row.certificate_pem, &key)?.sign(&identity, &server.hosts, &public, now_ms)?)
}

/// Adds the issuing CAs and the enrolled keys that no server has shown to this leader, so that each can be revoked.
pub(crate) fn list_enrolled(kv: &dyn KvRead, listed: &mut Vec<v1::CertificateInfo>) -> Result<(), DfsError> {
    let shown: BTreeSet<_> =
        listed.iter().flat_map(|info| &info.certificate).map(|one| one.fingerprint.clone()).collect();
    let servers = query::enrolled_servers(kv)?.into_iter().map(|server| v1::ServerCertificate {
        server: format!("{}/{}", server.role().word(), server.name),
        expires_unix_ms: server.report.map_or(0, |report| report.expires_unix_ms),
        fingerprint: server.fingerprint,
    });
    let servers: Vec<_> = servers.collect();
    take_reported_expiries(listed, &servers);
    let issuer = query::issuer(kv)?.unwrap_or_default();
    let former = issuer
        .former
        .into_iter()
        .map(|one| v1::ServerCertificate { server: "former issuing CA".to_owned(), ..one });
    let others = servers
        .into_iter()
        .chain(issuer.current)
        .chain(former)
        .filter(|one| !shown.contains(&one.fingerprint));
    listed.extend(others.map(|one| v1::CertificateInfo { certificate: Some(one), ..Default::default() }));
    Ok(())
}

/// Of the certificates of one key, the leader remembers the latest expiry. But the first machine begins with one for years
/// from the root, and goes on with a shorter one from the issuing CA. Its renewal reports the one in use.
fn take_reported_expiries(listed: &mut [v1::CertificateInfo], reported: &[v1::ServerCertificate]) {
    let reported: BTreeMap<&[u8], _> = reported.iter().map(|one| (&one.fingerprint[..], one)).collect();
    for shown in listed.iter_mut().filter_map(|info| info.certificate.as_mut()) {
        let report = reported.get(&shown.fingerprint[..]);
        if let Some(report) = report.filter(|report| report.expires_unix_ms > 0) {
            shown.expires_unix_ms = report.expires_unix_ms;
        }
    }
}

impl Operations {
    pub(super) fn tls(&self) -> &Tls {
        self.parts.pipeline.members.dialer().tls()
    }

    /// What joiners and renewals get of the stored root: only that which this server trusts. Release 0.9 stored whatever an
    /// admin sent, and its dfsctl installs all that it gets.
    pub(super) fn root_to_send(&self, stored: &str) -> String {
        let own = String::from_utf8_lossy(&self.tls().ca_pem()).into_owned();
        ChainSummary::read(&own).ok().and_then(|root| root_of_key(stored, &root.key)).unwrap_or(own)
    }
}

impl Session {
    pub(crate) async fn set_issuer(
        &self,
        request: v1::SetIssuerRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let transcript = request.transcript();
        let v1::SetIssuerRequest { mutation, certificate_pem, wrapped_key, root_pem, mac } = request;
        let (summary, keyring) = (ChainSummary::read(&certificate_pem)?, &self.parts().keyring);
        if !equal(&keyring.issuer_mac(&transcript), &mac) {
            let message = "replacing the issuing CA needs a MAC by the cluster's current master key: use `dfsctl pki \
                           rotate-issuer` of release 0.10 or later";
            return Err(DfsError::new(ErrorCode::PermissionDenied, message));
        }
        // With one certificate each, the root that joiners get can only be the one that this server trusts.
        let root = root_of_key(&root_pem, &ChainSummary::read(&root_pem)?.key);
        if summary.length != 1 || root.is_none_or(|root| root.trim() != root_pem.trim()) {
            let message =
                "an issuing CA comes with its own certificate and that of its root, and with nothing else";
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
        let fingerprint = summary.key.fingerprint();
        let id = issuer_key_id(&fingerprint.0);
        let key = keyring.issuer_key(&id, &wrapped_key).map_err(|_| {
            DfsError::new(
                ErrorCode::PermissionDenied,
                "the issuing key is not wrapped by this cluster's master key",
            )
        })?;
        self.try_issuer(&IssuingCa::load(&certificate_pem, &key)?, &root_pem)?;
        let issuer = Some(v1::ServerCertificate {
            fingerprint: fingerprint.to_vec().into(),
            server: "issuing CA".to_owned(),
            expires_unix_ms: summary.expires_unix_ms,
        });
        let wrapped_key = keyring.wrap_issuer_key(&id, &key).into();
        let kind = Kind::PutIssuer(v1::PutIssuer { issuer, certificate_pem, wrapped_key, root_pem });
        Ok(v1::CommitPosition { position: self.propose(&mutation, kind).await?.position })
    }

    /// Signs for a key that is thrown away. The result must be valid here, and under the root that joiners will get.
    fn try_issuer(&self, issuer: &IssuingCa, root_pem: &str) -> Result<(), DfsError> {
        let key = ServerKey::generate()?;
        let identity = Identity::new(self.parts().cluster, Role::ChunkServer, NodeId::new("trial")?);
        let chain = issuer.sign(&identity, &[], &key.public(), self.operations.unix_millis())?;
        self.operations.tls().verify_chain(chain.as_bytes())?;
        Tls::server(root_pem.as_bytes(), chain.as_bytes(), key.pem().as_bytes())?;
        Ok(())
    }

    /// Refuses to revoke an issuing CA on which a member depends: without a quorum, that could not be taken back. Other servers
    /// get over it with their next renewal.
    pub(crate) fn must_not_be_needed_issuer(
        &self,
        kv: &dyn KvRead,
        fingerprint: &[u8],
    ) -> Result<(), DfsError> {
        let issuer = query::issuer(kv)?.unwrap_or_default();
        if !issuer.former.iter().any(|former| former.fingerprint == fingerprint) {
            return Ok(());
        }
        let depends = |server: &v1::EnrolledServer| {
            self.parts().consensus.has_member(&server.name)
                && server.report.as_ref().is_none_or(|report| report.issuer == fingerprint)
        };
        let Some(v1::EnrolledServer { name, .. }) = query::enrolled_servers(kv)?.into_iter().find(depends)
        else {
            return Ok(());
        };
        let message = format!("metadata server {name} still has a certificate of this issuing CA");
        let remedy = format!(
            ": run `dfsctl pki renew` on its machine, or take it out with `dfsctl cluster members remove {name}`"
        );
        let error = DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("issuer_in_use");
        Err(error.with_remedy(remedy, [Step::new("manual", &[])]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shorter_certificate_of_the_same_key_is_listed_with_its_own_expiry() {
        let certificate = |(key, expires_unix_ms): (u8, u64)| v1::ServerCertificate {
            fingerprint: vec![key].into(),
            expires_unix_ms,
            ..Default::default()
        };
        let mut listed = [(1, 1825), (2, 1825), (3, 1825)]
            .map(|shown| v1::CertificateInfo { certificate: Some(certificate(shown)), ..Default::default() });
        take_reported_expiries(&mut listed, &[(1, 90), (2, 0)].map(certificate));
        assert_eq!(listed.map(|info| info.certificate.unwrap().expires_unix_ms), [90, 1825, 1825]);
    }
}
