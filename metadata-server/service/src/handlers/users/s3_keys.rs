//! S3 keys, with which users sign requests to gateways. Each has a label, and perhaps an end and a restriction, as the API
//! keys in `api_keys.rs`.
//!
//! Access keys of our own form cannot be imported, because revoked ones leave no record.

use chunk_format::oidc::TemporaryKey;
use chunk_format::s3_secret::seal_secret_key;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::ids::{from_hex, hex};
use dfs_types::s3_pair::{check_access_key, check_secret_key};
use dfs_types::{CredentialId, DfsError, ErrorCode, PrincipalId};
use metadata_core::apply::{RELEASE_0_9, RELEASE_0_12, require_level};
use metadata_core::kv::KvRead;
use metadata_core::query;
use server_kit::credentials::equal;
use zeroize::Zeroizing;

use super::api_keys::{NewKey, bucket_names, hide_request};
use super::iam_document;
use super::iam_policies::document_text;
use super::root_key::RootKeyChange;
use crate::handlers::gateway::decide::secret_of;
use crate::pipeline::session::Session;

/// The public half of an S3 key is this and the id of the credential, so nothing has to be looked up by another name.
const PREFIX: &str = "DFS";

fn access_key(id: &[u8]) -> String {
    format!("{PREFIX}{}", hex(id).to_uppercase())
}

/// The credential that a request names. None: no S3 key of any cluster looks like this.
pub fn credential_id(access_key: &str) -> Option<CredentialId> {
    issued_id(access_key).or_else(|| imported_id(access_key))
}

fn issued_id(access_key: &str) -> Option<CredentialId> {
    let digits = access_key.strip_prefix(PREFIX)?;
    from_hex(digits).map(CredentialId)
}

/// The id of an imported key is a hash of its access key. None: the header of a signature cannot carry it.
fn imported_id(access_key: &str) -> Option<CredentialId> {
    check_access_key(access_key).ok()?;
    let hash = blake3::derive_key("dfs id of an imported s3 key v1", access_key.as_bytes());
    hash.first_chunk().copied().map(CredentialId)
}

/// The id for a pair that can be imported.
pub(super) fn check_pair(access_key: &str, secret_key: &str) -> Result<CredentialId, DfsError> {
    let invalid = |message| DfsError::new(ErrorCode::InvalidArgument, message);
    // Revoked keys of this form leave no record, so this could be one.
    if issued_id(access_key).is_some() || TemporaryKey::parse(access_key).is_some() {
        return Err(invalid(
            "an access key that a Distribute cluster has issued cannot be imported: make a new key",
        ));
    }
    check_secret_key(secret_key).and(check_access_key(access_key)).map_err(invalid)?;
    Ok(imported_id(access_key).expect("its form was checked"))
}

fn info(
    kv: &dyn KvRead,
    row: &v1::CredentialRow,
    user: &str,
    position: u64,
) -> Result<v1::S3KeyInfo, DfsError> {
    let only = row.restriction.clone().unwrap_or_default();
    Ok(v1::S3KeyInfo {
        credential_id: row.credential_id.clone(),
        access_key: row
            .imported
            .as_ref()
            .map_or_else(|| access_key(&row.credential_id), |pair| pair.access_key.clone()),
        secret_key: String::new(),
        user: user.to_owned(),
        label: row.label.clone(),
        created_unix_ms: row.created_unix_ms,
        expires_unix_ms: row.expires_unix_ms,
        buckets: bucket_names(kv, &only)?,
        actions: only.actions,
        position,
        restricted: row.restriction.is_some(),
        document: document_text(only.iam_policy.as_deref()),
        key_prefix: only.key_prefix,
        root: row.imported.as_ref().is_some_and(|pair| pair.root),
    })
}

impl Session {
    pub(crate) async fn create_s3_key(
        &self,
        request: v1::CreateS3KeyRequest,
    ) -> Result<v1::S3KeyInfo, DfsError> {
        self.put_s3_key(request, None).await
    }

