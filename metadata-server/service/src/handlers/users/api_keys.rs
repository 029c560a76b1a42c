//! API keys that users have beside their first one: each with a label, and perhaps an end and a restriction.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::ids::{from_hex, hex};
use dfs_types::{BucketId, BucketName, CredentialId, DfsError, ErrorCode, PrincipalId, RequestId};
use metadata_core::kv::KvRead;
use metadata_core::query;
use server_kit::credentials::{ApiKey, equal};
use zeroize::Zeroizing;

use super::principals::named;
use crate::pipeline::auth::key_hash;
use crate::pipeline::session::Session;

/// A mutation whose request id an API key is computed from, as the log and the state may know it: under another id.
/// Otherwise an old master key and a copy of them, such as a backup, would be enough to compute the API key.
pub(super) fn hide_request(mutation: &Option<v1::Mutation>) -> Result<Option<v1::Mutation>, DfsError> {
    let Some(mutation) = mutation else { return Ok(None) };
    let hidden = hidden_id(RequestId::from_slice(&mutation.request_id)?.as_bytes());
    Ok(Some(v1::Mutation { request_id: hidden.to_vec().into(), ..mutation.clone() }))
}

/// The same for the id in the header `x-request-id`, which the audit log takes over. The SDK sends that of the mutation
/// there, in hex.
pub(crate) fn hide_request_text(text: &str) -> String {
    let id = from_hex::<16>(text);
    hex(&hidden_id(id.as_ref().map_or(text.as_bytes(), |id| &id[..])))
}

pub(crate) fn hidden_id(id: &[u8]) -> [u8; 16] {
    let mut hasher = blake3::Hasher::new_derive_key("dfs request that makes an API key v1");
    hasher.update(id);
    let mut hidden = [0u8; 16];
    hasher.finalize_xof().fill(&mut hidden);
    hidden
}

/// The buckets to which a credential is restricted.
pub(super) fn bucket_names(kv: &dyn KvRead, only: &v1::Restriction) -> Result<Vec<String>, DfsError> {
    let mut names = Vec::with_capacity(only.buckets.len());
    for id in &only.buckets {
        let bucket = query::system::bucket_by_id(kv, BucketId::from_slice(id)?)?;
        names.push(bucket.map_or_else(|| "(removed)".to_owned(), |bucket| bucket.name));
    }
    Ok(names)
}

fn info(
    kv: &dyn KvRead,
    row: &v1::CredentialRow,
    user: &str,
    position: u64,
) -> Result<v1::ApiKeyInfo, DfsError> {
    let only = row.restriction.clone().unwrap_or_default();
    Ok(v1::ApiKeyInfo {
        credential_id: row.credential_id.clone(),
        user: user.to_owned(),
        label: row.label.clone(),
        created_unix_ms: row.created_unix_ms,
        expires_unix_ms: row.expires_unix_ms,
        buckets: bucket_names(kv, &only)?,
        actions: only.actions,
        restricted: row.restriction.is_some(),
        position,
        ..Default::default()
    })
}

/// A key that somebody may make.
pub(super) struct NewKey {
    pub owner: v1::PrincipalRow,
    /// None: it may do as much as its owner.
    pub restriction: Option<v1::Restriction>,
    /// The password that was shown for it, if there was one.
    pub password_id: Bytes,
}

impl Session {
    /// The user whose credentials are meant: the caller, or one that an administrator names.
    pub(crate) fn credentials_owner(
        &self,
        kv: &dyn KvRead,
        name: &str,
    ) -> Result<v1::PrincipalRow, DfsError> {
        let own = self.principal()?;
        if name.is_empty() || own.name == name {
            return Ok(own.clone());
        }
        if !self.viewer()?.is_admin() {
            return Err(DfsError::new(
                ErrorCode::PermissionDenied,
                "only administrators may see or change the credentials of others",
            ));
        }
        named(kv, name)
    }

    /// What the caller must be allowed to do, and must have shown, to make a key for `user`. Then the key may do these
    /// `actions` in these `buckets`.
    pub(super) async fn new_key(
        &self,
        user: &str,
        buckets: &[String],
        actions: u32,
        current: &Zeroizing<String>,
    ) -> Result<NewKey, DfsError> {
        let (owner, view) = self.look_to_write(|view| self.credentials_owner(view, user)).await?;
        let restriction = self.restriction(&view, buckets, actions)?;
        let concerned = PrincipalId::from_slice(&owner.principal_id)?;
        let password_id = self.shown_password(current, concerned, &view).await?;
        Ok(NewKey { owner, restriction, password_id })
    }

