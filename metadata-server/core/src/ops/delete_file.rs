//! DeleteFile: deletes a file but keeps its content for the bucket's keep time, or purges it with all its
//! versions now, or drops a single version. In a bucket with versioning, a file that is deleted keeps all its versions.

use dfs_proto::v1;
use dfs_types::{BucketId, ErrorCode, FileId, NULL_VERSION};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::authz::{AccessRequest, S3Action, Target};
use crate::rights::Operation;
use crate::rows::buckets::Buckets;
use crate::rows::files::Files;
use crate::rows::heads::Heads;
use crate::rows::past::PastVersions;
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, Tail};
use crate::rules::features::{RELEASE_0_5, RELEASE_0_10, RELEASE_0_12, RELEASE_0_13};
use crate::rules::forms::{self, Check, invalid};
use crate::rules::usage::{self, Content, Part};
use crate::rules::versions::{self, current_version, drop_version, file_of, head_for, kept_as};
use crate::rules::{buckets, imports, links, locks, lower, trash, version_times, versioning};

pub(super) fn check(c: &v1::DeleteFile) -> Check {
    forms::id(&c.bucket_id, "bucket id")?;
    forms::key(&c.key)?;
    imports::check(c.origin.as_ref(), None)?;
    if c.origin.is_some() && (c.purge || c.version.is_some()) {
        return Err(invalid("only a delete that leaves a delete marker can have an origin"));
    }
    if c.moved_marker != 0 && (!c.purge || c.if_marker.is_none() || c.version.is_some()) {
        return Err(invalid(
            "only the purge of a named delete marker can spare the versions of a moved file",
        ));
    }
    if c.file_id.is_empty() { Ok(()) } else { forms::id(&c.file_id, "file id") }
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::DeleteFile) -> OpResult {
    ctx.require(Operation::Delete)?;
    let one = one_version(ctx, c)?;
    // What is only deleted can be had back for a while.
    let for_good = c.purge || one.is_some();
    let called = if for_good { S3Action::DeleteObjectVersion } else { S3Action::DeleteObject };
    let (bucket_id, bucket) = buckets::for_key(ctx, &c.bucket_id, &c.key, called)?;
    if c.purge || (for_good && !versioning::has_versions(&bucket)) {
        must_reach_trash(ctx, &bucket, &c.key)?;
    }
    // With S3, somebody can also delete a name that has no file, and it gets a delete marker. Each of these is a version, and
    // strangers could make any number of them.
    let marks_all = c.mark_missing && !for_good && versioning::has_versions(&bucket) && !ctx.is_stranger();
    let named = |head: &v1::HeadRow| c.file_id.is_empty() || head.file_id == c.file_id;
    let head = versions::head(ctx, bucket_id, &c.key)?;
    if head.as_ref().is_none_or(|head| !named(head)) && !(marks_all && head.is_none()) {
        return refuse(ErrorCode::NotFound, "there is no such file");
    }
    imports::check_write(ctx, &bucket, head.as_ref(), c.if_version, c.origin.as_ref())?;
    check_marker(ctx, head.as_ref(), c.if_marker)?;
    if c.origin.is_some() && !versioning::has_versions(&bucket) {
        return refuse(
            ErrorCode::FailedPrecondition,
            "an imported delete marker needs a bucket with versioning",
        );
    }
    // Where no versions stay, this deletes the file too. A policy that forbids that would mean nothing otherwise.
    let current = Some(current_version(head.as_ref())).filter(|version| *version != 0);
    let takes_file = c.purge || (one == current && !versioning::has_versions(&bucket));
    if current.is_some() && takes_file {
        ctx.must_not_be_forbidden(Target::file(&bucket, &c.key), S3Action::DeleteObject)?;
    }
    let (file_id, version) = match (&head, one) {
        (Some(head), Some(version)) => return drop_one(ctx, bucket_id, &bucket, c, head, version),
        (Some(head), None) if c.moved_marker != 0 => {
            if ctx.feature_level()? < RELEASE_0_12 {
                return refuse(ErrorCode::FailedPrecondition, "sparing a moved file needs feature level 12");
            }
            let has_more = trash::purge_above(ctx, (bucket_id, &c.key), head, c.moved_marker)?;
            return Ok(v1::CommandResult {
                file_id: head.file_id.clone(),
                version: head.version,
                count: has_more.into(),
                ..Default::default()
            });
        }
        (Some(head), None) if c.purge => {
            let file_id = file_of(head)?;
            purge(ctx, bucket_id, &bucket, c, head, file_id)?;
            return Ok(v1::CommandResult {
                file_id: head.file_id.clone(),
                version: head.version,
                ..Default::default()
            });
        }
        (Some(head), None) if head.deleted && !marks_all => {
            return refuse(ErrorCode::NotFound, "the file is deleted already");
        }
        (head, _) => {
            let file_id = versioning::delete_with_origin(
                ctx,
                bucket_id,
                &bucket,
                &c.key,
                head.as_ref(),
                c.origin.clone(),
            )?;
            (file_id, ctx.position)
        }
    };
    Ok(v1::CommandResult {
        file_id: file_id.to_vec().into(),
        version,
        own_id: versioning::gives_ids(&bucket),
        marker: versioning::has_versions(&bucket),
        ..Default::default()
    })
}

