//! A key that only a customer has, as in S3's SSE-C. Each file gets a key of its own from it and a random salt. A chunk is
//! sealed with a secret that follows from that key and from the secret in the file's pages, so the cluster's keys alone do not
//! open it, and no other file has the same chunk. The file's metadata keeps the salt, and a value that tells a wrong key.

use dfs_types::ids::{from_hex, hex};
use dfs_types::{DfsError, Entropy, ErrorCode, Secret};

use crate::aead::expand;

/// The name in a file's user metadata. Its value is the salt and the check value, 16 bytes each, in hex.
pub const METADATA_NAME: &str = ":customer-key";

/// A customer's key, with the salt of one file.
#[derive(Clone)]
pub struct CustomerKey {
    key: Secret<32>,
    salt: [u8; 16],
}

impl std::fmt::Debug for CustomerKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CustomerKey").finish_non_exhaustive()
    }
}

impl CustomerKey {
    /// The key for a new file.
    pub fn new(key: Secret<32>, entropy: &dyn Entropy) -> Self {
        let mut salt = [0; 16];
        entropy.fill(&mut salt);
        Self { key, salt }
    }

    /// The key for a file that exists. `stored` is what its metadata has under [`METADATA_NAME`]. None: it needs no key, and
    /// none is given.
    ///
    /// # Errors
    /// `invalid_argument` if the key is missing, is another one, or is not needed.
    pub fn for_file(given: Option<&Self>, stored: Option<&String>) -> Result<Option<Self>, DfsError> {
        let refused = |why: &str| Err(DfsError::new(ErrorCode::InvalidArgument, why));
        let (given, stored) = match (given, stored) {
            (None, None) => return Ok(None),
            (None, Some(_)) => return Err(missing()),
            (Some(_), None) => return refused("the file is not encrypted with a customer's key: send none"),
            (Some(given), Some(stored)) => (given, stored),
        };
        let salt = stored.get(..32).and_then(from_hex).unwrap_or_default();
        let key = Self { key: given.key.clone(), salt };
        // Comparing hashes takes the same time wherever the texts differ.
        match blake3::hash(key.metadata().1.as_bytes()) == blake3::hash(stored.as_bytes()) {
            true => Ok(Some(key)),
            false => refused("the file is encrypted with another key than the one that was sent"),
        }
    }

    /// The name and value that the file's user metadata must have.
    pub fn metadata(&self) -> (String, String) {
        let check = self.derive::<16>(b"check\0", &[]);
        (METADATA_NAME.to_owned(), hex(&self.salt) + &hex(check.expose()))
    }

    /// What stands for a hash of plaintext wherever the cluster would see it. It confirms no guess.
    pub fn blinded(&self, hash: &[u8; 32]) -> [u8; 32] {
        *self.derive::<32>(b"hash\0", hash).expose()
    }

    /// The secret that seals a chunk, from the one in the file's pages.
    pub fn chunk_secret(&self, stored: &Secret<32>) -> Secret<32> {
        self.derive(b"chunk\0", stored.expose())
    }

    fn derive<const N: usize>(&self, purpose: &[u8], input: &[u8]) -> Secret<N> {
        expand(&self.key, &[b"dfs customer v1 ", purpose, &self.salt, input])
    }
}

/// The refusal for a reader who has no key.
pub fn missing() -> DfsError {
    let message = "the file is encrypted with a customer's key (SSE-C): read it over S3, and send that key";
    DfsError::new(ErrorCode::InvalidArgument, message).with_reason("customer_key_needed")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8, salt: u8) -> CustomerKey {
        CustomerKey { key: Secret::new([byte; 32]), salt: [salt; 16] }
    }

    /// Computed with Python's hmac.
    #[test]
    fn derived_values_never_change() {
        let key = key(1, 2);
        assert_eq!(key.metadata().1, "020202020202020202020202020202029f8f6dc70aecef4020f49211b7b55bc5");
        assert_eq!(
            hex(&key.blinded(&[3; 32])),
            "649acd6ffdd854d3857af72ce48332b903dd6fbe0095d336fcf2eec6c867dd36"
        );
        let secret = key.chunk_secret(&Secret::new([4; 32]));
        assert_eq!(hex(secret.expose()), "d7f10d55ad1cbc800428ede2b60453c2e9a4cabf8415c941ff92938feb011af8");
    }

    #[test]
    fn only_the_key_of_a_file_is_taken_for_it() {
        let (_, stored) = key(1, 2).metadata();
        let found = CustomerKey::for_file(Some(&key(1, 9)), Some(&stored)).unwrap().unwrap();
        assert_eq!(found.salt, [2; 16]);
        assert!(CustomerKey::for_file(None, None).unwrap().is_none());
        let damaged = "ü".repeat(20);
        for (given, stored) in [
            (Some(key(5, 2)), Some(&stored)),
            (None, Some(&stored)),
            (Some(key(1, 2)), None),
            (Some(key(1, 2)), Some(&damaged)),
        ] {
            assert!(CustomerKey::for_file(given.as_ref(), stored).is_err());
        }
    }
}
