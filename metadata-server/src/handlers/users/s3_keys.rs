//! S3 keys, with which users sign requests to gateways. Each has a label, and perhaps an end and a restriction, as the API
//! keys in `api_keys.rs`.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::ids::{from_hex, hex};
use dfs_types::{CredentialId, DfsError, ErrorCode, PrincipalId};
use metadata_core::kv::KvRead;
use metadata_core::query;
use zeroize::Zeroizing;

use super::api_keys::{NewKey, bucket_names, hide_request};
use crate::pipeline::session::Session;

/// The public half of an S3 key is this and the id of the credential, so nothing has to be looked up by another name.
const PREFIX: &str = "DFS";

fn access_key(id: &[u8]) -> String {
    format!("{PREFIX}{}", hex(id).to_uppercase())
}

/// The credential that a request names. None: no S3 key of any cluster looks like this.
pub fn credential_id(access_key: &str) -> Option<CredentialId> {
    let digits = access_key.strip_prefix(PREFIX)?;
    from_hex(digits).map(CredentialId)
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
        access_key: access_key(&row.credential_id),
        secret_key: String::new(),
        user: user.to_owned(),
        label: row.label.clone(),
        created_unix_ms: row.created_unix_ms,
        expires_unix_ms: row.expires_unix_ms,
        buckets: bucket_names(kv, &only)?,
        actions: only.actions,
        position,
        restricted: row.restriction.is_some(),
    })
}

impl Session {
    /// A repeated request gets the secret again, with any credential of its caller. So the id of the request is as good as
    /// the secret, and is hidden like that of an API key.
    pub(crate) async fn create_s3_key(
        &self,
        mut request: v1::CreateS3KeyRequest,
    ) -> Result<v1::S3KeyInfo, DfsError> {
        let current = Zeroizing::new(std::mem::take(&mut request.current));
        // Older releases used another text here and recorded the id. So the ids in older audit logs lead to no key.
        let id = CredentialId(self.id_of_mutation(&request.mutation, "s3 key v2")?);
        let NewKey { owner, restriction, password_id } =
            self.new_key(&request.user, &request.buckets, request.actions, &current).await?;
        let keyring = &self.parts().keyring;
        let kind = Kind::PutS3Key(v1::PutS3Key {
            credential_id: id.to_vec().into(),
            principal_id: owner.principal_id,
            wrapped_secret: keyring.wrap_s3_secret(&id, &keyring.draw()).into(),
            restriction,
            label: request.label,
            lifetime_ms: request.lifetime_ms,
            password_id,
        });
        let result = self.propose(&hide_request(&request.mutation)?, kind).await?;
        let view = self.local()?;
        let row = query::credential(&view, id)?
            .ok_or_else(|| DfsError::new(ErrorCode::NotFound, "the S3 key was revoked again"))?;
        // If this is a repeated request, the state has the secret of the first try.
        let secret = keyring.s3_secret(&id, &row.wrapped_secret)?;
        let info = info(&view, &row, &owner.name, result.position)?;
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
    fn an_access_key_names_its_credential() {
        let id = CredentialId([0xab; 16]);
        assert_eq!(credential_id(&access_key(id.as_bytes())), Some(id));
        for other in ["", "DFS", "DFSAB", "AKIAIOSFODNN7EXAMPLE"] {
            assert_eq!(credential_id(other), None, "{other}");
        }
    }
}
