//! SetBucketTags: replaces the tags of a bucket.

use dfs_proto::v1;
use dfs_types::limits::MAX_SEALED_BUCKET_TAGS_BYTES;

use super::ctx::{Ctx, OpResult};
use crate::authz::BucketChange;
use crate::rights::Operation;
use crate::rows::bucket_tags::BucketTags;
use crate::rules::buckets;
use crate::rules::forms::{self, Check};

pub(super) fn check(c: &v1::SetBucketTags) -> Check {
    forms::bucket_name(&c.name)?;
    forms::at_most(&c.sealed_tags, MAX_SEALED_BUCKET_TAGS_BYTES, "sealed tags")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetBucketTags) -> OpResult {
    ctx.require(Operation::SetBucketTags)?;
    let (id, _) = buckets::to_change(ctx, &c.name, BucketChange::Tagging)?;
    if !c.sealed_tags.is_empty() {
        ctx.put::<BucketTags>(&id, &v1::BucketTagsRow { sealed: c.sealed_tags.clone() });
    } else if ctx.get::<BucketTags>(&id)?.is_some() {
        ctx.delete::<BucketTags>(&id);
    }
    Ok(v1::CommandResult::default())
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::command::Kind;
    use dfs_types::{BucketId, ErrorCode};

    use super::*;
    use crate::query;
    use crate::rules::features::RELEASE_0_5;
    use crate::testing::{World, bucket, drop_bucket};

    #[test]
    fn they_stay_until_they_are_replaced_or_the_bucket_goes() {
        let mut world = World::at_level(RELEASE_0_5);
        let (ann, bob) = (world.user("ann"), world.user("bob"));
        let id = world.ok(ann, bucket("photos", 3, 0)).created_id;
        let id = BucketId::from_slice(&id).unwrap();
        let set = |tags: &'static [u8]| {
            Kind::SetBucketTags(v1::SetBucketTags { name: "photos".into(), sealed_tags: tags.into() })
        };
        let tags =
            |world: &World| query::bucket_tags(&world.kv, crate::authz::Authorized::system(id)).unwrap();
        world.ok(ann, set(b"1"));
        world.fails(bob, set(b"2"), ErrorCode::BucketNotFound);
        assert_eq!(tags(&world).as_ref(), b"1");
        for _ in 0..2 {
            world.ok(ann, set(b""));
            assert!(tags(&world).is_empty());
        }
        world.ok(ann, set(b"3"));
        world.ok(ann, drop_bucket("photos"));
        assert!(tags(&world).is_empty());
    }
}
