//! Invitations: an administrator makes one, and its holder chooses a password with it, as the first step of a login.
//!
//! The token is made and looked up like an API key. Its stored hash has a context of its own, so it never passes for one.

use std::time::Duration;

use bytes::Bytes;
use chunk_format::keys::Kek;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{DEFAULT_INVITATION_MS, HOME_KEEP_MS, MAX_BUCKET_NAME_BYTES, MIN_BUCKET_NAME_BYTES};
use dfs_types::{BucketId, CredentialId, DfsError, ErrorCode, PrincipalId, RealmId, RequestId};
use metadata_core::authz::has_expired;
use metadata_core::kv::KvRead;
use metadata_core::{policy, query};
use server_kit::credentials::{ApiKey, equal};
use zeroize::Zeroizing;

use crate::handlers::users::api_keys::hide_request;
use crate::handlers::users::principals::named;
use crate::keyring::FIRST_KEK_GENERATION;
use crate::pipeline::auth::ask_for_owner;
use crate::pipeline::session::Session;
use crate::pipeline::{Call, Operations, Who};

/// A token is an API key's text with this in the place of [`KEY_PREFIX`].
const TOKEN_PREFIX: &str = "dfsi_";
const KEY_PREFIX: &str = "dfs_";
/// Of `ann`, `ann-2`, `ann-3` and so on, the first free name is taken.
const MAX_HOME_BUCKET_NUMBER: u32 = 99;

impl Session {
    pub async fn invite_user(&self, request: v1::InviteUserRequest) -> Result<v1::Invitation, DfsError> {
        let id = CredentialId(self.id_of_mutation(&request.mutation, "invitation")?);
        let request_id = request.mutation.as_ref().map_or(&[][..], |mutation| mutation.request_id.as_ref());
        let secrets =
            self.parts().keyring.api_key_secrets(RequestId::from_slice(request_id)?, PrincipalId(id.0));
        let keys: Vec<_> = secrets.map(|secret| ApiKey { id, secret }).collect();
        let newest = keys.first().expect("there is at least one master key");
        let view = self.view().await?;
        let new_user = (request.role != 0).then(|| self.user_to_invite(&request)).transpose()?;
        let principal_id = match &new_user {
            Some(user) => user.principal_id.clone(),
            None => named(&view, &request.user)?.principal_id,
        };
        let home_bucket = request.home_bucket.then(|| self.home_bucket(&view, &request.user)).transpose()?;
        let kind = Kind::PutInvitation(v1::PutInvitation {
            credential_id: id.to_vec().into(),
            principal_id,
            verifier: verifier(newest),
            lifetime_ms: if request.lifetime_ms == 0 { DEFAULT_INVITATION_MS } else { request.lifetime_ms },
            reset: request.reset,
            new_user,
            home_bucket,
        });
        let result = self.propose(&hide_request(&request.mutation)?, kind).await?;

        let view = self.local()?;
        let ended =
            || DfsError::new(ErrorCode::NotFound, "the invitation has ended already: make another one");
        let row = query::credential(&view, id)?.ok_or_else(ended)?;
        let key = keys.iter().find(|key| equal(&row.verifier, &verifier(key))).ok_or_else(ended)?;
        let token = key.to_text().replacen(KEY_PREFIX, TOKEN_PREFIX, 1);
        // A repeated request has chosen another name. The result is that of the first try.
        let home_bucket = match BucketId::from_slice(&result.created_id) {
            Ok(bucket) => query::system::bucket_by_id(&view, bucket)?.unwrap_or_default().name,
            Err(_) => String::new(),
        };
        Ok(v1::Invitation {
            // Of the characters of a name, only `+` has a meaning there.
            url_path: format!("/#invite={token}&user={}", request.user.replace('+', "%2B")),
            token,
            home_bucket,
            position: result.position,
            ..info(&row)
        })
    }

    fn user_to_invite(&self, request: &v1::InviteUserRequest) -> Result<v1::PutPrincipal, DfsError> {
        let keyring = &self.parts().keyring;
        let realm = RealmId::generate(&*self.parts().clock, &*self.parts().entropy);
        Ok(v1::PutPrincipal {
            principal_id: self.id_of_mutation(&request.mutation, "principal")?.to_vec().into(),
            name: request.user.clone(),
            role: request.role,
            // No key has this hash, and the command revokes it.
            key_hash: [self.operations.draw16(), self.operations.draw16()].concat().into(),
            realm_id: realm.to_vec().into(),
            wrapped_realm_secret: keyring.wrap_realm_secret(&realm, &keyring.draw()).into(),
        })
    }

