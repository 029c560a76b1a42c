//! Rows of buckets, and the list of those that a caller may see. `authz/lookup.rs` finds one bucket for a caller.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_types::limits::{MAX_LIST_ENTRIES, MAX_LIST_ROWS_EXAMINED};
use dfs_types::{BucketId, DfsError, PrincipalId};

use crate::authz::{AccessRequest, Rules, Viewer, authorize, shared_buckets};
use crate::kv::KvRead;
use crate::rows::buckets::{Buckets, BucketsByName, DeletedBuckets};
use crate::rows::principals::Principals;
use crate::rows::{self, Tail};
use crate::rules::deleted_buckets::is_in_charge;

pub fn bucket_by_id(kv: &dyn KvRead, id: BucketId) -> Result<Option<v1::BucketRow>, DfsError> {
    Ok(rows::get::<Buckets>(kv, &id)?)
}

/// The access lists and the policy of a bucket, and what limits them. None: the bucket has only permissions.
pub fn bucket_rules(kv: &dyn KvRead, bucket: &v1::BucketRow) -> Result<Option<Rules>, DfsError> {
    Ok(Rules::of(kv, bucket)?)
}

pub fn bucket_by_name(kv: &dyn KvRead, name: &str) -> Result<Option<v1::BucketRow>, DfsError> {
    match rows::get::<BucketsByName>(kv, &Tail(name.to_owned()))? {
        Some(index) => Ok(Some(rows::must_get::<Buckets>(kv, &BucketId::from_slice(&index.id)?)?)),
        None => Ok(None),
    }
}

/// Some buckets, ordered by name.
#[derive(Clone, Debug, PartialEq)]
pub struct BucketPage {
    pub buckets: Vec<v1::BucketRow>,
    /// The next page begins behind this name. None: there is no next page.
    pub next_after: Option<String>,
}

/// Up to `limit` buckets behind the name `after`, without those that the viewer may not see. So a page can be
/// empty although there is a next one. Buckets of others are in it if they were shared with the viewer by a permission, or an
/// IAM policy of the viewer names them. Those that access lists and bucket policies open can be used by their names.
pub fn buckets_page(
    kv: &dyn KvRead,
    viewer: &Viewer,
    after: Option<&str>,
    limit: usize,
) -> Result<BucketPage, DfsError> {
    let examine = MAX_LIST_ROWS_EXAMINED as usize;
    let after = after.map(|name| Tail(name.to_owned()));
    let names = rows::scan::<BucketsByName>(kv, &(), after.as_ref(), examine)?;
    let complete = names.len() < examine;
    let last = names.last().map(|(name, _)| name.0.clone());
    let shared = if viewer.is_admin() { BTreeSet::new() } else { shared_buckets(kv, viewer)? };
    let mut page = BucketPage { buckets: Vec::new(), next_after: None };
    for (_, index) in names {
        let id = BucketId::from_slice(&index.id)?;
        let bucket = rows::must_get::<Buckets>(kv, &id)?;
        // Most buckets belong to others and are not shared, and need no further look.
        let is_candidate = viewer.acts_as(&bucket.owner)
            || shared.contains(&id)
            || viewer.policies().iter().any(|policy| policy.reaches(&bucket));
        if is_candidate && authorize(kv, viewer, AccessRequest::SeeBucket(&bucket))?.is_allowed() {
            if page.buckets.len() == limit {
                page.next_after = page.buckets.last().map(|bucket| bucket.name.clone());
                return Ok(page);
            }
            page.buckets.push(bucket);
        }
    }
    if !complete {
        page.next_after = last;
    }
    Ok(page)
}

/// The deleted buckets behind the id `after` that the viewer may restore, and the cursor of the next page. A page can be empty
/// although there is a next one.
pub fn deleted_buckets_page(
    kv: &dyn KvRead,
    viewer: &Viewer,
    after: Option<BucketId>,
) -> Result<(Vec<v1::DeletedBucket>, Option<BucketId>), DfsError> {
    let most = MAX_LIST_ENTRIES as usize;
    let page = rows::scan::<DeletedBuckets>(kv, &(), after.as_ref(), most)?;
    let next = page.get(most - 1).map(|(id, _)| *id);
    let mut found = Vec::new();
    for (id, row) in page.into_iter().filter(|(_, row)| is_in_charge(viewer, row)) {
        let owner = rows::get::<Principals>(kv, &PrincipalId::from_slice(&row.owner)?)?;
        found.push(v1::DeletedBucket {
            bucket_id: row.bucket_id,
            name: row.name,
            owner_name: owner.unwrap_or_default().name,
            deleted_unix_ms: row.deleted_unix_ms,
            keep_ms: row.keep_ms,
            trash: super::usage::trash_of(kv, id)?,
        });
    }
    Ok((found, next))
}

/// The name of some bucket that belongs to this principal. It can go through all buckets.
pub fn first_bucket_of(kv: &dyn KvRead, owner: PrincipalId) -> Result<Option<String>, DfsError> {
    let mut after = None;
    loop {
        let page = rows::scan::<Buckets>(kv, &(), after.as_ref(), MAX_LIST_ROWS_EXAMINED as usize)?;
        let Some((last, _)) = page.last() else { return Ok(None) };
        after = Some(*last);
        if let Some((_, bucket)) = page.into_iter().find(|(_, row)| row.owner.as_ref() == owner.as_bytes()) {
            return Ok(Some(bucket.name));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{World, bucket};

    #[test]
    fn pages_of_ones_own_buckets() {
        let mut world = World::new();
        let (ann, bob) = (world.user("ann"), world.user("bob"));
        for n in 0..6 {
            world.ok(if n % 2 == 0 { ann } else { bob }, bucket(&format!("bucket-{n}"), 3, 0));
        }
        let page = |who, after: Option<&str>, limit| {
            let page = buckets_page(&world.kv, &world.viewer(who), after, limit).unwrap();
            (page.buckets.into_iter().map(|bucket| bucket.name).collect::<Vec<_>>(), page.next_after)
        };
        let (names, next) = page(ann, None, 2);
        assert_eq!((names, next.as_deref()), (vec!["bucket-0".into(), "bucket-2".into()], Some("bucket-2")));
        assert_eq!(page(ann, next.as_deref(), 2), (vec!["bucket-4".to_owned()], None));
        assert_eq!(page(world.admin, None, 9).0.len(), 6);
    }
}
