//! Failures survived: how many disks, machines or zones may fail with every chunk readable and a quorum of members left.
//! The leader counts the chunks (`FaultTolerance`), and this adds the members.

use std::collections::BTreeMap;

use dfs_proto::v1;

use crate::HealthFacts;

/// The machine of each server that has named one, by the server's name.
pub type HostNames = BTreeMap<String, String>;

/// None while chunks are stored that the leader has not counted.
pub(crate) fn failures_survived(
    status: &v1::ClusterStatusResponse,
    facts: &HealthFacts,
) -> Option<v1::FailuresSurvived> {
    let quorum = quorum_survives(status, facts);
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

/// The figures of the members alone.
pub(crate) fn quorum_survives(
    status: &v1::ClusterStatusResponse,
    facts: &HealthFacts,
) -> v1::FailuresSurvived {
    let host_names = &facts.host_names;
    let voters = status.members.iter().filter(|member| member.voter);
    let running: Vec<&v1::Member> = voters.clone().filter(|member| member.counts_for_quorum()).collect();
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
    let by_device = groups_within(
        running.iter().map(|member| facts.member_devices.get(&member.name).map(String::as_str)),
        spare,
    );
    let by_machine = by_address.min(by_name);

    v1::FailuresSurvived {
        disks: by_machine.max(by_device),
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
        let facts = HealthFacts { host_names: host_names.clone(), ..Default::default() };
        let survived = failures_survived(status, &facts).unwrap();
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
        assert_eq!(failures_survived(&three.0, &HealthFacts::default()), None);
    }
}
