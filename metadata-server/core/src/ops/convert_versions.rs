//! ConvertVersions: gives stored versions the policy that their bucket has now. The leader goes through the
//! bucket's files (`query/conversions.rs`) and names the versions that have another policy. Each is checked
//! again here.
//!
//! For a stored file only the number of copies matters, because `min_ack` is about the moment of writing.

use dfs_proto::v1;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{BucketId, FileId};

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows::buckets::Buckets;
use crate::rows::conversions::Conversions;
use crate::rows::files::Files;
use crate::rows::versions::{Newest, Versions};
use crate::rules::forms::{self, Check};
use crate::rules::versions::set_policy;

pub(super) fn check(c: &v1::ConvertVersions) -> Check {
    forms::id(&c.bucket_id, "bucket id")?;
    if c.versions.len() > MAX_CHUNKS_PER_BACKGROUND_COMMAND {
        return Err(forms::invalid("too many versions for one command"));
    }
    c.versions.iter().try_for_each(|version| forms::id(&version.file_id, "file id"))
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::ConvertVersions) -> OpResult {
    ctx.require(Operation::Background)?;
    let id = BucketId::from_slice(&c.bucket_id)?;
    let same = |row: &v1::ConversionRow| row.position == c.position;
    let Some(mut conversion) = ctx.get::<Conversions>(&id)?.filter(same) else {
        return Ok(v1::CommandResult::default());
    };
    ctx.work_off::<Conversions>(&id);
    let policy = ctx.must_get::<Buckets>(&id)?.policy.unwrap_or_default();
    let mut count = 0;
    for named in &c.versions {
        let file_id = FileId::from_slice(&named.file_id)?;
        let ours = |file: &v1::FileRow| file.bucket_id == c.bucket_id && !file.purged;
        if !ctx.get::<Files>(&file_id)?.is_some_and(|file| ours(&file)) {
            continue;
        }
        if let Some(row) = ctx.get::<Versions>(&(file_id, Newest(named.version)))?
            && differs(&row, policy)
        {
            set_policy(ctx, file_id, named.version, row, policy)?;
            count += 1;
        }
    }
    if c.done {
        ctx.delete::<Conversions>(&id);
    } else {
        (conversion.files, conversion.files_done) = (c.files, c.files_done);
        ctx.put::<Conversions>(&id, &conversion);
    }
    Ok(v1::CommandResult { count, ..Default::default() })
}

/// Whether a version should have its bucket's policy and has another one. Policies do not matter for inline
/// content, because every metadata server has it, and not for delete markers, which have none.
pub(crate) fn differs(row: &v1::VersionRow, policy: v1::Policy) -> bool {
    !row.inline && !row.marker && !row.own_policy && row.policy != Some(policy)
}

#[cfg(test)]
mod tests {
    //! `bucket set --copies 3` left stored files at two copies, and nothing said so.

    use bytes::Bytes;
    use dfs_proto::v1::command::Kind;
    use dfs_types::PrincipalId;

    use super::*;
    use crate::query;
    use crate::testing::*;

    fn set(copies: u32) -> Kind {
        set_bucket("photos", copies)
    }

    fn world() -> (World, PrincipalId, Bytes) {
        World::at_level_2().and_nodes(&["a", "b", "c"], 2)
    }

    /// A file in a bucket of two copies, on two nodes.
    fn file(
        world: &mut World,
        owner: PrincipalId,
        bucket: &[u8],
        key: &str,
        chunks: &[u8],
    ) -> v1::CommandResult {
        let upload = world.upload_at(owner, bucket, key, chunks, &["n1", "n2"], 2, false);
        world.ok(owner, commit(&upload, chunks.len()))
    }

    fn wanted(world: &World, owner: PrincipalId, chunk: u8) -> u32 {
        world.chunk(owner, chunk).unwrap().wanted
    }

