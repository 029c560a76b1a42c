//! Findings about chunks, the metadata and background work. What the cluster mends by itself, such as missing replicas, is left out.

use dfs_proto::v1;

use crate::{Finding, Remedy, Step};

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
    found.extend(crate::rollback::of_kept_chunks(status));
    if status.feature_level_supported > status.feature_level {
        let message = format!(
            "the upgrade is not finished: the feature level is {} of {}",
            status.feature_level, status.feature_level_supported
        );
        let remedy = [Remedy::RaiseFeatureLevel.step()];
        found.push(Finding::problem("feature_level", message, remedy));
    }
    for pause in &status.paused_workers {
        let remedy = [resume(pause)];
        let finding =
            Finding::problem("worker_paused", format!("the worker {} is paused", pause.name), remedy);
        found.push(finding.about(format!("{} {}", pause.name, pause.node_id)));
    }
    if status.nodes.iter().all(|node| node.state() == v1::NodeState::Removed) {
        let remedy = [Remedy::AddDisk.step()];
        found.push(Finding::warning("no_nodes", "there are no chunk servers", remedy));
    }
    found
}

fn of_chunks(status: &v1::ClusterStatusResponse) -> Vec<Finding> {
    let chunks = |counts: &dyn Fn(&v1::CopiesCount) -> bool| -> u64 {
        status.lacking.iter().filter(|count| counts(count)).map(|count| count.chunks).sum()
    };
    let mut found = Vec::new();
    let is_usable = |node: &&v1::NodeInfo| matches!(node.state(), v1::NodeState::Up | v1::NodeState::Suspect);
    let usable = status.nodes.iter().filter(is_usable).count();
    if let short @ 1.. = chunks(&|count| count.wanted as usize > usable) {
        let message = format!(
            "{short} chunks want more copies than there are chunk servers that are up and do not drain ({usable})"
        );
        let mut remedy = more_nodes(status);
        // With nodes away, fewer copies would delete those of the disks that come back.
        if usable > 0 && usable == status.nodes.len() {
            remedy.push(Remedy::LowerCopies.on(usable.to_string()));
        }
        found.push(Finding::problem("too_few_nodes", message, remedy));
    }
    found.extend(status.coding_obstacles.iter().map(of_obstacle));
    found
}

fn resume(pause: &v1::WorkerPause) -> Step {
    let v1::WorkerPause { name, node_id, .. } = pause;
    if node_id.is_empty() {
        return Remedy::ResumeWorker.on(name);
    }
    Remedy::ResumeWorker
        .on_all([name, node_id])
        .worded(format!("`dfsctl cluster workers resume {name} --node {node_id}`"))
}

/// Each node that is down has a finding of its own, which says what to do if it is lost.
fn more_nodes(status: &v1::ClusterStatusResponse) -> Vec<Step> {
    let down = status.nodes.iter().filter(|node| node.state() == v1::NodeState::Down);
    let start = Remedy::StartServer.on_all(down.map(|node| &node.node_id));
    let mut steps = vec![if start.targets.is_empty() { Remedy::AddDisk.step() } else { start }];
    let draining =
        status.nodes.iter().filter(|node| node.is_alive && node.state() == v1::NodeState::Draining);
    steps.extend(
        draining.map(|node| Remedy::ResumeNode.on(&node.node_id).only_if(crate::Condition::DrainCanWait)),
    );
    steps
}

fn of_obstacle(obstacle: &v1::CodingObstacle) -> Finding {
    let message = format!("chunks are not converted: {}", obstacle.message);
    let step = match obstacle.code.as_str() {
        "too_few_nodes" | "no_space" => Remedy::AddDisk.step().worded(&obstacle.remedy),
        _ => Step::manual(&obstacle.remedy),
    };
    Finding::problem("coding_blocked", message, [step]).with_reason(&obstacle.code).about(&obstacle.code)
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
            let remedy = [
                Step::manual("mend the cause, which the server's log names"),
                Remedy::RestartServer.on(&server.server),
            ];
            let subject = format!("{} {}", worker.name, server.server);
            found.push(Finding::problem("worker_failed", message, remedy).about(subject));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fewer_copies_are_not_advised_while_a_node_is_down() {
        let mut status = crate::machines::tests::joined(&["a", "b"]);
        status.lacking = vec![v1::CopiesCount { present: 1, wanted: 3, chunks: 5 }];
        assert_eq!(of_chunks(&status)[0].steps, [Remedy::AddDisk.step(), Remedy::LowerCopies.on("2")]);
        status.nodes[1].set_state(v1::NodeState::Down);
        assert_eq!(of_chunks(&status)[0].steps, [Remedy::StartServer.on("b-disk1")]);
        status.nodes[1].set_state(v1::NodeState::Draining);
        assert!(of_chunks(&status)[0].remedy.ends_with("`dfsctl node resume b-disk1`"));
    }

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
    }
}