    pub(crate) async fn create_s3_key_with_policy(
        &self,
        request: v1::CreateS3KeyWithPolicyRequest,
    ) -> Result<v1::S3KeyInfo, DfsError> {
        let key = v1::CreateS3KeyRequest {
            mutation: request.mutation,
            user: request.user,
            label: request.label,
            lifetime_ms: request.lifetime_ms,
            current: request.current,
            imported_access_key: request.imported_access_key,
            imported_secret_key: request.imported_secret_key,
            ..Default::default()
        };
        self.put_s3_key(key, Some(iam_document::read(&request.document)?.content)).await
    }

    /// A new secret ends the key's sessions from AssumeRole. The same secret leaves them.
    pub(crate) async fn replace_s3_key(
        &self,
        mut request: v1::ReplaceS3KeyRequest,
    ) -> Result<v1::S3KeyInfo, DfsError> {
        let secret_key = Zeroizing::new(std::mem::take(&mut request.imported_secret_key));
        let access_key = request.imported_access_key;
        let id = check_pair(&access_key, &secret_key)?;
        let view = self.view().await?;
        let owner = self.credentials_owner(&view, &request.user)?;
        let mut command = v1::ReplaceS3Key {
            credential_id: id.to_vec().into(),
            principal_id: owner.principal_id,
            lifetime_ms: request.lifetime_ms,
            iam_policy: match request.document.as_str() {
                "" => None,
                document => Some(iam_document::read(document)?.content),
            },
            ..Default::default()
        };
        let present = query::credential(&view, id)?.filter(|row| {
            row.principal_id == command.principal_id && row.imported.as_ref().is_some_and(|pair| !pair.root)
        });
        self.add_new_secret(&mut command, present.as_ref(), (&access_key, secret_key.as_str()))?;
        drop(view);
        let result = self.propose(&request.mutation, Kind::ReplaceS3Key(command)).await?;
        let view = self.local()?;
        let row = query::credential(&view, id)?
            .ok_or_else(|| DfsError::new(ErrorCode::NotFound, "the S3 key was revoked again"))?;
        info(&view, &row, &owner.name, result.position)
    }

    /// Puts the secret into the command, unless the key has it already.
    pub(super) fn add_new_secret(
        &self,
        command: &mut v1::ReplaceS3Key,
        present: Option<&v1::CredentialRow>,
        (access_key, secret_key): (&str, &str),
    ) -> Result<(), DfsError> {
        let (id, keyring) = (CredentialId::from_slice(&command.credential_id)?, &self.parts().keyring);
        let present = present.map(|row| secret_of(keyring, row, access_key)).transpose()?;
        if !present.is_some_and(|present| equal(present.as_bytes(), secret_key.as_bytes())) {
            let secret = keyring.draw();
            let sealed_secret_key =
                seal_secret_key(&secret, access_key, secret_key, keyring.entropy()).into();
            let access_key = access_key.to_owned();
            command.imported = Some(v1::ImportedKeyPair { access_key, sealed_secret_key, root: false });
            command.wrapped_secret = keyring.wrap_s3_secret(&id, &secret).into();
        }
        Ok(())
    }

