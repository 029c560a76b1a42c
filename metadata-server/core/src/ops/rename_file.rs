//! RenameFile: gives a file another name in its bucket. Its history goes with it.
//!
//! If the name is taken, the content becomes a new version there, as if it had been put. So what was there stays an older
//! version of that name. Older versions of the renamed file stay under its old name, because moving all of them could take
//! any time. Below feature level 3 the file that had the name loses it, and only its id leads to its versions.
//!
//! In a bucket with versioning, versions stay under the name with which S3 shows them. So the content always becomes a new
//! version under the new name, and the old name gets a delete marker.
//!
//! From feature level 7 on the same happens where a bucket policy protects the versions of the old name. They stay there for the
//! bucket's keep time. From level 11 on it also happens when an editor makes a backup (`rules/saves.rs`).
//!
//! Lifecycle rules and `Last-Modified` are about names, so they count from the rename (`rules/version_times.rs`). Publications
//! are about content, so they go along.
//!
//! The versions that one `RenamePrefix` makes all have its position as their number. `if_version` could not tell them apart if one
//! took the name of another, so such a version gets a new number when it moves again.

use dfs_proto::v1;
use dfs_types::{BucketId, ErrorCode};

use super::convert_versions::differs;
use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::authz::policies::{TAG_FACT, names};
use crate::authz::{AccessRequest, S3Action, Target as Wanted, Viewer};
use crate::rights::Operation;
use crate::rows::Tail;
use crate::rows::files::Files;
use crate::rows::heads::Heads;
use crate::rows::versions::{Newest, Versions};
use crate::rules::features::{RELEASE_0_3, RELEASE_0_5, RELEASE_0_7, RELEASE_0_13};
use crate::rules::forms::{self, Check};
use crate::rules::serials::{self, Arrival};
use crate::rules::versions::{
    self, Target, check_version, detach, drop_version, file_of, head_for, install_renamed, mark,
    nth_unused_id, policy_for,
};
use crate::rules::{
    access_lists, bound_links, buckets, edits, file_locks, manifests, opened_versions, published, publishing,
    saves, shared_folders, shares, tags, temporary_files, version_times, versioning,
};

pub(super) fn check(c: &v1::RenameFile) -> Check {
    forms::id(&c.bucket_id, "bucket id")?;
    edits::check(c.edit.as_deref())?;
    c.root.iter().try_for_each(opened_versions::check_root)?;
    forms::key(&c.from)?;
    forms::key(&c.to)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::RenameFile) -> OpResult {
    ctx.require(Operation::Rename)?;
    rename(ctx, c, None)
}

/// The bucket and the head of the file, if the caller may rename it.
pub(super) fn authorized(
    ctx: &Ctx<'_>,
    c: &v1::RenameFile,
) -> Result<(BucketId, v1::BucketRow, v1::HeadRow), Fault> {
    let (bucket_id, bucket) = buckets::for_key(ctx, &c.bucket_id, &c.to, S3Action::PutObject)?;
    // The old name goes.
    let may_go = buckets::may(ctx, Wanted::file(&bucket, &c.from), S3Action::DeleteObject)?;
    let from = versions::head(ctx, bucket_id, &c.from)?.filter(|head| !head.deleted && may_go);
    let Some(head) = from else { return refuse(ErrorCode::NotFound, "there is no file to rename") };
    if ctx.has_rules_in(&bucket) {
        // Under another name others may read the file, and the caller could be one of them.
        let row = ctx.must_get::<Versions>(&(file_of(&head)?, Newest(head.version)))?;
        let read = Wanted { version: Some(&row), ..Wanted::file(&bucket, &c.from) };
        if !buckets::may(ctx, read, S3Action::GetObject)? {
            return refuse(ErrorCode::NotFound, "there is no file to rename");
        }
        // Its tags go along, and a policy can open files with certain ones.
        tags::given(ctx, Wanted::file(&bucket, &c.to), &row.sealed_tags)?;
        if let Some(list) = &row.access_list {
            access_lists::given(ctx, Wanted::file(&bucket, &c.to), list, &row.owner)?;
        }
    } else if gains(ctx, &bucket, c, S3Action::GetObject)? {
        return refuse(
            ErrorCode::PermissionDenied,
            "you may not read this file, so you may not move it to where you could",
        );
    }
    Ok((bucket_id, bucket, head))
}

