//! What a login needs: the password of a user, and the keys for tokens.

use dfs_proto::v1;
use dfs_types::{DfsError, SigningKeyId};

use super::principals::{credentials_of, principal_by_name};
use crate::kv::KvRead;
use crate::rows;
use crate::rows::signing_keys::SigningKeys;
use crate::rules::signing_keys::{self, SigningKey};
use crate::rules::{features, identities};

/// The password of the user with this name. None: there is no such user, or the user has none.
pub fn password_of(kv: &dyn KvRead, name: &str) -> Result<Option<v1::CredentialRow>, DfsError> {
    let Some(user) = principal_by_name(kv, name)? else { return Ok(None) };
    let all = credentials_of(kv, dfs_types::PrincipalId::from_slice(&user.principal_id)?)?;
    Ok(all.into_iter().find(|row| row.kind() == v1::CredentialKind::Password))
}

/// The credential of this identity at an OpenID Connect provider.
pub fn identity(kv: &dyn KvRead, issuer: &str, subject: &str) -> Result<Option<v1::CredentialRow>, DfsError> {
    Ok(identities::find(kv, issuer, subject)?)
}

/// With which identity a user logs in. None: a local user.
pub fn identity_of(kv: &dyn KvRead, user: &v1::PrincipalRow) -> Result<Option<v1::OidcIdentity>, DfsError> {
    Ok(identities::by_id(kv, &user.identity_id)?.and_then(|row| row.identity))
}

/// Whether the leader should make a new signing key, if each one is used for `period_ms`.
pub fn wants_signing_key(kv: &dyn KvRead, period_ms: u64) -> Result<bool, DfsError> {
    if features::level(kv)? < features::RELEASE_0_3 {
        return Ok(false);
    }
    let (keys, now_ms) = (signing_keys::all(kv)?, super::clock(kv)?.cluster_ms);
    let is_old = keys.last().is_none_or(|(_, newest)| now_ms >= newest.created_ms + period_ms);
    Ok(is_old && signing_keys::has_room(&keys, now_ms))
}

/// All keys with which members check tokens, from the oldest to the newest.
pub fn signing_keys(kv: &dyn KvRead) -> Result<Vec<SigningKey>, DfsError> {
    Ok(signing_keys::all(kv)?)
}

pub fn signing_key(kv: &dyn KvRead, id: SigningKeyId) -> Result<Option<v1::SigningKeyRow>, DfsError> {
    Ok(rows::get::<SigningKeys>(kv, &id)?)
}

/// The key with which the leader signs tokens now. None until the first one was made.
pub fn signing_key_in_use(kv: &dyn KvRead) -> Result<Option<SigningKey>, DfsError> {
    signing_key_at(kv, super::clock(kv)?.cluster_ms)
}

/// The same for a caller who has read the cluster time.
pub fn signing_key_at(kv: &dyn KvRead, now_ms: u64) -> Result<Option<SigningKey>, DfsError> {
    Ok(signing_keys::in_use(&signing_keys::all(kv)?, now_ms).cloned())
}
