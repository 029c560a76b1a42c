//! The hashes and the MACs with which a machine joins a cluster (docs/reference/formats.md, joining).

use crate::aead::expand;
use crate::keys::Master;

/// What is stored of a join token. Its secret has 256 random bits, so one fast hash is enough.
pub fn secret_hash(secret: &[u8]) -> [u8; 32] {
    blake3::derive_key("dfs join v1 token", secret)
}

/// What the operator copies from the joiner's terminal. An impostor would need a second preimage.
pub fn claim_fingerprint(transcript: &[u8]) -> [u8; 16] {
    let mut fingerprint = [0; 16];
    fingerprint.copy_from_slice(&blake3::derive_key("dfs join v1 claim", transcript)[..16]);
    fingerprint
}

/// Proves that the approver has the master key.
pub fn approval_mac(master: &Master, transcript: &[u8]) -> [u8; 32] {
    let key = expand::<32>(&master.secret, &[b"dfs master v1 join-approval\0"]);
    *blake3::keyed_hash(key.expose(), transcript).as_bytes()
}

/// Proves that whoever installs an issuing CA has the master key.
pub fn issuer_mac(master: &Master, transcript: &[u8]) -> [u8; 32] {
    let key = expand::<32>(&master.secret, &[b"dfs master v1 set-issuer\0"]);
    *blake3::keyed_hash(key.expose(), transcript).as_bytes()
}

/// Proves that whoever asks for a new admin key has the master key.
pub fn admin_recovery_mac(master: &Master, transcript: &[u8]) -> [u8; 32] {
    let key = expand::<32>(&master.secret, &[b"dfs master v1 admin-recovery\0"]);
    *blake3::keyed_hash(key.expose(), transcript).as_bytes()
}

/// The id under which the key of an issuing CA is wrapped.
pub fn issuer_key_id(fingerprint: &[u8]) -> [u8; 16] {
    fingerprint.first_chunk().copied().unwrap_or_default()
}
