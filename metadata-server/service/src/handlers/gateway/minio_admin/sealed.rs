//! The bodies that MinIO's admin API seals with the caller's secret key.
//!
//! A body is a salt of 32 bytes, a byte that names the algorithms, a nonce of 8 bytes, and fragments of 16 KiB with a tag each.
//! A fragment's nonce ends in its number, from 1 on and little-endian. Its associated data is a flag for the last fragment, and
//! the tag of an empty message with the number 0. The costs of the key derivation are fixed, so no caller chooses them.

use std::num::NonZeroU32;

use argon2::{Argon2, Params, Version};
use aws_lc_rs::aead::{AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::pbkdf2;
use dfs_types::{DfsError, Entropy, ErrorCode};
use zeroize::Zeroizing;

const ARGON2ID_AES: u8 = 0;
const ARGON2ID_CHACHA: u8 = 1;
const PBKDF2_AES: u8 = 2;
const PBKDF2_ROUNDS: NonZeroU32 = NonZeroU32::new(8192).expect("it is not zero");

const SALT_BYTES: usize = 32;
const HEADER_BYTES: usize = SALT_BYTES + 1 + 8;
const FRAGMENT_BYTES: usize = 16 * 1024;
const TAG_BYTES: usize = 16;

/// None: it was not sealed with this secret, or has changed. Takes up to 64 MiB and a tenth of a second.
pub(super) fn open(secret: &str, sealed: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let (header, rest) = sealed.split_first_chunk().filter(|(_, rest)| !rest.is_empty())?;
    let stream = Stream::new(secret, header)?;
    let mut plain = Zeroizing::new(Vec::with_capacity(rest.len()));
    let fragments = rest.chunks(FRAGMENT_BYTES + TAG_BYTES);
    let count = fragments.len();
    for (number, fragment) in (1..).zip(fragments) {
        let mut fragment = Zeroizing::new(fragment.to_vec());
        let (nonce, aad) = (stream.nonce(number), stream.aad(number as usize == count));
        plain.extend_from_slice(stream.key.open_in_place(nonce, aad, &mut fragment).ok()?);
    }
    Some(plain)
}

/// With PBKDF2, which every client reads. Argon2id would protect nothing: the request's signature allows faster guesses.
pub(super) fn seal(secret: &str, plain: &[u8], entropy: &dyn Entropy) -> Result<Vec<u8>, DfsError> {
    let mut header = [0; HEADER_BYTES];
    entropy.fill(&mut header);
    header[SALT_BYTES] = PBKDF2_AES;
    seal_with(secret, &header, plain).ok_or_else(|| DfsError::new(ErrorCode::Internal, "sealing has failed"))
}

fn seal_with(secret: &str, header: &[u8; HEADER_BYTES], plain: &[u8]) -> Option<Vec<u8>> {
    let stream = Stream::new(secret, header)?;
    let (mut sealed, mut rest) = (header.to_vec(), plain);
    for number in 1.. {
        let (fragment, later) = rest.split_at(rest.len().min(FRAGMENT_BYTES));
        let mut fragment = fragment.to_vec();
        let (nonce, aad) = (stream.nonce(number), stream.aad(later.is_empty()));
        let tag = stream.key.seal_in_place_separate_tag(nonce, aad, &mut fragment).ok()?;
        sealed.extend(fragment.iter().chain(tag.as_ref()));
        if later.is_empty() {
            break;
        }
        rest = later;
    }
    Some(sealed)
}

struct Stream {
    key: LessSafeKey,
    nonce: [u8; 8],
    first_tag: [u8; TAG_BYTES],
}

impl Stream {
    fn new(secret: &str, header: &[u8; HEADER_BYTES]) -> Option<Self> {
        let (salt, algorithms) = (&header[..SALT_BYTES], header[SALT_BYTES]);
        let mut key = Zeroizing::new([0; 32]);
        match algorithms {
            ARGON2ID_AES | ARGON2ID_CHACHA => {
                let costs = Params::new(64 * 1024, 1, 4, Some(32)).ok()?;
                let argon2 = Argon2::new(argon2::Algorithm::Argon2id, Version::V0x13, costs);
                argon2.hash_password_into(secret.as_bytes(), salt, &mut key[..]).ok()?;
            }
            PBKDF2_AES => {
                pbkdf2::derive(
                    pbkdf2::PBKDF2_HMAC_SHA256,
                    PBKDF2_ROUNDS,
                    salt,
                    secret.as_bytes(),
                    &mut key[..],
                );
            }
            _ => return None,
        }
        let cipher = if algorithms == ARGON2ID_CHACHA { &CHACHA20_POLY1305 } else { &AES_256_GCM };
        let key = LessSafeKey::new(UnboundKey::new(cipher, &key[..]).ok()?);
        let mut stream = Self { key, nonce: *header.last_chunk()?, first_tag: [0; TAG_BYTES] };
        let tag = stream.key.seal_in_place_separate_tag(stream.nonce(0), Aad::empty(), &mut []).ok()?;
        stream.first_tag = tag.as_ref().try_into().ok()?;
        Some(stream)
    }

    fn nonce(&self, number: u32) -> Nonce {
        let mut nonce = [0; 12];
        nonce[..8].copy_from_slice(&self.nonce);
        nonce[8..].copy_from_slice(&number.to_le_bytes());
        Nonce::assume_unique_for_key(nonce)
    }

    fn aad(&self, is_last: bool) -> Aad<[u8; 1 + TAG_BYTES]> {
        let mut aad = [if is_last { 0x80 } else { 0 }; 1 + TAG_BYTES];
        aad[1..].copy_from_slice(&self.first_tag);
        Aad::from(aad)
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use dfs_types::OsEntropy;

    use super::*;

    const SECRET: &str = "seven-ripe-quinces";

    /// Sealed by MinIO's Python SDK, with AES-GCM and with ChaCha20-Poly1305.
    #[test]
    fn the_bodies_of_a_client_open() {
        for sealed in [
            "veJur0w63E5v/l6GDteLOdAvLnlTl7nX9HAAoV8UrsoAbt9WwKABwmoJevC3QtACZSfrhmnRo0w/C6E4J8KYagOwoZAl4gs=",
            "0IZ6nW45SgQ/4oEJcmZIUjVPM7OXwQZNNCDtPdqCs7MBw1xOBNSL4IPb4XMJp/XLwabQD8u6uohA9fvRBDbqF2FXKRX0djY=",
        ] {
            assert_eq!(*open(SECRET, &STANDARD.decode(sealed).unwrap()).unwrap(), br#"{"user":"app"}"#);
        }
    }

    #[test]
    fn only_a_whole_body_with_the_same_secret_opens() {
        for length in [0, 1, FRAGMENT_BYTES, FRAGMENT_BYTES + 1, 2 * FRAGMENT_BYTES] {
            let plain = vec![7; length];
            let sealed = seal(SECRET, &plain, &OsEntropy).unwrap();
            assert_eq!(*open(SECRET, &sealed).unwrap(), plain);
            assert!(open("another secret", &sealed).is_none());
            for end in [0, HEADER_BYTES, HEADER_BYTES + FRAGMENT_BYTES + TAG_BYTES, sealed.len() - 1] {
                assert!(end >= sealed.len() || open(SECRET, &sealed[..end]).is_none(), "{length} {end}");
            }
        }
        assert!(open(SECRET, &[3; 100]).is_none());
    }
}
