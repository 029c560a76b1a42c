//! PutInline: writes a small file with one command. Its sealed content is part of the state.

use dfs_proto::v1;
use dfs_types::limits::MAX_INLINE_BYTES;
use dfs_types::{ChunkId, DfsError, ErrorCode, FileId, UploadId};

use super::ctx::{Ctx, OpResult, refuse};
use crate::authz::{S3Action, Target as Wanted};
use crate::rights::Operation;
use crate::rows::inline::Inlines;
use crate::rows::manifests::Manifests;
use crate::rows::pages::Entry;
use crate::rows::uploads::Uploads;
use crate::rules::forms::{self, Check, invalid};
use crate::rules::versions::Target;
use crate::rules::{
    access_lists, buckets, edits, features, imports, locks, publishing, tags, upload_links, versioning,
};

/// Room for one secret, nonce and tag.
const MAX_SEALED_PAGE: usize = 128;

pub(super) fn check(c: &v1::PutInline) -> Check {
    forms::id(&c.bucket_id, "bucket id")?;
    forms::id(&c.file_id, "file id")?;
    forms::id(&c.upload_id, "upload id")?;
    forms::key(&c.key)?;
    forms::root(&c.sealed_root)?;
    forms::sealed_label(&c.sealed_etag)?;
    locks::check(c.lock.as_ref())?;
    imports::check(c.origin.as_ref(), c.lock.as_ref())?;
    tags::check(&c.sealed_tags)?;
    edits::check(c.edit.as_deref())?;
    forms::wrapped(&c.wrapped_version_key, "wrapped version key")?;
    forms::complete_policy(c.policy.as_ref())?;
    if c.size > MAX_INLINE_BYTES as u64 {
        let message = format!("inline content has at most {MAX_INLINE_BYTES} bytes, not {}", c.size);
        return Err(DfsError::new(ErrorCode::LimitExceeded, message));
    }
    let sealed = match c.size {
        0 => 0,
        size => Entry::raw(ChunkId::default(), size as u32).sealed_length(),
    };
    if c.sealed.len() as u64 != sealed {
        return Err(invalid(format!("{} bytes are sealed to {sealed}, not {}", c.size, c.sealed.len())));
    }
    if c.sealed_page.is_empty() != (c.size == 0) {
        return Err(invalid("a sealed page belongs to content, and to an empty file none"));
    }
    forms::at_most(&c.sealed_page, MAX_SEALED_PAGE, "sealed page")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PutInline) -> OpResult {
    ctx.require(Operation::PutInline)?;
    let (bucket_id, bucket) = buckets::for_key(ctx, &c.bucket_id, &c.key, S3Action::PutObject)?;
    let id = UploadId::from_slice(&c.upload_id)?;
    if ctx.get::<Manifests>(&id)?.is_some() || ctx.get::<Uploads>(&id)?.is_some() {
        return refuse(ErrorCode::AlreadyExists, "the upload id is taken");
    }
    let access_list = access_lists::asked(ctx, &bucket, &c.key)?;
    access_lists::note(ctx, bucket_id, access_list.as_ref())?;
    let empty = c.size == 0;
    let file = Wanted::file(&bucket, &c.key);
    let row = v1::VersionRow {
        size: c.size,
        chunks: u32::from(!empty),
        manifest_id: if empty { Default::default() } else { c.upload_id.clone() },
        inline: !empty,
        sealed_root: c.sealed_root.clone(),
        wrapped_version_key: c.wrapped_version_key.clone(),
        owner: ctx.caller.to_vec().into(),
        unix_ms: ctx.unix_ms,
        policy: c.policy,
        seal_bucket: c.bucket_id.clone(),
        seal_file: c.file_id.clone(),
        seal_upload: c.upload_id.clone(),
        expires_ms: 0,
        protected: false,
        realm_id: Default::default(),
        own_policy: false,
        sealed_etag: features::since_0_4(ctx, &c.sealed_etag)?,
        access_list,
        lock: locks::wanted(ctx, file, c.lock)?,
        sealed_tags: tags::given(ctx, file, &c.sealed_tags)?,
        ..Default::default()
    };
    let target = Target {
        bucket_id,
        bucket: &bucket,
        key: &c.key,
        file_id: FileId::from_slice(&c.file_id)?,
        spare_id: FileId(id.0),
        may_publish: !publishing::is_copied_within(ctx, &bucket)?,
        if_version: c.if_version,
        edit: c.edit.as_deref(),
    };
    let file_id = upload_links::install(ctx, &target, &row, c.origin.clone())?;
    if !empty {
        let manifest = v1::ManifestRow {
            refs: 1,
            chunks: 1,
            size: c.size,
            policy: c.policy,
            inline: true,
            ..Default::default()
        };
        ctx.put::<Manifests>(&id, &manifest);
        ctx.count().manifests += 1;
        let content = v1::InlineRow { sealed: c.sealed.clone(), sealed_page: c.sealed_page.clone() };
        ctx.put::<Inlines>(&id, &content);
    }
    // Every member has the content, so the policy does not matter. The answer says what it asks for.
    let target = c.policy.unwrap_or_default().target;
    Ok(v1::CommandResult {
        file_id: file_id.to_vec().into(),
        version: ctx.position,
        copies: target,
        target,
        own_id: versioning::gives_ids(&bucket),
        ..Default::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{World, bucket, put_inline, rename};

    fn guarded(bucket: &[u8], key: &str, content: &[u8], if_version: u64) -> v1::command::Kind {
        let v1::command::Kind::PutInline(c) = put_inline(bucket, key, content) else { unreachable!() };
        v1::command::Kind::PutInline(v1::PutInline { if_version: Some(if_version), ..c })
    }

    #[test]
    fn compare_and_swap() {
        let mut world = World::new();
        let ann = world.user("ann");
        let id = world.ok(ann, bucket("photos", 3, 0)).created_id;
        let first = world.ok(ann, guarded(&id, "a", b"one", 0));
        world.fails(ann, guarded(&id, "a", b"two", 0), ErrorCode::VersionMismatch);
        world.fails(ann, guarded(&id, "a", b"two", 7), ErrorCode::VersionMismatch);
        world.fails(ann, guarded(&id, "b", b"two", 7), ErrorCode::VersionMismatch);
        let second = world.ok(ann, guarded(&id, "a", b"two", first.version));
        assert_eq!(first.file_id, second.file_id);
        assert!(second.version > first.version);
        // Nothing is kept: the first content is gone.
        assert_eq!(world.counters().versions, 1);
        assert_eq!(world.counters().manifests, 1);
    }

    /// Members of release 0.3 apply the same log below feature level 4, and do not know the field.
    #[test]
    fn etags_are_kept_from_feature_level_4_on() {
        for (mut world, kept) in [(World::at_level_3(), false), (World::at_level_4(), true)] {
            let ann = world.user("ann");
            let id = world.ok(ann, bucket("photos", 3, 0)).created_id;
            world.ok(ann, put_inline(&id, "a", b"one"));
            world.ok(ann, rename(&id, "a", "b"));
            assert_eq!(world.head(&id, "b").unwrap().sealed_etag.is_empty(), !kept);
        }
    }

    #[test]
    fn forms() {
        let v1::command::Kind::PutInline(good) = put_inline(&[1; 16], "a", b"one") else { unreachable!() };
        check(&good).unwrap();
        let bad = |change: fn(&mut v1::PutInline)| {
            let mut c = good.clone();
            change(&mut c);
            check(&c).unwrap_err().code
        };
        assert_eq!(bad(|c| c.size = 16 * 1024 + 1), ErrorCode::LimitExceeded);
        assert_eq!(bad(|c| c.size = 4), ErrorCode::InvalidArgument);
        assert_eq!(bad(|c| c.size = 0), ErrorCode::InvalidArgument);
        assert_eq!(bad(|c| c.sealed_page = Default::default()), ErrorCode::InvalidArgument);
        assert_eq!(bad(|c| c.key = "a\0".into()), ErrorCode::InvalidName);
        assert_eq!(bad(|c| c.key = "k".repeat(5000)), ErrorCode::InvalidName);
        assert_eq!(bad(|c| c.sealed_root = vec![0; 20_000].into()), ErrorCode::LimitExceeded);
    }
}
