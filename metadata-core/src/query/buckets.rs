//! Buckets that the caller may see. For all others the answer is the same as if they did not exist.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_types::limits::MAX_LIST_ROWS_EXAMINED;
use dfs_types::{BucketId, DfsError, ErrorCode, PrincipalId};

use crate::authz::{Action, Answer, Rules, S3Action, Target, Viewer, Wish, access, shared_buckets};
use crate::kv::KvRead;
use crate::rows::buckets::{Buckets, BucketsByName};
use crate::rows::{self, Tail};

/// Whether the viewer may do this in a bucket. False: for this viewer the bucket does not exist. Errors:
/// `permission_denied` if the viewer may do something there, but not this.
pub(super) fn may(kv: &dyn KvRead, viewer: &Viewer, wish: Wish<'_>) -> Result<bool, DfsError> {
    match access(kv, viewer, wish)? {
        Answer::Yes => Ok(true),
        Answer::Hidden => Ok(false),
        Answer::No(error) => Err(error),
    }
}

/// Whether the viewer may do anything at all in the bucket.
fn may_see(kv: &dyn KvRead, viewer: &Viewer, bucket: &v1::BucketRow) -> Result<bool, DfsError> {
    Ok(access(kv, viewer, Wish::See(bucket))?.is_yes())
}

pub fn bucket_by_id(kv: &dyn KvRead, id: BucketId) -> Result<Option<v1::BucketRow>, DfsError> {
    Ok(rows::get::<Buckets>(kv, &id)?)
}

/// The bucket of this name, in which the viewer wants to do this. Errors: `bucket_not_found`, `permission_denied`.
pub fn bucket_for(
    kv: &dyn KvRead,
    viewer: &Viewer,
    name: &str,
    action: Action,
) -> Result<v1::BucketRow, DfsError> {
    match bucket_by_name(kv, name)? {
        Some(bucket) if may(kv, viewer, Wish::Bucket(&bucket, action))? => Ok(bucket),
        found => Err(not_seen(viewer, name, found.is_some())),
    }
}

/// The same for one key in it, or for a list of keys that begin with this one.
pub fn bucket_for_key(
    kv: &dyn KvRead,
    viewer: &Viewer,
    name: &str,
    key: &str,
    called: S3Action,
) -> Result<v1::BucketRow, DfsError> {
    find(kv, viewer, name, key, called, false)
}

/// The same for a viewer who goes on with an upload to this key.
pub fn bucket_to_go_on(
    kv: &dyn KvRead,
    viewer: &Viewer,
    name: &str,
    key: &str,
) -> Result<v1::BucketRow, DfsError> {
    find(kv, viewer, name, key, S3Action::PutObject, true)
}

fn find(
    kv: &dyn KvRead,
    viewer: &Viewer,
    name: &str,
    key: &str,
    called: S3Action,
    goes_on: bool,
) -> Result<v1::BucketRow, DfsError> {
    let may_do = |bucket: &v1::BucketRow| {
        may(kv, viewer, Wish::Target(Target { goes_on, ..Target::file(bucket, key) }, called))
    };
    match bucket_by_name(kv, name)? {
        Some(bucket) if may_do(&bucket)? => Ok(bucket),
        found => Err(not_seen(viewer, name, found.is_some())),
    }
}

/// The access lists and the policy of a bucket, and what limits them. None: the bucket has only permissions.
pub fn bucket_rules(kv: &dyn KvRead, bucket: &v1::BucketRow) -> Result<Option<Rules>, DfsError> {
    Ok(Rules::of(kv, bucket)?)
}

/// The bucket of this name, if the viewer may do anything in it. Errors: `bucket_not_found`, and `permission_denied` for
/// viewers with a ticket.
pub fn bucket_seen(kv: &dyn KvRead, viewer: &Viewer, name: &str) -> Result<v1::BucketRow, DfsError> {
    match bucket_by_name(kv, name)? {
        Some(bucket) if may_see(kv, viewer, &bucket)? => Ok(bucket),
        found => Err(not_seen(viewer, name, found.is_some())),
    }
}

pub(super) fn bucket_by_name(kv: &dyn KvRead, name: &str) -> Result<Option<v1::BucketRow>, DfsError> {
    match rows::get::<BucketsByName>(kv, &Tail(name.to_owned()))? {
        Some(index) => Ok(Some(rows::must_get::<Buckets>(kv, &BucketId::from_slice(&index.id)?)?)),
        None => Ok(None),
    }
}

/// Clients of S3 ask whether a name is free before they make a bucket, and S3 tells them. Names of buckets are no secret,
/// because making one tells it too. All others get the same answer for both.
pub(super) fn not_seen(viewer: &Viewer, name: &str, exists: bool) -> DfsError {
    if exists && viewer.has_ticket() {
        return DfsError::new(
            ErrorCode::PermissionDenied,
            format!("bucket {name:?} belongs to somebody else"),
        );
    }
    DfsError::new(ErrorCode::BucketNotFound, format!("there is no bucket {name:?}"))
}

/// Some buckets, ordered by name.
#[derive(Clone, Debug, PartialEq)]
pub struct BucketPage {
    pub buckets: Vec<v1::BucketRow>,
    /// The next page begins behind this name. None: there is no next page.
    pub next_after: Option<String>,
}

/// Up to `limit` buckets behind the name `after`, without those that the viewer may not see. So a page can be
/// empty although there is a next one. Buckets of others are in it if they were shared with the viewer by a permission. Those
/// that access lists and policies open can be used by their names.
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
        let owns = viewer.is_admin() || bucket.owner.as_ref() == viewer.id().as_bytes();
        if (owns || shared.contains(&id)) && may_see(kv, viewer, &bucket)? {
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