/// `index`: of the file among those that the command renames, if that is a folder.
pub(super) fn rename(ctx: &mut Ctx<'_>, c: &v1::RenameFile, index: Option<u16>) -> OpResult {
    let (bucket_id, bucket, head) = authorized(ctx, c)?;
    let links = bound_links::of_file(ctx, (bucket_id, &bucket), &c.from)?;
    if c.from != c.to {
        file_locks::rename(ctx, bucket_id, &c.from, &c.to)?;
    }
    let result = move_file(ctx, c, (bucket_id, &bucket), head, index)?;
    if c.from != c.to {
        saves::renamed(ctx, bucket_id, c)?;
        bound_links::file_renamed(ctx, (bucket_id, &bucket), c, links)?;
    }
    Ok(result)
}

fn move_file(
    ctx: &mut Ctx<'_>,
    c: &v1::RenameFile,
    (bucket_id, bucket): (BucketId, &v1::BucketRow),
    mut head: v1::HeadRow,
    index: Option<u16>,
) -> OpResult {
    check_version(Some(&head), c.if_version)?;
    let target = versions::head(ctx, bucket_id, &c.to)?;
    check_version(target.as_ref(), c.if_to_version)?;
    // Older versions would go along, and a policy or a folder grant can allow more under the new name. Who may not see them leaves
    // them behind.
    let history = AccessRequest::Trash(Wanted::file(bucket, &c.from), S3Action::GetObjectVersion);
    let leaves_history = match ctx.has_rules_in(bucket) {
        true => !ctx.authorize(history)?.is_allowed(),
        false => gains(ctx, bucket, c, S3Action::GetObjectVersion)?,
    };
    let is_kept = is_guarded(ctx, bucket, &c.from)? || (saves::begins(c) && shares::are_bound(ctx)?);
    let stays = leaves_history
        || is_kept
        || sees_further(ctx, bucket, c)?
        || published::has_many(ctx, file_of(&head)?)?;
    let is_taken = target.is_some() || saves::writes_anew(ctx, bucket_id, c)?;
    let writes_over = versioning::has_versions(bucket) || is_taken || stays;
    if c.from != c.to && writes_over && ctx.feature_level()? >= RELEASE_0_3 {
        return write_over(ctx, c, bucket_id, bucket, &head, is_kept, index);
    }
    let file_id = file_of(&head)?;
    let (mut version, id) = (head.version, head.file_id.clone());
    if c.from != c.to {
        ctx.delete::<Heads>(&(bucket_id, Tail(c.from.clone())));
        let mut file = ctx.must_get::<Files>(&file_id)?;
        file.key = c.to.clone();
        if bucket.has_bound_shares && shared_folders::is_entered(ctx, bucket_id, &c.from, &c.to)? {
            file.entered = ctx.position;
        }
        ctx.put::<Files>(&file_id, &file);
        published::rename(ctx, file_id, &c.to)?;
        if ctx.feature_level()? >= RELEASE_0_5 {
            let old = version;
            let mut row = ctx.must_get::<Versions>(&(file_id, Newest(old)))?;
            if row.shares_number {
                version = versions::renumber(ctx, bucket_id, file_id, old, &row)?;
                row.shares_number = index.is_some();
            }
            row.written_ms = ctx.clock.cluster_ms;
            reseal(ctx, c, bucket, &mut row)?;
            let arrival = Arrival { replaced: None, renamed: Some(&head), edit: c.edit.as_deref() };
            serials::assign(ctx, file_id, arrival, &mut row)?;
            if version_times::are_recorded(ctx)? {
                version_times::arrive(ctx, &mut row)?;
                head = head_for(file_id, &file, version, &row);
            }
            ctx.put::<Versions>(&(file_id, Newest(version)), &row);
            if version != old {
                published::move_version(ctx, (file_id, old), (file_id, version), &c.to)?;
                // A conversion that is under way knows only the old number.
                if let Some(policy) = bucket.policy.filter(|policy| differs(&row, *policy)) {
                    let row = ctx.must_get::<Versions>(&(file_id, Newest(version)))?;
                    versions::set_policy(ctx, file_id, version, row, policy)?;
                }
            }
        }
        if let Some(target) = target {
            detach(ctx, &target, bucket.keep_ms)?;
        }
        ctx.put::<Heads>(&(bucket_id, Tail(c.to.clone())), &head);
    }
    Ok(v1::CommandResult { file_id: id, version, serial: head.serial, ..Default::default() })
}

