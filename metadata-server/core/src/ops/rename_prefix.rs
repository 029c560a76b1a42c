//! RenamePrefix: renames all files of a folder in one command, each as `rename_file.rs` does. If one cannot move, none does.
//!
//! The bounds limit the pause of apply and the size of the feed's entry. A folder that exceeds them moves in pages (`move_folder.rs`).
//! Files in the trash stay under their old names. The grants of the folder, and of those below it, move along, and so can
//! its links (`rules/folder_shares.rs`).

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_types::limits::{MAX_LIST_ROWS_EXAMINED, MAX_RENAMED_FILES, MAX_RENAMED_KEY_BYTES};
use dfs_types::{BucketId, DfsError, ErrorCode};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use super::rename_file::{self, compares_tags};
use crate::authz::{AccessRequest, S3Action, Target};
use crate::rights::Operation;
use crate::rows::heads::Heads;
use crate::rows::published::PublicationsByKey;
use crate::rows::{self, Tail};
use crate::rules::forms::{self, Check, invalid};
use crate::rules::{access_lists, buckets, folder_grants, folder_shares, moved_grants};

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
    refuse_existing(c, &targets)?;
    // Before the other refusals, and with another code: after those, clients move the files one by one without a question.
    let entered = Entered {
        sources: &sources,
        has_more: sources.len() > MAX_RENAMED_FILES,
        has_marker: !targets.is_empty(),
    };
    refuse_left_grants(ctx, c, bucket_id, &bucket, &entered, &mut examined)?;
    if sources.len() > MAX_RENAMED_FILES {
        return too_large(format!("the folder has more than {MAX_RENAMED_FILES} files"));
    }
    let renames: Vec<_> = sources.into_iter().map(|(from, _)| rename_of(c, from)).collect();
    if renames.iter().map(|one| one.from.len() + one.to.len()).sum::<usize>() > MAX_RENAMED_KEY_BYTES {
        return too_large(format!("the old and new keys have more than {MAX_RENAMED_KEY_BYTES} bytes"));
    }
    let grants = folder_grants::below(ctx.kv(), bucket_id, &c.from)?;
    let mut why = None;
    for grant in &grants {
        if why.is_none() {
            why = moved_grants::obstacle(ctx, &bucket, grant, &new_name(c, &grant.0.2.0))?;
        }
    }
    if why.is_none() {
        why = obstacle(ctx, c, bucket_id, &bucket)?;
    }
    if let Some(why) = why {
        return refuse(
            ErrorCode::FailedPrecondition,
            format!("{why}, so the folder cannot move in one step"),
        );
    }

    rename_all(ctx, &renames)?;
    // Only now, because the caller may have needed them for the files.
    folder_shares::move_shares(ctx, (bucket_id, &bucket), (&c.from, &c.to), c.keep_links)?;
    Ok(v1::CommandResult { count: renames.len() as u64, ..Default::default() })
}

pub(super) fn rename_of(c: &v1::RenamePrefix, from: String) -> v1::RenameFile {
    v1::RenameFile {
        bucket_id: c.bucket_id.clone(),
        to: new_name(c, &from),
        from,
        keep_links: c.keep_links,
        ..Default::default()
    }
}

pub(super) fn rename_all(ctx: &mut Ctx<'_>, renames: &[v1::RenameFile]) -> Result<(), Fault> {
    for (one, index) in renames.iter().zip(0_u16..) {
        let renamed = forms::key(&one.to).map_err(Fault::from);
        renamed
            .and_then(|()| rename_file::rename(ctx, one, Some(index)))
            .map_err(|fault| of_file(fault, &one.from))?;
    }
    Ok(())
}

/// Names the file of a folder that cannot be renamed.
pub(super) fn of_file(fault: Fault, key: &str) -> Fault {
    match fault {
        // The file is there, so it is hidden from the caller.
        Fault::Refused(error) if error.code.is_not_found() => {
            DfsError::new(ErrorCode::PermissionDenied, format!("you may not rename {key:?}")).into()
        }
        Fault::Refused(error) => Fault::Refused(error.context(format_args!("{key:?}"))),
        fatal => fatal,
    }
}

/// `targets` are files under the new name.
pub(super) fn refuse_existing(c: &v1::RenamePrefix, targets: &[(String, v1::HeadRow)]) -> Result<(), Fault> {
    if targets.iter().any(|(key, head)| !(c.replace_empty && *key == c.to && head.size == 0)) {
        return refuse(ErrorCode::AlreadyExists, format!("the folder {:?} exists already", c.to));
    }
    Ok(())
}

/// What enters the new name.
pub(super) struct Entered<'a> {
    pub sources: &'a [(String, v1::HeadRow)],
    /// Further files may follow these.
    pub has_more: bool,
    /// The new name is an empty folder.
    pub has_marker: bool,
}

/// Refuses to bring files under grants that may be left from a deleted folder.
pub(super) fn refuse_left_grants(
    ctx: &Ctx<'_>,
    c: &v1::RenamePrefix,
    bucket_id: BucketId,
    bucket: &v1::BucketRow,
    entered: &Entered<'_>,
    examined: &mut usize,
) -> Result<(), Fault> {
    for folder in shared_targets(ctx, c, bucket_id, bucket, entered)? {
        let exists = if folder.starts_with(&c.to) {
            folder == c.to && entered.has_marker
        } else {
            !live_heads(ctx, bucket_id, &folder, 1, examined)?.is_empty()
        };
        if !exists {
            let message = format!(
                "there is no folder {folder:?}, but its name has grants, which would share these files: revoke them, or \
                 create that folder first if it is to be shared"
            );
            return refuse(ErrorCode::PermissionDenied, message);
        }
    }
    Ok(())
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
    Entered { sources, has_more, .. }: &Entered<'_>,
) -> Result<BTreeSet<String>, Fault> {
    let has_files = |subfolder: &str| {
        let old = format!("{}{subfolder}", c.from);
        let first = sources.get(sources.partition_point(|(key, _)| *key < old));
        first.map_or(*has_more, |(key, _)| key.starts_with(&old))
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
pub(super) fn obstacle(
    ctx: &Ctx<'_>,
    c: &v1::RenamePrefix,
    bucket_id: BucketId,
    bucket: &v1::BucketRow,
) -> Result<Option<&'static str>, Fault> {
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

fn too_large<T>(why: String) -> Result<T, Fault> {
    refuse(ErrorCode::LimitExceeded, format!("{why}, which is too much for one step"))
}
