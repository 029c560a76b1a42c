//! RecoverAdmin on the leader: a caller who proves the current master key and the root's key becomes a new administrator.
//!
//! It makes a new user and changes none. So it also works when every administrator is disabled or has all the keys that a user
//! may have, and at every feature level, which only an administrator could raise.
//!
//! The leader stores no challenge, so callers cannot push out each other's. A challenge gives the id of its user, and that makes it
//! good once: the row of a user is never deleted.

use std::sync::OnceLock;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::ids::hex;
use dfs_types::{DfsError, ErrorCode, MonotonicMillis, PrincipalId, RealmId};
use metadata_core::query;
use server_kit::credentials::equal;
use transport::PublicKey;
use transport::ca::root_of_key;

use super::service::EnrollmentSession;
use crate::audit;
use crate::audit::refusals::address_bytes;

const CHALLENGE_LIFETIME_MS: u64 = 60_000;

/// Authenticates this process's challenges. Drawn at the first one.
#[derive(Default)]
pub(crate) struct ChallengeKey(OnceLock<[u8; 32]>);

/// The time, a nonce, and a MAC over both.
fn challenge(key: &[u8; 32], now: MonotonicMillis, nonce: &[u8; 16]) -> Vec<u8> {
    let body = [&now.to_be_bytes()[..], &nonce[..]].concat();
    [&body[..], &blake3::keyed_hash(key, &body).as_bytes()[..]].concat()
}

fn is_fresh(key: &[u8; 32], shown: &[u8], now: MonotonicMillis) -> bool {
    let Some((time, rest)) = shown.split_first_chunk::<8>() else { return false };
    let made = u64::from_be_bytes(*time);
    rest.first_chunk::<16>().is_some_and(|nonce| equal(&challenge(key, made, nonce), shown))
        && now.checked_sub(made).is_some_and(|age| age < CHALLENGE_LIFETIME_MS)
}

fn unauthenticated(message: &str) -> DfsError {
    DfsError::new(ErrorCode::Unauthenticated, message)
}

impl EnrollmentSession<'_> {
    pub fn admin_challenge(
        &self,
        request: &v1::GetAdminChallengeRequest,
    ) -> Result<v1::AdminChallenge, DfsError> {
        self.trusted_root(&request.root_key)?;
        Ok(v1::AdminChallenge {
            challenge: challenge(self.challenge_key(), self.operations.now(), &self.operations.draw16())
                .into(),
            master_key_id: self.operations.parts.keyring.master().1.to_vec().into(),
        })
    }

    pub async fn recover_admin(
        self,
        request: v1::RecoverAdminRequest,
    ) -> Result<v1::RecoveredAdmin, DfsError> {
        self.verify(&request)?;
        let digest = blake3::derive_key("dfs admin recovery v1 user", &request.challenge);
        let id = PrincipalId::from_slice(&digest[..16])?;
        let name = format!("recovery-{}", hex(&digest[..4]));
        match query::principal(&self.view, id)? {
            // The response to the first try was lost.
            Some(user) if !user.removed && user.key_hash == request.key_hash => {}
            Some(_) => return Err(unauthenticated("this challenge was used already")),
            None => {
                // Before the proposal, whose outcome may stay unknown.
                self.raise("admin_key_recovered", format!("user={name:?}"));
                let made = self.make_admin(id, &name, request.key_hash).await;
                self.audit("RecoverAdmin", format!("user={name:?}"), made.as_ref().err()).await;
                made?;
            }
        }
        Ok(v1::RecoveredAdmin { principal_id: id.to_vec().into(), name })
    }

    fn challenge_key(&self) -> &[u8; 32] {
        let parts = &self.operations.parts;
        parts.admin.challenge_key.0.get_or_init(|| *parts.keyring.draw().expose())
    }

    /// By this server's own file. The root in the state is no anchor: an admin of release 0.9 could store any.
    fn trusted_root(&self, key: &[u8]) -> Result<PublicKey, DfsError> {
        let trusted = String::from_utf8_lossy(&self.operations.tls().ca_pem()).into_owned();
        let key = PublicKey::from_slice(key).ok().filter(|key| root_of_key(&trusted, key).is_some());
        key.ok_or_else(|| unauthenticated("this is not the key of the cluster's root CA"))
    }

    /// The caller is not told which proof was wrong. The operator is, because the other key may be stolen. A caller who proves
    /// neither gets no audit record, or anyone could fill the log.
    fn verify(&self, request: &v1::RecoverAdminRequest) -> Result<(), DfsError> {
        if !is_fresh(self.challenge_key(), &request.challenge, self.operations.now()) {
            return Err(unauthenticated("the challenge has expired, or the leader has changed: try again"));
        }
        let transcript = request.transcript();
        let has_master_key =
            equal(&self.operations.parts.keyring.admin_recovery_mac(&transcript), &request.mac);
        let has_root_key = self
            .trusted_root(&request.root_key)
            .is_ok_and(|root| root.has_signed(&transcript, &request.signature));
        match (has_master_key, has_root_key) {
            (true, true) => return Ok(()),
            (true, false) => self.raise("admin_key_refused", "proved=master_key".to_owned()),
            (false, true) => self.raise("admin_key_refused", "proved=root_key".to_owned()),
            (false, false) => {}
        }
        Err(unauthenticated(
            "a new admin key needs the cluster's current master key and the key of its root CA",
        ))
    }

    fn raise(&self, event: &str, details: String) {
        let mut record = audit::event(event, details, self.operations.unix_millis());
        if let Some((asked, from)) = record.asked.as_mut().zip(self.from) {
            asked.address = address_bytes(from);
        }
        self.operations.parts.audit.raise(record);
    }

    async fn make_admin(&self, id: PrincipalId, name: &str, key_hash: bytes::Bytes) -> Result<(), DfsError> {
        let parts = &self.operations.parts;
        let realm = RealmId::generate(&*parts.clock, &*parts.entropy);
        let kind = Kind::PutPrincipal(v1::PutPrincipal {
            principal_id: id.to_vec().into(),
            name: name.to_owned(),
            role: v1::Role::Admin.into(),
            key_hash,
            realm_id: realm.to_vec().into(),
            wrapped_realm_secret: parts.keyring.wrap_realm_secret(&realm, &parts.keyring.draw()).into(),
        });
        self.operations.propose_as_cluster(kind, self.deadline).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_challenge_is_good_for_a_minute_where_it_was_made() {
        let (key, made) = ([1; 32], challenge(&[1; 32], 5000, &[2; 16]));
        for (now, is_good) in [(4999, false), (5000, true), (64_999, true), (65_000, false)] {
            assert_eq!(is_fresh(&key, &made, now), is_good, "{now}");
        }
        assert!(!is_fresh(&[3; 32], &made, 5000));
        for at in 0..made.len() {
            let mut changed = made.clone();
            changed[at] ^= 1;
            assert!(!is_fresh(&key, &changed, 6000) && !is_fresh(&key, &made[..at], 6000), "{at}");
        }
    }
}