    /// A repeated request gets the secret again, with any credential of its caller. So the id of the request is as good as
    /// the secret, and is hidden like that of an API key.
    async fn put_s3_key(
        &self,
        mut request: v1::CreateS3KeyRequest,
        policy: Option<v1::IamDocument>,
    ) -> Result<v1::S3KeyInfo, DfsError> {
        let current = Zeroizing::new(std::mem::take(&mut request.current));
        let secret_key = Zeroizing::new(std::mem::take(&mut request.imported_secret_key));
        let access_key = request.imported_access_key;
        let imports = request.root || !access_key.is_empty() || !secret_key.is_empty();
        let id = match imports {
            true => check_pair(&access_key, &secret_key)?,
            // Older releases used another text here and recorded the id. So the ids in older audit logs lead to no key.
            false => CredentialId(self.id_of_mutation(&request.mutation, "s3 key v2")?),
        };
        let NewKey { owner, mut restriction, password_id } =
            self.new_key(&request.user, &request.buckets, request.actions, &current).await?;
        if imports || !request.key_prefix.is_empty() {
            require_level(&self.local()?, RELEASE_0_9)?;
        }
        if !request.key_prefix.is_empty() {
            restriction.get_or_insert_default().key_prefix = request.key_prefix;
        }
        if let Some(policy) = policy {
            require_level(&self.local()?, RELEASE_0_12)?;
            restriction.get_or_insert_default().iam_policy = Some(Box::new(policy));
        }
        let (mut root_password, mut former_root_secret_id) = (None, Default::default());
        if request.root {
            match self.root_key_change(&owner, &access_key, &secret_key).await? {
                RootKeyChange::None(row) => return info(&self.local()?, &row, &owner.name, row.position),
                RootKeyChange::Replace(mut password, ended) => {
                    password.password_id = password_id.clone();
                    (root_password, former_root_secret_id) = (Some(password), ended);
                }
            }
        }
        let keyring = &self.parts().keyring;
        let secret = keyring.draw();
        let imported = imports.then(|| v1::ImportedKeyPair {
            sealed_secret_key: seal_secret_key(&secret, &access_key, &secret_key, keyring.entropy()).into(),
            access_key,
            root: request.root,
        });
        let kind = Kind::PutS3Key(v1::PutS3Key {
            credential_id: id.to_vec().into(),
            principal_id: owner.principal_id,
            wrapped_secret: keyring.wrap_s3_secret(&id, &secret).into(),
            imported,
            restriction,
            label: request.label,
            lifetime_ms: request.lifetime_ms,
            password_id,
            root_password,
            former_root_secret_id,
        });
        let result = self.propose(&hide_request(&request.mutation)?, kind).await?;
        let view = self.local()?;
        let row = query::credential(&view, id)?
            .ok_or_else(|| DfsError::new(ErrorCode::NotFound, "the S3 key was revoked again"))?;
        let info = info(&view, &row, &owner.name, result.position)?;
        if imports {
            return Ok(info);
        }
        // If this is a repeated request, the state has the secret of the first try.
        let secret = keyring.s3_secret(&id, &row.wrapped_secret)?;
        Ok(v1::S3KeyInfo { secret_key: hex(secret.expose()), ..info })
    }

    pub(crate) async fn list_s3_keys(
        &self,
        request: v1::ListS3KeysRequest,
    ) -> Result<v1::ListS3KeysResponse, DfsError> {
        let view = self.view().await?;
        let position = view.position().0;
        let owner = self.credentials_owner(&view, &request.user)?;
        let mut keys = Vec::new();
        for row in query::credentials_of(&view, PrincipalId::from_slice(&owner.principal_id)?)? {
            if row.kind() == v1::CredentialKind::S3Key {
                keys.push(info(&view, &row, &owner.name, position)?);
            }
        }
        Ok(v1::ListS3KeysResponse { keys, position })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_imported_pair_must_be_usable_and_not_one_of_ours() {
        assert_eq!(check_pair("minio-app", "12345678").ok(), credential_id("minio-app"));
        assert_ne!(credential_id("minio-app"), credential_id("Minio-app"));
        for other in ["", "ab", "a/b", "a:b", "a b", "äpp", &"a".repeat(129), &access_key(&[7; 16])] {
            assert!(check_pair(other, "12345678").is_err(), "{other}");
        }
        assert!(check_pair("app", "1234567").is_err() && check_pair("app", "12345678\r").is_err());
    }

    #[test]
    fn an_access_key_names_its_credential() {
        let id = CredentialId([0xab; 16]);
        assert_eq!(credential_id(&access_key(id.as_bytes())), Some(id));
        for other in ["", "DFS", "DFSAB", "AKIAIOSFODNN7EXAMPLE"] {
            assert_eq!(issued_id(other), None, "{other}");
        }
    }
}