/// What a policy allows reaches only the versions that S3 lists.
fn must_reach_trash(ctx: &Ctx<'_>, bucket: &v1::BucketRow, key: &str) -> Result<(), Fault> {
    let request = AccessRequest::Trash(Target::file(bucket, key), S3Action::DeleteObjectVersion);
    if ctx.has_rules_in(bucket) && !buckets::allows(ctx, request)? {
        return refuse(ErrorCode::NotFound, "there is no such file or version");
    }
    Ok(())
}

/// To `if_version`, all delete markers are 0. This tells them apart.
fn check_marker(ctx: &Ctx<'_>, head: Option<&v1::HeadRow>, marker: Option<u64>) -> Result<(), Fault> {
    let Some(marker) = marker else { return Ok(()) };
    if ctx.feature_level()? < RELEASE_0_10 {
        return refuse(ErrorCode::FailedPrecondition, "naming a delete marker needs feature level 10");
    }
    if head.is_some_and(|head| head.deleted && head.version == marker) {
        return Ok(());
    }
    refuse(ErrorCode::VersionMismatch, "the file has changed since it was listed, so it stays")
}

/// The version that the command wants to delete by its number. Where S3 shows no versions, the one that it calls `null` is
/// the file itself.
fn one_version(ctx: &Ctx<'_>, c: &v1::DeleteFile) -> Result<Option<u64>, Fault> {
    if c.version != Some(NULL_VERSION) || ctx.feature_level()? < RELEASE_0_5 {
        return Ok(c.version);
    }
    let bucket = ctx.get::<Buckets>(&BucketId::from_slice(&c.bucket_id)?)?;
    Ok(c.version.filter(|_| bucket.is_some_and(|bucket| versioning::has_versions(&bucket))))
}

/// Frees the name at once. The versions can be many, so the dropping queue takes them apart in steps.
fn purge(
    ctx: &mut Ctx<'_>,
    bucket_id: BucketId,
    bucket: &v1::BucketRow,
    c: &v1::DeleteFile,
    head: &v1::HeadRow,
    file_id: FileId,
) -> Result<(), Fault> {
    if c.only_kept && (head.marker || rows::first::<PastVersions>(ctx.kv(), &file_id)?.is_some()) {
        return refuse(ErrorCode::VersionMismatch, "the file has versions that stay until they are deleted");
    }
    let mut file = ctx.must_get::<Files>(&file_id)?;
    locks::check_purge(ctx, bucket, file_id, &file)?;
    file.purged = true;
    ctx.put::<Files>(&file_id, &file);
    ctx.delete::<Heads>(&(bucket_id, Tail(c.key.clone())));
    if !head.deleted {
        lower(&mut ctx.count().files, 1);
    }
    if !head.deleted || head.marker {
        let v1::HeadRow { version, size: bytes, saved_bytes, .. } = *head;
        let content = Content { bucket: bucket_id, file: file_id, version, bytes, saved_bytes };
        usage::remove(ctx, Part::Stored, &content)?;
    }
    let kind = v1::DroppingKind::File.into();
    versions::queue(ctx, v1::DroppingRow { kind, id: file_id.to_vec().into(), ..Default::default() });
    Ok(())
}

