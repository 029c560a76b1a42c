//! SetPublicAcls: says whether ACL grants to everybody and to all users count in a bucket, or in the buckets that are created from
//! now on. Applications send `x-amz-acl: public-read` to servers that ignore it, so new buckets do too.

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::authz::S3Action;
use crate::rights::Operation;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rules::forms::{self, Check};
use crate::rules::{access_lists, buckets};

pub(super) fn check(c: &v1::SetPublicAcls) -> Check {
    if c.bucket.is_empty() { Ok(()) } else { forms::bucket_name(&c.bucket) }
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetPublicAcls) -> OpResult {
    ctx.require(Operation::SetPublicAcls)?;
    if c.bucket.is_empty() {
        // The same right as for the cluster's other rules about visitors.
        ctx.require(Operation::ForbidStrangers)?;
        let cluster = ctx.must_get::<ClusterMeta>(&Field)?;
        ctx.put::<ClusterMeta>(&Field, &v1::ClusterRow { allows_public_acls: c.allowed, ..cluster });
        return Ok(v1::CommandResult::default());
    }
    let (id, bucket) = buckets::by_name(ctx, &c.bucket, S3Action::PutBucketPublicAccessBlock)?;
    let mut rules = access_lists::rules(ctx, &bucket)?;
    if let Some(block) = rules.block.filter(|block| c.allowed && block.ignore_lists) {
        let rest = v1::PublicAccessBlock { ignore_lists: false, ..block };
        rules.block = Some(rest).filter(|rest| *rest != v1::PublicAccessBlock::default());
        access_lists::put(ctx, id, &rules)?;
    }
    access_lists::set_public_acls(ctx, id, c.allowed)?;
    Ok(v1::CommandResult::default())
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::command::Kind;
    use dfs_types::ErrorCode;

    use super::*;
    use crate::authz::Actions;
    use crate::rules::features::{RELEASE_0_12, RELEASE_0_13};
    use crate::testing::{World, bucket, share};

    fn set(bucket: &str, allowed: bool) -> Kind {
        Kind::SetPublicAcls(v1::SetPublicAcls { bucket: bucket.into(), allowed })
    }

    #[test]
    fn a_bucket_keeps_the_default_with_which_it_was_created() {
        let mut world = World::at_level(RELEASE_0_12);
        let (admin, ann, bob) = (world.admin, world.user("ann"), world.user("bob"));
        world.ok(ann, bucket("old", 3, 0));
        world.ok(admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: RELEASE_0_13 }));
        world.ok(ann, bucket("new", 3, 0));
        world.fails(ann, set("", true), ErrorCode::PermissionDenied);
        world.ok(admin, set("", true));
        world.ok(ann, bucket("open", 3, 0));
        let ignoring =
            |world: &World| ["old", "new", "open"].map(|name| world.bucket(name).ignores_public_acls);
        assert_eq!(ignoring(&world), [false, true, false]);

        world.ok(ann, share("new", bob, Actions::WRITE));
        world.fails(bob, set("new", true), ErrorCode::PermissionDenied);
        world.ok(ann, set("new", true));
        world.ok(ann, set("old", false));
        assert_eq!(ignoring(&world), [true, false, false]);
    }

    #[test]
    fn a_block_that_refuses_public_acls_turns_no_ignored_ones_on() {
        let mut world = World::at_level(RELEASE_0_12);
        let (admin, ann) = (world.admin, world.user("ann"));
        let ignores_after = |world: &mut World, name: &str, refuse_lists, ignore_lists| {
            let change = v1::SetBucketAccess {
                name: name.into(),
                setting: v1::AccessSetting::PublicAccessBlock.into(),
                block: Some(v1::PublicAccessBlock { refuse_lists, ignore_lists, ..Default::default() }),
                ..Default::default()
            };
            world.ok(ann, Kind::SetBucketAccess(change));
            ignore_lists || world.bucket(name).ignores_public_acls
        };
        world.ok(ann, bucket("old", 3, 0));
        ignores_after(&mut world, "old", false, true);
        assert!(!ignores_after(&mut world, "old", true, false), "level 12 stores only the block");

        world.ok(admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: RELEASE_0_13 }));
        world.ok(ann, bucket("new", 3, 0));
        ignores_after(&mut world, "old", false, true);
        for name in ["old", "new"] {
            assert!(ignores_after(&mut world, name, true, false), "{name}");
            assert!(!ignores_after(&mut world, name, false, false), "{name}");
            assert!(!ignores_after(&mut world, name, true, false), "{name}");
        }
        // The console says what it means, whatever else the block has.
        for allowed in [false, true] {
            let change = v1::SetBucketAccess {
                name: "new".into(),
                setting: v1::AccessSetting::PublicAccessBlock.into(),
                block: Some(v1::PublicAccessBlock { refuse_policy: allowed, ..Default::default() }),
                public_acls: Some(allowed),
                ..Default::default()
            };
            world.ok(ann, Kind::SetBucketAccess(change));
            assert_eq!(world.bucket("new").ignores_public_acls, !allowed);
        }
    }
}
