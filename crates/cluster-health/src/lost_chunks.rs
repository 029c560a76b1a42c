//! Chunks that cannot be read, and the drained nodes that may have them. After the metadata went back in time, a node on which it
//! lists nothing can hold the last copies.

use dfs_proto::v1;

use crate::{Finding, Remedy, Step};

/// From this feature level on, the leader lists needed copies on a node that drains.
const LISTS_ON_DRAINING_NODES: u32 = 11;

/// A leader before release 1.0 also counts chunks that are only on nodes which drain.
pub fn unreadable_chunks(status: &v1::ClusterStatusResponse) -> u64 {
    let without_copies = status.lacking.iter().filter(|count| count.present == 0);
    status.unreadable_chunks.unwrap_or_else(|| without_copies.map(|count| count.chunks).sum())
}

pub(crate) fn findings(status: &v1::ClusterStatusResponse) -> Vec<Finding> {
    let is_drained = |node: &&v1::NodeInfo| drains(node) && node.chunks == 0 && node.waits_for.is_empty();
    let drained = status.nodes.iter().filter(is_drained).map(|node| of_drained(status, node));
    let unreadable = match unreadable_chunks(status) {
        0 => None,
        count => Some(Finding::problem(
            "chunks_unreadable",
            format!("{count} chunks cannot be read"),
            search(status),
        )),
    };
    unreadable.into_iter().chain(drained).collect()
}

/// The steps that may bring unreadable chunks back.
pub(crate) fn search(status: &v1::ClusterStatusResponse) -> Vec<Step> {
    let (running, silent): (Vec<_>, Vec<_>) = status.nodes.iter().partition(|node| node.is_alive);
    let mut steps = Vec::new();
    if !silent.is_empty() {
        steps.push(Remedy::StartServer.on_all(silent.iter().map(|node| &node.node_id)));
    }
    for node in running.into_iter().filter(|node| may_have_last_copies(status, node)) {
        // A copy is listed only after its node has written a new epoch for it.
        if node.disk_state() == v1::DiskState::ReadOnly {
            steps.push(Remedy::RepairDisk.on(&node.node_id));
        }
        if drains(node) && status.feature_level < LISTS_ON_DRAINING_NODES {
            steps.push(Remedy::ResumeNode.on(&node.node_id));
        }
    }
    steps.push(Step::manual("after a restore, start the chunk servers that joined after the backup too"));
    steps.push(Remedy::ListLostFiles.step());
    steps
}

fn of_drained(status: &v1::ClusterStatusResponse, node: &v1::NodeInfo) -> Finding {
    let name = &node.node_id;
    if status.recovery.is_none() && !may_have_last_copies(status, node) {
        return Finding::problem(
            "node_drained",
            format!("chunk server {name} is drained"),
            [Remedy::RemoveNode.on(name)],
        )
        .about(name);
    }
    let until = match unreadable_chunks(status) {
        0 if status.recovery.is_some() => "the recovery is over",
        0 => "the leader has taken the inventory of every chunk server",
        _ => "every file can be read, or the lost ones are deleted",
    };
    let mut steps = vec![Step::manual(format!("keep it and its disk until {until}"))];
    // The way out if the lost files are locked, and cannot be deleted.
    steps.extend((!node.is_alive && status.recovery.is_none()).then(|| Remedy::ReplaceDisk.on(name)));
    Finding::warning(
        "node_still_needed",
        format!(
            "chunk server {name} looks drained, but may have copies that are not listed and that files need"
        ),
        steps,
    )
    .about(name)
}

/// A leader before release 1.0 does not say, and refuses no removal.
fn may_have_last_copies(status: &v1::ClusterStatusResponse, node: &v1::NodeInfo) -> bool {
    node.may_have_last_copies || (status.unreadable_chunks.is_none() && unreadable_chunks(status) > 0)
}

fn drains(node: &v1::NodeInfo) -> bool {
    node.state() == v1::NodeState::Draining
}

#[cfg(test)]
mod tests {
    use super::*;

    fn advises(status: &v1::ClusterStatusResponse, remedy: Remedy) -> bool {
        findings(status).iter().any(|finding| finding.steps.contains(&remedy.on("n1")))
    }

    /// After a restore every file was lost, and the check advised removing the nodes that had them all.
    #[test]
    fn a_drained_node_is_to_be_removed_only_if_no_chunk_may_need_it() {
        let state = v1::NodeState::Draining.into();
        let mut status = v1::ClusterStatusResponse {
            nodes: vec![v1::NodeInfo { node_id: "n1".into(), state, is_alive: true, ..Default::default() }],
            unreadable_chunks: Some(0),
            feature_level: 11,
            ..Default::default()
        };
        assert!(advises(&status, Remedy::RemoveNode));
        status.recovery = Some(Default::default());
        assert!(!advises(&status, Remedy::RemoveNode));
        (status.recovery, status.unreadable_chunks) = (None, Some(24));
        status.nodes[0].may_have_last_copies = true;
        assert!(!advises(&status, Remedy::RemoveNode) && !advises(&status, Remedy::ResumeNode));
        status.feature_level = 10;
        assert!(advises(&status, Remedy::ResumeNode));
        status.nodes[0].is_alive = false;
        assert!(advises(&status, Remedy::StartServer) && !advises(&status, Remedy::ResumeNode));
    }

    #[test]
    fn a_chunk_on_a_running_node_that_drains_can_be_read() {
        let lacking = vec![v1::CopiesCount { present: 0, wanted: 1, chunks: 5 }];
        let older = v1::ClusterStatusResponse { lacking, ..Default::default() };
        assert_eq!(findings(&older)[0].code, "chunks_unreadable");
        assert_eq!(findings(&v1::ClusterStatusResponse { unreadable_chunks: Some(0), ..older }), []);
    }
}