    fn home_bucket(&self, kv: &dyn KvRead, user: &str) -> Result<v1::PutBucket, DfsError> {
        let name = free_bucket_name(kv, user)?;
        self.noted.is_about(|| format!("/{name}/"));
        let id = BucketId::generate(&*self.parts().clock, &*self.parts().entropy);
        let kek = Kek { generation: FIRST_KEK_GENERATION, secret: self.parts().keyring.draw() };
        Ok(v1::PutBucket {
            bucket_id: id.to_vec().into(),
            name,
            policy: Some(policy::complete(None, &policy::DEFAULT)?),
            default_policy: true,
            keep_ms: HOME_KEEP_MS,
            realm: v1::RealmKind::Private.into(),
            wrapped_kek: self.parts().keyring.wrap_bucket_kek(&id, &kek).into(),
            kek_generation: kek.generation,
            ..Default::default()
        })
    }
}

impl Operations {
    /// Sets the user's password, if the invitation is good. If it is not, nothing happens, and the login goes on as any other.
    /// So a login whose response was lost can be repeated.
    pub(super) async fn accept_invitation(
        &self,
        token: &str,
        user: &str,
        password: &str,
        limit: Option<Duration>,
    ) -> Result<(), DfsError> {
        let text = token.strip_prefix(TOKEN_PREFIX).map(|rest| Zeroizing::new(format!("{KEY_PREFIX}{rest}")));
        let Some(key) = text.and_then(|text| ApiKey::parse(&text).ok()) else { return Ok(()) };
        let call = Call::new(Who::Principal(PrincipalId(key.id.0), key.id), limit);
        let Some(owner) = ask_for_owner(self, &call, verifier(&key)).await? else { return Ok(()) };
        let request = v1::SetPasswordRequest {
            mutation: Some(self.new_mutation()),
            user: user.to_owned(),
            password: password.to_owned(),
            ..Default::default()
        };
        let call = Call { who: Who::Principal(owner, key.id), ..call };
        match self.call(&call, request).await {
            Err(error) if error.code != ErrorCode::Unauthenticated => Err(error),
            _ => Ok(()),
        }
    }
}

/// Adds whether the user has a password, and the invitation that is still good.
pub(crate) fn with_login_state(
    kv: &dyn KvRead,
    mut user: v1::PrincipalInfo,
) -> Result<v1::PrincipalInfo, DfsError> {
    let clock = query::clock(kv)?;
    for row in query::credentials_of(kv, PrincipalId::from_slice(&user.principal_id)?)? {
        user.has_password |= row.kind() == v1::CredentialKind::Password;
        if row.kind() == v1::CredentialKind::Invitation && !has_expired(&row, &clock) {
            user.invitation = Some(info(&row));
        }
    }
    Ok(user)
}

fn info(row: &v1::CredentialRow) -> v1::Invitation {
    v1::Invitation {
        credential_id: row.credential_id.clone(),
        expires_unix_ms: row.expires_unix_ms,
        ..Default::default()
    }
}

fn verifier(key: &ApiKey) -> Bytes {
    blake3::derive_key("dfs invitation v1", key.secret.expose()).to_vec().into()
}

fn free_bucket_name(kv: &dyn KvRead, user: &str) -> Result<String, DfsError> {
    let stem = bucket_stem(user);
    for number in 1..=MAX_HOME_BUCKET_NUMBER {
        let name = if number == 1 { stem.clone() } else { format!("{stem}-{number}") };
        if query::system::bucket_by_name(kv, &name)?.is_none() {
            return Ok(name);
        }
    }
    let message = format!(
        "the bucket names {stem} to {stem}-{MAX_HOME_BUCKET_NUMBER} are taken: invite the user without a home bucket"
    );
    Err(DfsError::new(ErrorCode::AlreadyExists, message))
}

/// A bucket name that leaves space for a number. It has no dots, which wildcard certificates do not cover.
fn bucket_stem(user: &str) -> String {
    let local = user.split('@').next().unwrap_or_default().to_ascii_lowercase();
    let words = local.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let mut stem = words.collect::<Vec<_>>().join("-");
    stem.truncate(MAX_BUCKET_NAME_BYTES - "-99".len());
    if stem.len() < MIN_BUCKET_NAME_BYTES {
        stem.push_str("-home");
    }
    stem.trim_matches('-').to_owned()
}

#[cfg(test)]
mod tests {
    use dfs_types::BucketName;

    use super::*;

    #[test]
    fn every_user_name_gives_a_bucket_name() {
        let (long, cut) = (format!("{}.bcd", "a".repeat(59)), "a".repeat(59));
        for (user, stem) in [
            ("ann", "ann"),
            ("ann.lee+x@example.com", "ann-lee-x"),
            ("_a..b_", "a-b"),
            ("jo", "jo-home"),
            ("@._", "home"),
            (long.as_str(), cut.as_str()),
        ] {
            assert_eq!(bucket_stem(user), stem);
            BucketName::new(format!("{stem}-{MAX_HOME_BUCKET_NUMBER}")).unwrap();
        }
    }
}