/// Drops one version now. One that S3 lists and deletes goes to the trash instead.
fn drop_one(
    ctx: &mut Ctx<'_>,
    bucket_id: BucketId,
    bucket: &v1::BucketRow,
    c: &v1::DeleteFile,
    head: &v1::HeadRow,
    version: u64,
) -> OpResult {
    let file_id = file_of(head)?;
    let has_versions = versioning::has_versions(bucket);
    let version = if has_versions { versioning::number(ctx, head, version)? } else { version };
    let Some(row) = ctx.get::<Versions>(&(file_id, Newest(version)))? else {
        return refuse(ErrorCode::NotFound, "the file has no such version");
    };
    // `mc rb --force` and `rclone purge` delete each version by its id, and name no loss.
    let spares = has_versions
        && ctx.credential_kind() == Some(v1::CredentialKind::S3Key)
        && ctx.feature_level()? >= RELEASE_0_13;
    if row.expires_ms != 0 {
        if spares && row.own_id {
            return refuse(ErrorCode::NotFound, "the file has no such version");
        }
        must_reach_trash(ctx, bucket, &c.key)?;
    }
    locks::release(ctx, Target::file(bucket, &c.key), (file_id, version), &row, c.bypass_retention)?;
    if spares && !row.marker && row.expires_ms == 0 {
        versioning::trash_one(ctx, (bucket_id, &c.key), head, version, bucket.keep_ms)?;
    } else if has_versions {
        versioning::drop_one(ctx, bucket_id, &c.key, head, version)?;
    } else {
        bring_back(ctx, bucket_id, &c.key, head, file_id, version)?;
        drop_version(ctx, file_id, version)?;
    }
    if ctx.feature_level()? >= RELEASE_0_13
        && let Some(older) = versions::head(ctx, bucket_id, &c.key)?.filter(|now| now.version < head.version)
    {
        let mut file = ctx.must_get::<Files>(&file_id)?;
        links::withdraw_later(ctx, &mut file, older.version)?;
        ctx.put::<Files>(&file_id, &file);
    }
    Ok(v1::CommandResult {
        file_id: head.file_id.clone(),
        version,
        own_id: row.own_id,
        marker: row.marker,
        ..Default::default()
    })
}

