//! Tick: moves cluster time on, by the time that passed on the leader's monotonic clock since its last tick. It also
//! notes the median of the members' wall clocks, because cluster time stands still while there is no leader.

use dfs_proto::v1;
use dfs_types::limits::MAX_TICK_MS;

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows::clock_marks::ClockMarks;
use crate::rows::meta::{Clock, Field};
use crate::rules::features::{RELEASE_0_3, RELEASE_0_5};
use crate::rules::forms::{Check, invalid};
use crate::rules::{audit, housekeeping, links};

pub(super) fn check(c: &v1::Tick) -> Check {
    if !(1..=MAX_TICK_MS).contains(&c.millis) {
        return Err(invalid(format!("a tick of {} ms, 1 to {MAX_TICK_MS} are allowed", c.millis)));
    }
    audit::check(c)?;
    links::check_uses(&c.link_uses)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::Tick) -> OpResult {
    ctx.require(Operation::Background)?;
    ctx.clock.cluster_ms += c.millis;
    if ctx.feature_level()? >= RELEASE_0_3 {
        if c.unix_ms != 0 {
            ctx.clock.unix_ms = c.unix_ms;
        }
        audit::note(ctx, c)?;
    }
    if ctx.feature_level()? >= RELEASE_0_5 {
        links::note_uses(ctx, &c.link_uses)?;
    }
    let clock = ctx.clock;
    ctx.put::<Clock>(&Field, &clock);
    let position = ctx.position;
    ctx.put::<ClockMarks>(&clock.cluster_ms, &v1::PositionRow { position });
    let count = housekeeping::below_floor(ctx)?;
    Ok(v1::CommandResult { count, ..Default::default() })
}
