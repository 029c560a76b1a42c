//! Labels: short facts that stand beside a version or a part in the metadata, and that would tell something about the
//! content, such as its MD5 hash. A list shows a thousand of them, so they are not in the sealed root.
//!
//! A label is encrypted, but nothing shows whether it was changed. A tag would not help, because somebody who can change
//! the metadata could also exchange two whole labels.

use dfs_types::{Entropy, Secret};

use crate::aead::expand;
use crate::keys::Kek;

const NONCE_BYTES: usize = 16;
const DIGEST_BYTES: usize = 16;
const CHECKSUM_BYTES: usize = 32;

/// Numbers are in labels and never reused.
#[derive(Clone, Copy)]
#[repr(u8)]
enum Kind {
    Etag = 1,
    Part = 2,
}

/// What S3 calls ETag.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Etag {
    pub digest: [u8; DIGEST_BYTES],
    /// 0: the content was put as a whole.
    pub parts: u32,
}

impl Etag {
    const BYTES: usize = DIGEST_BYTES + 4;

    pub fn seal(&self, kek: &Kek, entropy: &dyn Entropy) -> Vec<u8> {
        let mut plain = [0; Self::BYTES];
        plain[..DIGEST_BYTES].copy_from_slice(&self.digest);
        plain[DIGEST_BYTES..].copy_from_slice(&self.parts.to_be_bytes());
        seal(kek, Kind::Etag, plain, entropy)
    }

    /// None if the label has another length than an ETag's.
    pub fn open(kek: &Kek, label: &[u8]) -> Option<Self> {
        let plain = open::<{ Self::BYTES }>(kek, Kind::Etag, label)?;
        let (digest, parts) = plain.split_first_chunk::<DIGEST_BYTES>()?;
        Some(Self { digest: *digest, parts: u32::from_be_bytes(parts.try_into().ok()?) })
    }
}

/// What is kept of a part of a multipart upload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PartLabel {
    pub digest: [u8; DIGEST_BYTES],
    /// As in [`Etag`]: not 0 if the digest is no MD5 hash.
    pub parts: u32,
    /// As in the messages; 0: there is no checksum.
    pub checksum_kind: u8,
    /// With zeros behind a shorter one.
    pub checksum: [u8; CHECKSUM_BYTES],
}

impl PartLabel {
    const BYTES: usize = Etag::BYTES + 1 + CHECKSUM_BYTES;

    pub fn seal(&self, kek: &Kek, entropy: &dyn Entropy) -> Vec<u8> {
        let mut plain = [0; Self::BYTES];
        plain[..DIGEST_BYTES].copy_from_slice(&self.digest);
        plain[DIGEST_BYTES..Etag::BYTES].copy_from_slice(&self.parts.to_be_bytes());
        plain[Etag::BYTES] = self.checksum_kind;
        plain[Etag::BYTES + 1..].copy_from_slice(&self.checksum);
        seal(kek, Kind::Part, plain, entropy)
    }

    /// None if the label has another length than a part's.
    pub fn open(kek: &Kek, label: &[u8]) -> Option<Self> {
        let plain = open::<{ Self::BYTES }>(kek, Kind::Part, label)?;
        let (digest, rest) = plain.split_first_chunk::<DIGEST_BYTES>()?;
        let (parts, rest) = rest.split_first_chunk::<4>()?;
        let (kind, checksum) = rest.split_first()?;
        Some(Self {
            digest: *digest,
            parts: u32::from_be_bytes(*parts),
            checksum_kind: *kind,
            checksum: checksum.try_into().ok()?,
        })
    }
}

fn seal<const N: usize>(kek: &Kek, kind: Kind, plain: [u8; N], entropy: &dyn Entropy) -> Vec<u8> {
    let mut nonce = [0; NONCE_BYTES];
    entropy.fill(&mut nonce);
    let mut label = nonce.to_vec();
    label.extend_from_slice(&crypt(kek, kind, &nonce, plain));
    label
}

fn open<const N: usize>(kek: &Kek, kind: Kind, label: &[u8]) -> Option<[u8; N]> {
    let (nonce, sealed) = label.split_first_chunk::<NONCE_BYTES>()?;
    Some(crypt(kek, kind, nonce, sealed.try_into().ok()?))
}

/// Encrypts and decrypts. Each label has a key stream of its own, which follows from its nonce.
fn crypt<const N: usize>(kek: &Kek, kind: Kind, nonce: &[u8; NONCE_BYTES], mut text: [u8; N]) -> [u8; N] {
    let stream: Secret<N> = expand(&kek.secret, &[b"dfs bucket v1 label\0", &[kind as u8], nonce]);
    for (byte, mask) in text.iter_mut().zip(stream.expose()) {
        *byte ^= mask;
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_types::OsEntropy;

    #[test]
    fn labels_read_back_under_their_key_alone() {
        let kek = |byte| Kek { generation: 1, secret: Secret::new([byte; 32]) };
        let etag = Etag { digest: [7; 16], parts: 3 };
        let label = etag.seal(&kek(1), &OsEntropy);
        assert_eq!(Etag::open(&kek(1), &label), Some(etag));
        assert_ne!(Etag::open(&kek(2), &label), Some(etag));
        assert_ne!(etag.seal(&kek(1), &OsEntropy), label, "equal content does not show");
        assert!(label.len() <= dfs_types::limits::MAX_SEALED_LABEL_BYTES);

        let part = PartLabel { digest: [8; 16], parts: 1, checksum_kind: 5, checksum: [9; 32] };
        let sealed = part.seal(&kek(1), &OsEntropy);
        assert_eq!(PartLabel::open(&kek(1), &sealed), Some(part));
        assert!(sealed.len() <= dfs_types::limits::MAX_SEALED_LABEL_BYTES);
        for wrong in [&label[..label.len() - 1], &[][..], &sealed[..]] {
            assert_eq!(Etag::open(&kek(1), wrong), None);
        }
        assert_eq!(PartLabel::open(&kek(1), &label), None);
    }
}
