//! Why chunks are in the repair queue. The cluster mostly mends them by itself, so the check names only the long wait of an outage.

use dfs_proto::v1;

use crate::{Finding, Remedy, Step, lost_chunks, text, unreadable_chunks};

/// While a third of the nodes are down, shards wait so many times `repair_delay_ms` for them.
pub const OUTAGE_REPAIR_DELAYS: u64 = 10;

/// What the leader's repair worker has met in the last seconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct RepairActivity {
    pub has_copied: bool,
    pub has_failed: bool,
    /// A chunk had no source or no target.
    pub has_unplaced: bool,
    /// A chunk waited for a node that may come back.
    pub has_delayed: bool,
    /// The domain balance has met a chunk whose replicas are all in one of several domains.
    pub is_spreading: bool,
}

/// Whether a third of the nodes are down.
pub fn is_outage(down: usize, up: usize) -> bool {
    down > 0 && 2 * down >= up
}

/// For the check.
pub(crate) fn of_outage(status: &v1::ClusterStatusResponse, activity: RepairActivity) -> Option<Finding> {
    let waits = status.deficits > 0 && activity.has_delayed && !is_planned(status);
    (waits && do_shards_wait_longer(status)).then(|| delayed(status))
}

/// At least one while chunks lack copies. What needs an operator comes first.
pub(crate) fn reasons(status: &v1::ClusterStatusResponse, activity: RepairActivity) -> Vec<Finding> {
    if status.deficits == 0 {
        return Vec::new();
    }
    if status.paused_workers.iter().any(|pause| pause.name == "repair") {
        let remedy = [Remedy::ResumeWorker.on("repair")];
        return vec![Finding::problem("repair_paused", "repair is paused", remedy)];
    }
    let mut found = Vec::new();
    let unreadable = unreadable_chunks(status);
    if unreadable > 0 {
        let remedy = lost_chunks::search(status);
        found.push(Finding::problem("repair_no_source", "some chunks have no copy to repair from", remedy));
    }
    if activity.has_unplaced && status.lacking.iter().map(|count| count.chunks).sum::<u64>() > unreadable {
        found.push(no_target(status));
    }
    if activity.has_failed {
        let remedy = "they are retried; if it goes on, the leader's log has the cause under \"copy failed\"";
        found.push(Finding::warning("repair_failing", "some copies have failed", remedy));
    }
    if activity.has_delayed {
        found.push(delayed(status));
    }
    if activity.has_copied {
        found.push(Finding::warning("repair_running", "missing copies are being made", ""));
    }
    if found.is_empty() {
        let remedy = "if it stays so, `dfsctl cluster workers` shows the last error of the worker repair";
        found.push(Finding::warning("repair_pending", "no copy was finished in the last seconds", remedy));
    }
    found
}

fn no_target(status: &v1::ClusterStatusResponse) -> Finding {
    let takes_chunks = |node: &&v1::NodeInfo| {
        let is_stuck = matches!(node.disk_state(), v1::DiskState::Full | v1::DiskState::ReadOnly);
        node.state() == v1::NodeState::Up && !is_stuck
    };
    let message = format!(
        "no chunk server can take some of the missing copies: {} of {} take chunks, and each holds at most one copy or shard \
         of a chunk",
        status.nodes.iter().filter(takes_chunks).count(),
        status.nodes.len()
    );
    let down = down(status);
    let start = (!down.is_empty()).then(|| Remedy::StartServer.on_all(down));
    Finding::problem(
        "repair_no_target",
        message,
        Vec::from_iter(start.into_iter().chain([Remedy::AddDisk.step()])),
    )
}

fn down(status: &v1::ClusterStatusResponse) -> Vec<&str> {
    let down = status.nodes.iter().filter(|node| node.state() == v1::NodeState::Down);
    down.map(|node| node.node_id.as_str()).collect()
}

fn is_planned(status: &v1::ClusterStatusResponse) -> bool {
    status.nodes.iter().any(|node| node.state() == v1::NodeState::Down && node.maintenance_until_unix_ms > 0)
}

fn do_shards_wait_longer(status: &v1::ClusterStatusResponse) -> bool {
    let up = status.nodes.iter().filter(|node| node.state() == v1::NodeState::Up).count();
    status.coded_chunks > 0 && is_outage(down(status).len(), up)
}

fn delayed(status: &v1::ClusterStatusResponse) -> Finding {
    let begins = if is_planned(status) {
        "when the maintenance ends".to_owned()
    } else if do_shards_wait_longer(status) {
        format!(
            "after repair_delay_ms, and for shards after {OUTAGE_REPAIR_DELAYS} times that, because a third of the chunk servers \
             are down"
        )
    } else {
        "after repair_delay_ms".to_owned()
    };
    let names = down(status);
    let message = format!("repair waits for chunk servers that may come back: {}", text::names(&names));
    let otherwise = Step::manual(format!("otherwise repair begins {begins}"));
    Finding::warning("repair_waits", message, [Remedy::StartServer.on_all(names), otherwise])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_in_the_queue_always_have_a_reason() {
        let codes = |deficits, present, activity| {
            let lacking = vec![v1::CopiesCount { present, wanted: 2, chunks: deficits }];
            let status = v1::ClusterStatusResponse { deficits, lacking, ..Default::default() };
            reasons(&status, activity).iter().map(|reason| reason.code).collect::<Vec<_>>()
        };
        let idle = RepairActivity::default();
        let unplaced = RepairActivity { has_unplaced: true, ..idle };
        assert_eq!(codes(0, 1, unplaced), [""; 0]);
        assert_eq!(codes(48, 1, idle), ["repair_pending"]);
        assert_eq!(codes(48, 1, unplaced), ["repair_no_target"]);
        assert_eq!(codes(48, 0, unplaced), ["repair_no_source"]);
        let busy = RepairActivity { has_copied: true, has_failed: true, has_delayed: true, ..idle };
        assert_eq!(codes(48, 1, busy), ["repair_failing", "repair_waits", "repair_running"]);
    }
}
