//! Credentials, links and permissions have their indices, and belong to principals that exist.

use std::collections::BTreeSet;

use dfs_proto::v1::CredentialKind;
use dfs_types::PrincipalId;

use super::{Found, all, hold, iam_policies, identities, one};
use crate::authz::ALL_USERS;
use crate::kv::KvRead;
use crate::rows::buckets::Buckets;
use crate::rows::credentials::{Credentials, CredentialsByPrincipal, ImportedAccessKeys};
use crate::rows::links::{LinkTombstones, Links, LinksByOwner};
use crate::rows::permissions::{Permissions, PermissionsBySubject};
use crate::rows::principals::Principals;

/// Credentials and permissions belong to somebody who is there, and have their indices.
pub(super) fn check(kv: &dyn KvRead) -> Found {
    let here = |id: &PrincipalId| one::<Principals>(kv, id).map(|row| row.is_some_and(|row| !row.removed));
    let all_credentials = all::<Credentials>(kv)?;
    hold(all::<CredentialsByPrincipal>(kv)?.len() == all_credentials.len(), || {
        "credentials of users".into()
    })?;
    for (id, row) in all_credentials {
        let owner = PrincipalId::from_slice(&row.principal_id).map_err(|error| error.to_string())?;
        let index = one::<CredentialsByPrincipal>(kv, &(owner, id))?;
        hold(index.is_some() && here(&owner)?, || format!("credential {id} belongs to nobody"))?;
        let is_recorded = one::<ImportedAccessKeys>(kv, &id)?.is_some();
        hold(is_recorded == row.imported.is_some(), || format!("the record of imported key {id}"))?;
    }
    identities::check(kv)?;
    iam_policies::check(kv)?;
    let links = all::<Links>(kv)?;
    hold(all::<LinksByOwner>(kv)?.len() == links.len(), || "links of users".into())?;
    for (id, row) in links {
        let owner = PrincipalId::from_slice(&row.principal_id).map_err(|error| error.to_string())?;
        let index = one::<LinksByOwner>(kv, &(owner, id))?;
        hold(index.is_some() && here(&owner)?, || format!("link {id} belongs to nobody"))?;
        hold(one::<LinkTombstones>(kv, &id)?.is_none(), || format!("link {id} was deleted before"))?;
    }
    let passwords =
        all::<Credentials>(kv)?.into_iter().filter(|(_, row)| row.kind() == CredentialKind::Password);
    let mut with_password = BTreeSet::new();
    for (id, row) in passwords {
        hold(with_password.insert(row.principal_id) && row.password.is_some(), || format!("password {id}"))?;
    }
    let permissions = all::<Permissions>(kv)?;
    hold(all::<PermissionsBySubject>(kv)?.len() == permissions.len(), || "permissions by subject".into())?;
    for ((bucket, subject), row) in permissions {
        let right = one::<Buckets>(kv, &bucket)?.is_some() && (subject == ALL_USERS || here(&subject)?);
        let index = one::<PermissionsBySubject>(kv, &(subject, bucket))?;
        hold(right && row.actions != 0 && index.is_some(), || format!("a permission in {bucket}"))?;
    }
    Ok(())
}
