//! Machines in maintenance are shown, because their chunks have fewer copies for as long as it lasts. That they are away is no
//! problem, unless reads or writes fail.

use dfs_proto::v1;

use crate::machines::{Machine, machines};
use crate::{Condition, Finding, Remedy, Severity, Step, cluster, ok_to_stop, servers, text};

/// If all chunk servers of a machine are marked, its other servers are meant too.
pub(crate) struct Maintenance {
    /// Of the machine, or of a single chunk server.
    pub name: String,
    pub servers: Vec<String>,
    until_unix_ms: u64,
}

impl Maintenance {
    pub fn ending(&self) -> Step {
        Remedy::EndMaintenance.on(&self.name).only_if(Condition::WorkDone)
    }
}

pub(crate) fn maintenances(status: &v1::ClusterStatusResponse) -> Vec<Maintenance> {
    let is_known = |name: &String| {
        status.members.iter().any(|one| one.name == *name)
            || status.gateways.iter().any(|one| one.name == *name)
    };
    let recorded = status.maintenances.iter().filter(|one| one.servers.iter().any(is_known));
    let mut found: Vec<Maintenance> = recorded
        .map(|one| Maintenance {
            name: one.name.clone(),
            servers: one.servers.clone(),
            until_unix_ms: one.until.unwrap_or_default().unix_ms,
        })
        .collect();
    // Every status comes here, and grouping thousands of nodes takes long.
    if status.nodes.iter().all(|node| node.maintenance_until_unix_ms == 0) {
        return found;
    }
    for machine in machines(status) {
        let nodes = machine.nodes(status);
        if let Some(until_unix_ms @ 1..) = nodes.iter().map(|node| node.maintenance_until_unix_ms).min() {
            let servers = machine.servers.into_iter().map(|server| server.name).collect();
            found.push(Maintenance { name: machine.name, servers, until_unix_ms });
            continue;
        }
        found.extend(nodes.iter().filter(|node| node.maintenance_until_unix_ms > 0).map(|node| {
            Maintenance {
                name: node.node_id.clone(),
                servers: vec![node.node_id.clone()],
                until_unix_ms: node.maintenance_until_unix_ms,
            }
        }));
    }
    found
}

/// When the last maintenance ends that has any server of `machine`, whose chunk servers are `nodes`.
pub fn end_of(machine: &Machine, nodes: &[&v1::NodeInfo], status: &v1::ClusterStatusResponse) -> Option<u64> {
    let of_nodes = nodes.iter().map(|node| node.maintenance_until_unix_ms);
    let of_others = recorded_for(machine, status).filter_map(|one| Some(one.until?.unix_ms));
    of_nodes.chain(of_others).max().filter(|end| *end > 0)
}

/// The maintenances of its metadata servers and gateways alone.
pub fn recorded_for<'s>(
    machine: &'s Machine,
    status: &'s v1::ClusterStatusResponse,
) -> impl Iterator<Item = &'s v1::ServerMaintenance> {
    status.maintenances.iter().filter(|one| {
        one.name == machine.name || machine.servers.iter().any(|server| server.name == one.name)
    })
}

pub fn findings(status: &v1::ClusterStatusResponse, now_ms: u64) -> Vec<Finding> {
    let shown = |one: &Maintenance| {
        let (name, end) = (&one.name, text::time(one.until_unix_ms));
        let has_node = status.nodes.iter().any(|node| one.servers.contains(&node.node_id));
        Finding::warning(
            "maintenance",
            format!(
                "{name} is in maintenance until {end}{}",
                if has_node { ", so repair waits for it" } else { "" }
            ),
            [one.ending()],
        )
        .about(name)
    };
    let all = maintenances(status);
    all.iter().filter(|one| one.until_unix_ms > now_ms).map(shown).chain(unsafe_stop(status)).collect()
}

/// A warning if the servers in maintenance that still run are not ok to stop.
pub fn unsafe_stop(status: &v1::ClusterStatusResponse) -> Option<Finding> {
    let all = Some(maintenances(status)).filter(|all| !all.is_empty())?;
    let servers: Vec<String> = all.iter().flat_map(|one| one.servers.clone()).collect();
    let (causes, steps): (Vec<_>, Vec<_>) =
        ok_to_stop(status, &servers).into_iter().map(|one| (one.message, one.steps)).unzip();
    (!causes.is_empty()).then(|| {
        let names: Vec<&str> = all.iter().map(|one| one.name.as_str()).collect();
        let message = format!(
            "despite the maintenance, it is not ok to stop {}: {}",
            text::names(&names),
            causes.join("; ")
        );
        Finding::warning("maintenance_unsafe", message, steps.concat())
    })
}

