//! What each side of a handshake requires of the other side's certificate: that our authority issued it, and that it
//! names the expected `dfs://` identity, and that it is not revoked. Host names do not matter, because addresses change
//! and identities do not.

use std::sync::Arc;

use dfs_types::ClusterId;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{CryptoProvider, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, PeerIncompatible, RootCertStore,
    SignatureScheme,
};

use crate::certificate::Revoked;
use crate::dial::Expect;
use crate::error::{TransportError, credentials};
use crate::tls::identity_of;

/// What a listener requires. A certificate is optional, but if the peer shows one, our authority must have issued it to
/// a server of our cluster.
#[derive(Debug)]
pub(crate) struct ClientIdentityVerifier {
    chain: Arc<dyn ClientCertVerifier>,
    cluster: ClusterId,
    revoked: Revoked,
}

impl ClientIdentityVerifier {
    pub fn new(
        roots: Arc<RootCertStore>,
        provider: Arc<CryptoProvider>,
        cluster: ClusterId,
        revoked: Revoked,
    ) -> Result<Self, TransportError> {
        let chain = WebPkiClientVerifier::builder_with_provider(roots, provider)
            .allow_unauthenticated()
            .build()
            .map_err(|e| credentials("CA certificate", e))?;
        Ok(Self { chain, cluster, revoked })
    }

    /// Refuses our own certificate if every peer would refuse it later: because another authority issued it, or because
    /// it has expired or is revoked.
    pub fn check_own(&self, chain: &[CertificateDer<'_>]) -> Result<(), TransportError> {
        self.verify_client_cert(&chain[0], &chain[1..], UnixTime::now())
            .map(|_| ())
            .map_err(|e| credentials("the given CA does not confirm this server's certificate", e))
    }
}

impl ClientCertVerifier for ClientIdentityVerifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chain.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.chain.verify_client_cert(end_entity, intermediates, now)?;
        match identity_of(end_entity) {
            Some(_) if self.revoked.has(end_entity, intermediates) => Err(revoked()),
            Some(identity) if identity.cluster == self.cluster => Ok(verified),
            _ => Err(not_meant()),
        }
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(only_tls13())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chain.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chain.supported_verify_schemes()
    }
}

/// What a caller requires: always the cluster and the role, and the id if it expects a certain server.
#[derive(Debug)]
pub(crate) struct ServerIdentityVerifier {
    roots: Arc<RootCertStore>,
    provider: Arc<CryptoProvider>,
    cluster: ClusterId,
    expect: Expect,
    revoked: Revoked,
}

impl ServerIdentityVerifier {
    pub fn new(
        roots: Arc<RootCertStore>,
        provider: Arc<CryptoProvider>,
        cluster: ClusterId,
        expect: Expect,
        revoked: Revoked,
    ) -> Self {
        Self { roots, provider, cluster, expect, revoked }
    }
}

impl ServerCertVerifier for ServerIdentityVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(end_entity)?;
        let algorithms = self.provider.signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, intermediates, now, algorithms)?;
        match identity_of(end_entity) {
            Some(_) if self.revoked.has(end_entity, intermediates) => Err(revoked()),
            Some(identity) if identity.cluster == self.cluster && self.expect.admits(&identity) => {
                Ok(ServerCertVerified::assertion())
            }
            _ => Err(not_meant()),
        }
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(only_tls13())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// Our authority issued the certificate, but to another server than the expected one.
fn not_meant() -> Error {
    Error::InvalidCertificate(CertificateError::NotValidForName)
}

fn revoked() -> Error {
    Error::InvalidCertificate(CertificateError::Revoked)
}

fn only_tls13() -> Error {
    Error::PeerIncompatible(PeerIncompatible::Tls13RequiredForQuic)
}
