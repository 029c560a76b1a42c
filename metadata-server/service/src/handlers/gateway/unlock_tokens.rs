//! Unlock tokens: a browser that has shown the password of a share link keeps one in its place. It is an expiry and a MAC, so
//! nothing is stored. It cannot be guessed, so showing one is no attempt that would be throttled.

use dfs_types::{CredentialId, Secret};
use server_kit::credentials::equal;
use zeroize::Zeroizing;

const UNLOCK_TOKEN_MS: u64 = 24 * 3600 * 1000;

pub(super) fn issue(pepper: &Secret<32>, link: CredentialId, now_unix_ms: u64) -> Vec<u8> {
    signed(pepper, link, (now_unix_ms + UNLOCK_TOKEN_MS).to_be_bytes())
}

/// The password of a link never changes, and its id is never used again. So the token need not name the password.
pub(super) fn is_valid(pepper: &Secret<32>, link: CredentialId, now_unix_ms: u64, token: &[u8]) -> bool {
    let Some(&expiry) = token.first_chunk::<8>() else { return false };
    now_unix_ms < u64::from_be_bytes(expiry) && equal(&signed(pepper, link, expiry), token)
}

fn signed(pepper: &Secret<32>, link: CredentialId, expiry: [u8; 8]) -> Vec<u8> {
    let key = Zeroizing::new(blake3::derive_key("dfs link unlock v1", pepper.expose()));
    let mac = blake3::Hasher::new_keyed(&key).update(&link.0).update(&expiry).finalize();
    [expiry.as_slice(), mac.as_bytes().as_slice()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_valid_for_a_day_and_only_as_it_was_issued() {
        let (pepper, link) = (Secret::new([1; 32]), CredentialId([2; 16]));
        let token = issue(&pepper, link, 5);
        assert!(is_valid(&pepper, link, 4 + UNLOCK_TOKEN_MS, &token));
        assert!(!is_valid(&pepper, link, 5 + UNLOCK_TOKEN_MS, &token));
        assert!(!is_valid(&pepper, CredentialId([3; 16]), 5, &token));
        assert!(!is_valid(&Secret::new([3; 32]), link, 5, &token));
        for place in 0..token.len() {
            let mut changed = token.clone();
            changed[place] ^= 1;
            assert!(!is_valid(&pepper, link, 5, &changed), "byte {place}");
            assert!(!is_valid(&pepper, link, 5, &token[..place]), "{place} bytes");
        }
    }
}
