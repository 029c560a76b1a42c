//! DropNode: removes a node from the cluster. It must have no chunks left, so it is drained first.

use dfs_proto::v1;
use dfs_types::ErrorCode;

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::Tail;
use crate::rows::nodes::Nodes;
use crate::rules::forms::{self, Check};
use crate::rules::recheck;

pub(super) fn check(c: &v1::DropNode) -> Check {
    forms::node_id(&c.node_id)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::DropNode) -> OpResult {
    ctx.require(Operation::RemoveNode)?;
    let node = ctx.get::<Nodes>(&Tail(c.node_id.clone()))?;
    let Some(mut node) = node.filter(|node| node.state() != v1::NodeState::Removed) else {
        return refuse(ErrorCode::NodeNotFound, format!("there is no node {:?}", c.node_id));
    };
    let incarnation = ctx.incarnation(node.incarnation_number)?;
    if incarnation.chunks > 0 {
        let message = format!("node {} still has {} chunks: drain it first", c.node_id, incarnation.chunks);
        return refuse(ErrorCode::NodeConflict, message);
    }
    // A client may be about to send chunks to a node that still takes them. These puts would end with a copy
    // too few.
    if !matches!(node.state(), v1::NodeState::Draining | v1::NodeState::Down) {
        let message = format!("node {} still takes chunks", c.node_id);
        return refuse(ErrorCode::NodeConflict, message);
    }
    incarnation.retired = true;
    recheck::begin(ctx, node.incarnation_number)?; // its open delete orders are removed in steps
    node.state = v1::NodeState::Removed.into();
    node.state_since_ms = ctx.clock.cluster_ms;
    node.wrapped_secret = Default::default();
    ctx.put_node(&node);
    Ok(v1::CommandResult::default())
}
