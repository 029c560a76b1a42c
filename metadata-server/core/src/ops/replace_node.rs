//! ReplaceNode: an operator gives up a node's data directory, so that another one may take its place. The
//! command itself loses nothing: the copies count until another directory registers. If the old directory comes
//! back before that, it keeps its place (`register_node.rs`).

use dfs_proto::v1;
use dfs_types::ErrorCode;

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::Tail;
use crate::rows::nodes::Nodes;
use crate::rules::forms::{self, Check};

pub(super) fn check(c: &v1::ReplaceNode) -> Check {
    forms::node_id(&c.node_id)?;
    forms::id(&c.incarnation, "incarnation")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::ReplaceNode) -> OpResult {
    ctx.require(Operation::ReplaceNode)?;
    let Some(mut node) = ctx.get::<Nodes>(&Tail(c.node_id.clone()))? else {
        return refuse(ErrorCode::NodeNotFound, format!("there is no node {}", c.node_id));
    };
    if node.incarnation != c.incarnation || node.state() == v1::NodeState::Removed {
        return refuse(ErrorCode::NodeConflict, "the node was removed or has another data directory now");
    }
    node.given_up = true;
    ctx.put_node(&node);
    Ok(v1::CommandResult::default())
}
