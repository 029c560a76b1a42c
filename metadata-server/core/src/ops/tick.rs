//! Tick: moves cluster time on, by the time that passed on the leader's monotonic clock since its last tick. It also
//! notes the median of the members' wall clocks, because cluster time stands still while there is no leader.

use dfs_proto::v1;
use dfs_types::limits::{MAX_IDLE_TICK_MS, MAX_TICK_MS};

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows::clock_marks::ClockMarks;
use crate::rows::meta::{Clock, Field};
use crate::rules::features::{RELEASE_0_3, RELEASE_0_5, RELEASE_0_12};
use crate::rules::forms::{Check, invalid};
use crate::rules::{audit, housekeeping, links};

pub(super) fn check(c: &v1::Tick) -> Check {
    check_length(c, MAX_IDLE_TICK_MS)?;
    audit::check(c)?;
    links::check_uses(&c.link_uses)
}

fn check_length(c: &v1::Tick, most: u64) -> Check {
    if !(1..=most).contains(&c.millis) {
        return Err(invalid(format!("a tick of {} ms, 1 to {most} are allowed", c.millis)));
    }
    Ok(())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::Tick) -> OpResult {
    ctx.require(Operation::Background)?;
    if ctx.feature_level()? < RELEASE_0_12 {
        check_length(c, MAX_TICK_MS)?;
    }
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

#[cfg(test)]
mod tests {
    use dfs_proto::v1::command::Kind;
    use dfs_types::ErrorCode;

    use super::*;
    use crate::query;
    use crate::rules::features::RELEASE_0_11;
    use crate::testing::{CLUSTER, World};

    #[test]
    fn a_long_tick_needs_level_12() {
        let long = || Kind::Tick(v1::Tick { millis: MAX_TICK_MS + 1, ..Default::default() });
        World::at_level(RELEASE_0_11).fails(CLUSTER, long(), ErrorCode::InvalidArgument);
        let mut world = World::at_level(RELEASE_0_12);
        world.ok(CLUSTER, long());
        assert_eq!(query::clock(&world.kv).unwrap().cluster_ms, MAX_TICK_MS + 1);
    }
}
