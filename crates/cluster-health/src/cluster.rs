//! Findings about chunks, the metadata and background work. What the cluster mends by itself, such as missing replicas, is left out.

use dfs_proto::v1;

use crate::Finding;

pub(crate) fn findings(status: &v1::ClusterStatusResponse) -> Vec<Finding> {
    let mut found = of_chunks(status);
    if status.inconsistent_count > 0 {
        let message = format!("the metadata is inconsistent at {} rows", status.inconsistent_count);
        found.push(Finding::problem(
            "inconsistent",
            message,
            "`dfsctl explain inconsistent` says what to do",
        ));
    }
    for name in &status.nodes_ahead {
        let message =
            format!("chunk server {name} has heard of a later state of the metadata than the cluster has");
        let remedy = "if the metadata was put back from a snapshot, start all chunk servers and metadata servers: a recovery \
                      opens when most chunk servers agree. If not, stop this one, delete the file POSITION in its data \
                      directory, and start it";
        found.push(Finding::problem("node_ahead", message, remedy));
    }
    if status.recovery.is_some() {
        let message = "a recovery is open, and chunk servers keep what no file refers to";
        found.push(Finding::problem(
            "recovery_open",
            message,
            "check the files, then `dfsctl cluster end-recovery`",
        ));
    }
    if status.feature_level_supported > status.feature_level {
        let message = format!(
            "the upgrade is not finished: the feature level is {} of {}",
            status.feature_level, status.feature_level_supported
        );
        let remedy = "`dfsctl cluster feature-level raise`; there is no way back from that";
        found.push(Finding::problem("feature_level", message, remedy));
    }
    for pause in &status.paused_workers {
        let node =
            if pause.node_id.is_empty() { String::new() } else { format!(" --node {}", pause.node_id) };
        let remedy = format!("`dfsctl cluster workers resume {}{node}`", pause.name);
        found.push(Finding::problem("worker_paused", format!("the worker {} is paused", pause.name), remedy));
    }
    if status.nodes.iter().all(|node| node.state() == v1::NodeState::Removed) {
        let remedy = "start one, or add a disk to a machine with `dfsctl disk add DIR` (under `dfsctl serve`: one more folder)";
        found.push(Finding::warning("no_nodes", "there are no chunk servers", remedy));
    }
    found
}

fn of_chunks(status: &v1::ClusterStatusResponse) -> Vec<Finding> {
    let chunks = |counts: &dyn Fn(&v1::CopiesCount) -> bool| -> u64 {
        status.lacking.iter().filter(|count| counts(count)).map(|count| count.chunks).sum()
    };
    let mut found = Vec::new();
    if let lost @ 1.. = chunks(&|count| count.present == 0) {
        let remedy = "start the chunk servers that are down; `dfsctl cluster fsck` names the files";
        found.push(Finding::problem("chunks_unreadable", format!("{lost} chunks cannot be read"), remedy));
    }
    let is_usable = |node: &&v1::NodeInfo| matches!(node.state(), v1::NodeState::Up | v1::NodeState::Suspect);
    let usable = status.nodes.iter().filter(is_usable).count();
    if let short @ 1.. = chunks(&|count| count.wanted as usize > usable) {
        let message =
            format!("{short} chunks want more copies than the {usable} chunk servers that are up can hold");
        let remedy = "start or add chunk servers, or lower `dfsctl bucket set BUCKET --copies`";
        found.push(Finding::problem("too_few_nodes", message, remedy));
    }
    for obstacle in &status.coding_obstacles {
        let message = format!("chunks are not converted: {}", obstacle.message);
        found.push(Finding::problem("coding_blocked", message, &obstacle.remedy));
    }
    found
}

/// `trouble` is that of `MasterKeyInfo`.
pub(crate) fn of_rotation(trouble: &str) -> Option<Finding> {
    (!trouble.is_empty()).then(|| {
        let message = format!("the rotation of the master key cannot go on: {trouble}");
        Finding::problem("rotation_stuck", message, "`dfsctl key status` shows which server lacks which key")
    })
}

pub(crate) fn of_workers(servers: &[v1::ServerWorkers]) -> Vec<Finding> {
    let mut found = Vec::new();
    for server in servers {
        for worker in server.workers.iter().filter(|worker| worker.state == "failed") {
            let message =
                format!("the worker {} of {} has failed: {}", worker.name, server.server, worker.last_error);
            let remedy = "the server's log has the cause; remove it, and restart the server";
            found.push(Finding::problem("worker_failed", message, remedy));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_repair_can_mend_is_no_problem() {
        let up = v1::NodeInfo { state: v1::NodeState::Up.into(), ..Default::default() };
        let of = |present, nodes| {
            let lacking = vec![v1::CopiesCount { present, wanted: 3, chunks: 5 }];
            let status =
                v1::ClusterStatusResponse { lacking, nodes: vec![up.clone(); nodes], ..Default::default() };
            findings(&status).iter().map(|finding| finding.code).collect::<Vec<_>>()
        };
        assert_eq!(of(2, 3), [""; 0]);
        assert_eq!(of(2, 2), ["too_few_nodes"]);
        assert_eq!(of(0, 3), ["chunks_unreadable"]);
    }
}