    /// What a new credential may do. None: as much as its user.
    fn restriction(
        &self,
        kv: &dyn KvRead,
        names: &[String],
        actions: u32,
    ) -> Result<Option<v1::Restriction>, DfsError> {
        let mut buckets = Vec::with_capacity(names.len());
        for name in names {
            let name = BucketName::new(name.as_str())?;
            buckets.push(query::bucket_seen(kv, self.viewer()?, name.as_str())?.bucket_id);
        }
        let restricted = !buckets.is_empty() || actions != 0;
        Ok(restricted.then_some(v1::Restriction { actions, buckets, ..Default::default() }))
    }

    /// Makes an API key. As for a user's first key, its secret is computed from the master key and the request's id, so
    /// that a repeated request gets the same key, and nothing stores it.
    pub(crate) async fn create_api_key(
        &self,
        mut request: v1::CreateApiKeyRequest,
    ) -> Result<v1::ApiKeyInfo, DfsError> {
        let current = Zeroizing::new(std::mem::take(&mut request.current));
        let id = CredentialId(self.id_of_mutation(&request.mutation, "api key")?);
        let NewKey { owner, restriction, password_id } =
            self.new_key(&request.user, &request.buckets, request.actions, &current).await?;
        let request_id = request.mutation.as_ref().map_or(&[][..], |mutation| mutation.request_id.as_ref());
        let secrets =
            self.parts().keyring.api_key_secrets(RequestId::from_slice(request_id)?, PrincipalId(id.0));
        let mut keys = secrets.map(|secret| ApiKey { id, secret }).peekable();
        let newest = keys.peek().expect("there is at least one master key");
        let kind = Kind::PutCredential(v1::PutCredential {
            credential_id: id.to_vec().into(),
            principal_id: owner.principal_id,
            kind: v1::CredentialKind::ApiKey.into(),
            verifier: key_hash(newest).to_vec().into(),
            restriction,
            label: request.label,
            lifetime_ms: request.lifetime_ms,
            password_id,
        });
        let result = self.propose(&hide_request(&request.mutation)?, kind).await?;
        let view = self.local()?;
        let row = query::credential(&view, id)?
            .ok_or_else(|| DfsError::new(ErrorCode::NotFound, "the API key was revoked again"))?;
        let key = keys.find(|key| equal(&row.verifier, &key_hash(key))).ok_or_else(|| {
            DfsError::new(ErrorCode::AlreadyExists, "an earlier try made this key, and its answer was lost")
        })?;
        let info = info(&view, &row, &owner.name, result.position)?;
        Ok(v1::ApiKeyInfo { api_key: key.to_text().to_string(), ..info })
    }

    pub(crate) async fn list_api_keys(
        &self,
        request: v1::ListApiKeysRequest,
    ) -> Result<v1::ListApiKeysResponse, DfsError> {
        let view = self.view().await?;
        let position = view.position().0;
        let owner = self.credentials_owner(&view, &request.user)?;
        let id = PrincipalId::from_slice(&owner.principal_id)?;
        let mut keys = Vec::new();
        // The row may be newer than the caller's, which was read when the call was admitted.
        let now = query::principal(&view, id)?.unwrap_or_default();
        if !now.key_hash.is_empty() {
            keys.push(v1::ApiKeyInfo {
                credential_id: owner.principal_id.clone(),
                user: owner.name.clone(),
                label: "first key".to_owned(),
                created_unix_ms: now.created_unix_ms,
                position,
                ..Default::default()
            });
        }
        for row in query::credentials_of(&view, id)? {
            if row.kind() == v1::CredentialKind::ApiKey {
                keys.push(info(&view, &row, &owner.name, position)?);
            }
        }
        Ok(v1::ListApiKeysResponse { keys, position })
    }

    pub(crate) async fn revoke_api_key(
        &self,
        request: v1::RevokeApiKeyRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let credential_id = request.credential_id;
        let root_secret_id = self.root_secret_to_end(&credential_id).await?;
        let kind = Kind::RevokeCredential(v1::RevokeCredential { credential_id, root_secret_id });
        let result = self.propose(&request.mutation, kind).await?;
        Ok(v1::CommitPosition { position: result.position })
    }
}
