//! Finds the origin of an imported user, group, S3 key or policy, and what has become of that entry.
//!
//! No other command maintains these rows. A removal shows in the entry's id, and a replaced secret or reach in its mark.

use bytes::Bytes;
use dfs_proto::v1::{self, ImportedKind};
use dfs_types::{CredentialId, DfsError, ErrorCode, PrincipalId};

use super::features::RELEASE_0_13;
use crate::kv::KvRead;
use crate::ops::ctx::{Ctx, Fault};
use crate::rows::credentials::Credentials;
use crate::rows::iam_policies::IamPolicies;
use crate::rows::import_origins::ImportOrigins;
use crate::rows::principals::Principals;
use crate::rows::{self, RowError, Tail};

/// An entry as it is now.
pub(crate) struct EntryState {
    pub id: Bytes,
    pub mark: Bytes,
    /// Of its last change.
    pub position: u64,
}

fn hash(parts: &[&[u8]]) -> [u8; 32] {
    *blake3::hash(&parts.concat()).as_bytes()
}

pub(crate) fn key(source: &str, origin: &v1::ImportOrigin) -> ([u8; 32], [u8; 32]) {
    (hash(&[source.as_bytes()]), hash(&[&origin.kind.to_be_bytes(), origin.source_name.as_bytes()]))
}

/// It changes with the secret of an imported key. A rotation of the master key leaves it.
pub fn secret_mark(row: &v1::CredentialRow) -> Bytes {
    let sealed = row.imported.as_ref().map_or(&[][..], |pair| &pair.sealed_secret_key[..]);
    hash(&[sealed]).to_vec().into()
}

/// None: it does not exist. A policy is found by its name, and the others by `id`.
pub(crate) fn state(
    kv: &dyn KvRead,
    origin: &v1::ImportOrigin,
    id: &Bytes,
) -> Result<Option<EntryState>, RowError> {
    let bytes = <[u8; 16]>::try_from(&id[..]).unwrap_or_default();
    Ok(match origin.kind() {
        ImportedKind::User | ImportedKind::Group => rows::get::<Principals>(kv, &PrincipalId(bytes))?
            .filter(|row| !row.removed && row.group == (origin.kind() == ImportedKind::Group))
            .map(|row| EntryState { id: id.clone(), mark: Bytes::new(), position: row.position }),
        ImportedKind::Key => rows::get::<Credentials>(kv, &CredentialId(bytes))?
            .filter(|row| row.imported.as_ref().is_some_and(|pair| !pair.root))
            .map(|row| EntryState { id: id.clone(), mark: secret_mark(&row), position: row.position }),
        ImportedKind::Policy => rows::get::<IamPolicies>(kv, &Tail(origin.name.clone()))?.map(|row| {
            let reach = row.reach.as_ref().map_or(&b"all"[..], |reach| &reach.bucket_ids[..]);
            EntryState {
                id: row.created_position.to_be_bytes().to_vec().into(),
                mark: hash(&[&row.owner[..], reach]).to_vec().into(),
                position: row.position,
            }
        }),
        ImportedKind::Bucket | ImportedKind::Unspecified => None,
    })
}

fn info(kv: &dyn KvRead, row: v1::ImportOriginRow) -> Result<v1::ImportOriginInfo, RowError> {
    let origin = row.origin.unwrap_or_default();
    let now = state(kv, &origin, &row.entry_id)?.filter(|now| now.id == row.entry_id);
    Ok(v1::ImportOriginInfo {
        origin: Some(origin),
        removed: now.is_none(),
        replaced: now.is_some_and(|now| now.mark != row.mark),
    })
}

/// What is recorded for the kind and the source name of `origin`.
pub fn import_origin(
    kv: &dyn KvRead,
    source: &str,
    origin: &v1::ImportOrigin,
) -> Result<Option<v1::ImportOriginInfo>, DfsError> {
    Ok(rows::get::<ImportOrigins>(kv, &key(source, origin))?.map(|row| info(kv, row)).transpose()?)
}

/// Up to `limit` origins of one source behind the cursor `after`, each with its cursor.
pub fn import_origins(
    kv: &dyn KvRead,
    source: &str,
    after: Option<[u8; 32]>,
    limit: usize,
) -> Result<Vec<([u8; 32], v1::ImportOriginInfo)>, DfsError> {
    let source = hash(&[source.as_bytes()]);
    let page = rows::scan::<ImportOrigins>(kv, &source, after.map(|after| (source, after)).as_ref(), limit)?;
    page.into_iter().map(|((_, cursor), row)| Ok((cursor, info(kv, row)?))).collect()
}

/// For a bucket that is deleted. Otherwise the next import of the whole server would bring it back, and open it to its users.
pub(crate) fn record_deleted_bucket(ctx: &mut Ctx<'_>, bucket: &v1::BucketRow) -> Result<(), Fault> {
    let finished = bucket.import.as_ref().filter(|import| import.finished || import.finished_unix_ms != 0);
    if let Some((source, name)) = finished.and_then(|import| import.source.rsplit_once('/'))
        && ctx.feature_level()? >= RELEASE_0_13
    {
        let origin = v1::ImportOrigin {
            kind: ImportedKind::Bucket.into(),
            source_name: name.to_owned(),
            name: bucket.name.clone(),
            ..Default::default()
        };
        let key = key(source, &origin);
        ctx.put::<ImportOrigins>(&key, &v1::ImportOriginRow { origin: Some(origin), ..Default::default() });
    }
    Ok(())
}

/// The refusal for an entry that is not as the importer has read it.
pub fn changed_since_plan(name: &str) -> DfsError {
    let message =
        format!("{name:?} was changed or removed after the import made its plan: run the import again");
    DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("changed_meanwhile")
}
