//! TrustNode: an operator takes the mark off a node that has failed a proof of possession.

use dfs_proto::v1;
use dfs_types::ErrorCode;

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::Tail;
use crate::rows::nodes::Nodes;
use crate::rules::forms::{self, Check};

pub(super) fn check(c: &v1::TrustNode) -> Check {
    forms::node_id(&c.node_id)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::TrustNode) -> OpResult {
    ctx.require(Operation::TrustNode)?;
    let Some(node) = ctx.get::<Nodes>(&Tail(c.node_id.clone()))? else {
        return refuse(ErrorCode::NodeNotFound, format!("there is no node {}", c.node_id));
    };
    // Otherwise the next inventory would take the node's word for the copies that it has lost.
    if node.distrusted && node.proved_ms == 0 {
        let message = format!(
            "not all copies on node {0} are challenged yet: try again when `dfsctl node show {0}` has a new last_proof",
            c.node_id
        );
        return refuse(ErrorCode::FailedPrecondition, message);
    }
    ctx.put_node(&v1::NodeRow { distrusted: false, ..node });
    Ok(v1::CommandResult::default())
}
