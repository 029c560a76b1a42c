//! What logins need of keys: signing keys at rest, refresh tokens, tickets, and the pepper of password hashes.
//!
//! A signing key consists of an RSA key, which signs access tokens, and a secret of 32 bytes. The secret is stored wrapped by
//! the master key. From it follow the key that seals the private RSA key, and the keys that sign refresh tokens and tickets.

use dfs_types::ids::hex;
use dfs_types::{ClusterId, CredentialId, Entropy, PrincipalId, Secret, SigningKeyId};
use zeroize::Zeroizing;

use crate::aead::{expand, open_message, seal_message};
use crate::mac::{MAC_BYTES, is_signed, sign};

/// Every refresh token begins with this, so that scanners for leaked secrets find it.
pub const REFRESH_PREFIX: &str = "dfsr_";
const REFRESH_VERSION: u8 = 1;
const BODY_BYTES: usize = 1 + 16 + 16 + 4;

/// The private key of a signing key, as it is stored.
pub fn seal_private_key(
    secret: &Secret<32>,
    key: &SigningKeyId,
    der: &[u8],
    entropy: &dyn Entropy,
) -> Vec<u8> {
    seal_message(&expand(secret, &[b"dfs login v1 private-key\0"]), key.as_bytes(), der, entropy)
}

/// None if the bytes were changed, or belong to another key.
pub fn open_private_key(
    secret: &Secret<32>,
    key: &SigningKeyId,
    sealed: &[u8],
) -> Option<Zeroizing<Vec<u8>>> {
    open_message(&expand(secret, &[b"dfs login v1 private-key\0"]), key.as_bytes(), sealed)
}

/// Goes into every password hash. So nobody can guess passwords with a copy of the metadata alone. `shared` is the secret
/// of the shared realm, which a cluster keeps for ever.
pub fn password_pepper(shared: &Secret<32>) -> Secret<32> {
    expand(shared, &[b"dfs realm v1 passwords\0"])
}

/// Renews a session. Nothing secret is stored for it, because it can be computed again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RefreshToken {
    pub principal: PrincipalId,
    pub session: CredentialId,
    /// How often the session was renewed before.
    pub generation: u32,
}

impl RefreshToken {
    pub fn to_text(&self, secret: &Secret<32>, cluster: &ClusterId) -> Zeroizing<String> {
        let mut bytes = Zeroizing::new(vec![REFRESH_VERSION]);
        bytes.extend_from_slice(self.principal.as_bytes());
        bytes.extend_from_slice(self.session.as_bytes());
        bytes.extend_from_slice(&self.generation.to_be_bytes());
        sign(&key(secret, cluster), &mut bytes);
        Zeroizing::new(format!("{REFRESH_PREFIX}{}", *Zeroizing::new(hex(&bytes))))
    }

    /// The token in `text`, if this secret has signed it for this cluster.
    pub fn verify(text: &str, secret: &Secret<32>, cluster: &ClusterId) -> Option<Self> {
        let bytes: [u8; BODY_BYTES + MAC_BYTES] =
            dfs_types::ids::from_hex(text.strip_prefix(REFRESH_PREFIX)?)?;
        let (body, mac) = bytes.split_last_chunk::<MAC_BYTES>()?;
        if !is_signed(&key(secret, cluster), body, mac) {
            return None;
        }
        let (version, rest) = body.split_first()?;
        let (principal, rest) = rest.split_first_chunk::<16>()?;
        let (session, generation) = rest.split_first_chunk::<16>()?;
        (*version == REFRESH_VERSION).then_some(Self {
            principal: PrincipalId(*principal),
            session: CredentialId(*session),
            generation: u32::from_be_bytes(generation.try_into().ok()?),
        })
    }
}

fn key(secret: &Secret<32>, cluster: &ClusterId) -> Secret<32> {
    expand(secret, &[b"dfs login v1 refresh\0", cluster.as_bytes()])
}

/// Appends the MAC of a ticket: what a gateway shows instead of its caller's credential.
pub fn sign_ticket(secret: &Secret<32>, cluster: &ClusterId, ticket: &mut Vec<u8>) {
    sign(&ticket_key(secret, cluster), ticket);
}

