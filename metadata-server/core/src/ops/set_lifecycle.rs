//! SetLifecycle: replaces the rules by which a bucket deletes things by itself (`rules/lifecycle.rs`).

use dfs_proto::{lifecycle, v1};

use super::ctx::{Ctx, OpResult};
use crate::authz::{BucketChange, S3Action, Target};
use crate::rights::Operation;
use crate::rows::lifecycles::Lifecycles;
use crate::rules::buckets;
use crate::rules::clocks::{in_cluster_time, today};
use crate::rules::forms::{self, Check};

pub(super) fn check(c: &v1::SetLifecycle) -> Check {
    forms::bucket_name(&c.name)?;
    lifecycle::check(&c.rules)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetLifecycle) -> OpResult {
    ctx.require(Operation::SetLifecycle)?;
    let (id, bucket) = buckets::to_change(ctx, &c.name, BucketChange::Lifecycle)?;
    ctx.must_not_be_forbidden(Target::of(&bucket), S3Action::PutLifecycleConfiguration)?;
    let old = ctx.get::<Lifecycles>(&id)?;
    if c.rules.is_empty() {
        if old.is_some() {
            ctx.delete::<Lifecycles>(&id);
        }
        return Ok(v1::CommandResult::default());
    }
    let mut rules = c.rules.clone();
    for rule in rules.iter_mut().filter(|rule| rule.expire_unix_ms > 0) {
        today(ctx)?;
        rule.expire_cluster_ms = in_cluster_time(&ctx.clock, rule.expire_unix_ms);
    }
    let since_ms = old.map_or(ctx.clock.cluster_ms, |old| old.since_ms);
    ctx.put::<Lifecycles>(&id, &v1::LifecycleRow { rules, position: ctx.position, since_ms });
    Ok(v1::CommandResult::default())
}
