//! AllowNode: an operator lets a server register under the name of a node that was removed. Otherwise anybody with the
//! old certificate could come back into the cluster with an empty data directory.

use dfs_proto::v1;
use dfs_types::ErrorCode;

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::Tail;
use crate::rows::nodes::Nodes;
use crate::rules::forms::{self, Check};

pub(super) fn check(c: &v1::AllowNode) -> Check {
    forms::node_id(&c.node_id)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::AllowNode) -> OpResult {
    ctx.require(Operation::AllowNode)?;
    let Some(mut node) = ctx.get::<Nodes>(&Tail(c.node_id.clone()))? else {
        return refuse(ErrorCode::NodeNotFound, format!("there was no node {}", c.node_id));
    };
    if node.state() != v1::NodeState::Removed {
        return refuse(ErrorCode::NodeConflict, format!("node {} is part of the cluster", c.node_id));
    }
    node.allowed = true;
    ctx.put_node(&node);
    Ok(v1::CommandResult::default())
}