    #[test]
    fn stored_files_get_the_copies_that_their_bucket_says_now() {
        let (mut world, ann, photos) = world();
        file(&mut world, ann, &photos, "a", &[1, 2]);
        world.ok(ann, set(3));
        assert_eq!((wanted(&world, ann, 1), world.counters().deficits), (2, 0));
        world.convert_all();
        assert_eq!((wanted(&world, ann, 1), wanted(&world, ann, 2), world.counters().deficits), (3, 3, 2));
        world.ok(ann, set(1));
        world.convert_all();
        assert_eq!((wanted(&world, ann, 1), wanted(&world, ann, 2), world.counters().deficits), (1, 1, 0));
        world.ok(ann, delete(&photos, "a"));
        world.release_all();
        assert_eq!(world.counters().trash_chunks, 2);
    }

    /// The leader takes surplus copies off these chunks after the step, so they must be those that the step changes.
    #[test]
    fn the_chunks_of_the_next_step_are_known_before_it() {
        let (mut world, ann, photos) = world();
        file(&mut world, ann, &photos, "a", &[1, 2]);
        assert_eq!(query::references_to_convert(&world.kv).unwrap(), None);
        world.ok(ann, set(3));
        world.convert_versions();
        let chunks = [1, 2].map(|n| world.chunk_key(ann, n)).to_vec();
        assert_eq!(query::references_to_convert(&world.kv).unwrap(), Some(chunks));
        assert_eq!((wanted(&world, ann, 1), wanted(&world, ann, 2)), (2, 2));
        world.convert_all();
        assert_eq!(query::references_to_convert(&world.kv).unwrap(), None);
    }

