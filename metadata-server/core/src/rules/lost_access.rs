//! Ends the bound links whose makers a command has left without the access that they pass on. A link that is only suspended
//! would work again when its maker is let back in.

use std::collections::{BTreeMap, BTreeSet};

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{MAX_BUCKET_LINKS, MAX_LINKS};
use dfs_types::{BucketId, CredentialId, PrincipalId};

use super::shares::written;
use super::{bound_links, ended_shares};
use crate::authz::link_makers::{MakerAccess, maker_access};
use crate::kv::KvRead;
use crate::ops::ctx::{Ctx, Fault};
use crate::rows::bucket_access::BucketAccess;
use crate::rows::buckets::Buckets;
use crate::rows::folder_grants::FolderGrants;
use crate::rows::iam_policies::{IamPolicies, PolicyHolders};
use crate::rows::links::{Links, LinksByOwner};
use crate::rows::permissions::Permissions;
use crate::rows::principals::Principals;
use crate::rows::shares::LinksByKey;
use crate::rows::{self, RowError, Tail};

/// Only the removal of a group, or the change of an IAM policy, can concern more. The others are suspended, as links of release 0.10 are.
const MAX_CHECKED: usize = 2 * MAX_BUCKET_LINKS;

/// `before` is the state without the command.
pub(super) fn end_links(ctx: &mut Ctx<'_>, before: &dyn KvRead, kind: &Kind) -> Result<(), Fault> {
    for id in concerned(ctx, before, kind)?.into_iter().take(MAX_CHECKED) {
        let (Some(was), Some(row)) = (rows::get::<Links>(before, &id)?, ctx.get::<Links>(&id)?) else {
            continue;
        };
        if row.bound
            && maker_access(ctx.kv(), &row)? == MakerAccess::Missing
            && maker_access(before, &was)? != MakerAccess::Missing
        {
            let bucket = ctx.must_get::<Buckets>(&bound_links::bucket_of(&row)?)?;
            ended_shares::end_link(ctx, &bucket, id, &was)?;
        }
    }
    Ok(())
}

/// The links that have moved, and those whose makers may have less than before.
fn concerned(ctx: &Ctx<'_>, before: &dyn KvRead, kind: &Kind) -> Result<BTreeSet<CredentialId>, Fault> {
    let mut links: BTreeSet<_> = written::<LinksByKey>(ctx)?.into_iter().map(|(_, _, id)| id).collect();
    let mut prefixes: BTreeMap<BucketId, BTreeSet<String>> = BTreeMap::new();
    let mut add = |bucket, prefix| prefixes.entry(bucket).or_default().insert(prefix);
    for (bucket, subject) in written::<Permissions>(ctx)? {
        if rows::exists::<Permissions>(before, &(bucket, subject))? {
            add(bucket, String::new());
        }
    }
    for key in written::<FolderGrants>(ctx)? {
        if rows::exists::<FolderGrants>(before, &key)? {
            let (bucket, _, Tail(prefix)) = key;
            add(bucket, prefix);
        }
    }
    match kind {
        Kind::SetFileAccess(c) => {
            add(BucketId::from_slice(&c.bucket_id)?, c.key.clone());
        }
        Kind::SetBucket(c) if c.owner.is_empty() => {}
        Kind::SetBucket(_) | Kind::SetBucketAccess(_) | Kind::SetPermission(_) => {
            for bucket in written::<Buckets>(ctx)?.into_iter().chain(written::<BucketAccess>(ctx)?) {
                add(bucket, String::new());
            }
        }
        _ => {}
    }
    for (bucket, prefixes) in prefixes {
        let mut outer: Option<String> = None;
        for prefix in prefixes {
            if links.len() < MAX_CHECKED && outer.as_ref().is_none_or(|outer| !prefix.starts_with(outer)) {
                let below = rows::scan::<LinksByKey>(
                    ctx.kv(),
                    &(bucket, Tail(prefix.clone())),
                    None,
                    MAX_BUCKET_LINKS,
                )?;
                links.extend(below.into_iter().map(|((_, _, id), ())| id));
                outer = Some(prefix);
            }
        }
    }
    if changes_shared_policy(ctx, before)? {
        // No index leads from a group to its members.
        let all = rows::scan::<LinksByKey>(ctx.kv(), &(), None, MAX_CHECKED)?;
        links.extend(all.into_iter().map(|((_, _, id), ())| id));
    }
    for user in written::<Principals>(ctx)? {
        if has_other_roles(ctx, before, user)? {
            let own = rows::scan::<LinksByOwner>(ctx.kv(), &user, None, MAX_LINKS)?;
            links.extend(own.into_iter().map(|((_, id), ())| id));
        }
    }
    Ok(links)
}

/// Whether an attached policy has changed, or the policies of a group.
fn changes_shared_policy(ctx: &Ctx<'_>, before: &dyn KvRead) -> Result<bool, RowError> {
    for name in written::<IamPolicies>(ctx)? {
        if let Some(policy) = ctx.get::<IamPolicies>(&name)?
            && rows::first::<PolicyHolders>(ctx.kv(), &policy.created_position)?.is_some()
        {
            return Ok(true);
        }
    }
    for (_, holder) in written::<PolicyHolders>(ctx)? {
        if rows::get::<Principals>(before, &holder)?.is_some_and(|row| row.group) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether the role, the groups or the policies of a user have changed.
fn has_other_roles(ctx: &Ctx<'_>, before: &dyn KvRead, user: PrincipalId) -> Result<bool, RowError> {
    let of_row = |row: v1::PrincipalRow| (row.role, row.groups, row.attachments, row.aws_username);
    let roles = |kv| rows::get::<Principals>(kv, &user).map(|row| row.map(of_row));
    Ok(roles(before)? != roles(ctx.kv())?)
}