/// An edit brings the type, the metadata and the tags that the file has under its new name.
fn reseal(
    ctx: &Ctx<'_>,
    c: &v1::RenameFile,
    bucket: &v1::BucketRow,
    row: &mut v1::VersionRow,
) -> Result<(), Fault> {
    if let Some(root) = edits::given(ctx, c.root.as_ref())? {
        row.sealed_root = root.sealed_root.clone();
        if let Some(sealed) = &root.sealed_tags
            && ctx.feature_level()? >= RELEASE_0_13
        {
            row.sealed_tags = tags::given(ctx, Wanted::file(bucket, &c.to), sealed)?;
        }
    }
    Ok(())
}

/// Whether the caller may do this under the new name and not under the old one, which a folder grant can cause.
fn gains(ctx: &Ctx<'_>, bucket: &v1::BucketRow, c: &v1::RenameFile, called: S3Action) -> Result<bool, Fault> {
    let ask = |key: &str| ctx.authorize(AccessRequest::Target(Wanted::file(bucket, key), called));
    Ok(!ask(&c.from)?.is_allowed() && ask(&c.to)?.is_allowed())
}

/// Whether the caller would see versions under the new name that a bound grant hides under the old one.
fn sees_further(ctx: &Ctx<'_>, bucket: &v1::BucketRow, c: &v1::RenameFile) -> Result<bool, Fault> {
    let (from, to) = (Wanted::file(bucket, &c.from), Wanted::file(bucket, &c.to));
    let called = S3Action::GetObjectVersion;
    Ok(ctx.horizon(from, called)?.hides_anything()
        && !ctx.horizon(to, called)?.hides_anything()
        && ctx.authorize(AccessRequest::Target(to, called))?.is_allowed())
}

/// Whether the versions must stay under this name. They must if the policy has a condition about tags, because the tags of
/// older versions are not compared. They also must if the caller may not delete versions for good, and has an IAM
/// policy or is under a bucket policy that says who may.
fn is_guarded(ctx: &Ctx<'_>, bucket: &v1::BucketRow, key: &str) -> Result<bool, Fault> {
    let for_good = S3Action::DeleteObjectVersion;
    if ctx.viewer().is_some_and(Viewer::has_policies) && !may_purge(ctx, bucket, key)? {
        return Ok(true);
    }
    let Some(policy) = access_lists::rules(ctx, bucket)?.policy else { return Ok(false) };
    if ctx.feature_level()? < RELEASE_0_7 {
        return Ok(false);
    }
    if compares_tags(&policy) {
        return Ok(true);
    }
    let is_named = policy.statements.iter().any(|statement| names(&statement.actions, for_good));
    Ok(is_named && !may_purge(ctx, bucket, key)?)
}

fn may_purge(ctx: &Ctx<'_>, bucket: &v1::BucketRow, key: &str) -> Result<bool, Fault> {
    let purges = AccessRequest::Trash(Wanted::file(bucket, key), S3Action::DeleteObjectVersion);
    Ok(ctx.authorize(purges)?.is_allowed())
}

pub(super) fn compares_tags(policy: &v1::BucketPolicy) -> bool {
    let mut conditions = policy.statements.iter().flat_map(|statement| &statement.conditions);
    conditions.any(|condition| condition.fact.starts_with(TAG_FACT))
}

