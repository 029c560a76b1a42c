//! The root key: an imported S3 key pair of the first administrator that also logs in, as MinIO's root credentials do.
//! `dfsctl serve` states it at every start, so stating the present pair changes nothing, and a secret that was revoked or replaced
//! is refused for good.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::{CredentialId, DfsError, ErrorCode, PrincipalId};
use metadata_core::apply::{RELEASE_0_11, RELEASE_0_13, require_level};
use metadata_core::kv::KvRead;
use metadata_core::query;
use server_kit::credentials::equal;
use zeroize::Zeroizing;

use crate::handlers::gateway::decide::secret_of;
use crate::pipeline::session::Session;

/// The first administrator.
pub const ADMIN_NAME: &str = "admin";

/// The root key, if it has an access key that `matches`.
fn find(kv: &dyn KvRead, matches: impl Fn(&str) -> bool) -> Result<Option<v1::CredentialRow>, DfsError> {
    let Some(admin) = query::principal_by_name(kv, ADMIN_NAME)? else { return Ok(None) };
    let mut all = query::credentials_of(kv, PrincipalId::from_slice(&admin.principal_id)?)?.into_iter();
    Ok(all.find(|row| row.imported.as_ref().is_some_and(|pair| pair.root && matches(&pair.access_key))))
}

/// The user whom a login with this name means. The console sends names in lower case. Other spellings do not count, because
/// each would have its own allowance of wrong passwords.
pub(super) fn user_of_login<'n>(kv: &dyn KvRead, name: &'n str) -> Result<&'n str, DfsError> {
    let is_root = find(kv, |key| key == name || key.to_ascii_lowercase() == name)?.is_some();
    Ok(if is_root && query::principal_by_name(kv, name)?.is_none() { ADMIN_NAME } else { name })
}

pub(super) enum RootKeyChange {
    /// This row has the pair already.
    None(Box<v1::CredentialRow>),
    /// The new key comes with this password, and ends the secret with this id, if that is not empty.
    Replace(Box<v1::SetPassword>, Bytes),
}

impl Session {
    pub(super) async fn root_key_change(
        &self,
        owner: &v1::PrincipalRow,
        access_key: &str,
        secret_key: &Zeroizing<String>,
    ) -> Result<RootKeyChange, DfsError> {
        let view = self.view().await?;
        require_level(&view, RELEASE_0_11)?;
        if owner.name != ADMIN_NAME {
            let message = format!("only the user {ADMIN_NAME} can have the root key");
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
        let secret_id = self.root_secret_id(&view, secret_key)?;
        if query::was_imported(&view, secret_id)? {
            let message = "a root key with this secret was revoked or replaced: choose a new secret";
            return Err(DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("root_key_revoked"));
        }
        let present = find(&view, |key| key == access_key)?;
        let name = access_key.to_ascii_lowercase();
        if let Some(row) = present {
            if equal(secret_of(&self.parts().keyring, &row, access_key)?.as_bytes(), secret_key.as_bytes()) {
                return Ok(RootKeyChange::None(Box::new(row)));
            }
        } else if name != ADMIN_NAME && query::principal_by_name(&view, &name)?.is_some() {
            let message = format!("there is a user or group {name}: choose another name for the root key");
            return Err(DfsError::new(ErrorCode::AlreadyExists, message));
        }
        let (pepper, salt) = (self.operations.pepper(&view)?, self.operations.draw16());
        let mut ended = self.ended_secret(&view, find(&view, |_| true)?)?;
        // Only the access key changes.
        if ended.as_ref() == secret_id.as_bytes() {
            ended.clear();
        }
        let password = v1::SetPassword {
            credential_id: self.operations.draw16().to_vec().into(),
            principal_id: owner.principal_id.clone(),
            hash: Some(self.parts().users.passwords.hash(secret_key.clone(), pepper, salt).await?),
            ..Default::default()
        };
        Ok(RootKeyChange::Replace(Box::new(password), ended))
    }

    /// What the revocation of this credential leaves in the state. Empty unless it is the root key.
    pub(super) async fn root_secret_to_end(&self, credential_id: &[u8]) -> Result<Bytes, DfsError> {
        let view = self.view().await?;
        let root = find(&view, |_| true)?.filter(|row| row.credential_id.as_ref() == credential_id);
        self.ended_secret(&view, root)
    }

    fn ended_secret(&self, kv: &dyn KvRead, root: Option<v1::CredentialRow>) -> Result<Bytes, DfsError> {
        let Some(row) = root.filter(|_| require_level(kv, RELEASE_0_13).is_ok()) else {
            return Ok(Bytes::new());
        };
        let access_key = row.imported.as_ref().map_or("", |pair| pair.access_key.as_str());
        let secret_key = secret_of(&self.parts().keyring, &row, access_key)?;
        Ok(self.root_secret_id(kv, &secret_key)?.to_vec().into())
    }

    /// The access key has no part in it, because the secret alone logs `admin` in.
    fn root_secret_id(&self, kv: &dyn KvRead, secret_key: &str) -> Result<CredentialId, DfsError> {
        let pepper = self.operations.pepper(kv)?;
        let key = Zeroizing::new(blake3::derive_key("dfs id of a root secret v1", pepper.expose()));
        let mut id = [0; 16];
        blake3::Hasher::new_keyed(&key).update(secret_key.as_bytes()).finalize_xof().fill(&mut id);
        Ok(CredentialId(id))
    }
}
