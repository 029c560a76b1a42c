//! Whether the cluster goes on serving while some of its servers are stopped. It needs only what release 0.9 has in its status,
//! because a rolling upgrade asks servers of that release. In doubt the answer is no.

use std::collections::BTreeSet;

use dfs_proto::v1;

use crate::Finding;

/// A voter whose log is shorter than the leader's by so many entries would hold up commits.
const MAX_LAG: u64 = 10_000;
/// Copies that a put needs under the default policy.
const DEFAULT_MIN_ACK: usize = 2;

/// Why `servers` must not be stopped now; empty if they may. A server that is down, or that the status lacks, serves nothing.
pub fn ok_to_stop(status: &v1::ClusterStatusResponse, servers: &[String]) -> Vec<Finding> {
    let mut found = Vec::from_iter(quorum(status, servers));
    let (stopping, staying): (Vec<&v1::NodeInfo>, Vec<&v1::NodeInfo>) =
        status.nodes.iter().filter(|node| node.is_alive).partition(|node| servers.contains(&node.node_id));
    if !stopping.is_empty() {
        found.extend(starting(&staying));
        found.extend(crate::copies::rising(status));
        found.extend(reads(status, &stopping));
        found.extend(writes(status, &stopping, &staying));
    }
    found.extend(gateways(status, servers));
    found
}

fn names(nodes: &[&v1::NodeInfo]) -> String {
    nodes.iter().map(|node| node.node_id.as_str()).collect::<Vec<_>>().join(", ")
}

fn quorum(status: &v1::ClusterStatusResponse, servers: &[String]) -> Option<Finding> {
    let voters: Vec<&v1::Member> = status.members.iter().filter(|member| member.voter).collect();
    if !voters.iter().any(|member| member.reachable && servers.contains(&member.name)) {
        return None;
    }
    let newest = voters.iter().map(|member| member.applied_index).max().unwrap_or(0);
    let is_ready = |member: &v1::Member| {
        let lags = member.applied_index > 0 && newest - member.applied_index > MAX_LAG;
        member.reachable && !lags && !member.waits_to_be_added && member.state_transfer.is_none()
    };
    let others = || voters.iter().filter(|member| !servers.contains(&member.name));
    let left = others().filter(|member| is_ready(member)).count();
    if 2 * left > voters.len() {
        return None;
    }
    let away: Vec<&str> =
        others().filter(|member| !is_ready(member)).map(|member| member.name.as_str()).collect();
    let remedy = match (voters.len(), away.is_empty()) {
        (..3, _) => "add metadata servers until there are three, or accept the outage".to_owned(),
        (_, true) => "stop fewer at a time".to_owned(),
        (_, false) => format!(
            "start {}, and wait until `dfsctl cluster members ls` shows it caught up",
            away.join(", ")
        ),
    };
    let message = format!("{left} of {} metadata servers would be left, which is no quorum", voters.len());
    Some(Finding::problem("stop_loses_quorum", message, remedy))
}

/// A node that opens its store counts as alive, and so does one that a new leader has not heard yet. Neither has a free space.
fn starting(staying: &[&v1::NodeInfo]) -> Option<Finding> {
    let unready: Vec<&v1::NodeInfo> = staying.iter().copied().filter(|node| node.free.is_none()).collect();
    (!unready.is_empty()).then(|| {
        let message =
            format!("the leader has not heard yet that these nodes serve their chunks: {}", names(&unready));
        Finding::problem("stop_not_known", message, "ask again in a few seconds")
    })
}

fn reads(status: &v1::ClusterStatusResponse, stopping: &[&v1::NodeInfo]) -> Option<Finding> {
    let holders: Vec<&v1::NodeInfo> = stopping.iter().copied().filter(|node| node.chunks > 0).collect();
    if holders.is_empty() || status.chunks <= status.trash_chunks {
        return None;
    }
    let Some(may_fail) = &status.fault_tolerance else {
        let message = "the leader has not counted yet how many failures the chunks survive";
        return Some(Finding::problem(
            "stop_not_known",
            message,
            "ask again when `dfsctl cluster status` shows it",
        ));
    };
    let domains: BTreeSet<&str> = holders.iter().map(|node| node.domain.as_str()).collect();
    let zones: BTreeSet<&str> = holders.iter().map(|node| node.zone.as_str()).collect();
    let is_survived = holders.len() <= may_fail.nodes.unwrap_or(may_fail.disks) as usize
        || domains.len() <= may_fail.machines as usize
        || zones.len() <= may_fail.zones as usize;
    (!is_survived).then(|| {
        let remedy = if status.deficits > 0 || status.nodes.iter().any(|node| !node.is_alive) {
            "start the chunk servers that are down, and wait for repair: `dfsctl cluster check`"
        } else {
            "stop fewer at a time, or keep more copies in more failure domains: `dfsctl bucket ls -l`"
        };
        let message = format!("some chunks may be unreadable without {}", names(&holders));
        Finding::problem("stop_loses_chunks", message, remedy)
    })
}

