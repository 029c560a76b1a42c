//! Which realm an upload stores its chunks in, and the secret under which the secrets of these chunks are derived.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, PrincipalId, RealmId, Secret, UploadId};
use metadata_core::authz::Target;
use metadata_core::authz::realms::{DedupScope, may_probe};
use metadata_core::kv::KvRead;
use metadata_core::query;

use crate::pipeline::session::{Session, cluster_row};

/// The realm of a new upload.
pub(super) struct NewRealm {
    pub id: RealmId,
    pub kind: v1::RealmKind,
    /// Only if the upload has a realm of its own.
    pub wrapped_secret: Vec<u8>,
}

impl Session {
    /// The realm of a new upload to this key.
    pub(super) fn realm_for(
        &self,
        kv: &dyn KvRead,
        bucket: &v1::BucketRow,
        key: &str,
        upload: UploadId,
    ) -> Result<NewRealm, DfsError> {
        let kind = match DedupScope::of(kv, self.viewer()?, Target::file(bucket, key))? {
            DedupScope::Bucket => bucket.realm(),
            DedupScope::Credential(id) if bucket.realm() != v1::RealmKind::None => {
                return Ok(NewRealm { id, kind: v1::RealmKind::Private, wrapped_secret: Vec::new() });
            }
            DedupScope::Credential(_) | DedupScope::Upload => v1::RealmKind::None,
        };
        let (id, kind, wrapped_secret) = match kind {
            v1::RealmKind::Unspecified | v1::RealmKind::Private => {
                let own = RealmId::from_slice(&self.principal()?.realm_id)?;
                (own, v1::RealmKind::Private, Vec::new())
            }
            v1::RealmKind::Shared => {
                let shared = RealmId::from_slice(&cluster_row(kv)?.shared_realm_id)?;
                (shared, v1::RealmKind::Shared, Vec::new())
            }
            v1::RealmKind::None => {
                let keyring = &self.parts().keyring;
                let secret = keyring.draw();
                (RealmId(upload.0), v1::RealmKind::None, keyring.wrap_upload_secret(&upload, &secret))
            }
        };
        Ok(NewRealm { id, kind, wrapped_secret })
    }

    /// Refuses content for the upload of somebody else. Those who manage the bucket see the multipart uploads of others too. But
    /// the chunks are in the realm of the user who began the upload. Somebody who added content there could find out what that user
    /// has stored anywhere. So could a narrowed key in an upload of a wider one. S3 lets any key of the user send parts, and
    /// there the gateway alone sees the realm.
    pub(super) fn must_have_begun(&self, id: UploadId, row: &v1::UploadRow) -> Result<(), DfsError> {
        let viewer = self.viewer()?;
        let who = if !viewer.acts_as(&row.owner) {
            "user who"
        } else if !viewer.has_ticket() && !self.may_deduplicate(row)? {
            "key that"
        } else {
            return Ok(());
        };
        let message = format!("only the {who} began upload {id} can add content to it");
        Err(DfsError::new(ErrorCode::UploadNotFound, message))
    }

    /// Whether the caller may be told that the realm of this upload has a chunk already.
    pub(super) fn may_deduplicate(&self, row: &v1::UploadRow) -> Result<bool, DfsError> {
        Ok(row.realm() == v1::RealmKind::None
            || may_probe(self.viewer()?, RealmId::from_slice(&row.realm_id)?))
    }

    /// The realm of a part. It is that of the whole, because its chunks become chunks of the whole. If each upload has a
    /// secret of its own, the part gets that of the whole, wrapped for the part.
    pub(super) fn realm_for_part(
        &self,
        whole_id: UploadId,
        whole: &v1::UploadRow,
        part: UploadId,
    ) -> Result<NewRealm, DfsError> {
        let keyring = &self.parts().keyring;
        let wrapped_secret = match whole.realm() {
            v1::RealmKind::None => {
                let secret = keyring.upload_secret(&whole_id, &whole.wrapped_realm_secret)?;
                keyring.wrap_upload_secret(&part, &secret)
            }
            v1::RealmKind::Unspecified | v1::RealmKind::Private | v1::RealmKind::Shared => Vec::new(),
        };
        Ok(NewRealm { id: RealmId::from_slice(&whole.realm_id)?, kind: whole.realm(), wrapped_secret })
    }

    /// The secret under which content secrets of this upload are derived.
    pub(super) fn upload_realm_secret(
        &self,
        kv: &dyn KvRead,
        id: UploadId,
        row: &v1::UploadRow,
    ) -> Result<Secret<32>, DfsError> {
        let keyring = &self.parts().keyring;
        match row.realm() {
            v1::RealmKind::Unspecified | v1::RealmKind::Private => {
                // An administrator may continue the upload of another user. The realm is that of the owner.
                let owner = query::principal(kv, owner_of_realm(kv, row)?)?.ok_or_else(|| {
                    DfsError::new(
                        ErrorCode::FailedPrecondition,
                        "the upload's owner is gone; begin a new upload",
                    )
                })?;
                let secret = keyring
                    .realm_secret(&RealmId::from_slice(&owner.realm_id)?, &owner.wrapped_realm_secret)?;
                if owner.realm_id == row.realm_id {
                    return Ok(secret);
                }
                // The realm of one of the owner's credentials.
                let mut hasher = blake3::Hasher::new_derive_key("dfs realm secret of a credential v1");
                Ok(Secret::new(hasher.update(secret.expose()).update(&row.realm_id).finalize().into()))
            }
            v1::RealmKind::Shared => {
                let cluster = cluster_row(kv)?;
                keyring.realm_secret(
                    &RealmId::from_slice(&cluster.shared_realm_id)?,
                    &cluster.wrapped_shared_realm_secret,
                )
            }
            v1::RealmKind::None => keyring.upload_secret(&id, &row.wrapped_realm_secret),
        }
    }
}

/// Who began the upload. For a part it is who began the whole, because an administrator may add parts to it.
fn owner_of_realm(kv: &dyn KvRead, row: &v1::UploadRow) -> Result<PrincipalId, DfsError> {
    let whole = match row.part_of.is_empty() {
        true => None,
        false => query::system::upload(kv, UploadId::from_slice(&row.part_of)?)?,
    };
    PrincipalId::from_slice(whole.as_ref().map_or(&row.owner, |whole| &whole.owner))
}
