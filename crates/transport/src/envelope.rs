//! Encrypts a file to a machine that has no certificate yet: HPKE (RFC 9180) in base mode with X25519, HKDF-SHA256 and
//! AES-256-GCM. An envelope is the encapsulated key, followed by the ciphertext.

use rustls::crypto::aws_lc_rs::hpke::DH_KEM_X25519_HKDF_SHA256_AES_256 as SUITE;
use rustls::crypto::hpke::{EncapsulatedSecret, Hpke as _, HpkePrivateKey, HpkePublicKey};

use crate::error::{TransportError, credentials};

const INFO: &[u8] = b"dfs join v1 envelope";
const KEY_BYTES: usize = 32;

/// The receiver's key pair.
pub struct EnvelopeKey {
    public: HpkePublicKey,
    private: HpkePrivateKey,
}

impl EnvelopeKey {
    pub fn generate() -> Result<Self, TransportError> {
        let (public, private) = SUITE.generate_key_pair().map_err(|e| credentials("envelope key", e))?;
        Ok(Self { public, private })
    }

    /// Secret: both halves.
    pub fn to_bytes(&self) -> Vec<u8> {
        [self.public(), self.private.secret_bytes()].concat()
    }

    pub fn from_bytes(bytes: &[u8; 2 * KEY_BYTES]) -> Self {
        let (public, private) = bytes.split_at(KEY_BYTES);
        Self { public: HpkePublicKey(public.to_vec()), private: private.to_vec().into() }
    }

    pub fn public(&self) -> &[u8] {
        &self.public.0
    }

    pub fn open(&self, context: &[u8], envelope: &[u8]) -> Result<Vec<u8>, TransportError> {
        let (key, ciphertext) =
            envelope.split_at_checked(KEY_BYTES).ok_or_else(|| credentials("envelope", "it is too short"))?;
        let opened = SUITE.open(&EncapsulatedSecret(key.to_vec()), INFO, context, ciphertext, &self.private);
        opened.map_err(|_| credentials("envelope", "it is damaged, or for another machine"))
    }
}

/// It opens only with the same `context`.
pub fn seal(receiver: &[u8], context: &[u8], content: &[u8]) -> Result<Vec<u8>, TransportError> {
    let sealed = SUITE.seal(INFO, context, content, &HpkePublicKey(receiver.to_vec()));
    let (key, ciphertext) = sealed.map_err(|e| credentials("envelope", e))?;
    Ok([key.0, ciphertext].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_envelope_opens_only_for_its_receiver_and_context() {
        let (key, other) = (EnvelopeKey::generate().unwrap(), EnvelopeKey::generate().unwrap());
        let envelope = seal(key.public(), b"claim", b"the master key").unwrap();
        let stored = EnvelopeKey::from_bytes(&key.to_bytes().try_into().unwrap());
        assert_eq!(stored.open(b"claim", &envelope).unwrap(), b"the master key");
        assert!(other.open(b"claim", &envelope).is_err() && key.open(b"other", &envelope).is_err());
        for length in 0..envelope.len() {
            assert!(key.open(b"claim", &envelope[..length]).is_err());
        }
    }
}
