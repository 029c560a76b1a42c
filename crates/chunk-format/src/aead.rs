//! AES-256-GCM and the key derivation. The rest of the crate uses only these few functions, so another implementation
//! changes this file alone.
//!
//! There are two implementations, which give the same bytes. aws-lc seals chunks, because it takes a quarter of the time.
//! The crate `aes-gcm` seals what is small: keys, pages and roots. Tests compare the two, both ways.

use aes_gcm::aead::{AeadInOut, KeyInit};
use aes_gcm::{Aes256Gcm, Key, Tag};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use dfs_types::{Entropy, Secret};
use hkdf::Hkdf;
use sha2::Sha256;

pub(crate) const NONCE_BYTES: usize = 12;
pub(crate) const TAG_BYTES: usize = dfs_types::limits::TAG_BYTES;
/// What one message with its own random nonce takes beyond its plaintext.
pub(crate) const MESSAGE_OVERHEAD: usize = NONCE_BYTES + TAG_BYTES;

/// A key that seals the frames of a chunk. It is overwritten in memory when this is dropped.
pub(crate) struct ChunkCipher(LessSafeKey);

impl ChunkCipher {
    pub(crate) fn new(key: &Secret<32>) -> Self {
        let key = UnboundKey::new(&AES_256_GCM, key.expose()).expect("32 bytes are a key of AES-256");
        Self(LessSafeKey::new(key))
    }

    /// Encrypts `text` in place and gives its tag.
    pub(crate) fn seal(&self, nonce: &[u8; NONCE_BYTES], aad: &[u8], text: &mut [u8]) -> [u8; TAG_BYTES] {
        // The caller sees to it that no nonce is used twice: see `seal::nonce`.
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let tag = self
            .0
            .seal_in_place_separate_tag(nonce, Aad::from(aad), text)
            .expect("a message is far shorter than GCM's 64 GiB");
        tag.as_ref().try_into().expect("a tag of GCM has 16 bytes")
    }

    /// Decrypts `text` in place if its tag is right. Otherwise gives false and overwrites the text with zeros, so that nobody
    /// can use bytes that were not verified.
    #[must_use]
    pub(crate) fn open(
        &self,
        nonce: &[u8; NONCE_BYTES],
        aad: &[u8],
        text: &mut [u8],
        tag: &[u8; TAG_BYTES],
    ) -> bool {
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let opened = self.0.open_in_place_separate_tag(nonce, Aad::from(aad), tag, text).is_ok();
        if !opened {
            text.fill(0);
        }
        opened
    }
}

/// A key that seals messages. It does what [`ChunkCipher`] does, with the other implementation.
pub(crate) struct MessageCipher(Aes256Gcm);

impl MessageCipher {
    pub(crate) fn new(key: &Secret<32>) -> Self {
        Self(Aes256Gcm::new(<&Key<Aes256Gcm>>::from(key.expose())))
    }

    pub(crate) fn seal(&self, nonce: &[u8; NONCE_BYTES], aad: &[u8], text: &mut [u8]) -> [u8; TAG_BYTES] {
        let tag = self
            .0
            .encrypt_inout_detached(nonce.into(), aad, text.into())
            .expect("a message is far shorter than GCM's 64 GiB");
        tag.into()
    }

    #[must_use]
    pub(crate) fn open(
        &self,
        nonce: &[u8; NONCE_BYTES],
        aad: &[u8],
        text: &mut [u8],
        tag: &[u8; TAG_BYTES],
    ) -> bool {
        let tag = <&Tag<_>>::from(tag);
        let opened = self.0.decrypt_inout_detached(nonce.into(), aad, (&mut *text).into(), tag).is_ok();
        if !opened {
            text.fill(0);
        }
        opened
    }
}

/// `nonce || ciphertext || tag` of one message, with a random nonce. It is for keys that seal only a few messages: those of
/// wrapped keys, pages and roots.
pub(crate) fn seal_message(key: &Secret<32>, aad: &[u8], plain: &[u8], entropy: &dyn Entropy) -> Vec<u8> {
    let mut nonce = [0u8; NONCE_BYTES];
    entropy.fill(&mut nonce);
    let mut message = Vec::with_capacity(plain.len() + MESSAGE_OVERHEAD);
    message.extend_from_slice(&nonce);
    message.extend_from_slice(plain);
    let tag = MessageCipher::new(key).seal(&nonce, aad, &mut message[NONCE_BYTES..]);
    message.extend_from_slice(&tag);
    message
}

/// The plaintext of [`seal_message`]. None if the message was changed.
pub(crate) fn open_message(
    key: &Secret<32>,
    aad: &[u8],
    message: &[u8],
) -> Option<zeroize::Zeroizing<Vec<u8>>> {
    let (nonce, rest) = message.split_first_chunk::<NONCE_BYTES>()?;
    let (text, tag) = rest.split_last_chunk::<TAG_BYTES>()?;
    let mut plain = zeroize::Zeroizing::new(text.to_vec());
    MessageCipher::new(key).open(nonce, aad, &mut plain, tag).then_some(plain)
}

/// `E(k, info, N)`: HKDF-Expand-SHA256 with `k` as the pseudorandom key. `k` is always 32 uniformly
/// random bytes, so there is nothing to extract. `info` is the concatenation of its parts.
pub(crate) fn expand<const N: usize>(key: &Secret<32>, info: &[&[u8]]) -> Secret<N> {
    let mut output = zeroize::Zeroizing::new([0u8; N]);
    Hkdf::<Sha256>::from_prk(key.expose())
        .expect("32 bytes are a whole SHA-256 output")
        .expand_multi_info(info, output.as_mut_slice())
        .expect("N is far below HKDF's 8,160 bytes");
    Secret::new(*output)
}
