//! Makes the keys that sign tokens, and opens them.

use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{KeyPair as _, RsaKeyPair};
use chunk_format::login::{open_private_key, seal_private_key};
use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, Secret, SigningKeyId};
use jsonwebtoken::EncodingKey;

use crate::keyring::Keyring;

/// An RSA key is stored as PKCS#8. `jsonwebtoken` wants only the `RSAPrivateKey` in it, which stands behind a header that
/// has this length for each key of 2,048 bits.
const PKCS8_HEADER_BYTES: usize = 26;

/// A key with which the leader signs.
pub struct SigningKey {
    pub id: SigningKeyId,
    /// Signs refresh tokens.
    pub secret: Secret<32>,
    /// Signs access tokens.
    pub private: EncodingKey,
}

fn failed(what: &str) -> DfsError {
    DfsError::new(ErrorCode::Internal, format!("the key for the tokens of sessions: {what}"))
}

/// A new key, as a command for the log. It takes a good part of a second of one core.
pub fn generate(keyring: &Keyring, id: SigningKeyId) -> Result<v1::PutSigningKey, DfsError> {
    let pair = RsaKeyPair::generate(KeySize::Rsa2048).map_err(|_| failed("it cannot be made"))?;
    let pkcs8 = pair.as_der().map_err(|_| failed("it cannot be written"))?;
    let secret = keyring.draw();
    let public = pair.public_key();
    Ok(v1::PutSigningKey {
        key_id: id.to_vec().into(),
        modulus: public.modulus().big_endian_without_leading_zero().to_vec().into(),
        exponent: public.exponent().big_endian_without_leading_zero().to_vec().into(),
        wrapped_secret: keyring.wrap_signing_secret(&id, &secret).into(),
        sealed_private_key: seal_private_key(&secret, &id, pkcs8.as_ref(), keyring.entropy()).into(),
    })
}

/// Opens a key of the state.
///
/// # Errors
/// `internal` if the master key that wraps it is not here, or the row was changed.
pub fn open(keyring: &Keyring, id: SigningKeyId, row: &v1::SigningKeyRow) -> Result<SigningKey, DfsError> {
    let secret = keyring.signing_secret(&id, &row.wrapped_secret)?;
    let pkcs8 = open_private_key(&secret, &id, &row.sealed_private_key);
    let pkcs8 = pkcs8.ok_or_else(|| failed("it does not open with its secret"))?;
    let private = pkcs8.get(PKCS8_HEADER_BYTES..).ok_or_else(|| failed("it is too short"))?;
    Ok(SigningKey { id, secret, private: EncodingKey::from_rsa_der(private) })
}
