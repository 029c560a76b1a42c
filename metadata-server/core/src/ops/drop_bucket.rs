//! DropBucket: removes a bucket that has no files left. Its trash stays, so that it can be restored (`rules/deleted_buckets.rs`),
//! unless the caller gives that up. Below feature level 13 a trash that is not given up refuses. Uploads that were not committed do
//! not keep the bucket.

use dfs_proto::v1;
use dfs_types::{BucketId, ErrorCode};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::authz::{AccessRequest, S3Action};
use crate::rights::Operation;
use crate::rows::bucket_tags::BucketTags;
use crate::rows::buckets::{Buckets, BucketsByName, DeletedBuckets};
use crate::rows::conversions::Conversions;
use crate::rows::cors::Cors;
use crate::rows::feed::Notifications;
use crate::rows::heads::Heads;
use crate::rows::lifecycles::Lifecycles;
use crate::rows::name_index::{LiveNames, MarkedNames};
use crate::rows::websites::Websites;
use crate::rows::{self, Tail};
use crate::rules::forms::{self, Check};
use crate::rules::import_origins::record_deleted_bucket;
use crate::rules::{
    access_lists, bound_links, buckets, deleted_buckets, features, feed, folder_moves, folder_shares, lower,
    permissions, usage, versions,
};

pub(super) fn check(c: &v1::DropBucket) -> Check {
    forms::bucket_name(&c.name)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::DropBucket) -> OpResult {
    ctx.require(Operation::DeleteBucket)?;
    let (id, bucket) = buckets::by_name(ctx, &c.name, S3Action::DeleteBucket)?;
    // Deleted files keep their names until their keep time is over, or until somebody purges them. Files that
    // lost their name to another one can expire without the bucket's row.
    let first = rows::first::<Heads>(ctx.kv(), &id)?;
    let keeps_trash = ctx.feature_level()? >= features::RELEASE_0_13;
    match &first {
        None => {}
        Some((_, head)) if !head.deleted => {
            return refuse(ErrorCode::BucketNotEmpty, format!("bucket {:?} still has files", c.name));
        }
        Some(_)
            if keeps_trash
                && c.purge_trash
                && !ctx.viewer().is_some_and(|viewer| deleted_buckets::is_in_charge(viewer, &bucket)) =>
        {
            let message = "only its owner or an administrator purges the trash with a bucket, and not with a \
                           restricted key: delete the bucket and leave its trash";
            return refuse(ErrorCode::PermissionDenied, message);
        }
        Some(_) if keeps_trash || (c.purge_trash && ctx.feature_level()? >= features::RELEASE_0_12) => {
            check_trash(ctx, c, id, &bucket)?;
        }
        Some(_) => {
            let message =
                format!("bucket {:?} has deleted files that are still kept: purge them first", c.name);
            return refuse(ErrorCode::BucketNotEmpty, message);
        }
    }
    ctx.delete::<Buckets>(&id);
    ctx.delete::<BucketsByName>(&Tail(c.name.clone()));
    record_deleted_bucket(ctx, &bucket)?;
    if ctx.get::<Conversions>(&id)?.is_some() {
        ctx.delete::<Conversions>(&id);
    }
    if ctx.get::<Lifecycles>(&id)?.is_some() {
        ctx.delete::<Lifecycles>(&id);
    }
    if ctx.get::<BucketTags>(&id)?.is_some() {
        ctx.delete::<BucketTags>(&id);
    }
    if ctx.get::<Cors>(&id)?.is_some() {
        ctx.delete::<Cors>(&id);
    }
    if rows::exists::<Notifications>(ctx.kv(), &id)? {
        ctx.delete::<Notifications>(&id);
    }
    if rows::exists::<Websites>(ctx.kv(), &id)? {
        ctx.delete::<Websites>(&id);
    }
    if deleted_buckets::has_leftovers(ctx.kv(), id)? {
        // Nothing else would end them.
        let kind = v1::DroppingKind::Bucket.into();
        versions::queue(ctx, v1::DroppingRow { kind, id: id.to_vec().into(), ..Default::default() });
    }
    let is_kept = keeps_trash && first.is_some() && !c.purge_trash;
    let mut count = 0;
    if is_kept {
        let deleted_unix_ms = ctx.unix_ms;
        ctx.put::<DeletedBuckets>(
            &id,
            &v1::BucketRow { deleted_unix_ms, has_access_row: false, ..bucket.clone() },
        );
        count = usage::uncount_bucket(ctx, id)?.max(1);
    }
    permissions::drop_bucket(ctx, id)?;
    folder_moves::drop_bucket(ctx, id)?;
    bound_links::drop_bucket(ctx, id)?;
    folder_shares::drop_bucket(ctx, id)?;
    access_lists::drop_bucket(ctx, id, &bucket)?;
    lower(&mut ctx.count().buckets, 1);
    if !is_kept {
        deleted_buckets::destroy(ctx, id, &bucket)?;
    }
    Ok(v1::CommandResult { count, ..Default::default() })
}

