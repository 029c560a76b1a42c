//! SetTags: replaces the tags of one version.

use dfs_proto::v1;
use dfs_types::{ErrorCode, FileId};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::authz::{AccessRequest, S3Action, Target};
use crate::rights::Operation;
use crate::rows::buckets::Buckets;
use crate::rows::files::Files;
use crate::rows::versions::{Newest, Versions};
use crate::rules::forms::{self, Check};
use crate::rules::versions::{bucket_of, current_version, head};
use crate::rules::{buckets, tags};

pub(super) fn check(c: &v1::SetTags) -> Check {
    forms::id(&c.file_id, "file id")?;
    tags::check(&c.sealed_tags)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetTags) -> OpResult {
    ctx.require(Operation::SetTags)?;
    let missing = || refuse(ErrorCode::NotFound, "there is no such file or version");
    let name = (FileId::from_slice(&c.file_id)?, Newest(c.version));
    let Some(file) = ctx.get::<Files>(&name.0)?.filter(|file| !file.purged) else { return missing() };
    // A delete marker can be a version too, and has no tags.
    let row = ctx.get::<Versions>(&name)?.filter(|row| !row.marker);
    let Some(mut row) = row else { return missing() };
    if !may_write(ctx, &file, &row, c)? {
        return missing();
    }
    row.sealed_tags = c.sealed_tags.clone();
    ctx.put::<Versions>(&name, &row);
    Ok(v1::CommandResult { file_id: c.file_id.clone(), version: c.version, ..Default::default() })
}

/// Whether the caller may change this version. Older ones need more than the current one.
fn may_write(
    ctx: &Ctx<'_>,
    file: &v1::FileRow,
    row: &v1::VersionRow,
    c: &v1::SetTags,
) -> Result<bool, Fault> {
    let id = bucket_of(file)?;
    let Some(bucket) = ctx.get::<Buckets>(&id)? else { return Ok(false) };
    let version = Target { version: Some(row), ..Target::file(&bucket, &file.key) };
    let called = match c.sealed_tags.is_empty() {
        true => S3Action::DeleteObjectTagging,
        false => S3Action::PutObjectTagging,
    };
    if !buckets::may(ctx, version, called)? {
        return Ok(false);
    }
    let head = head(ctx, id, &file.key)?.filter(|head| head.file_id == c.file_id);
    if current_version(head.as_ref()) == c.version {
        return Ok(true);
    }
    buckets::allows(ctx, AccessRequest::ChangeHistory(version, Some(S3Action::GetObjectVersion)))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use dfs_proto::v1::command::Kind;
    use dfs_types::PrincipalId;
    use dfs_types::limits::MAX_SEALED_TAGS_BYTES;

    use super::*;
    use crate::authz::Actions;
    use crate::rows;
    use crate::rules::features::{RELEASE_0_4, RELEASE_0_5};
    use crate::testing::{World, bucket, copy, purge, put_inline, rename, share};

    fn set(made: &v1::CommandResult, tags: &'static [u8]) -> Kind {
        let (file_id, version) = (made.file_id.clone(), made.version);
        Kind::SetTags(v1::SetTags { file_id, version, sealed_tags: tags.into() })
    }

    fn tags(world: &World, made: &v1::CommandResult) -> Bytes {
        let name = (FileId::from_slice(&made.file_id).unwrap(), Newest(made.version));
        rows::must_get::<Versions>(&world.kv, &name).unwrap().sealed_tags
    }

    /// Ann, her bucket, and a file in it that she has written twice.
    fn world() -> (World, PrincipalId, Bytes, [v1::CommandResult; 2]) {
        let mut world = World::at_level(RELEASE_0_5);
        let ann = world.user("ann");
        let photos = world.ok(ann, bucket("photos", 3, 1000)).created_id;
        let versions = [b"one", b"two"].map(|content| world.ok(ann, put_inline(&photos, "a", content)));
        (world, ann, photos, versions)
    }

    #[test]
    fn each_version_has_tags_of_its_own() {
        let (mut world, ann, photos, [old, new]) = world();
        let set_one = world.ok(ann, set(&old, b"1"));
        assert_eq!((set_one.version, tags(&world, &old).as_ref()), (old.version, &b"1"[..]));
        assert!(tags(&world, &new).is_empty());
        world.ok(ann, set(&new, b"2"));
        world.ok(ann, set(&old, b""));
        assert_eq!((tags(&world, &old).as_ref(), tags(&world, &new).as_ref()), (&b""[..], &b"2"[..]));

        // They go where the version goes. A copy has those that its command brings.
        let copied = world.ok(ann, copy(&new.file_id, new.version, &photos, "b"));
        assert!(tags(&world, &copied).is_empty());
        let moved = world.ok(ann, rename(&photos, "a", "b"));
        assert_eq!(tags(&world, &moved).as_ref(), b"2");
    }

    #[test]
    fn only_for_those_who_may_write_there() {
        let (mut world, ann, photos, [old, new]) = world();
        let bob = world.user("bob");
        world.fails(bob, set(&new, b"1"), ErrorCode::NotFound);
        world.ok(ann, share("photos", bob, Actions::READ));
        world.fails(bob, set(&new, b"1"), ErrorCode::PermissionDenied);
        world.ok(ann, share("photos", bob, Actions::WRITE));
        world.ok(bob, set(&new, b"1"));
        world.fails(bob, set(&old, b"1"), ErrorCode::PermissionDenied);
        let none = v1::CommandResult { version: 5, ..new.clone() };
        world.fails(ann, set(&none, b"1"), ErrorCode::NotFound);
        world.ok(ann, purge(&photos, "a"));
        world.fails(ann, set(&new, b"1"), ErrorCode::NotFound);
    }

    /// Members of release 0.4 would drop the tags of an upload, and stop at a command that sets some.
    #[test]
    fn below_feature_level_5_there_are_no_tags() {
        let mut world = World::at_level(RELEASE_0_4);
        let ann = world.user("ann");
        let photos = world.ok(ann, bucket("photos", 3, 0)).created_id;
        let Kind::PutInline(c) = put_inline(&photos, "a", b"one") else { unreachable!() };
        let tagged = v1::PutInline { sealed_tags: vec![1].into(), ..c.clone() };
        world.fails(ann, Kind::PutInline(tagged), ErrorCode::FailedPrecondition);
        let put = world.ok(ann, Kind::PutInline(c));
        world.fails(ann, set(&put, b"1"), ErrorCode::FailedPrecondition);
    }

    #[test]
    fn tags_have_a_bound() {
        let long = vec![0; MAX_SEALED_TAGS_BYTES + 1].into();
        let c = v1::SetTags { file_id: vec![1; 16].into(), version: 1, sealed_tags: long };
        assert_eq!(check(&c).unwrap_err().code, ErrorCode::LimitExceeded);
    }
}
