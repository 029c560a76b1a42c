//! SetDefaultRedundancy: chooses the policy of new buckets that name none, or goes back to one copy for each disk
//! (`rules/default_copies.rs`). It changes no bucket. The leader has checked that the nodes can place a code.

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rules::forms::{self, Check};

pub(super) fn check(c: &v1::SetDefaultRedundancy) -> Check {
    c.policy.as_ref().map_or(Ok(()), |policy| forms::complete_policy(Some(policy)))
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetDefaultRedundancy) -> OpResult {
    ctx.require(Operation::SetDefaultRedundancy)?;
    let mut cluster = ctx.must_get::<ClusterMeta>(&Field)?;
    cluster.default_redundancy = c.policy;
    ctx.put::<ClusterMeta>(&Field, &cluster);
    Ok(v1::CommandResult::default())
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::command::Kind;
    use dfs_types::ErrorCode;

    use super::*;
    use crate::rules::features::{RELEASE_0_11, RELEASE_0_12};
    use crate::testing::{World, bucket};
    use crate::{policy, query};

    /// `4+2`, or a number of copies.
    fn parse(text: &str) -> v1::Policy {
        let asked = match text.parse() {
            Ok(target) => v1::Policy { target, ..Default::default() },
            Err(_) => v1::Policy::coded(text.parse().unwrap()),
        };
        policy::complete(Some(&asked), &policy::DEFAULT).unwrap()
    }

    fn set(policy: Option<v1::Policy>) -> Kind {
        Kind::SetDefaultRedundancy(v1::SetDefaultRedundancy { policy })
    }

    fn unnamed(name: &str) -> Kind {
        let Kind::PutBucket(c) = bucket(name, 3, 0) else { unreachable!() };
        Kind::PutBucket(v1::PutBucket { default_policy: true, ..c })
    }

    #[test]
    fn a_bucket_keeps_its_default_when_nodes_join_and_the_default_changes() {
        let mut world = World::at_level(RELEASE_0_12);
        world.node("n1", "a");
        let (admin, ann) = (world.admin, world.user("ann"));
        world.ok(ann, unnamed("older"));
        world.ok(admin, set(Some(parse("2+1"))));
        world.ok(ann, unnamed("coded"));
        world.ok(ann, bucket("named", 2, 0));
        world.node("n2", "a");
        world.ok(admin, set(Some(parse("1"))));
        world.ok(ann, unnamed("single"));
        world.ok(admin, set(None));
        world.ok(ann, unnamed("newer"));
        assert_eq!(query::next_conversion(&world.kv).unwrap().map(drop), None);

        let policies = |world: &World| {
            ["older", "coded", "named", "single", "newer"].map(|name| world.bucket(name).policy.unwrap())
        };
        assert_eq!(policies(&world), ["2", "2+1", "2", "1", "2"].map(parse));
        world.node("n3", "a");
        assert_eq!(policies(&world), ["3", "2+1", "2", "1", "3"].map(parse));
    }

    #[test]
    fn it_needs_an_administrator_level_12_and_a_complete_policy() {
        let mut world = World::at_level(RELEASE_0_12);
        let ann = world.user("ann");
        world.fails(ann, set(Some(parse("1"))), ErrorCode::PermissionDenied);
        for policy in [v1::Policy::default(), v1::Policy { target: 4, ..parse("4+2") }] {
            world.fails(world.admin, set(Some(policy)), ErrorCode::InvalidArgument);
        }
        let mut world = World::at_level(RELEASE_0_11);
        world.fails(world.admin, set(Some(parse("4+2"))), ErrorCode::FailedPrecondition);
    }
}