/// Makes warnings of the problems that end when the servers in maintenance are back.
pub(crate) fn excuse(status: &v1::ClusterStatusResponse, found: &mut [Finding]) {
    const OF_ABSENCE: [&str; 4] = ["member_down", "gateway_down", "too_few_nodes", "coding_blocked"];
    let all = maintenances(status);
    if all.is_empty() {
        return;
    }
    let back = with_servers_back(status, &all);
    let staying = [servers::findings(&back), cluster::findings(&back)].concat();
    for finding in found.iter_mut().filter(|finding| OF_ABSENCE.contains(&finding.code)) {
        // That one comes only once, and its figures differ.
        let is_same = |other: &Finding| {
            other == finding || (other.code == finding.code && other.code == "too_few_nodes")
        };
        if finding.severity == Severity::Problem && !staying.iter().any(is_same) {
            let wait = Remedy::Wait.step().worded("this ends when the servers in maintenance are back");
            let excused = Finding::warning(finding.code, &finding.message, [wait]);
            *finding = excused.with_reason("in_maintenance").about(&finding.subject);
        }
    }
}

fn with_servers_back(status: &v1::ClusterStatusResponse, all: &[Maintenance]) -> v1::ClusterStatusResponse {
    let is_away = |name: &String| all.iter().any(|one| one.servers.contains(name));
    let mut back = status.clone();
    back.gateways.retain(|gateway| !is_away(&gateway.name));
    back.members.iter_mut().for_each(|member| member.reachable |= is_away(&member.name));
    for node in
        back.nodes.iter_mut().filter(|node| is_away(&node.node_id) && node.state() == v1::NodeState::Down)
    {
        node.set_state(v1::NodeState::Up);
    }
    // Any other cause of this obstacle is a problem of its own.
    back.coding_obstacles.retain(|obstacle| obstacle.code != "nodes_unavailable");
    back
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machines::tests::joined;
    use crate::{Audience, HealthFacts, evaluate};

    #[test]
    fn a_machine_that_is_off_is_a_problem_only_without_a_maintenance() {
        let mut status = joined(&["a", "b", "c"]);
        (status.members[1].reachable, status.nodes[1].is_alive) = (false, false);
        status.nodes[1].set_state(v1::NodeState::Down);
        status.gateways.iter_mut().for_each(|gateway| gateway.version = "1.0.0".into());
        status.gateways[1].set_state(v1::GatewayState::Down);
        status.lacking = vec![v1::CopiesCount { present: 2, wanted: 3, chunks: 9 }];
        status.coding_obstacles =
            vec![v1::CodingObstacle { code: "nodes_unavailable".into(), ..Default::default() }];
        let problems = |status: &v1::ClusterStatusResponse| -> Vec<String> {
            let found = evaluate(status, &HealthFacts::default(), Audience::Admin, 1).findings;
            found.into_iter().filter(|one| !one.warning).map(|one| one.code).collect()
        };
        assert_eq!(
            problems(&status),
            ["member_down", "node_down", "gateway_down", "too_few_nodes", "coding_blocked"]
        );
        status.nodes[1].maintenance_until_unix_ms = 5000;
        assert_eq!(problems(&status), [""; 0]);
        status.gateways[0].set_state(v1::GatewayState::Down);
        status.lacking[0].wanted = 4;
        assert_eq!(problems(&status), ["gateway_down", "too_few_nodes"]);
    }

    #[test]
    fn a_machine_without_chunk_servers_is_not_relied_on_during_its_maintenance() {
        let mut status = joined(&["a", "b", "c", "d"]);
        status.members.remove(0);
        status.nodes.pop();
        let may_stop = |status: &v1::ClusterStatusResponse| ok_to_stop(status, &["b-meta".into()]).is_empty();
        assert!(may_stop(&status));
        let (servers, until) = (vec!["d-meta".into()], Some(v1::Moment { cluster_ms: 9, unix_ms: 5000 }));
        status.maintenances = vec![v1::ServerMaintenance { name: "d".into(), servers, until }];
        assert!(!may_stop(&status));
        assert!(findings(&status, 1)[0].remedy.contains("maintenance d --end"));
        status.members[2].reachable = false;
        let found = evaluate(&status, &HealthFacts::default(), Audience::Admin, 1).findings;
        assert!(found.iter().any(|one| one.code == "member_down" && one.warning), "{found:?}");
        status.members.pop();
        assert!(findings(&status, 1).is_empty(), "it was removed, so no command could end this");
    }

    #[test]
    fn a_maintenance_is_shown_until_it_ends() {
        let mut status = joined(&["a", "b", "c"]);
        status.nodes[1].maintenance_until_unix_ms = 5000;
        let found = findings(&status, 4999);
        assert!(found.len() == 1 && found[0].remedy.contains("maintenance b --end"), "{found:?}");
        assert!(findings(&status, 5000).is_empty());
        status.nodes[0].maintenance_until_unix_ms = 5000;
        assert_eq!(findings(&status, 4999)[2].code, "maintenance_unsafe");
    }
}
