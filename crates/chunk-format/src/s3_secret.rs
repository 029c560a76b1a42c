//! The secret key of an imported S3 key pair. It is text of any length, so it is sealed with the 32 bytes that the master key
//! wraps for its credential, and a rotation of the master key need not know of it.

use dfs_types::{Entropy, Secret};
use zeroize::Zeroizing;

use crate::aead::{expand, open_message, seal_message};

pub fn seal_secret_key(
    secret: &Secret<32>,
    access_key: &str,
    secret_key: &str,
    entropy: &dyn Entropy,
) -> Vec<u8> {
    seal_message(&key(secret), access_key.as_bytes(), secret_key.as_bytes(), entropy)
}

/// None if it was changed, or sealed for another access key.
pub fn open_secret_key(secret: &Secret<32>, access_key: &str, sealed: &[u8]) -> Option<Zeroizing<String>> {
    let plain = open_message(&key(secret), access_key.as_bytes(), sealed)?;
    Some(Zeroizing::new(std::str::from_utf8(&plain).ok()?.to_owned()))
}

fn key(secret: &Secret<32>) -> Secret<32> {
    expand(secret, &[b"dfs s3 key v1 imported\0"])
}

#[cfg(test)]
mod tests {
    use dfs_types::OsEntropy;

    use super::*;

    #[test]
    fn an_imported_secret_key_opens_for_its_access_key_alone() {
        let secret = Secret::new([1; 32]);
        let sealed = seal_secret_key(&secret, "app", "old secret", &OsEntropy);
        assert_eq!(open_secret_key(&secret, "app", &sealed).unwrap().as_str(), "old secret");
        assert!(open_secret_key(&secret, "other", &sealed).is_none());
        assert!(open_secret_key(&Secret::new([2; 32]), "app", &sealed).is_none());
    }
}
