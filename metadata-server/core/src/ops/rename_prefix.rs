//! RenamePrefix: renames all files of a folder in one command, each as `rename_file.rs` does. If one cannot move, none does.
//!
//! The bounds limit the pause of apply and the size of the feed's entry. Callers move a folder that exceeds them file by file.
//! Files in the trash stay under their old names. The grants of the folder, and of those below it, move along, and so can
//! its links (`rules/folder_shares.rs`).

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_types::limits::{MAX_LIST_ROWS_EXAMINED, MAX_RENAMED_FILES, MAX_RENAMED_KEY_BYTES};
use dfs_types::{Action, Actions, BucketId, DfsError, ErrorCode};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use super::rename_file::{self, compares_tags};
use crate::authz::{AccessRequest, S3Action, Target, folders};
use crate::rights::Operation;
use crate::rows::folder_grants::FolderGrants;
use crate::rows::heads::Heads;
use crate::rows::published::PublicationsByKey;
use crate::rows::{self, Pair, Tail};
use crate::rules::forms::{self, Check, invalid};
use crate::rules::{access_lists, buckets, folder_grants, folder_shares};

const HEADS_PER_SCAN: usize = 256;

pub(super) fn check(c: &v1::RenamePrefix) -> Check {
    forms::id(&c.bucket_id, "bucket id")?;
    for prefix in [&c.from, &c.to] {
        forms::key(prefix)?;
        forms::folder(prefix)?;
    }
    if c.from.starts_with(&c.to) || c.to.starts_with(&c.from) {
        return Err(invalid(
            "a folder cannot be renamed to itself, into itself, or to a folder that holds it",
        ));
    }
    Ok(())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::RenamePrefix) -> OpResult {
    ctx.require(Operation::RenamePrefix)?;
    // The result tells what both folders hold. The rights to change them are checked for each file.
    buckets::for_key(ctx, &c.bucket_id, &c.from, S3Action::ListBucket)?;
    let (bucket_id, bucket) = buckets::for_key(ctx, &c.bucket_id, &c.to, S3Action::ListBucket)?;

    let mut examined = 0;
    let sources = live_heads(ctx, bucket_id, &c.from, MAX_RENAMED_FILES + 1, &mut examined)?;
    if sources.is_empty() {
        return refuse(ErrorCode::NotFound, format!("there is no file in {:?}", c.from));
    }
    let targets = live_heads(ctx, bucket_id, &c.to, 2, &mut examined)?;
    if targets.iter().any(|(key, head)| !(c.replace_empty && *key == c.to && head.size == 0)) {
        return refuse(ErrorCode::AlreadyExists, format!("the folder {:?} exists already", c.to));
    }
    // Before the other refusals, and with another code: after those, clients move the files one by one without a question.
    for folder in shared_targets(ctx, c, bucket_id, &bucket, &sources)? {
        let exists = if folder.starts_with(&c.to) {
            folder == c.to && !targets.is_empty()
        } else {
            !live_heads(ctx, bucket_id, &folder, 1, &mut examined)?.is_empty()
        };
        if !exists {
            let message = format!(
                "there is no folder {folder:?}, but its name has grants, which would share these files: revoke them, or \
                 create that folder first if it is to be shared"
            );
            return refuse(ErrorCode::PermissionDenied, message);
        }
    }
    if sources.len() > MAX_RENAMED_FILES {
        return too_large(format!("the folder has more than {MAX_RENAMED_FILES} files"));
    }
    let rename = |(from, _): (String, v1::HeadRow)| v1::RenameFile {
        bucket_id: c.bucket_id.clone(),
        to: new_name(c, &from),
        from,
        keep_links: c.keep_links,
        ..Default::default()
    };
    let renames: Vec<_> = sources.into_iter().map(rename).collect();
    if renames.iter().map(|one| one.from.len() + one.to.len()).sum::<usize>() > MAX_RENAMED_KEY_BYTES {
        return too_large(format!("the old and new keys have more than {MAX_RENAMED_KEY_BYTES} bytes"));
    }
    let grants = folder_grants::below(ctx.kv(), bucket_id, &c.from)?;
    if let Some(why) = obstacle(ctx, c, bucket_id, &bucket, &grants)? {
        return refuse(
            ErrorCode::FailedPrecondition,
            format!("{why}, so the folder cannot move in one step"),
        );
    }

    for (one, index) in renames.iter().zip(0_u16..) {
        let renamed = forms::key(&one.to).map_err(Fault::from);
        renamed.and_then(|()| rename_file::rename(ctx, one, Some(index))).map_err(|fault| match fault {
            // The file is there, so it is hidden from the caller.
            Fault::Refused(error) if error.code.is_not_found() => Fault::Refused(DfsError::new(
                ErrorCode::PermissionDenied,
                format!("you may not rename {:?}", one.from),
            )),
            Fault::Refused(error) => Fault::Refused(error.context(format_args!("{:?}", one.from))),
            fatal => fatal,
        })?;
    }
    // Only now, because the caller may have needed them for the files.
    folder_shares::move_shares(ctx, (bucket_id, &bucket), (&c.from, &c.to), c.keep_links)?;
    Ok(v1::CommandResult { count: renames.len() as u64, ..Default::default() })
}

