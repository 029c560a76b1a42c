//! CommitUpload: makes an upload the current version of its name, or changes nothing. A repeated commit gets
//! the same answer until the epoch floor has passed the first one, if it names the same content and metadata.

use dfs_proto::v1;
use dfs_types::{ErrorCode, FileId};

use super::append_page;
use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::authz::Target as Wanted;
use crate::rights::Operation;
use crate::rows::conversions::ManifestConversions;
use crate::rows::manifests::Manifests;
use crate::rules::forms::{self, Check, invalid};
use crate::rules::manifests::change_versions;
use crate::rules::versions::{Target, policy_for};
use crate::rules::{
    access_lists, buckets, edits, features, imports, locks, publishing, tags, upload_links, uploads,
    versioning,
};

pub(super) fn check(c: &v1::CommitUpload) -> Check {
    forms::id(&c.upload_id, "upload id")?;
    forms::sealed_label(&c.sealed_etag)?;
    locks::check(c.lock.as_ref())?;
    imports::check(c.origin.as_ref(), c.lock.as_ref())?;
    tags::check(&c.sealed_tags)?;
    edits::check(c.edit.as_deref())?;
    if !c.parts_hash.is_empty() {
        forms::hash(&c.parts_hash, "hash of the list of parts")?;
    }
    if !c.chunk_list_hash.is_empty() {
        forms::hash(&c.chunk_list_hash, "hash of the list of chunks")?;
    }
    if !c.metadata_hash.is_empty() {
        forms::hash(&c.metadata_hash, "hash of the metadata")?;
    }
    if let Some(page) = &c.last_page {
        append_page::check(page)?;
        if page.upload_id != c.upload_id || page.referenced {
            return Err(invalid("the last page is not one of this upload"));
        }
    }
    forms::root(&c.sealed_root)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::CommitUpload) -> OpResult {
    ctx.require(Operation::CommitUpload)?;
    let (id, mut upload) = uploads::find(ctx, &c.upload_id)?;
    if let (v1::UploadState::Committed, Some(result)) = (upload.state(), &upload.result) {
        check_repetition(c, &upload)?;
        return Ok(v1::CommandResult { replayed: true, ..result.clone() });
    }
    if !upload.part_of.is_empty() {
        return refuse(ErrorCode::FailedPrecondition, "the upload is for a part of another one");
    }
    if let Some(page) = &c.last_page {
        // The root has the hash of this very page. An equal one that came first was sealed with another nonce.
        if page.first_index != upload.chunks {
            let message = "another request has appended chunks during the commit: repeat the commit";
            return refuse(ErrorCode::ManifestMismatch, message);
        }
        append_page::apply(ctx, page)?;
        (_, upload) = uploads::find(ctx, &c.upload_id)?;
    }
    let (bucket_id, bucket) = buckets::to_go_on(ctx, &upload.bucket_id, &upload.key)?;
    check_totals(c, &upload)?;
    let access_list = match upload.multipart {
        true => access_lists::asked_before(ctx, &bucket, &upload)?,
        false => access_lists::asked(ctx, &bucket, &upload.key)?,
    };
    access_lists::note(ctx, bucket_id, access_list.as_ref())?;
    let empty = upload.chunks == 0;
    let policy = policy_for(ctx, &bucket, upload.own_policy, upload.policy)?;
    let file = Wanted { goes_on: upload.multipart, ..Wanted::file(&bucket, &upload.key) };
    let lock = match upload.lock {
        Some(lock) => Some(lock),
        None => locks::wanted(ctx, file, c.lock)?,
    };
    let row = v1::VersionRow {
        size: upload.bytes,
        saved_bytes: upload.saved_bytes,
        chunks: upload.chunks,
        manifest_id: if empty { Default::default() } else { c.upload_id.clone() },
        inline: false,
        sealed_root: c.sealed_root.clone(),
        wrapped_version_key: upload.wrapped_version_key.clone(),
        owner: ctx.caller.to_vec().into(),
        unix_ms: ctx.unix_ms,
        policy,
        seal_bucket: upload.bucket_id.clone(),
        seal_file: upload.file_id.clone(),
        seal_upload: c.upload_id.clone(),
        expires_ms: 0,
        protected: false,
        realm_id: upload.realm_id.clone(),
        own_policy: upload.own_policy,
        sealed_etag: features::since_0_4(ctx, &c.sealed_etag)?,
        lock,
        access_list,
        sealed_tags: tags::given(ctx, file, &c.sealed_tags)?,
        ..Default::default()
    };
    let target = Target {
        bucket_id,
        bucket: &bucket,
        key: &upload.key,
        file_id: FileId::from_slice(&upload.file_id)?,
        spare_id: FileId(id.0),
        may_publish: !upload.has_copied_part && !publishing::is_copied_within(ctx, &bucket)?,
        if_version: c.if_version,
        edit: c.edit.as_deref(),
    };
    let file_id = upload_links::install(ctx, &target, &row, c.origin.clone())?;
    let wanted = policy.unwrap_or_default().target;
    if !empty {
        let mut manifest = v1::ManifestRow {
            chunks: upload.chunks,
            pages: upload.pages,
            size: upload.bytes,
            realm_id: upload.realm_id.clone(),
            policy: upload.policy,
            ..Default::default()
        };
        change_versions(ctx, id, &mut manifest, None, Some(crate::policy::reference_target(policy)));
        // Its pages were raised, and the bucket may have gone back to the policy with which they were written.
        if upload.raised_target != 0 {
            ctx.put::<ManifestConversions>(&id, &v1::ManifestConversionRow { next: 0 });
        }
        ctx.put::<Manifests>(&id, &manifest);
        ctx.count().manifests += 1;
    }
    let result = v1::CommandResult {
        position: ctx.position,
        file_id: file_id.to_vec().into(),
        version: ctx.position,
        copies: upload.copies,
        target: wanted,
        own_id: versioning::gives_ids(&bucket),
        ..Default::default()
    };
    // An empty file has no pages that say from which list of parts it comes.
    if empty && upload.multipart && ctx.feature_level()? >= features::RELEASE_0_8 {
        if c.parts_replaced < upload.parts_replaced {
            return refuse(ErrorCode::InvalidArgument, "a part was replaced while the upload was completed");
        }
        upload.parts_hash = c.parts_hash.clone();
    }
    // The list of parts names the content of a multipart upload.
    if !upload.multipart && ctx.feature_level()? >= features::RELEASE_0_12 {
        upload.chunk_list_hash = c.chunk_list_hash.clone();
    }
    if ctx.feature_level()? >= features::RELEASE_0_13 {
        upload.metadata_hash = c.metadata_hash.clone();
    }
    uploads::bury(ctx, id, &upload, v1::UploadState::Committed, Some(result.clone()))?;
    // Each commit leaves a row that answers repetitions, so each deletes up to two old ones.
    uploads::forget_tombstones(ctx, 2)?;
    Ok(result)
}