/// Refuses unless all names of the bucket are in its trash, and the caller may purge them if asked to. It reads a few rows, however many
/// names there are. A locked version is never in the trash, so it counts as stored.
fn check_trash(
    ctx: &mut Ctx<'_>,
    c: &v1::DropBucket,
    id: BucketId,
    bucket: &v1::BucketRow,
) -> Result<(), Fault> {
    let feed = feed::load(ctx, id)?;
    // Files are not deleted on the word of one counter.
    let has_listed_name = rows::first::<LiveNames>(ctx.kv(), &id)?.is_some()
        || rows::first::<MarkedNames>(ctx.kv(), &id)?.is_some();
    let why = match usage::stored_versions(ctx, id)?.map(|count| count.max(has_listed_name.into())) {
        None => "has deleted files, and its usage is still being counted: purge them first",
        Some(1..) => "still has files, past versions or delete markers",
        Some(0) if !c.purge_trash => return Ok(()),
        Some(0) if !ctx.authorize(AccessRequest::PurgeTrash(bucket))?.is_allowed() => {
            "has deleted files that are still kept, and you may not purge them all at once: purge them first"
        }
        Some(0) if c.unchanged_since != 0 && feed.newest.max(feed.start) > c.unchanged_since => {
            "has changed since it was listed: look at its trash again"
        }
        Some(0) => return Ok(()),
    };
    refuse(ErrorCode::BucketNotEmpty, format!("bucket {:?} {why}", c.name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query;
    use crate::testing::{World, bucket, delete, drop_bucket, purge, put_inline};

    #[test]
    fn only_when_nothing_is_left() {
        let mut world = World::at_level(features::RELEASE_0_12);
        let ann = world.user("ann");
        let bob = world.user("bob");
        let id = world.ok(ann, bucket("photos", 3, 1000)).created_id;
        world.ok(ann, put_inline(&id, "a", b"one"));
        world.fails(bob, drop_bucket("photos"), ErrorCode::BucketNotFound);
        world.fails(ann, drop_bucket("photos"), ErrorCode::BucketNotEmpty);
        world.ok(ann, delete(&id, "a"));
        let error = world.fails(ann, drop_bucket("photos"), ErrorCode::BucketNotEmpty);
        assert!(error.message.contains("purge"), "{}", error.message);
        world.ok(ann, purge(&id, "a"));
        world.ok(ann, drop_bucket("photos"));
        world.fails(ann, drop_bucket("photos"), ErrorCode::BucketNotFound);
        world.ok(ann, bucket("photos", 3, 0));
    }

    #[test]
    fn the_members_erase_the_key_of_a_deleted_bucket_from_level_3_on() {
        for (mut world, erased) in [(World::at_level_2(), false), (World::at_level_3(), true)] {
            let ann = world.user("ann");
            world.ok(ann, bucket("photos", 3, 0));
            assert_eq!(query::to_erase(&world.kv).unwrap(), query::ToErase::default());
            let dropped = world.ok(ann, drop_bucket("photos")).position;
            let expected = if erased { dropped } else { 0 };
            assert_eq!(query::to_erase(&world.kv).unwrap().soon.0, expected);
        }
    }
}
