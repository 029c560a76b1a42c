//! PauseRebalancing: an operator stops or resumes rebalancing. It is in the state, so that the next leader keeps to it.

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rules::forms::Check;

pub(super) fn check(_: &v1::PauseRebalancing) -> Check {
    Ok(())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PauseRebalancing) -> OpResult {
    ctx.require(Operation::SetBalance)?;
    let mut cluster = ctx.must_get::<ClusterMeta>(&Field)?;
    cluster.rebalancing_paused = c.paused;
    ctx.put::<ClusterMeta>(&Field, &cluster);
    Ok(v1::CommandResult::default())
}
