//! Who may make a link, and whether its maker still has what it passes on.

use dfs_proto::v1;
use dfs_types::Action;

use super::{AccessRequest, Decision, S3Action, Target, Viewer, authorize, forbidden_by_policy};
use crate::kv::KvRead;
use crate::rows::buckets::Buckets;
use crate::rows::heads::Heads;
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, RowError, Tail};
use crate::rules::bound_links;
use crate::rules::versions::file_of;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MakerAccess {
    Held,
    /// A policy denies it, or allows it under a condition. That may depend on the visitor's address, or on tags, which apply does not know.
    Conditional,
    Missing,
}

/// Whether the caller is one of these makers. `ask` is [`authorize`] for the caller.
pub(crate) fn includes(
    makers: v1::LinkMakers,
    ask: impl Fn(AccessRequest<'_>) -> Result<Decision, RowError>,
    acts_as_owner: bool,
    bucket: &v1::BucketRow,
    key: &str,
) -> Result<bool, RowError> {
    let manages = || ask(AccessRequest::Permission(bucket, Action::Manage)).map(|said| said.is_allowed());
    Ok(match makers {
        v1::LinkMakers::Unspecified => true,
        v1::LinkMakers::Writers => {
            ask(AccessRequest::Target(Target::file(bucket, key), S3Action::PutObject))?.is_allowed()
                || manages()?
        }
        v1::LinkMakers::Managers => manages()?,
        v1::LinkMakers::Owner => acts_as_owner,
        v1::LinkMakers::Nobody => false,
    })
}

/// What the maker of this link must be allowed to do with its key.
pub(crate) fn passed_on(link: &v1::LinkRow) -> &'static [S3Action] {
    match (link.upload, link.file_id.is_empty()) {
        (Some(_), _) => &[S3Action::PutObject],
        (None, true) => &[S3Action::ListBucket, S3Action::GetObject],
        (None, false) => &[S3Action::GetObject],
    }
}

/// It does not count whether the maker is disabled, because that is meant to be undone.
pub(crate) fn maker_access(kv: &dyn KvRead, link: &v1::LinkRow) -> Result<MakerAccess, RowError> {
    let id = bound_links::bucket_of(link)?;
    let (Some(bucket), Some(maker)) =
        (rows::get::<Buckets>(kv, &id)?, Viewer::of_principal(kv, bound_links::maker(link)?)?)
    else {
        return Ok(MakerAccess::Missing);
    };
    let mut version = None;
    if bucket.has_access_row
        && !link.file_id.is_empty()
        && let Some(head) =
            rows::get::<Heads>(kv, &(id, Tail(link.key.clone())))?.filter(|head| !head.deleted)
    {
        version = rows::get::<Versions>(kv, &(file_of(&head)?, Newest(head.version)))?;
    }
    let target = Target { version: version.as_ref(), ..Target::file(&bucket, &link.key) };
    let mut access = MakerAccess::Held;
    for called in passed_on(link) {
        if authorize(kv, &maker, AccessRequest::Target(target, *called))?.is_allowed() {
            continue;
        }
        if maker.iam_statements(target, *called).iter().any(|(_, _, statement)| !statement.denies)
            && maker.most(&bucket).has(called.action().unwrap_or(Action::Manage))
        {
            access = MakerAccess::Conditional;
            continue;
        }
        // Without the bucket's ACLs and policy, and without the maker's Denies, it shows whether a permission is left.
        let plain = v1::BucketRow { has_access_row: false, ..bucket.clone() };
        let is_permitted = AccessRequest::Target(Target::file(&plain, &link.key), *called);
        if forbidden_by_policy(kv, &maker, &target, *called)?.is_none()
            || !authorize(kv, &maker.without_denies(), is_permitted)?.is_allowed()
        {
            return Ok(MakerAccess::Missing);
        }
        access = MakerAccess::Conditional;
    }
    Ok(access)
}
