//! RecordProof: a node has completed a round of challenges. The time is in the state, so that a change of leaders neither
//! skips nor repeats a round.

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows::Tail;
use crate::rows::nodes::Nodes;
use crate::rules::forms::{self, Check};

pub(super) fn check(c: &v1::RecordProof) -> Check {
    forms::node_id(&c.node_id)?;
    forms::id(&c.incarnation, "incarnation")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::RecordProof) -> OpResult {
    ctx.require(Operation::Background)?;
    let node = ctx.get::<Nodes>(&Tail(c.node_id.clone()))?;
    if let Some(node) =
        node.filter(|node| node.incarnation == c.incarnation && (c.of_all_copies || !node.distrusted))
    {
        ctx.put_node(&v1::NodeRow {
            proved_ms: ctx.clock.cluster_ms.max(1),
            proved_unix_ms: ctx.unix_ms,
            ..node
        });
    }
    Ok(v1::CommandResult::default())
}
