//! ForbidStrangers: callers without a credential may do nothing in the whole cluster, whatever the owners of buckets allow.
//! The same command can end that. A new cluster begins without it.

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rules::forms::Check;

pub(super) fn check(_: &v1::ForbidStrangers) -> Check {
    Ok(())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::ForbidStrangers) -> OpResult {
    ctx.require(Operation::ForbidStrangers)?;
    let mut cluster = ctx.must_get::<ClusterMeta>(&Field)?;
    cluster.strangers_forbidden = c.forbidden;
    ctx.put::<ClusterMeta>(&Field, &cluster);
    Ok(v1::CommandResult::default())
}
