//! The key of a server that gets its certificates from elsewhere. The private half never leaves its machine.

use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use dfs_types::Fingerprint;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData, SignatureAlgorithm, SigningKey as _};
use sha2::{Digest as _, Sha256};

use crate::error::{TransportError, credentials};

/// An ECDSA P-256 private key: no Debug, no Clone.
pub struct ServerKey(pub(crate) KeyPair);

/// An uncompressed P-256 point.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PublicKey(pub [u8; 65]);

/// `name` begins an error's text.
pub(crate) fn key_pair(pem: &str, name: &str) -> Result<KeyPair, TransportError> {
    let pem = dfs_types::pem::private_key(pem.as_bytes()).map_err(|e| credentials(name, e))?;
    KeyPair::from_pem(&pem).map_err(|e| credentials(name, e))
}

impl ServerKey {
    pub fn generate() -> Result<Self, TransportError> {
        KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map(Self).map_err(|e| credentials("key", e))
    }

    pub fn from_pem(pem: &str) -> Result<Self, TransportError> {
        let key = key_pair(pem, "key")?;
        PublicKey::from_slice(key.der_bytes())?;
        Ok(Self(key))
    }

    /// Secret: write it with mode 0600.
    pub fn pem(&self) -> String {
        self.0.serialize_pem()
    }

    pub fn public(&self) -> PublicKey {
        PublicKey::from_slice(self.0.der_bytes()).expect("every constructor makes a P-256 key")
    }

    /// The key signs TLS handshakes too, so a message must begin with a label of its own.
    pub fn sign(&self, message: &[u8]) -> Result<Vec<u8>, TransportError> {
        self.0.sign(message).map_err(|e| credentials("signing", e))
    }
}

impl PublicKey {
    pub fn from_slice(bytes: &[u8]) -> Result<Self, TransportError> {
        let point = <[u8; 65]>::try_from(bytes).ok().filter(|point| point[0] == 4);
        point.map(Self).ok_or_else(|| credentials("key", "it is not an ECDSA P-256 key"))
    }

    /// That of every certificate for this key.
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint(Sha256::digest(self.subject_public_key_info()).into())
    }

    pub fn has_signed(&self, message: &[u8], signature: &[u8]) -> bool {
        UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, self.0).verify(message, signature).is_ok()
    }
}

impl PublicKeyData for PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}