/// If the version that is about to go is the current one, the next older one becomes current.
fn bring_back(
    ctx: &mut Ctx<'_>,
    bucket_id: BucketId,
    key: &str,
    head: &v1::HeadRow,
    file_id: FileId,
    version: u64,
) -> Result<(), Fault> {
    if head.deleted || head.version != version {
        return Ok(());
    }
    let after = (file_id, Newest(version));
    let older = rows::scan::<Versions>(ctx.kv(), &file_id, Some(&after), 1)?.pop();
    if let Some(((_, Newest(older)), mut row)) = older {
        versions::forget_expiry(ctx, bucket_id, row.expires_ms, file_id, older)?;
        usage::remove(ctx, kept_as(&row), &Content::of(bucket_id, file_id, older, &row))?;
        (row.expires_ms, row.protected, row.shared_bytes) = (0, false, 0);
        version_times::revive(ctx, file_id, &mut row)?;
        // An import knows its versions by their origin.
        if row.origin.is_none() {
            version_times::arrive(ctx, &mut row)?;
        }
        ctx.put::<Versions>(&(file_id, Newest(older)), &row);
        usage::add(ctx, Part::Stored, &Content::of(bucket_id, file_id, older, &row))?;
        let file = ctx.must_get::<Files>(&file_id)?;
        ctx.put::<Heads>(&(bucket_id, Tail(key.to_owned())), &head_for(file_id, &file, older, &row));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{World, bucket, delete, delete_version, purge, put_inline};

    #[test]
    fn a_deleted_file_is_kept_and_its_name_is_free() {
        let mut world = World::new();
        let ann = world.user("ann");
        let id = world.ok(ann, bucket("photos", 3, 1000)).created_id;
        let put = world.ok(ann, put_inline(&id, "a", b"one"));
        let gone = world.ok(ann, delete(&id, "a"));
        assert_eq!((gone.file_id.clone(), gone.version > put.version), (put.file_id.clone(), true));
        world.fails(ann, delete(&id, "a"), ErrorCode::NotFound);
        assert_eq!(world.counters().files, 0);
        assert_eq!(world.counters().versions, 1);

        // A new file under the name continues the history.
        let again = world.ok(ann, put_inline(&id, "a", b"two"));
        assert_eq!(again.file_id, put.file_id);
        assert_eq!(world.counters().versions, 2);
    }

    #[test]
    fn deletion_without_keep_leaves_nothing() {
        let mut world = World::new();
        let ann = world.user("ann");
        let id = world.ok(ann, bucket("photos", 3, 0)).created_id;
        world.ok(ann, put_inline(&id, "a", b"one"));
        world.ok(ann, delete(&id, "a"));
        let counters = world.counters();
        assert_eq!((counters.files, counters.versions, counters.manifests), (0, 0, 0));
        world.fails(ann, delete(&id, "a"), ErrorCode::NotFound);
    }

    #[test]
    fn a_purge_frees_the_name_at_once_and_the_versions_in_steps() {
        let mut world = World::new();
        let ann = world.user("ann");
        let id = world.ok(ann, bucket("photos", 3, 1000)).created_id;
        for n in 0..5u8 {
            world.ok(ann, put_inline(&id, "a", &[n]));
        }
        world.ok(ann, purge(&id, "a"));
        assert_eq!(world.counters().versions, 5);
        let fresh = world.ok(ann, put_inline(&id, "a", b"new"));
        world.release_all();
        assert_eq!(world.counters().versions, 1);
        assert_eq!(world.head(&id, "a").unwrap().version, fresh.version);
    }

    /// `if_version` is 0 for all delete markers. So emptying the trash took a file that was written and deleted after the list.
    #[test]
    fn a_purge_that_names_a_delete_marker_spares_what_came_later() {
        for versioning in [None, Some(v1::Versioning::On)] {
            let mut world = World::at_level(RELEASE_0_10);
            let ann = world.user("ann");
            let id = world.ok(ann, bucket("photos", 3, 1000)).created_id;
            if let Some(versioning) = versioning {
                let versioning = versioning.into();
                let set = v1::SetBucket { name: "photos".into(), versioning, ..Default::default() };
                world.ok(ann, v1::command::Kind::SetBucket(set));
            }
            world.ok(ann, put_inline(&id, "a", b"seen"));
            let seen = world.ok(ann, delete(&id, "a")).version;
            let live = world.ok(ann, put_inline(&id, "a", b"unseen")).version;
            for version in [seen, live] {
                world.fails(ann, purge_deleted(&id, version), ErrorCode::VersionMismatch);
            }
            let later = world.ok(ann, delete(&id, "a")).version;
            world.fails(ann, purge_deleted(&id, seen), ErrorCode::VersionMismatch);
            world.ok(ann, purge_deleted(&id, later));
            assert_eq!(world.head(&id, "a"), None);
        }
    }

    #[test]
    fn a_delete_marker_cannot_be_named_below_level_10() {
        let mut world = World::at_level(RELEASE_0_10 - 1);
        let ann = world.user("ann");
        let id = world.ok(ann, bucket("photos", 3, 1000)).created_id;
        world.ok(ann, put_inline(&id, "a", b"one"));
        let marker = world.ok(ann, delete(&id, "a")).version;
        world.fails(ann, purge_deleted(&id, marker), ErrorCode::FailedPrecondition);
    }

    fn purge_deleted(bucket: &[u8], marker: u64) -> v1::command::Kind {
        let v1::command::Kind::DeleteFile(c) = purge(bucket, "a") else { unreachable!() };
        v1::command::Kind::DeleteFile(v1::DeleteFile { if_marker: Some(marker), ..c })
    }

    #[test]
    fn dropping_the_current_version_brings_the_older_one_back() {
        let mut world = World::new();
        let ann = world.user("ann");
        let id = world.ok(ann, bucket("photos", 3, 1000)).created_id;
        let one = world.ok(ann, put_inline(&id, "a", b"one"));
        let two = world.ok(ann, put_inline(&id, "a", b"two"));
        world.fails(ann, delete_version(&id, "a", 77), ErrorCode::NotFound);
        world.ok(ann, delete_version(&id, "a", two.version));
        assert_eq!(world.head(&id, "a").unwrap().version, one.version);
        world.ok(ann, delete_version(&id, "a", one.version));
        assert_eq!(world.head(&id, "a"), None);
    }

    #[test]
    fn another_tenant_sees_no_bucket_and_a_lost_race_is_reported() {
        let mut world = World::new();
        let (ann, bob) = (world.user("ann"), world.user("bob"));
        let id = world.ok(ann, bucket("photos", 3, 0)).created_id;
        world.ok(ann, put_inline(&id, "a", b"one"));
        world.fails(bob, delete(&id, "a"), ErrorCode::BucketNotFound);
        let v1::command::Kind::DeleteFile(c) = delete(&id, "a") else { unreachable!() };
        let raced = v1::command::Kind::DeleteFile(v1::DeleteFile { if_version: Some(1), ..c });
        world.fails(ann, raced, ErrorCode::VersionMismatch);
        // The name may belong to another file meanwhile.
        let v1::command::Kind::DeleteFile(c) = delete(&id, "a") else { unreachable!() };
        let other = v1::command::Kind::DeleteFile(v1::DeleteFile { file_id: vec![1; 16].into(), ..c });
        world.fails(ann, other, ErrorCode::NotFound);
        assert!(!world.head(&id, "a").unwrap().deleted);
    }
}
