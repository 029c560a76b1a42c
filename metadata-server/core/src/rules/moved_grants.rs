//! Takes the grants of a folder, and of those below it, to its new name.
//!
//! A move in pages gives a grant under the new name with the first file below it, and ends the old one after the last. So its holders
//! have each file all the time, and a move that stops leaves both halves shared as they were.

use dfs_proto::v1;
use dfs_types::limits::MAX_FOLDER_GRANTS;
use dfs_types::{Action, Actions, BucketId};

use super::{folder_grants, folder_moves, folder_shares, forms};
use crate::authz::{AccessRequest, Target, folders};
use crate::ops::ctx::{Ctx, Fault};
use crate::rows::folder_grants::{FolderGrants, FolderGrantsBySubject, GrantKey};
use crate::rows::heads::Heads;
use crate::rows::{self, Pair, Tail};

/// Why the caller cannot take this grant to the folder `new`.
pub(crate) fn obstacle(
    ctx: &Ctx<'_>,
    bucket: &v1::BucketRow,
    ((bucket_id, _, Tail(old)), row): &Pair<FolderGrants>,
    new: &str,
) -> Result<Option<&'static str>, Fault> {
    // A grant that leaves a name ends there.
    if !folders::may_set(|request| ctx.authorize(request), bucket, old, 0)?.is_allowed() {
        return Ok(Some("you may not move the grants of the folder"));
    }
    if forms::folder(new).is_err() {
        return Ok(Some("the new name of a shared folder in it would be too long"));
    }
    let actions = Actions::known(row.actions);
    if !may_carry(ctx, Target::file(bucket, new), actions)? {
        return Ok(Some("a grant of the folder would give more under the new name than you may do there"));
    }
    // A bound grant hides them.
    if row.since == 0 && actions.sees_versions() && has_trash(ctx, *bucket_id, new)? {
        return Ok(Some("a grant to edit would show the files that were deleted under the new name"));
    }
    Ok(None)
}

/// What one page of a move does to grants. It is decided before the files move, and written afterwards.
pub(crate) struct GrantChanges {
    /// With their new prefix.
    given: Vec<(Pair<FolderGrants>, String)>,
    passed: Vec<(Pair<FolderGrants>, String)>,
}

impl GrantChanges {
    /// For the page that follows `row.last_moved` and ends with the key `last`, or else with the folder. A grant with an obstacle
    /// stays under the old name, where clients end it and say so.
    pub fn of_page(
        ctx: &Ctx<'_>,
        (bucket_id, bucket): (BucketId, &v1::BucketRow),
        row: &v1::FolderMoveRow,
        last: Option<&str>,
    ) -> Result<Self, Fault> {
        let is_passed = |key: &str, folder: &str| key > folder && !key.starts_with(folder);
        let mut changes = Self { given: Vec::new(), passed: Vec::new() };
        for grant in folder_grants::below(ctx.kv(), bucket_id, &row.from)? {
            let old = grant.0.2.0.as_str();
            let new = format!("{}{}", row.to, &old[row.from.len()..]);
            let is_entered = row.last_moved.as_str() < old && last.is_none_or(|last| last >= old);
            if is_entered {
                if obstacle(ctx, bucket, &grant, &new)?.is_some() {
                    continue;
                }
                changes.given.push((grant.clone(), new.clone()));
            }
            if !is_passed(&row.last_moved, old)
                && last.is_none_or(|last| is_passed(last, old))
                && folders::may_set(|request| ctx.authorize(request), bucket, old, 0)?.is_allowed()
            {
                changes.passed.push((grant, new));
            }
        }
        Ok(changes)
    }

    pub fn write(self, ctx: &mut Ctx<'_>) -> Result<(), Fault> {
        for (grant, new) in self.given {
            let is_passed = self.passed.iter().any(|((key, _), _)| *key == grant.0);
            let keeps_old = !is_passed && has_room(ctx, &grant)?;
            folder_shares::move_grant(ctx, grant.clone(), new)?;
            if keeps_old {
                folder_grants::put(ctx, &grant.0, &grant.1);
            }
        }
        for ((key, _), new) in self.passed {
            if rows::exists::<FolderGrants>(ctx.kv(), &(key.0, key.1, Tail(new)))? {
                folder_grants::delete(ctx, &key);
            }
        }
        Ok(())
    }
}

/// A grant that is revoked while its folder moves also ends under the new name, if it has arrived there.
pub(crate) fn revoke_carried(
    ctx: &mut Ctx<'_>,
    (bucket, subject, Tail(old)): &GrantKey,
) -> Result<(), Fault> {
    for row in folder_moves::running(ctx.kv(), *bucket)? {
        if let Some(rest) = old.strip_prefix(&row.from).filter(|_| row.last_moved >= *old) {
            folder_grants::delete(ctx, &(*bucket, *subject, Tail(format!("{}{rest}", row.to))));
        }
    }
    Ok(())
}

/// For one more grant in this bucket and of this subject.
fn has_room(ctx: &Ctx<'_>, ((bucket, subject, _), _): &Pair<FolderGrants>) -> Result<bool, Fault> {
    let of_bucket = folder_grants::below(ctx.kv(), *bucket, "")?.len();
    let of_subject = rows::scan::<FolderGrantsBySubject>(ctx.kv(), subject, None, MAX_FOLDER_GRANTS)?.len();
    Ok(of_bucket.max(of_subject) < MAX_FOLDER_GRANTS)
}

/// Whether the caller may bring a grant to this folder. Otherwise a holder could gain rights by taking it there.
fn may_carry(ctx: &Ctx<'_>, folder: Target<'_>, actions: Actions) -> Result<bool, Fault> {
    for action in [Action::Read, Action::Write, Action::Delete] {
        if actions.has(action) && !ctx.authorize(AccessRequest::Target(folder, action.into()))?.is_allowed() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether deleted files are kept in a folder that has no live ones, except perhaps its own empty marker.
fn has_trash(ctx: &Ctx<'_>, bucket: BucketId, folder: &str) -> Result<bool, Fault> {
    let heads = rows::scan::<Heads>(ctx.kv(), &(bucket, Tail(folder.to_owned())), None, 2)?;
    Ok(heads.iter().any(|((_, Tail(key)), _)| key != folder))
}
