//! Warnings about an upgrade that is under way.

use std::collections::{BTreeMap, BTreeSet};

use dfs_proto::v1;

use crate::{Finding, Remedy, Step, text};

struct RunningServer<'a> {
    name: &'a str,
    /// Empty if it is not known.
    version: String,
    program_replaced: bool,
}

/// What a member runs; empty if it did not answer. With a member or a leader of release 0.9 only the feature level tells.
pub fn member_version(member: &v1::Member) -> String {
    match member.feature_level {
        _ if !member.version.is_empty() => member.version.clone(),
        0 => String::new(),
        // The programs of release 0.9 have this version too.
        8 | 9 => "0.8.0".to_owned(),
        level @ 1..=10 => format!("0.{level}"),
        _ => "1.0".to_owned(),
    }
}

pub(crate) fn findings(status: &v1::ClusterStatusResponse) -> Vec<Finding> {
    let servers = running(status);
    let mut found = Vec::new();
    let versions: BTreeSet<&str> = servers.iter().map(|server| server.version.as_str()).collect();
    let mut by_version: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for server in servers.iter().filter(|server| !server.version.is_empty()) {
        // `0.10` is the same as another server's `0.10.0`.
        let series = format!("{}.", server.version);
        let exact = versions.iter().copied().find(|other| other.starts_with(&series));
        by_version.entry(exact.unwrap_or(&server.version)).or_default().push(server.name);
    }
    if by_version.len() > 1 {
        let each: Vec<_> = by_version
            .iter()
            .map(|(version, names)| format!("{version} on {}", text::names(names)))
            .collect();
        let remedy = [Step::manual("install the newest release everywhere"), Remedy::RestartMachines.step()];
        let message = format!("the servers run different versions: {}", each.join("; "));
        found.push(Finding::warning("mixed_versions", message, remedy));
    }
    let replaced: Vec<_> =
        servers.iter().filter(|server| server.program_replaced).map(|server| server.name).collect();
    if !replaced.is_empty() {
        let message = format!(
            "the program of {} was replaced on disk, and the old one still runs",
            text::names(&replaced)
        );
        let remedy = [Remedy::RestartMachines.step()];
        found.push(Finding::warning("program_replaced", message, remedy));
    }
    found
}

fn running(status: &v1::ClusterStatusResponse) -> Vec<RunningServer<'_>> {
    let members = status.members.iter().filter(|member| member.reachable).map(|member| RunningServer {
        name: &member.name,
        version: member_version(member),
        program_replaced: member.program_replaced,
    });
    let nodes = status.nodes.iter().filter(|node| node.is_alive).map(|node| RunningServer {
        name: &node.node_id,
        version: node.version.clone(),
        program_replaced: node.program_replaced,
    });
    let gateways = status.gateways.iter().filter(|gateway| gateway.state() == v1::GatewayState::Up);
    let gateways = gateways.map(|gateway| RunningServer {
        name: &gateway.name,
        version: gateway.version.clone(),
        program_replaced: gateway.program_replaced,
    });
    members.chain(nodes).chain(gateways).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    fn node(name: &str, version: &str, is_alive: bool) -> v1::NodeInfo {
        v1::NodeInfo { node_id: name.into(), version: version.into(), is_alive, ..Default::default() }
    }

    #[test]
    fn an_upgrade_under_way_is_a_warning_that_names_the_servers() {
        let old = v1::Member { name: "m1".into(), reachable: true, feature_level: 9, ..Default::default() };
        let nodes = vec![node("n1", "0.8.0", true), node("n2", "0.1.0", false), node("n3", "", true)];
        let mut status = v1::ClusterStatusResponse { members: vec![old], nodes, ..Default::default() };
        assert!(findings(&status).is_empty());
        assert_eq!(member_version(&v1::Member { feature_level: 11, ..Default::default() }), "1.0");

        status.nodes.push(node("n4", "0.10.0", true));
        status.members.push(v1::Member {
            name: "m2".into(),
            reachable: true,
            feature_level: 10,
            ..Default::default()
        });
        status.nodes[0].program_replaced = true;
        let found = findings(&status);
        assert_eq!(found[0].message, "the servers run different versions: 0.10.0 on m2, n4; 0.8.0 on m1, n1");
        assert_eq!(found[1].message, "the program of n1 was replaced on disk, and the old one still runs");
        assert!(found.iter().all(|finding| finding.severity == Severity::Warning));
    }
}
