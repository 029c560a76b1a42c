//! An edit gives a file new content, and leaves it what it has beside that. Here it inherits tags and ACL. Type and metadata are in
//! the sealed root, which the leader has merged (`opened_versions.rs`).
//!
//! An edit gives no right. The ACL is dropped unless the caller could set it, or any writer could make content public. Tags that
//! the caller may not set refuse the edit instead, because a policy can also hide a file by its tags. The entry of the former
//! writer goes with that writer's content.
//!
//! An edit that has no version to inherit from, or may not read it, still gets the tags that hide its sources (`protection.rs`).

use dfs_proto::v1;
use dfs_proto::v1::ObjectOwnership;

use super::features::{RELEASE_0_11, RELEASE_0_12};
use super::forms::{self, Check};
use super::versions::file_of;
use super::{access_lists, opened_versions, tags};
use crate::authz::{Target, lists, owner_of_file};
use crate::ops::ctx::{Ctx, Fault};
use crate::rows::RowError;
use crate::rows::versions::{Newest, Versions};

pub(crate) fn check(edit: Option<&v1::EditFacts>) -> Check {
    let Some(edit) = edit else { return Ok(()) };
    if !edit.writer_id.is_empty() {
        forms::id(&edit.writer_id, "writer id")?;
    }
    opened_versions::check(edit.replaced.as_ref())
}

/// A field of an edit. Members below feature level 11 do not know it.
pub(crate) fn given<'c, T>(ctx: &Ctx<'_>, field: Option<&'c T>) -> Result<Option<&'c T>, RowError> {
    Ok(if field.is_some() && ctx.feature_level()? >= RELEASE_0_11 { field } else { None })
}

/// `row` is about to replace the version of `head`.
pub(crate) fn inherit(
    ctx: &Ctx<'_>,
    file: Target<'_>,
    head: &v1::HeadRow,
    row: &mut v1::VersionRow,
) -> Result<(), Fault> {
    let old = ctx.must_get::<Versions>(&(file_of(head)?, Newest(head.version)))?;
    row.sealed_tags = tags::given(ctx, file, &old.sealed_tags)?;
    row.access_list = inherited_list(ctx, file, &old)?;
    Ok(())
}

/// The ACL that the caller's edit of `old` gets.
pub(super) fn inherited_list(
    ctx: &Ctx<'_>,
    file: Target<'_>,
    old: &v1::VersionRow,
) -> Result<Option<v1::AccessList>, Fault> {
    let Some(list) = &old.access_list else { return Ok(None) };
    let mut list = v1::AccessList { owner: owner_of_file(file.bucket, old).clone(), ..list.clone() };
    let is_of_another = list.owner.as_ref() != ctx.caller.as_bytes() && list.owner != file.bucket.owner;
    if is_of_another && ctx.feature_level()? >= RELEASE_0_12 {
        list.grants.retain(|entry| !lists::is_writers(entry, file.bucket, old));
        list.owner = file.bucket.owner.clone();
        if list.grants.is_empty() {
            return Ok(None);
        }
    }
    Ok(may_set(ctx, file, &list)?.then_some(list))
}

/// Whether the caller could write the file with this ACL.
fn may_set(ctx: &Ctx<'_>, file: Target<'_>, list: &v1::AccessList) -> Result<bool, Fault> {
    let rules = access_lists::rules(ctx, file.bucket)?;
    // An edit has none of these headers, so a statement that forbids the ACL by them would never hold.
    let statements = rules.policy.iter().flat_map(|policy| &policy.statements);
    let mut facts =
        statements.flat_map(|statement| &statement.conditions).map(|condition| condition.fact.as_str());
    let is_of_acl = |fact: &str| fact == "s3:x-amz-acl" || fact.starts_with("s3:x-amz-grant-");
    if facts.any(is_of_acl) || ctx.viewer().is_some_and(|viewer| viewer.has_deny_on(is_of_acl)) {
        return Ok(false);
    }
    let checked = access_lists::check_grantees(ctx, file, &rules, list)
        .and_then(|()| access_lists::given(ctx, file, list, ctx.caller.as_bytes()));
    match checked {
        Ok(()) => Ok(rules.ownership() != ObjectOwnership::BucketOwnerEnforced),
        Err(Fault::Refused(_)) => Ok(false),
        Err(fault) => Err(fault),
    }
}
