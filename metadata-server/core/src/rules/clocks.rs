//! Moments by both clocks of the cluster: cluster time, which stands still while there is no leader, and the median of the
//! members' wall clocks, which can be wrong. What must not happen too early waits for both.

use dfs_proto::v1;
use dfs_types::ErrorCode;

use crate::ops::ctx::{Ctx, Fault, refuse};

pub(crate) const DAY_MS: u64 = 24 * 3600 * 1000;

/// The present time by the members' wall clocks.
pub(crate) fn today(ctx: &Ctx<'_>) -> Result<u64, Fault> {
    match ctx.clock.unix_ms {
        0 => {
            let message = "the metadata servers have not agreed on the time yet: try again";
            refuse(ErrorCode::FailedPrecondition, message)
        }
        now => Ok(now),
    }
}

/// The cluster time at which the wall clocks will show this time. For a past time it is the present cluster time.
pub(crate) fn in_cluster_time(clock: &v1::ClockRow, unix_ms: u64) -> u64 {
    clock.cluster_ms.saturating_add(unix_ms.saturating_sub(clock.unix_ms))
}

/// Whether both clocks have come to this moment.
pub(crate) fn both_passed(clock: &v1::ClockRow, cluster_ms: u64, unix_ms: u64) -> bool {
    clock.cluster_ms >= cluster_ms && clock.unix_ms >= unix_ms
}
