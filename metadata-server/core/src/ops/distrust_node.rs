//! DistrustNode: a node has failed a challenge for a copy. `stored.epoch` is the epoch that the copy had before the challenge.
//!
//! A copy is unlisted before it is deleted, and is listed again only with a higher epoch. So if it is still listed with that
//! epoch, the node had no order to delete it. A challenge that raced with a trim, or that of a stale leader, accuses no node.

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::rows::Tail;
use crate::rows::nodes::Nodes;
use crate::rules::forms::{self, Check};
use crate::rules::locations::change_listed;

pub(super) fn check(c: &v1::DistrustNode) -> Check {
    forms::changes(&c.failed)
}

/// `count` says how many of the failures hold.
pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::DistrustNode) -> OpResult {
    let mut count = 0;
    change_listed(ctx, &c.failed, |ctx, listed| {
        let holder = ctx.holder(listed.number)?;
        let name = Tail(holder.node_id.clone());
        if holder.current && listed.location().epoch == listed.epoch {
            let node = ctx.must_get::<Nodes>(&name)?;
            ctx.put_node(&v1::NodeRow { distrusted: true, proved_ms: 0, ..node });
            count += 1;
        }
        Ok(false)
    })?;
    Ok(v1::CommandResult { count, ..Default::default() })
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::command::Kind;
    use dfs_types::ErrorCode;

    use super::*;
    use crate::query;
    use crate::testing::{CLUSTER, World, change};

    fn row(world: &World, name: &str) -> v1::NodeRow {
        query::node(&world.kv, name).unwrap().unwrap().row
    }

    /// A chunk with a surplus copy, and its three copies as they are listed.
    fn stored() -> (World, [v1::LocationChange; 3]) {
        let (mut world, ann, bucket) = World::at_level(9).and_nodes(&["a", "b", "c"], 2);
        world.upload_at(ann, &bucket, "a", &[1], &["n1", "n2", "n3"], 2, false);
        let chunk = world.chunk(ann, 1).unwrap();
        let listed = [0, 1, 2].map(|n| {
            let copy = &chunk.copies[n];
            change(chunk.key, v1::StoredAt { epoch: copy.epoch, ..world.at(&copy.holder.node_id) })
        });
        (world, listed)
    }

    #[test]
    fn a_copy_that_was_trimmed_or_made_again_accuses_no_node() {
        let (mut world, listed) = stored();
        let trim = v1::TrimLocations { changes: vec![listed[0].clone()] };
        assert_eq!(world.ok(CLUSTER, Kind::TrimLocations(trim)).count, 1);
        let again = v1::LocationChange { stored: Some(world.at("n2")), ..listed[1].clone() };
        world.ok(CLUSTER, Kind::AddLocations(v1::AddLocations { changes: vec![again] }));
        assert_eq!(
            world.ok(CLUSTER, Kind::DistrustNode(v1::DistrustNode { failed: listed.into() })).count,
            1
        );
        assert_eq!(["n1", "n2", "n3"].map(|name| row(&world, name).distrusted), [false, false, true]);
    }

    #[test]
    fn the_mark_outlasts_a_restart_and_ends_only_after_a_round_over_all_copies() {
        let (mut world, [failed, ..]) = stored();
        let admin = world.principal("root2", v1::Role::Admin);
        let incarnation = row(&world, "n1").incarnation;
        let proof = |of_all_copies| {
            Kind::RecordProof(v1::RecordProof {
                node_id: "n1".into(),
                incarnation: incarnation.clone(),
                of_all_copies,
            })
        };
        let trust = || Kind::TrustNode(v1::TrustNode { node_id: "n1".into() });
        world.ok(CLUSTER, proof(false));
        world.ok(CLUSTER, Kind::DistrustNode(v1::DistrustNode { failed: vec![failed] }));
        world.node("n1", "a");
        world.ok(CLUSTER, proof(false));
        world.fails(admin, trust(), ErrorCode::FailedPrecondition);
        world.ok(CLUSTER, proof(true));
        assert!(row(&world, "n1").distrusted);
        world.ok(admin, trust());
        assert!(!row(&world, "n1").distrusted);
    }
}
