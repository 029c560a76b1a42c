//! Users and other principals: those who may call.

use dfs_proto::v1;
use dfs_types::limits::{MAX_CREDENTIALS, MAX_PERMISSIONS};
use dfs_types::{BucketId, CredentialId, DfsError, PrincipalId};

use crate::authz::Authorized;
use crate::kv::KvRead;
use crate::rows::credentials::{Credentials, CredentialsByPrincipal, ImportedAccessKeys};
use crate::rows::permissions::Permissions;
use crate::rows::principals::{Principals, PrincipalsByKey, PrincipalsByName};
use crate::rows::{self, Tail};

pub fn principal(kv: &dyn KvRead, id: PrincipalId) -> Result<Option<v1::PrincipalRow>, DfsError> {
    Ok(rows::get::<Principals>(kv, &id)?)
}

/// The principal whose API key's secret part has this BLAKE3-256 hash.
pub fn principal_by_key_hash(kv: &dyn KvRead, hash: &[u8; 32]) -> Result<Option<v1::PrincipalRow>, DfsError> {
    by_index(kv, rows::get::<PrincipalsByKey>(kv, hash)?)
}

pub fn principal_by_name(kv: &dyn KvRead, name: &str) -> Result<Option<v1::PrincipalRow>, DfsError> {
    by_index(kv, rows::get::<PrincipalsByName>(kv, &Tail(name.to_owned()))?)
}

fn by_index(kv: &dyn KvRead, index: Option<v1::IdRow>) -> Result<Option<v1::PrincipalRow>, DfsError> {
    match index {
        Some(row) => principal(kv, PrincipalId::from_slice(&row.id)?),
        None => Ok(None),
    }
}

/// Up to `limit` users and groups behind `after`, ordered by id, and behind which id the next page begins. Those that
/// were removed are left out, so a page can be empty although there is a next one.
pub fn principals_page(
    kv: &dyn KvRead,
    after: Option<PrincipalId>,
    limit: usize,
) -> Result<(Vec<v1::PrincipalRow>, Option<PrincipalId>), DfsError> {
    let page = rows::scan::<Principals>(kv, &(), after.as_ref(), limit)?;
    let next = page.last().filter(|_| page.len() == limit).map(|(id, _)| *id);
    Ok((page.into_iter().map(|(_, row)| row).filter(|row| !row.removed).collect(), next))
}

pub fn credential(kv: &dyn KvRead, id: CredentialId) -> Result<Option<v1::CredentialRow>, DfsError> {
    Ok(rows::get::<Credentials>(kv, &id)?)
}

/// Whether this is the id of an access key that was ever imported, or of the secret of a revoked root key.
pub fn was_imported(kv: &dyn KvRead, id: CredentialId) -> Result<bool, DfsError> {
    Ok(rows::get::<ImportedAccessKeys>(kv, &id)?.is_some())
}

/// The credentials of a principal, beside its first API key.
pub fn credentials_of(kv: &dyn KvRead, id: PrincipalId) -> Result<Vec<v1::CredentialRow>, DfsError> {
    let page = rows::scan::<CredentialsByPrincipal>(kv, &id, None, MAX_CREDENTIALS + 1)?;
    page.into_iter().map(|((_, id), ())| Ok(rows::must_get::<Credentials>(kv, &id)?)).collect()
}

/// With whom a bucket is shared.
pub fn permissions_of(
    kv: &dyn KvRead,
    bucket: Authorized<BucketId>,
) -> Result<Vec<(PrincipalId, v1::PermissionRow)>, DfsError> {
    let page = rows::scan::<Permissions>(kv, &*bucket, None, MAX_PERMISSIONS)?;
    Ok(page.into_iter().map(|((_, subject), row)| (subject, row)).collect())
}