    #[test]
    fn at_level_1_a_policy_holds_for_new_files_alone() {
        let (mut world, ann, photos) = World::with_nodes(&["a", "b", "c"], 2);
        file(&mut world, ann, &photos, "a", &[1]);
        world.ok(ann, set(3));
        assert_eq!(query::next_conversion(&world.kv).unwrap(), None);
        let step = Kind::ConvertReferences(v1::ConvertReferences { count: 1 });
        world.fails(CLUSTER, step, dfs_types::ErrorCode::FailedPrecondition);
        // What was missed can be made up for after the upgrade.
        let admin = world.admin;
        world.ok(admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: 2 }));
        world.ok(ann, set(3));
        world.convert_all();
        assert_eq!(wanted(&world, ann, 1), 3);
    }

    /// Older versions, deleted files, and files that were being put: none is left out. One that was put with a
    /// number of its own keeps it.
    #[test]
    fn all_versions_are_converted_but_those_with_a_number_of_their_own() {
        let (mut world, ann, _) = world();
        world.ok(ann, bucket("kept", 2, 1_000_000));
        let kept = world.bucket("kept").bucket_id;
        file(&mut world, ann, &kept, "a", &[1]);
        file(&mut world, ann, &kept, "a", &[2]);
        file(&mut world, ann, &kept, "deleted", &[3]);
        world.ok(ann, delete(&kept, "deleted"));
        let under_way = world.upload_at(ann, &kept, "under way", &[4], &["n1", "n2"], 2, false);
        let own = world.upload_at(ann, &kept, "own", &[5], &["n1", "n2"], 2, true);
        world.ok(ann, commit(&own, 1));
        world.ok(ann, set_bucket("kept", 3));
        world.convert_all();
        assert_eq!(world.ok(ann, commit(&under_way, 1)).target, 3);
        world.convert_all();
        assert_eq!([1, 2, 3, 4, 5].map(|chunk| wanted(&world, ann, chunk)), [3, 3, 3, 3, 2]);
    }

    /// Copies share their chunks: the bucket that wants most decides, as long as its copy is there.
    #[test]
    fn chunks_shared_by_buckets_have_the_copies_of_the_one_that_wants_most() {
        let (mut world, ann, photos) = world();
        let other = world.ok(ann, bucket("other", 3, 0)).created_id;
        let a = file(&mut world, ann, &photos, "a", &[1]);
        world.ok(ann, copy(&a.file_id, a.version, &other, "copy"));
        world.convert_all();
        assert_eq!(wanted(&world, ann, 1), 3);
        // Another file with the same content, written separately.
        file(&mut world, ann, &photos, "same", &[1]);
        world.ok(ann, set(1));
        world.convert_all();
        assert_eq!(wanted(&world, ann, 1), 3);
        world.ok(ann, delete(&other, "copy"));
        world.convert_all();
        assert_eq!(wanted(&world, ann, 1), 1);
    }

    /// The bucket wants three copies, then one, and then three again before all chunks were changed. The
    /// chunks that were not changed yet must stay at three copies.
    #[test]
    fn a_conversion_that_is_called_off_lowers_nothing_more() {
        let (mut world, ann, photos) = World::at_level_2().and_nodes(&["a", "b", "c"], 3);
        let upload = world.upload(ann, &photos, "a", &[1], &["n1", "n2", "n3"]);
        let at = [world.at("n1"), world.at("n2"), world.at("n3")];
        for chunk in 2..=4 {
            world.ok(ann, page(&upload, u32::from(chunk) - 1, &[chunk], &at));
        }
        world.ok(ann, commit(&upload, 4));
        let all = |world: &World| [1, 2, 3, 4].map(|chunk| wanted(world, ann, chunk));
        world.ok(ann, set(1));
        world.convert_versions();
        let page_by_page = Kind::ConvertReferences(v1::ConvertReferences { count: 1 });
        world.ok(CLUSTER, page_by_page.clone());
        world.ok(CLUSTER, page_by_page.clone());
        assert_eq!(all(&world), [1, 1, 3, 3]);
        world.ok(ann, set(3));
        world.convert_versions();
        world.ok(CLUSTER, page_by_page.clone());
        assert_eq!(all(&world), [3, 1, 3, 3]);
        // If the file is deleted in between, each reference is released for the number of copies that it was
        // counted for.
        world.ok(ann, delete(&photos, "a"));
        world.release_all();
        assert_eq!(world.counters().trash_chunks, 4);
        world.ok(CLUSTER, page_by_page);
        assert_eq!(query::next_conversion(&world.kv).unwrap(), None);
    }

    /// It was the first of the list, so the leader found nothing else to do, and no bucket got its number of copies.
    #[test]
    fn an_unreadable_conversion_does_not_stop_those_of_other_buckets() {
        let (mut world, ann, photos) = world();
        let other = world.ok(ann, bucket("other", 2, 0)).created_id;
        for bucket in [&photos, &other] {
            file(&mut world, ann, bucket, "a", &[1]);
        }
        world.ok(ann, set(3));
        world.ok(ann, set_bucket("other", 3));
        let broken = query::next_conversion(&world.kv).unwrap().unwrap().0;
        world.plant::<Conversions>(&broken, Some(b"\x07"));

        // What the leader does.
        let error = query::next_conversion(&world.kv).unwrap_err();
        let bucket_id = query::unreadable_conversion(&error).unwrap().to_vec().into();
        let set_aside = Kind::ConvertVersions(v1::ConvertVersions { bucket_id, ..Default::default() });
        world.fails(CLUSTER, set_aside, dfs_types::ErrorCode::Inconsistent);
        assert_ne!(query::next_conversion(&world.kv).unwrap().unwrap().0, broken);
        world.convert_all();
        assert_eq!(wanted(&world, ann, 1), 3);
    }

    #[test]
    fn a_walk_that_began_before_the_bucket_was_set_again_changes_nothing() {
        let (mut world, ann, photos) = world();
        let a = file(&mut world, ann, &photos, "a", &[1]);
        let old = world.ok(ann, set(3)).position;
        world.ok(ann, set(1));
        let late = Kind::ConvertVersions(v1::ConvertVersions {
            bucket_id: photos.clone(),
            position: old,
            versions: vec![v1::VersionRef { file_id: a.file_id, version: a.version }],
            done: true,
            ..Default::default()
        });
        assert_eq!(world.ok(CLUSTER, late).count, 0);
        assert!(query::next_conversion(&world.kv).unwrap().is_some());
        world.ok(ann, delete(&photos, "a"));
        world.ok(ann, drop_bucket("photos"));
        assert_eq!(query::next_conversion(&world.kv).unwrap(), None);
    }
}
