//! Failures survived: how many disks, machines or zones may fail with every chunk readable and a quorum of members left.
//! The leader counts the chunks (`FaultTolerance`), and this adds the members.

use std::collections::BTreeMap;

use dfs_proto::v1;

use crate::Finding;

/// The machine of each server that has named one, by the server's name.
pub type HostNames = BTreeMap<String, String>;

/// None while chunks are stored that the leader has not counted.
pub(crate) fn failures_survived(
    status: &v1::ClusterStatusResponse,
    host_names: &HostNames,
) -> Option<v1::FailuresSurvived> {
    let quorum = quorum_survives(status, host_names);
    match &status.fault_tolerance {
        Some(chunks) => Some(v1::FailuresSurvived {
            disks: quorum.disks.min(chunks.disks),
            machines: quorum.machines.min(chunks.machines),
            zones: quorum.zones.map(|zones| zones.min(chunks.zones)),
            ..quorum
        }),
        None if status.chunks > status.trash_chunks => None,
        None => Some(quorum),
    }
}

/// Only warnings, because a cluster on one machine, or a bucket with one copy, can be what the operator wants.
pub(crate) fn findings(status: &v1::ClusterStatusResponse, host_names: &HostNames) -> Vec<Finding> {
    let mut found = Vec::new();
    if status.fault_tolerance.as_ref().is_some_and(|chunks| chunks.disks == 0) {
        found.push(Finding::warning(
            "no_fault_tolerance",
            "the loss of one disk makes files unreadable: some chunks have no spare copy on another disk",
            "run chunk servers on separate disks, start those that are down, and give each bucket two or more copies: \
             `dfsctl bucket set BUCKET --copies 3`",
        ));
    }
    if quorum_survives(status, host_names).disks == 0 {
        found.push(Finding::warning(
            "no_fault_tolerance",
            "the loss of one disk stops the metadata service: its quorum depends on one machine",
            "run three metadata servers on three machines, and start those that are down",
        ));
    }
    found
}

/// The figures of the members alone.
fn quorum_survives(status: &v1::ClusterStatusResponse, host_names: &HostNames) -> v1::FailuresSurvived {
    let voters = status.members.iter().filter(|member| member.voter);
    let running: Vec<&v1::Member> = voters.clone().filter(|member| member.reachable).collect();
    let spare = running.len().saturating_sub(voters.count() / 2 + 1);

    let nodes = || status.nodes.iter().filter(|node| node.state() != v1::NodeState::Removed);
    // A member has no domain and no zone of its own, and takes those of a chunk server on its machine.
    let neighbour = |member: &v1::Member| {
        let machine = host_names.get(&member.name);
        nodes().find(|node| {
            host(&node.address) == host(&member.address)
                || (machine.is_some() && machine == host_names.get(&node.node_id))
        })
    };
    let by_address = groups_within(running.iter().map(|member| Some(host(&member.address))), spare);
    let by_name = groups_within(
        running
            .iter()
            .map(|member| Some(host_names.get(&member.name).map_or(host(&member.address), String::as_str))),
        spare,
    );
    let by_domain = groups_within(
        running
            .iter()
            .map(|member| Some(neighbour(member).map_or(member.name.as_str(), |node| node.domain.as_str()))),
        spare,
    );
    let by_zone =
        groups_within(running.iter().map(|member| neighbour(member).map(|node| node.zone.as_str())), spare);
    // Members on one machine may share a disk.
    let by_machine = by_address.min(by_name);

    v1::FailuresSurvived {
        disks: by_machine,
        machines: by_machine.min(by_domain),
        zones: nodes().any(|node| !node.zone.is_empty()).then_some(by_zone),
        metadata_servers: spare as u32,
    }
}

fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// How many of the largest groups of equal labels have at most `spare` members together. Those without a label may be in the
/// largest one.
fn groups_within<'a>(labels: impl Iterator<Item = Option<&'a str>>, spare: usize) -> u32 {
    let mut groups: BTreeMap<Option<&str>, usize> = BTreeMap::new();
    labels.for_each(|label| *groups.entry(label).or_default() += 1);
    let mut lost = groups.remove(&None).unwrap_or(0);
    let mut sizes: Vec<usize> = groups.into_values().collect();
    sizes.sort_unstable_by(|a, b| b.cmp(a));
    let mut survived = 0;
    for size in sizes {
        lost += size;
        survived += u32::from(lost <= spare);
    }
    survived
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A member and a chunk server for each word, which has a letter for the machine and one for the zone. Every server has an
    /// address and a domain of its own, as pods have. The chunks survive two failures of each kind.
    fn cluster(words: &str) -> (v1::ClusterStatusResponse, HostNames) {
        let fault_tolerance =
            Some(v1::FaultTolerance { disks: 2, machines: 2, zones: 2, ..Default::default() });
        let mut status = v1::ClusterStatusResponse { chunks: 1, fault_tolerance, ..Default::default() };
        let mut host_names = HostNames::new();
        for (number, word) in words.split(' ').enumerate() {
            let (name, node_id) = (format!("m{number}"), format!("n{number}"));
            host_names.extend([&name, &node_id].map(|server| (server.clone(), word[..1].to_owned())));
            let address = format!("{name}:8080");
            status.members.push(v1::Member {
                name,
                address,
                voter: true,
                reachable: true,
                ..Default::default()
            });
            let (address, domain, zone) = (format!("{node_id}:3001"), node_id.clone(), word[1..].to_owned());
            status.nodes.push(v1::NodeInfo { node_id, address, domain, zone, ..Default::default() });
        }
        (status, host_names)
    }

    fn figures(
        (status, host_names): &(v1::ClusterStatusResponse, HostNames),
    ) -> (u32, u32, Option<u32>, u32) {
        let survived = failures_survived(status, host_names).unwrap();
        (survived.disks, survived.machines, survived.zones, survived.metadata_servers)
    }

    #[test]
    fn the_quorum_bounds_what_the_chunks_survive() {
        for (words, expected) in [
            ("a", (0, 0, None, 0)),
            ("a b c", (1, 1, None, 1)),
            ("a b c d e", (2, 2, None, 2)),
            // One Kubernetes node.
            ("a a a", (0, 0, None, 1)),
            ("ax by cz", (1, 1, Some(1), 1)),
            ("ax bx cy", (1, 1, Some(0), 1)),
            ("ax bx cy dy ez", (2, 2, Some(1), 2)),
        ] {
            assert_eq!(figures(&cluster(words)), expected, "{words}");
        }
    }

    #[test]
    fn what_is_down_or_unknown_is_not_counted_on() {
        let mut three = cluster("ax by cz");
        three.0.nodes.pop();
        assert_eq!(figures(&three), (1, 1, Some(0), 1), "the third member may be in any zone");
        three.0.members[0].reachable = false;
        assert_eq!(figures(&three), (0, 0, Some(0), 0));
        three.0.fault_tolerance = None;
        assert_eq!(failures_survived(&three.0, &three.1), None);
    }
}