fn new_name(c: &v1::RenamePrefix, key: &str) -> String {
    format!("{}{}", c.to, &key[c.from.len()..])
}

/// The first `most` files below a prefix that are not deleted. `examined` counts the heads of the whole command.
fn live_heads(
    ctx: &Ctx<'_>,
    bucket: BucketId,
    prefix: &str,
    most: usize,
    examined: &mut usize,
) -> Result<Vec<(String, v1::HeadRow)>, Fault> {
    let folder = (bucket, Tail(prefix.to_owned()));
    let (mut live, mut after) = (Vec::new(), None);
    loop {
        let page = rows::scan::<Heads>(ctx.kv(), &folder, after.as_ref(), HEADS_PER_SCAN)?;
        after = page.get(HEADS_PER_SCAN - 1).map(|(name, _)| name.clone());
        for ((_, Tail(key)), head) in page {
            *examined += 1;
            if *examined > MAX_LIST_ROWS_EXAMINED as usize {
                return too_large(format!(
                    "the two folders have more than {MAX_LIST_ROWS_EXAMINED} keys, with those of deleted files"
                ));
            }
            if !head.deleted {
                live.push((key, head));
            }
            if live.len() == most {
                return Ok(live);
            }
        }
        if after.is_none() {
            return Ok(live);
        }
    }
}

/// The folders that the files would enter, and that are shared with others than the caller. If such a folder does not exist, its
/// grants may be left from a deleted one. A folder that the caller may not list is left out, because the refusal would tell of it.
fn shared_targets(
    ctx: &Ctx<'_>,
    c: &v1::RenamePrefix,
    bucket_id: BucketId,
    bucket: &v1::BucketRow,
    sources: &[(String, v1::HeadRow)],
) -> Result<BTreeSet<String>, Fault> {
    let has_files = |subfolder: &str| {
        let old = format!("{}{subfolder}", c.from);
        let first = sources.get(sources.partition_point(|(key, _)| *key < old));
        // The sources of a folder that is too large are not all known.
        first.map_or(sources.len() > MAX_RENAMED_FILES, |(key, _)| key.starts_with(&old))
    };
    let mut folders = BTreeSet::new();
    for ((_, subject, Tail(folder)), _) in folder_grants::below(ctx.kv(), bucket_id, "")? {
        let is_entered = match folder.strip_prefix(&c.to) {
            Some(subfolder) => has_files(subfolder),
            None => c.to.starts_with(&folder) && !c.from.starts_with(&folder),
        };
        if is_entered && subject != ctx.caller && !folders.contains(&folder) {
            let lists = AccessRequest::Target(Target::file(bucket, &folder), S3Action::ListBucket);
            if ctx.authorize(lists)?.is_allowed() {
                folders.insert(folder);
            }
        }
    }
    Ok(folders)
}

/// Why these files cannot share a command.
fn obstacle(
    ctx: &Ctx<'_>,
    c: &v1::RenamePrefix,
    bucket_id: BucketId,
    bucket: &v1::BucketRow,
    grants: &[Pair<FolderGrants>],
) -> Result<Option<&'static str>, Fault> {
    for ((_, _, Tail(old)), row) in grants {
        // A grant that leaves a name ends there.
        if !folders::may_set(|request| ctx.authorize(request), bucket, old, 0)?.is_allowed() {
            return Ok(Some("you may not move the grants of the folder"));
        }
        let (new, actions) = (new_name(c, old), Actions::known(row.actions));
        if forms::folder(&new).is_err() {
            return Ok(Some("the new name of a shared folder in it would be too long"));
        }
        if !may_carry(ctx, Target::file(bucket, &new), actions)? {
            return Ok(Some(
                "a grant of the folder would give more under the new name than you may do there",
            ));
        }
        // A bound grant hides them.
        if row.since == 0 && actions.sees_versions() && has_trash(ctx, bucket_id, &new)? {
            return Ok(Some("a grant to edit would show the files that were deleted under the new name"));
        }
    }
    // The queue of versions to publish has one row for each position.
    if bucket.publish != 0 {
        return Ok(Some("the bucket publishes its files"));
    }
    // Each file can have dozens of them to rewrite.
    for prefix in [&c.from, &c.to] {
        if rows::first::<PublicationsByKey>(ctx.kv(), &(bucket_id, Tail(prefix.clone())))?.is_some() {
            return Ok(Some("something in one of the folders is published"));
        }
    }
    // Only the leader can open tags, and a command carries its verdict on one file.
    let policy = access_lists::rules(ctx, bucket)?.policy;
    Ok(policy.as_ref().is_some_and(compares_tags).then_some("the bucket's policy has a condition on tags"))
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

fn too_large<T>(why: String) -> Result<T, Fault> {
    refuse(ErrorCode::LimitExceeded, format!("{why}, which is too much for one step"))
}
