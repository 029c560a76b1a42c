//! The state of this node's disk, as heartbeats, `/ready` and the log have it.
//!
//! A full node stays ready. It serves reads and deletes, and an unready pod would use up the disruption budget and hold up
//! a rolling restart just when the operator adds nodes.

use dfs_proto::v1::DiskState;
use serde_json::{Value, json};

use crate::store::Usage;

/// `probed`: what the last write probe found. A store stops on a full disk too, and only the probe tells the two apart.
pub(super) fn disk_state(usage: &Usage, probed: DiskState) -> DiskState {
    if usage.stopped { probed } else { DiskState::with_free(usage.free) }
}

/// In whole percent of the capacity, because `/ready` needs no credential and must not show the size of single puts.
pub(super) fn ready_detail(usage: &Usage, state: DiskState) -> Value {
    let percent = |bytes: u64| bytes.saturating_mul(100) / usage.capacity.max(1);
    json!({
        "state": state.word(),
        "free_percent": percent(usage.free),
        "reclaimable_percent": percent(usage.reclaimable),
    })
}

pub(super) fn log_change(before: DiskState, now: DiskState, usage: &Usage) {
    let Usage { free, used, reclaimable, capacity, .. } = *usage;
    match now {
        _ if now == before => {}
        DiskState::Full => tracing::warn!(
            free,
            used,
            reclaimable,
            capacity,
            "the disk is full, and reads and deletes go on: `dfsctl cluster check` says how to get space, with more disks or \
             with fewer copies"
        ),
        DiskState::ReadOnly => tracing::error!("the disk takes no writes: repair or replace it"),
        DiskState::Ok if before != DiskState::Unspecified => {
            tracing::info!(free, "the disk takes new chunks again");
        }
        DiskState::Ok | DiskState::Unspecified => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_probe_calls_a_stopped_store_full_or_read_only() {
        let usage = |free, stopped| Usage { free, stopped, ..Usage::default() };
        assert_eq!(disk_state(&usage(1 << 30, false), DiskState::ReadOnly), DiskState::Ok);
        assert_eq!(disk_state(&usage(4 << 20, false), DiskState::Ok), DiskState::Full);
        for probed in [DiskState::Ok, DiskState::Full, DiskState::ReadOnly] {
            assert_eq!(disk_state(&usage(0, true), probed), probed);
        }
    }
}