/// The current version of a file becomes that of the file with the new name. `is_kept`: it is also kept under the old name, as
/// after a delete.
fn write_over(
    ctx: &mut Ctx<'_>,
    c: &v1::RenameFile,
    bucket_id: BucketId,
    bucket: &v1::BucketRow,
    head: &v1::HeadRow,
    is_kept: bool,
    index: Option<u16>,
) -> OpResult {
    let from = file_of(head)?;
    let mut row = ctx.must_get::<Versions>(&(from, Newest(head.version)))?;
    row.policy = policy_for(ctx, bucket, row.own_policy, row.policy)?;
    // Under the new name it is a new version, which gets what the bucket gives to each.
    row.lock = None;
    let own_tags = row.sealed_tags.clone();
    reseal(ctx, c, bucket, &mut row)?;
    version_times::arrive(ctx, &mut row)?;
    // This comes before anything is dropped, because what is replaced may have the same manifest.
    manifests::share(ctx, &row, crate::policy::reference_target(row.policy))?;
    let new = nth_unused_id(ctx.position, index.unwrap_or(0));
    // The caller has not written this content, and it has no other version. As an interim one it would lose its protection.
    let edit = c.edit.as_deref().map(|edit| v1::EditFacts { writer_id: Default::default(), ..edit.clone() });
    let target = Target {
        bucket_id,
        bucket,
        key: &c.to,
        file_id: new,
        spare_id: new,
        may_publish: publishing::queues_rename(ctx, from, head.version)?
            || publishing::saves_left_out(ctx, c, &row)?,
        if_version: c.if_to_version,
        edit: edit.as_ref(),
    };
    let file_id = install_renamed(ctx, &target, &row, head)?;
    let position = ctx.position;
    if index.is_some() {
        let key = (file_id, Newest(position));
        let installed = v1::VersionRow { shares_number: true, ..ctx.must_get::<Versions>(&key)? };
        ctx.put::<Versions>(&key, &installed);
    }
    published::write_over(ctx, (from, head.version), (file_id, position), &c.to)?;
    // The history of a temporary file would show the content without the tags that hide it now, or be a second copy of hidden
    // content. It stays all the same if only the old name protects the content from being deleted for good.
    let is_retagged = ctx.feature_level()? >= RELEASE_0_13
        && (!own_tags.is_empty()
            || ctx.must_get::<Versions>(&(file_id, Newest(position)))?.sealed_tags != own_tags)
        && (may_purge(ctx, bucket, &c.from)? || !may_purge(ctx, bucket, &c.to)?);
    if (is_kept && !is_retagged)
        || !temporary_files::drop_renamed(ctx, from, head.version, edits::given(ctx, c.edit.as_deref())?)?
    {
        leave_name(ctx, (bucket_id, bucket), &c.from, head, is_kept)?;
    }
    if shares::are_bound(ctx)? {
        versions::mark_as_moved(ctx, bucket_id, &c.from)?;
    }
    Ok(v1::CommandResult {
        file_id: file_id.to_vec().into(),
        version: position,
        own_id: versioning::gives_ids(bucket),
        serial: versions::installed_serial(ctx, file_id)?,
        ..Default::default()
    })
}

