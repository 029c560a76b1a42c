//! What tells the certificates of one server apart, and which of them are revoked.
//!
//! A certificate is known by its fingerprint, the hash of its public key. A hash of the whole certificate would not do:
//! an ECDSA signature has a second valid form that anybody can compute, so a thief could show the same certificate with
//! other bytes.

use std::collections::BTreeSet;
use std::sync::Arc;

use dfs_types::Fingerprint;
use rustls::pki_types::CertificateDer;
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;

use crate::error::TransportError;
use crate::identity::Identity;
use crate::tls::{certificates, identity_of};

/// The certificate that a server has shown. A request has it as an extension if its caller showed one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Certificate {
    pub fingerprint: Fingerprint,
    pub expires_unix_ms: u64,
}

impl Certificate {
    /// None if the bytes are no certificate.
    pub(crate) fn of(der: &CertificateDer<'_>) -> Option<Self> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
        let seconds = u64::try_from(parsed.validity().not_after.timestamp()).ok()?;
        Some(Self {
            fingerprint: Fingerprint(Sha256::digest(parsed.public_key().raw).into()),
            expires_unix_ms: seconds.saturating_mul(1000),
        })
    }

    /// The certificate in a PEM file, and the server that it is for.
    ///
    /// # Errors
    /// If it is not the certificate of a server.
    pub fn read(pem: &[u8]) -> Result<(Identity, Self), TransportError> {
        let chain = certificates(pem)?;
        let identity = identity_of(&chain[0]);
        identity.zip(Self::of(&chain[0])).ok_or_else(|| {
            TransportError::Credentials("the certificate names no server of a cluster".to_owned())
        })
    }
}

/// The revoked certificates, as this process knows them. All its connections share this.
#[derive(Clone, Default, Debug)]
pub(crate) struct Revoked {
    all: Arc<watch::Sender<BTreeSet<Fingerprint>>>,
}

impl Revoked {
    /// Whether that changes something.
    pub fn replace(&self, all: BTreeSet<Fingerprint>) -> bool {
        self.all.send_if_modified(|before| {
            let changed = *before != all;
            *before = all;
            changed
        })
    }

    /// A revoked issuer takes all that it has signed with it.
    pub fn has(&self, certificate: &CertificateDer<'_>, issuers: &[CertificateDer<'_>]) -> bool {
        let all = self.all.borrow();
        let is_revoked = |der: &CertificateDer<'_>| {
            Certificate::of(der).is_none_or(|found| all.contains(&found.fingerprint))
        };
        !all.is_empty() && (is_revoked(certificate) || issuers.iter().any(is_revoked))
    }

    /// Returns when a certificate of this chain is revoked. Never, if it is empty.
    #[cfg(feature = "server")]
    pub async fn revokes(&self, chain: Vec<Certificate>) {
        if chain.is_empty() {
            return std::future::pending().await;
        }
        // It fails only without a sender, and that is here.
        drop(
            self.all.subscribe().wait_for(|all| chain.iter().any(|one| all.contains(&one.fingerprint))).await,
        );
    }
}
