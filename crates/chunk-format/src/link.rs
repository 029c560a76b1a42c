//! Share links. The secret stands in the link, and the cluster keeps only the id that follows from it. So nobody can make the
//! link again out of the state, a backup or a log.

use dfs_types::ids::{from_hex, hex};
use dfs_types::{CredentialId, Entropy, Secret};
use zeroize::Zeroizing;

use crate::aead::expand;

const SECRET_BYTES: usize = 16;
/// The path of all links, on the port of a gateway for HTTP.
pub const URL_PATH: &str = "/s/";

/// The secret part of a share link. Everybody who knows it may read what was shared.
#[derive(Clone)]
pub struct LinkSecret(Secret<SECRET_BYTES>);

impl LinkSecret {
    pub fn draw(entropy: &dyn Entropy) -> Self {
        let mut bytes = Zeroizing::new([0u8; SECRET_BYTES]);
        entropy.fill(bytes.as_mut_slice());
        Self(Secret::new(*bytes))
    }

    /// The secret as it stands in a URL.
    pub fn to_text(&self) -> Zeroizing<String> {
        Zeroizing::new(hex(self.0.expose()))
    }

    /// The end of the link's URL.
    pub fn url_path(&self) -> Zeroizing<String> {
        Zeroizing::new(format!("{URL_PATH}{}", *self.to_text()))
    }

    /// None: this is no link of any cluster.
    pub fn parse(text: &str) -> Option<Self> {
        from_hex(text).map(|bytes| Self(Secret::new(bytes)))
    }

    pub fn from_slice(bytes: &[u8]) -> Option<Self> {
        Secret::from_slice(bytes).map(Self)
    }

    /// For the message with which a gateway shows it.
    pub fn expose(&self) -> &[u8; SECRET_BYTES] {
        self.0.expose()
    }

    /// By what the cluster knows the link.
    pub fn id(&self) -> CredentialId {
        let hash = blake3::derive_key("dfs share link v1", self.0.expose());
        let mut id = [0; 16];
        id.copy_from_slice(&hash[..16]);
        CredentialId(id)
    }
}

/// What is kept of a link's password. The hash is a fast one. That does no harm, because nobody can try passwords without the
/// pepper, which follows from the master key (`login::password_pepper`).
pub fn password_hash(pepper: &Secret<32>, link: &CredentialId, password: &str) -> [u8; 32] {
    *expand::<32>(pepper, &[b"dfs link v1 password\0", link.as_bytes(), password.as_bytes()]).expose()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vectors::Counting;

    #[test]
    fn a_secret_reads_back_as_it_stands_in_a_url() {
        let secret = LinkSecret::draw(&Counting);
        let text = secret.to_text();
        assert_eq!(LinkSecret::parse(&text).unwrap().expose(), secret.expose());
        assert_eq!(secret.url_path().strip_prefix(URL_PATH), Some(text.as_str()));
        assert_eq!(LinkSecret::from_slice(secret.expose()).unwrap().id(), secret.id());
        for bad in ["", &text[1..], &text[..30], &format!("{}00", *text), &"zz".repeat(16)] {
            assert!(LinkSecret::parse(bad).is_none(), "{bad}");
        }
    }

    /// The values of docs/reference/formats.md.
    #[test]
    fn vectors() {
        let secret = LinkSecret::from_slice(&std::array::from_fn::<u8, 16, _>(|place| place as u8)).unwrap();
        assert_eq!(hex(secret.id().as_bytes()), "b5d1584c2316d57b0b6897b6df481bf3");
        let pepper = Secret::new(std::array::from_fn(|place| place as u8));
        assert_eq!(
            hex(&password_hash(&pepper, &secret.id(), "sesame")),
            "9db9079f574f319fd18ac4d409bf0addbae7c725946ba72c3c3b6218ada942f3"
        );
    }
}