fn leave_name(
    ctx: &mut Ctx<'_>,
    (bucket_id, bucket): (BucketId, &v1::BucketRow),
    key: &str,
    head: &v1::HeadRow,
    is_kept: bool,
) -> Result<(), Fault> {
    if is_kept || versioning::has_versions(bucket) {
        versioning::delete(ctx, bucket_id, bucket, key, Some(head))?;
    } else {
        mark(ctx, bucket_id, key, head);
        drop_version(ctx, file_of(head)?, head.version)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query;
    use crate::testing::{World, bucket, delete, put_inline, rename};
    use dfs_types::FileId;

    #[test]
    fn the_history_moves_with_the_name() {
        let mut world = World::new();
        let ann = world.user("ann");
        let id = world.ok(ann, bucket("photos", 3, 1000)).created_id;
        let one = world.ok(ann, put_inline(&id, "a", b"one"));
        let two = world.ok(ann, put_inline(&id, "a", b"two"));
        let moved = world.ok(ann, rename(&id, "a", "b"));
        assert_eq!((moved.file_id.clone(), moved.version), (one.file_id.clone(), two.version));
        assert_eq!(world.head(&id, "a"), None);
        assert_eq!(world.head(&id, "b").unwrap().version, two.version);
        world.fails(ann, rename(&id, "a", "c"), ErrorCode::NotFound);
        world.ok(ann, rename(&id, "b", "b"));
        // A new file under the old name is another file, although its upload began when the name still
        // belonged to the renamed file.
        let v1::command::Kind::PutInline(c) = put_inline(&id, "a", b"new") else { unreachable!() };
        let planned = v1::PutInline { file_id: one.file_id.clone(), ..c };
        let fresh = world.ok(ann, v1::command::Kind::PutInline(planned));
        assert_ne!(fresh.file_id, one.file_id);
    }

    #[test]
    fn a_source_that_changed_is_not_renamed() {
        let mut world = World::new();
        let ann = world.user("ann");
        let id = world.ok(ann, bucket("photos", 3, 0)).created_id;
        let a = world.ok(ann, put_inline(&id, "a", b"one"));
        let guarded = |version| {
            let v1::command::Kind::RenameFile(c) = rename(&id, "a", "b") else { unreachable!() };
            v1::command::Kind::RenameFile(v1::RenameFile { if_version: Some(version), ..c })
        };
        world.fails(ann, guarded(a.version + 1), ErrorCode::VersionMismatch);
        world.ok(ann, guarded(a.version));
    }

    /// Who wrote to a second name first and then renamed it lost the history each time: no name led to it any more.
    #[test]
    fn a_taken_name_keeps_its_history_from_level_3_on() {
        let mut world = World::at_level_3();
        let ann = world.user("ann");
        let id = world.ok(ann, bucket("photos", 3, 1000)).created_id;
        let history = |world: &World, key: &str| -> Vec<u64> {
            let Some(head) = world.head(&id, key) else { return Vec::new() };
            let file = FileId::from_slice(&head.file_id).unwrap();
            let page = query::system::versions_page(&world.kv, file, None, 9).unwrap();
            page.into_iter().map(|(version, _)| version).collect()
        };
        let first = world.ok(ann, put_inline(&id, "a", b"0"));
        let mut versions = vec![first.version];
        for content in [b"1", b"2"] {
            world.ok(ann, put_inline(&id, "a.tmp", content));
            let moved = world.ok(ann, rename(&id, "a.tmp", "a"));
            assert_eq!((&moved.file_id, moved.version), (&first.file_id, moved.position));
            versions.insert(0, moved.version);
            assert_eq!(history(&world, "a"), versions);
            assert_eq!(world.head(&id, "a.tmp"), None);
        }
        // A deleted file goes on too, and older versions of the renamed one stay where they are.
        world.ok(ann, delete(&id, "a"));
        let old = world.ok(ann, put_inline(&id, "b", b"old"));
        world.ok(ann, put_inline(&id, "b", b"new"));
        let moved = world.ok(ann, rename(&id, "b", "a"));
        versions.insert(0, moved.version);
        assert_eq!(history(&world, "a"), versions);
        assert!(world.head(&id, "b").unwrap().deleted);
        assert_eq!(history(&world, "b"), [old.version]);
        assert_eq!(world.counters().files, 1);
    }

    #[test]
    fn a_replaced_target_is_kept_like_an_old_version() {
        let mut world = World::new();
        let ann = world.user("ann");
        let id = world.ok(ann, bucket("photos", 3, 1000)).created_id;
        let a = world.ok(ann, put_inline(&id, "a", b"one"));
        let b = world.ok(ann, put_inline(&id, "b", b"two"));
        let free = |from: &str, to: &str, want| {
            let v1::command::Kind::RenameFile(c) = rename(&id, from, to) else { unreachable!() };
            v1::command::Kind::RenameFile(v1::RenameFile { if_to_version: Some(want), ..c })
        };
        world.fails(ann, free("a", "b", 0), ErrorCode::VersionMismatch);
        world.ok(ann, free("a", "b", b.version));
        assert_eq!(world.head(&id, "b").unwrap().file_id, a.file_id);
        assert_eq!((world.counters().files, world.counters().versions), (1, 2));
        world.tick(2000);
        world.expire_versions();
        assert_eq!((world.counters().files, world.counters().versions), (1, 1));

        world.ok(ann, put_inline(&id, "c", b"x"));
        world.ok(ann, delete(&id, "c"));
        world.ok(ann, free("b", "c", 0));
    }
}