/// The status does not have the policies of buckets, so this knows only the default one.
fn writes(
    status: &v1::ClusterStatusResponse,
    stopping: &[&v1::NodeInfo],
    staying: &[&v1::NodeInfo],
) -> Option<Finding> {
    let takes_chunks = |node: &v1::NodeInfo| {
        let is_stuck = matches!(node.disk_state(), v1::DiskState::Full | v1::DiskState::ReadOnly);
        node.state() == v1::NodeState::Up && !node.distrusted && !is_stuck
    };
    let left = staying.iter().filter(|node| takes_chunks(node)).count();
    let needed = DEFAULT_MIN_ACK.min(status.nodes.len());
    (left < needed && stopping.iter().any(|node| takes_chunks(node))).then(|| {
        let message = format!(
            "{left} of {} chunk servers would take new chunks, and a put needs {needed}",
            status.nodes.len()
        );
        Finding::problem("stop_blocks_writes", message, "start or add a chunk server: `dfsctl node ls`")
    })
}

/// Replicas may share a name. Each mention of it stops one of them.
fn gateways(status: &v1::ClusterStatusResponse, servers: &[String]) -> Option<Finding> {
    let up = status.gateways.iter().filter(|gateway| gateway.state() == v1::GatewayState::Up);
    let up: Vec<&String> = up.map(|gateway| &gateway.name).collect();
    let stopping = servers.iter().filter(|name| up.contains(name)).count();
    (stopping > 0 && stopping >= up.len()).then(|| {
        let message = "no gateway would be left for S3, share links and the console";
        Finding::problem("stop_last_gateway", message, "start another gateway, or accept the outage")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machines::tests::joined;

    fn codes(status: &v1::ClusterStatusResponse, servers: &str) -> Vec<&'static str> {
        let servers: Vec<String> = servers.split(' ').map(str::to_owned).collect();
        ok_to_stop(status, &servers).into_iter().map(|finding| finding.code).collect()
    }

    #[test]
    fn one_of_three_machines_may_stop_and_no_second_one() {
        let mut status = joined(&["a", "b", "c"]);
        assert!(codes(&status, "a-meta a-disk1 a-gateway unknown").is_empty());
        assert_eq!(codes(&status, "a-meta b-meta"), ["stop_loses_quorum"]);
        assert_eq!(codes(&status, "a-gateway b-gateway c-gateway"), ["stop_last_gateway"]);
        (status.members[1].reachable, status.nodes[1].is_alive) = (false, false);
        assert_eq!(codes(&status, "a-meta a-disk1"), ["stop_loses_quorum", "stop_blocks_writes"]);
        assert!(codes(&status, "b-meta b-disk1").is_empty(), "they are down already");
    }

    #[test]
    fn a_server_that_has_just_started_is_waited_for() {
        let mut status = joined(&["a", "b", "c"]);
        (status.members[1].applied_index, status.members[2].applied_index) = (1, MAX_LAG + 2);
        status.nodes[1].free = None;
        assert_eq!(codes(&status, "a-meta a-disk1"), ["stop_loses_quorum", "stop_not_known"]);
    }

    #[test]
    fn the_worst_chunk_decides() {
        let mut status = joined(&["a", "b", "c", "d"]);
        status.nodes[1].domain = "a".into();
        for (nodes, machines, servers, is_safe) in [
            (0, 0, "a-disk1", false),
            (1, 0, "a-disk1", true),
            (1, 0, "a-disk1 b-disk1", false),
            (1, 1, "a-disk1 b-disk1", true),
            (1, 1, "a-disk1 c-disk1", false),
        ] {
            status.fault_tolerance =
                Some(v1::FaultTolerance { nodes: Some(nodes), machines, ..Default::default() });
            assert_eq!(codes(&status, servers).is_empty(), is_safe, "{nodes} {machines} {servers}");
        }
        status.fault_tolerance = None;
        assert_eq!(codes(&status, "a-disk1"), ["stop_not_known"]);
        status.trash_chunks = status.chunks;
        assert!(codes(&status, "a-disk1").is_empty());
    }
}