/// A success must mean that the file has what this commit names. Commits below feature level 12 left nothing to compare with.
fn check_repetition(c: &v1::CommitUpload, committed: &v1::UploadRow) -> Result<(), Fault> {
    let names_other_chunks = !c.chunk_list_hash.is_empty() && c.chunk_list_hash != committed.chunk_list_hash;
    let has_other_totals = (c.chunks, c.size) != (committed.chunks, committed.bytes);
    if !committed.chunk_list_hash.is_empty() && (names_other_chunks || has_other_totals) {
        let message = "the upload was committed with other chunks: begin a new upload to store these";
        return refuse(ErrorCode::ManifestMismatch, message);
    }
    if !committed.metadata_hash.is_empty() && c.metadata_hash != committed.metadata_hash {
        let message = "the upload was committed with another content type, user metadata, tags or lock: begin a new \
                       upload to store these";
        return refuse(ErrorCode::ManifestMismatch, message);
    }
    Ok(())
}

/// The caller and the pages must agree on what the file consists of.
fn check_totals(c: &v1::CommitUpload, upload: &v1::UploadRow) -> Result<(), Fault> {
    if c.chunks != upload.chunks || c.size != upload.bytes {
        let message = format!(
            "the commit says {} chunks and {} bytes, the pages have {} and {}",
            c.chunks, c.size, upload.chunks, upload.bytes
        );
        return refuse(ErrorCode::ManifestMismatch, message);
    }
    if upload.size.is_some_and(|size| size != upload.bytes) {
        let message = format!("the upload was begun for {} bytes, it has {}", upload.size(), upload.bytes);
        return refuse(ErrorCode::ManifestMismatch, message);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{CLUSTER, World, begin, commit, page, upload_id};
    use dfs_proto::v1::command::Kind;

    fn world() -> (World, dfs_types::PrincipalId, bytes::Bytes) {
        World::with_nodes(&["a", "b", "c"], 3)
    }

    #[test]
    fn answered_the_same_until_the_floor_passes() {
        let (mut world, ann, bucket) = world();
        let upload = world.upload(ann, &bucket, "a", &[1, 2], &["n1", "n2"]);
        world.fails(ann, commit(&upload, 1), ErrorCode::ManifestMismatch);
        let bob = world.user("bob");
        world.fails(bob, commit(&upload, 2), ErrorCode::UploadNotFound);
        let first = world.ok(ann, commit(&upload, 2));
        assert_eq!((first.copies, first.target), (2, 3));
        let again = world.ok(ann, commit(&upload, 2));
        assert_eq!((again.version, again.position, again.replayed), (first.version, first.position, true));
        assert_eq!(world.counters().versions, 1);
        let at = [world.at("n1"), world.at("n2")];
        world.fails(ann, page(&upload, 2, &[3], &at), ErrorCode::UploadNotFound);

        let position = world.position();
        world.ok(CLUSTER, Kind::RaiseEpochFloor(v1::RaiseEpochFloor { position }));
        world.fails(ann, commit(&upload, 2), ErrorCode::UploadNotFound);
        assert_eq!(crate::query::system::upload(&world.kv, upload_id(&upload)).unwrap(), None);
    }

    /// A commit of one chunk that brings its page.
    fn with_page(world: &World, upload: &[u8], chunk: u8) -> v1::CommitUpload {
        let Kind::CommitUpload(c) = commit(upload, 1) else { unreachable!() };
        let at = [world.at("n1"), world.at("n2")];
        let Kind::AppendPage(page) = page(upload, 0, &[chunk], &at) else { unreachable!() };
        v1::CommitUpload { last_page: Some(Box::new(page)), chunk_list_hash: vec![chunk; 32].into(), ..c }
    }

    #[test]
    fn a_refused_commit_leaves_no_page_and_a_repetition_must_name_the_same_chunks() {
        let (mut world, ann, bucket) = World::at_level(features::RELEASE_0_12).and_nodes(&["a", "b", "c"], 3);
        let c = begin(&world, ann, &bucket, "a", 3);
        let upload = world.ok(ann, c).created_id;
        let (refused, right) = (with_page(&world, &upload, 1), with_page(&world, &upload, 2));
        let stale = v1::CommitUpload { if_version: Some(7), ..refused.clone() };
        world.fails(ann, Kind::CommitUpload(stale), ErrorCode::VersionMismatch);
        assert_eq!(world.counters().chunks, 0);
        world.ok(ann, Kind::CommitUpload(right.clone()));
        assert!(world.chunk(ann, 1).is_none() && world.chunk(ann, 2).is_some());

        assert!(world.ok(ann, Kind::CommitUpload(right)).replayed);
        assert!(world.ok(ann, commit(&upload, 1)).replayed);
        world.fails(ann, Kind::CommitUpload(refused), ErrorCode::ManifestMismatch);
        world.fails(ann, commit(&upload, 2), ErrorCode::ManifestMismatch);
    }

    #[test]
    fn the_last_page_is_not_taken_for_an_equal_one_that_came_first() {
        let (mut world, ann, bucket) = World::at_level(features::RELEASE_0_12).and_nodes(&["a", "b", "c"], 3);
        let upload = world.upload(ann, &bucket, "a", &[1], &["n1", "n2"]);
        let late = with_page(&world, &upload, 1);
        world.fails(ann, Kind::CommitUpload(late), ErrorCode::ManifestMismatch);
    }

    #[test]
    fn below_level_12_a_commit_brings_no_page_and_leaves_no_hash() {
        let (mut world, ann, bucket) = World::at_level(features::RELEASE_0_11).and_nodes(&["a", "b"], 2);
        let c = begin(&world, ann, &bucket, "a", 2);
        let upload = world.ok(ann, c).created_id;
        let mut c = with_page(&world, &upload, 1);
        world.fails(ann, Kind::CommitUpload(c.clone()), ErrorCode::FailedPrecondition);
        world.ok(ann, Kind::AppendPage(*c.last_page.take().unwrap()));
        world.ok(ann, Kind::CommitUpload(c));
        let row = crate::query::system::upload(&world.kv, upload_id(&upload)).unwrap().unwrap();
        assert_eq!((row.chunk_list_hash.len(), row.chunks), (0, 0));
    }

    #[test]
    fn a_lost_race_leaves_the_upload_open() {
        let (mut world, ann, bucket) = world();
        let guarded = |upload: &[u8], version| {
            let Kind::CommitUpload(c) = commit(upload, 1) else { unreachable!() };
            Kind::CommitUpload(v1::CommitUpload { if_version: Some(version), ..c })
        };
        let one = world.upload(ann, &bucket, "a", &[1], &["n1", "n2"]);
        let two = world.upload(ann, &bucket, "a", &[2], &["n1", "n2"]);
        let first = world.ok(ann, guarded(&one, 0));
        world.fails(ann, guarded(&two, 0), ErrorCode::VersionMismatch);
        let second = world.ok(ann, guarded(&two, first.version));
        assert_eq!(second.file_id, first.file_id);
        world.release_all();
        assert_eq!(world.chunk(ann, 1).unwrap().wanted, 0);
    }

    #[test]
    fn an_empty_upload_is_an_empty_file_and_a_declared_size_binds() {
        let (mut world, ann, bucket) = world();
        let c = begin(&world, ann, &bucket, "empty", 3);
        let upload = world.ok(ann, c).created_id;
        world.ok(ann, commit(&upload, 0));
        assert_eq!(world.head(&bucket, "empty").unwrap().size, 0);

        let Kind::BeginUpload(c) = begin(&world, ann, &bucket, "sized", 3) else { unreachable!() };
        let sized = world.ok(ann, Kind::BeginUpload(v1::BeginUpload { size: Some(5), ..c })).created_id;
        world.fails(ann, commit(&sized, 0), ErrorCode::ManifestMismatch);
    }

    #[test]
    fn no_half_file_is_visible_and_the_bucket_may_go_meanwhile() {
        let (mut world, ann, bucket) = world();
        let upload = world.upload(ann, &bucket, "a", &[1], &["n1", "n2"]);
        assert_eq!(world.head(&bucket, "a"), None);
        world.ok(ann, crate::testing::drop_bucket("photos"));
        world.fails(ann, commit(&upload, 1), ErrorCode::BucketNotFound);
    }
}
