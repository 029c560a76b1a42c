//! CopyFile: makes a new version that shares the manifest of another one. So the work is the same for all
//! sizes, and the chunks are referenced once. The copy has the policy of its own bucket, and the chunks get as
//! many copies as the most demanding of the versions wants (`rules/manifests.rs`).

use dfs_proto::v1;
use dfs_types::{BucketId, ErrorCode, FileId};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::authz::{AccessRequest, S3Action, Target as Wanted};
use crate::rights::Operation;
use crate::rows::buckets::Buckets;
use crate::rows::files::Files;
use crate::rows::versions::{Newest, Versions};
use crate::rules::forms::{self, Check};
use crate::rules::versions::{self, Target, install, installed_serial, policy_for, unused_id};
use crate::rules::{access_lists, buckets, edits, features, locks, manifests, publishing, tags, versioning};

pub(super) fn check(c: &v1::CopyFile) -> Check {
    forms::id(&c.from_file_id, "source file id")?;
    forms::id(&c.bucket_id, "bucket id")?;
    forms::id(&c.file_id, "file id")?;
    forms::key(&c.key)?;
    forms::wrapped(&c.wrapped_version_key, "wrapped version key")?;
    forms::sealed_label(&c.sealed_etag)?;
    locks::check(c.lock.as_ref())?;
    tags::check(&c.sealed_tags)?;
    edits::check(c.edit.as_deref())?;
    forms::root(&c.sealed_root)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::CopyFile) -> OpResult {
    ctx.require(Operation::Copy)?;
    let (bucket_id, bucket) = buckets::for_key(ctx, &c.bucket_id, &c.key, S3Action::PutObject)?;
    let from_id = FileId::from_slice(&c.from_file_id)?;
    let source = match ctx.get::<Files>(&from_id)?.filter(|file| !file.purged) {
        Some(file) => {
            let home = ctx.get::<Buckets>(&BucketId::from_slice(&file.bucket_id)?)?;
            let seen = match &home {
                Some(home) => may_read(ctx, home, from_id, &file, c.from_version)?,
                None => false,
            };
            if seen { ctx.get::<Versions>(&(from_id, Newest(c.from_version)))? } else { None }
        }
        None => None,
    };
    let Some(source) = source.filter(|row| !row.marker) else {
        return refuse(ErrorCode::NotFound, "there is no such file or version");
    };

    let access_list = access_lists::asked(ctx, &bucket, &c.key)?;
    access_lists::note(ctx, bucket_id, access_list.as_ref())?;
    let policy = policy_for(ctx, &bucket, false, source.policy)?;
    let wanted = policy.unwrap_or_default().target;
    // This comes before the old content of the target is dropped, because that may have the same manifest.
    manifests::share(ctx, &source, crate::policy::reference_target(policy))?;
    let file = Wanted::file(&bucket, &c.key);
    let row = v1::VersionRow {
        sealed_root: c.sealed_root.clone(),
        wrapped_version_key: c.wrapped_version_key.clone(),
        owner: ctx.caller.to_vec().into(),
        unix_ms: ctx.unix_ms,
        seal_bucket: c.bucket_id.clone(),
        seal_file: c.file_id.clone(),
        expires_ms: 0,
        protected: false,
        policy,
        own_policy: false,
        by_link: false,
        sealed_etag: features::since_0_4(ctx, &c.sealed_etag)?,
        access_list,
        lock: locks::wanted(ctx, file, c.lock)?,
        sealed_tags: tags::given(ctx, file, &c.sealed_tags)?,
        ..source.clone()
    };
    let target = Target {
        bucket_id,
        bucket: &bucket,
        key: &c.key,
        file_id: FileId::from_slice(&c.file_id)?,
        spare_id: unused_id(ctx.position),
        may_publish: publishing::queues_copy(ctx, &bucket, from_id, c.from_version)?,
        if_version: c.if_version,
        edit: c.edit.as_deref(),
    };
    let file_id = install(ctx, &target, &row)?;
    Ok(v1::CommandResult {
        file_id: file_id.to_vec().into(),
        version: ctx.position,
        copies: wanted,
        target: wanted,
        own_id: versioning::gives_ids(&bucket),
        serial: installed_serial(ctx, file_id)?,
        ..Default::default()
    })
}

/// Whether the caller may read this version. Older ones need more than the current one.
fn may_read(
    ctx: &Ctx<'_>,
    home: &v1::BucketRow,
    file_id: FileId,
    file: &v1::FileRow,
    version: u64,
) -> Result<bool, Fault> {
    let row = match ctx.has_rules_in(home) || home.has_bound_shares {
        true => ctx.get::<Versions>(&(file_id, Newest(version)))?,
        false => None,
    };
    let wanted = Wanted { version: row.as_ref(), ..Wanted::file(home, &file.key) };
    if !buckets::may(ctx, wanted, S3Action::GetObject)? {
        return Ok(false);
    }
    if ctx.authorize(AccessRequest::Target(wanted, S3Action::GetObjectVersion))?.is_allowed() {
        let horizon = ctx.horizon(wanted, S3Action::GetObjectVersion)?.for_file(ctx.kv(), file_id)?;
        if row.as_ref().is_none_or(|row| horizon.shows_version(version, row)) {
            return Ok(true);
        }
    }
    let head = versions::head(ctx, BucketId::from_slice(&home.bucket_id)?, &file.key)?;
    Ok(head.is_some_and(|head| {
        !head.deleted && head.version == version && head.file_id.as_ref() == file_id.as_bytes()
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{World, bucket, copy, delete, purge, put_inline};

    #[test]
    fn a_purged_file_cannot_be_copied_while_it_is_taken_apart() {
        let mut world = World::new();
        let ann = world.user("ann");
        let id = world.ok(ann, bucket("photos", 3, 0)).created_id;
        let a = world.ok(ann, put_inline(&id, "a", b"one"));
        world.ok(ann, purge(&id, "a"));
        world.fails(ann, copy(&a.file_id, a.version, &id, "b"), ErrorCode::NotFound);
    }

    #[test]
    fn copies_share_content_until_the_last_goes() {
        let mut world = World::new();
        let (ann, bob) = (world.user("ann"), world.user("bob"));
        let id = world.ok(ann, bucket("photos", 3, 0)).created_id;
        let other = world.ok(bob, bucket("theirs", 3, 0)).created_id;
        let a = world.ok(ann, put_inline(&id, "a", b"one"));
        world.fails(bob, copy(&a.file_id, a.version, &other, "stolen"), ErrorCode::NotFound);
        world.fails(ann, copy(&a.file_id, a.version, &other, "b"), ErrorCode::BucketNotFound);
        world.fails(ann, copy(&a.file_id, 5, &id, "b"), ErrorCode::NotFound);
        world.ok(ann, copy(&a.file_id, a.version, &id, "b"));
        world.ok(ann, copy(&a.file_id, a.version, &id, "a"));
        world.ok(ann, delete(&id, "a"));
        assert_eq!(world.counters().manifests, 1);
        world.ok(ann, delete(&id, "b"));
        assert_eq!(world.counters().manifests, 0);
    }
}
