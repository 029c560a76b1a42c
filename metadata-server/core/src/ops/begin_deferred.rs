//! BeginDeferred: begins an upload whose chunks are stored already, appends its first page, and may end it. So a small
//! file takes one command. Each step has the rules of its own command, and if one refuses, nothing is changed.
//!
//! Until this command, only their epochs keep the chunks from garbage collection (`rules/purges.rs::fit`).

use dfs_proto::v1;
use dfs_proto::v1::begin_deferred::End;
use dfs_types::ErrorCode;

use super::ctx::{Ctx, OpResult, refuse};
use super::{append_page, begin_upload, commit_upload, put_part};
use crate::rules::forms::{Check, invalid};

pub(super) fn check(c: &v1::BeginDeferred) -> Check {
    let begin = c.begin.as_ref().ok_or_else(|| invalid("the beginning of the upload is missing"))?;
    begin_upload::check(begin)?;
    if begin.multipart {
        return Err(invalid("a multipart upload cannot be deferred"));
    }
    c.page.iter().try_for_each(append_page::check)?;
    let ended = match &c.end {
        Some(End::Commit(commit)) => commit_upload::check(commit).map(|()| &commit.upload_id)?,
        Some(End::Part(part)) => put_part::check(part).map(|()| &part.upload_id)?,
        None => &begin.upload_id,
    };
    if *ended != begin.upload_id || c.page.as_ref().is_some_and(|page| page.upload_id != begin.upload_id) {
        return Err(invalid("the steps are of different uploads"));
    }
    Ok(())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::BeginDeferred) -> OpResult {
    // The tombstone of an ended upload keeps its id taken until the floor passes it. From then on this does.
    if c.deferred_at < ctx.clock.epoch_floor {
        return refuse(ErrorCode::UploadNotFound, "the upload has expired");
    }
    let mut result = begin_upload::apply(ctx, c.begin.as_ref().expect("checked"))?;
    if let Some(page) = &c.page {
        result = append_page::apply(ctx, page)?;
    }
    match &c.end {
        Some(End::Commit(commit)) => commit_upload::apply(ctx, commit),
        Some(End::Part(part)) => put_part::apply(ctx, part),
        None => Ok(result),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use dfs_proto::v1::command::Kind;
    use dfs_types::{Position, PrincipalId};

    use super::*;
    use crate::apply::{RELEASE_0_9, dry_run};
    use crate::query;
    use crate::testing::{CHUNK_BYTES, CLUSTER, World, begin, commit, page, upload_id};

    fn world(level: u32) -> (World, PrincipalId, Bytes) {
        World::at_level(level).and_nodes(&["a", "b"], 2)
    }

    /// A whole put of one chunk to the key "a".
    fn put(world: &World, ann: PrincipalId, bucket: &[u8], chunk: u8) -> v1::BeginDeferred {
        let Kind::BeginUpload(begin) = begin(world, ann, bucket, "a", 2) else { unreachable!() };
        let at = [world.at("n1"), world.at("n2")];
        let Kind::AppendPage(page) = page(&begin.upload_id, 0, &[chunk], &at) else { unreachable!() };
        let Kind::CommitUpload(commit) = commit(&begin.upload_id, 1) else { unreachable!() };
        let (page, end) = (Some(page), Some(End::Commit(commit)));
        v1::BeginDeferred { begin: Some(begin), deferred_at: world.position(), page, end }
    }

    fn id_of(c: &v1::BeginDeferred) -> Bytes {
        c.begin.as_ref().unwrap().upload_id.clone()
    }

    #[test]
    fn one_command_makes_the_file_and_never_a_second_one() {
        let (mut world, ann, bucket) = world(RELEASE_0_9);
        let c = put(&world, ann, &bucket, 1);
        let result = world.ok(ann, Kind::BeginDeferred(c.clone()));
        assert_eq!((result.copies, result.version), (2, world.position()));
        assert_eq!(world.head(&bucket, "a").unwrap().size, u64::from(CHUNK_BYTES));
        assert_eq!((world.counters().uploads, world.chunk(ann, 1).unwrap().wanted), (0, 2));

        world.fails(ann, Kind::BeginDeferred(c.clone()), ErrorCode::AlreadyExists);
        world.tick(1);
        let position = world.position();
        world.ok(CLUSTER, Kind::RaiseEpochFloor(v1::RaiseEpochFloor { position }));
        world.fails(ann, Kind::BeginDeferred(c), ErrorCode::UploadNotFound);
        assert_eq!(world.counters().versions, 1);
    }

    #[test]
    fn a_refused_step_leaves_nothing_of_the_others() {
        let (mut world, ann, bucket) = world(RELEASE_0_9);
        let mut guarded = put(&world, ann, &bucket, 1);
        let Some(End::Commit(commit)) = &mut guarded.end else { unreachable!() };
        commit.if_version = Some(7);
        let mut one_copy = put(&world, ann, &bucket, 1);
        one_copy.page.as_mut().unwrap().locations[0].stored.pop();
        let mut mixed = put(&world, ann, &bucket, 1);
        mixed.end = guarded.end.clone();
        for (c, code) in [
            (guarded, ErrorCode::VersionMismatch),
            (one_copy, ErrorCode::ChunksMissing),
            (mixed, ErrorCode::InvalidArgument),
        ] {
            world.fails(ann, Kind::BeginDeferred(c.clone()), code);
            assert_eq!(query::system::upload(&world.kv, upload_id(&id_of(&c))).unwrap(), None);
            assert!(world.chunk(ann, 1).is_none() && world.head(&bucket, "a").is_none());
        }
    }

    #[test]
    fn without_an_end_it_is_an_open_upload() {
        let (mut world, ann, bucket) = world(RELEASE_0_9);
        let c = v1::BeginDeferred { end: None, ..put(&world, ann, &bucket, 1) };
        world.ok(ann, Kind::BeginDeferred(c.clone()));
        assert_eq!(world.head(&bucket, "a"), None);
        let at = [world.at("n1"), world.at("n2")];
        world.ok(ann, page(&id_of(&c), 1, &[2], &at));
        world.ok(ann, commit(&id_of(&c), 2));
        assert_eq!(world.head(&bucket, "a").unwrap().size, 2 * u64::from(CHUNK_BYTES));
    }

    #[test]
    fn a_dry_run_decides_as_apply_does_and_changes_nothing() {
        for (level, outcome) in [(8, Err(ErrorCode::FailedPrecondition)), (RELEASE_0_9, Ok(true))] {
            let (world, ann, bucket) = world(level);
            let kind = Some(Kind::BeginDeferred(put(&world, ann, &bucket, 1)));
            let command = v1::Command { principal_id: ann.to_vec().into(), kind, ..Default::default() };
            let state = dry_run(&world.kv, Position(world.position()), command).map_err(|error| error.code);
            let key = world.chunk_key(ann, 1);
            assert_eq!(state.map(|state| query::chunk(&state, key).unwrap().is_some()), outcome);
            assert!(world.chunk(ann, 1).is_none());
        }
    }
}
