//! SetNodeState: notes whether a node is up, suspect or down, or that an administrator drains it. What this
//! means for its chunks is found out later, by a recheck (`crate::recheck`).

use dfs_proto::v1;
use dfs_types::{ErrorCode, PrincipalId};

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::Tail;
use crate::rows::nodes::Nodes;
use crate::rules::features::RELEASE_0_10;
use crate::rules::forms::{self, Check, invalid};
use crate::rules::recheck;

pub(super) fn check(c: &v1::SetNodeState) -> Check {
    forms::node_id(&c.node_id)?;
    forms::id(&c.incarnation, "incarnation")?;
    match c.state() {
        v1::NodeState::Unspecified => Err(invalid("the state is missing or unknown")),
        v1::NodeState::Removed => Err(invalid("a node is removed by DropNode")),
        v1::NodeState::Up | v1::NodeState::Suspect | v1::NodeState::Down | v1::NodeState::Draining => Ok(()),
    }
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetNodeState) -> OpResult {
    ctx.require(Operation::SetNodeState)?;
    let node = ctx.get::<Nodes>(&Tail(c.node_id.clone()))?;
    let Some(mut node) = node else { return refuse(ErrorCode::NodeNotFound, "there is no such node") };
    if node.incarnation != c.incarnation || node.state() == v1::NodeState::Removed {
        return refuse(ErrorCode::NodeConflict, "the node was removed or has another data directory now");
    }
    // Only an administrator can end a drain, and not the leader's view of the node's health.
    let health = match c.state() {
        v1::NodeState::Up => ctx.caller == PrincipalId::default() && ctx.feature_level()? >= RELEASE_0_10,
        state => matches!(state, v1::NodeState::Suspect | v1::NodeState::Down),
    };
    if node.state() == c.state() || (node.state() == v1::NodeState::Draining && health) {
        return Ok(v1::CommandResult::default());
    }
    let class = |state| match state {
        v1::NodeState::Up | v1::NodeState::Suspect => 0,
        v1::NodeState::Draining => 1,
        v1::NodeState::Down | v1::NodeState::Removed | v1::NodeState::Unspecified => 2,
    };
    if class(node.state()) != class(c.state()) {
        recheck::begin(ctx, node.incarnation_number)?;
    }
    node.state = c.state;
    node.state_since_ms = ctx.clock.cluster_ms;
    ctx.put_node(&node);
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::NodeState::{Draining, Up};
    use dfs_proto::v1::command::Kind;

    use super::*;
    use crate::query;
    use crate::rules::features::RELEASE_0_9;
    use crate::testing::{CLUSTER, World};

    /// The leader sees a suspect node's heartbeat, an operator drains the node, and then the leader's proposal is applied.
    #[test]
    fn a_late_proposal_of_the_leader_ends_no_drain() {
        for (level, after_late_proposal) in [(RELEASE_0_10, Draining), (RELEASE_0_9, Up)] {
            let (mut world, ..) = World::at_level(level).and_nodes(&["a"], 1);
            let row = |world: &World| query::node(&world.kv, "n1").unwrap().unwrap().row;
            world.set_state("n1", Draining);
            let v1::NodeRow { node_id, incarnation, .. } = row(&world);
            let up = Kind::SetNodeState(v1::SetNodeState { node_id, incarnation, state: Up.into() });
            world.ok(CLUSTER, up.clone());
            assert_eq!(row(&world).state(), after_late_proposal, "level {level}");
            world.ok(world.admin, up);
            assert_eq!(row(&world).state(), Up, "level {level}");
        }
    }
}
