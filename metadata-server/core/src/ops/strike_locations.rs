//! StrikeLocations: takes copies off the list, because their node was asked and said that they are missing or
//! bad. `stored.epoch` is the epoch that the copy had at that moment. A copy that was made since stays.

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::rules::forms::{self, Check};
use crate::rules::locations::change_listed;
use crate::rules::purges;

pub(super) fn check(c: &v1::StrikeLocations) -> Check {
    forms::changes(&c.changes)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::StrikeLocations) -> OpResult {
    change_listed(ctx, &c.changes, |ctx, listed| {
        if listed.location().epoch != listed.epoch {
            return Ok(false);
        }
        listed.take();
        // Receipts that the node gave for this chunk before no longer count.
        purges::forbid(ctx, listed.key, listed.number)?;
        Ok(true)
    })
}