/// The ticket without its MAC, if this secret has signed it for this cluster.
pub fn open_ticket<'t>(secret: &Secret<32>, cluster: &ClusterId, signed: &'t [u8]) -> Option<&'t [u8]> {
    let (ticket, mac) = signed.split_last_chunk::<MAC_BYTES>()?;
    is_signed(&ticket_key(secret, cluster), ticket, mac).then_some(ticket)
}

fn ticket_key(secret: &Secret<32>, cluster: &ClusterId) -> Secret<32> {
    expand(secret, &[b"dfs login v1 ticket\0", cluster.as_bytes()])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vectors::Counting;

    const CLUSTER: ClusterId = ClusterId([0xc1; 16]);

    #[test]
    fn a_refresh_token_reads_back_only_as_it_was() {
        let (secret, other) = (Secret::new([1; 32]), Secret::new([2; 32]));
        let token =
            RefreshToken { principal: PrincipalId([3; 16]), session: CredentialId([4; 16]), generation: 5 };
        let text = token.to_text(&secret, &CLUSTER);
        assert_eq!(RefreshToken::verify(&text, &secret, &CLUSTER), Some(token));
        assert_eq!(RefreshToken::verify(&text, &other, &CLUSTER), None);
        assert_eq!(RefreshToken::verify(&text, &secret, &ClusterId([0xc2; 16])), None);
        // One changed digit anywhere, a shorter and a longer text.
        for place in REFRESH_PREFIX.len()..text.len() {
            let mut bad = text.to_string().into_bytes();
            bad[place] = if bad[place] == b'0' { b'1' } else { b'0' };
            let bad = String::from_utf8(bad).unwrap();
            assert_eq!(RefreshToken::verify(&bad, &secret, &CLUSTER), None, "digit {place}");
        }
        for bad in ["", REFRESH_PREFIX, &text[1..], &text[..text.len() - 2], &format!("{}00", *text)] {
            assert_eq!(RefreshToken::verify(bad, &secret, &CLUSTER), None, "{bad}");
        }
    }

    #[test]
    fn a_ticket_opens_only_as_it_was_signed() {
        let (secret, other) = (Secret::new([1; 32]), Secret::new([2; 32]));
        let mut signed = b"a ticket".to_vec();
        sign_ticket(&secret, &CLUSTER, &mut signed);
        assert_eq!(open_ticket(&secret, &CLUSTER, &signed), Some(&b"a ticket"[..]));
        assert_eq!(open_ticket(&other, &CLUSTER, &signed), None);
        assert_eq!(open_ticket(&secret, &ClusterId([0xc2; 16]), &signed), None);
        for place in 0..signed.len() {
            let mut bad = signed.clone();
            bad[place] ^= 1;
            assert_eq!(open_ticket(&secret, &CLUSTER, &bad), None, "byte {place}");
        }
        assert_eq!(open_ticket(&secret, &CLUSTER, &signed[1..]), None);
        assert_eq!(open_ticket(&secret, &CLUSTER, b"short"), None);
    }

    #[test]
    fn a_private_key_opens_under_its_id_alone() {
        let (secret, id) = (Secret::new([1; 32]), SigningKeyId([7; 16]));
        let sealed = seal_private_key(&secret, &id, b"a key", &Counting);
        assert_eq!(open_private_key(&secret, &id, &sealed).unwrap().as_slice(), b"a key");
        assert!(open_private_key(&secret, &SigningKeyId([8; 16]), &sealed).is_none());
        assert!(open_private_key(&Secret::new([2; 32]), &id, &sealed).is_none());
        assert!(open_private_key(&secret, &id, &sealed[1..]).is_none());
    }

    /// The values of docs/reference/formats.md.
    #[test]
    fn vectors() {
        let secret = Secret::new(std::array::from_fn(|place| place as u8));
        assert_eq!(
            hex(password_pepper(&secret).expose()),
            "a56ca4ed3917f0ecab020a8a4cb66fec45e9686e1613e5a6840920d551ea10cf"
        );
        let token =
            RefreshToken { principal: PrincipalId([1; 16]), session: CredentialId([2; 16]), generation: 3 };
        let expected = "dfsr_010101010101010101010101010101010102020202020202020202020202020202\
                        0000000397b6c9b508bd56a2bdabfa88e69aee1b353897952fd57eca39797fdfaed1733b";
        assert_eq!(token.to_text(&secret, &CLUSTER).as_str(), expected);
    }
}
