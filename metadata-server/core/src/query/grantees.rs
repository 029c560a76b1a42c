//! The users and groups that are offered to a caller who shares something.
//!
//! Only administrators may list principals. Others get no name that they could not learn otherwise: one that they have typed in
//! full, which sharing confirms too, their own groups, and those with whom the buckets that they manage are shared.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_types::limits::MAX_LIST_ROWS_EXAMINED;
use dfs_types::{DfsError, PrincipalId};

use super::{as_manager, bucket_for, buckets_page, permissions_of, principal, principal_by_name};
use crate::authz::{AccessRequest, Action, Viewer, authorize};
use crate::kv::KvRead;
use crate::rights::Operation;
use crate::rows::principals::PrincipalsByName;
use crate::rows::{self, Tail};
use crate::rules::folder_grants;

const MAX_GRANTEES: usize = 100;
/// Buckets of the caller that are searched, beside the named one.
const MAX_SEARCHED_BUCKETS: usize = 100;

/// Those whose names begin with `prefix`, by name, and whether there are more. The viewer must manage the bucket.
pub fn grantees(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &str,
    prefix: &str,
) -> Result<(Vec<v1::PrincipalRow>, bool), DfsError> {
    let bucket = bucket_for(kv, viewer, bucket, Action::Manage)?.into_inner();
    let mut ids = BTreeSet::new();
    if authorize(kv, viewer, AccessRequest::Operation(Operation::ListPrincipals))?.is_allowed() {
        for (_, index) in
            rows::scan::<PrincipalsByName>(kv, &Tail(prefix.to_owned()), None, MAX_GRANTEES + 1)?
        {
            ids.insert(PrincipalId::from_slice(&index.id)?);
        }
    } else {
        ids = known_to(kv, viewer, bucket)?;
        if let Some(exact) = principal_by_name(kv, prefix)? {
            ids.insert(PrincipalId::from_slice(&exact.principal_id)?);
        }
    }
    let mut found = Vec::new();
    for id in ids {
        found.extend(principal(kv, id)?.filter(|row| !row.removed && row.name.starts_with(prefix)));
    }
    found.sort_by(|a, b| a.name.cmp(&b.name));
    let more = found.len() > MAX_GRANTEES;
    found.truncate(MAX_GRANTEES);
    Ok((found, more))
}

fn known_to(
    kv: &dyn KvRead,
    viewer: &Viewer,
    first: v1::BucketRow,
) -> Result<BTreeSet<PrincipalId>, DfsError> {
    let mut ids: Vec<_> = viewer.subjects().filter(|id| *id != viewer.id()).collect();
    for bucket in std::iter::once(first).chain(buckets_page(kv, viewer, None, MAX_SEARCHED_BUCKETS)?.buckets)
    {
        if ids.len() >= MAX_LIST_ROWS_EXAMINED as usize {
            break;
        }
        let Some(managed) = as_manager(kv, viewer, &bucket)? else { continue };
        ids.extend(permissions_of(kv, managed)?.into_iter().map(|(subject, _)| subject));
        ids.extend(folder_grants::below(kv, *managed, "")?.into_iter().map(|((_, subject, _), _)| subject));
    }
    Ok(ids.into_iter().collect())
}
