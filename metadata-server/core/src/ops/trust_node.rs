//! TrustNode: an operator takes the mark off a node that has failed a proof of possession.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, Step};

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
        let name = &c.node_id;
        let message = format!("not all copies on node {name} are challenged yet");
        let remedy = format!(": try again when `dfsctl node show {name}` has a new last_proof");
        let error = DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("proof_pending");
        return Err(error.with_remedy(remedy, [Step::new("wait", &[])]).into());
    }
    ctx.put_node(&v1::NodeRow { distrusted: false, ..node });
    Ok(v1::CommandResult::default())
}
