//! What `dfsctl machine remove` or the Helm chart takes out, and why it must not. All of it follows from the cluster's present
//! state, so a command that was interrupted finds what is left.

use std::collections::BTreeSet;

use cluster_health::machines::{Machine, Server, machine_of, machines};
use cluster_health::maintenance::recorded_for;
use dfs_client::v1::{self, NodeState, ServerRole};

use super::{adoption, select};
use crate::{CliError, Exit};

/// Longer than a reboot with a check of the file systems.
const ABSENT_AFTER_MS: u64 = 3_600_000;

/// Why `--absent` leaves a silent node, if it does.
pub(super) fn why_expected_back(node: &v1::NodeInfo) -> Option<String> {
    if !node.waits_for.is_empty() {
        return Some("its server runs, and `dfsctl node ls` says what it waits for".to_owned());
    }
    if node.maintenance_until_unix_ms > 0 {
        return Some("it is in maintenance".to_owned());
    }
    match node.absent_ms {
        _ if node.missed_recovery => None,
        Some(ABSENT_AFTER_MS..) => None,
        Some(_) => Some("it has been silent for less than an hour, and may come back".to_owned()),
        None => Some(
            "the leader runs an older release, which does not say how long it has been silent".to_owned(),
        ),
    }
}

#[derive(Default)]
pub struct RemovalPlan {
    pub servers: Vec<Server>,
    /// Those that go as a whole.
    pub machines: Vec<Machine>,
    /// Chunk servers that stay, because they only have the name of one of those machines.
    pub adopted: Vec<String>,
    /// Names that only certificates still have.
    former_servers: Vec<String>,
    former_machines: Vec<String>,
    /// Those of its servers that the caller has. The leader knows only what was shown to it.
    pub certificates: Vec<v1::ServerCertificate>,
    /// Replaces the advice to let another machine join, where servers are not added that way.
    pub alternative: Option<&'static str>,
}

pub(super) fn refusal(message: String, hint: impl Into<String>) -> CliError {
    CliError { exit: Exit::Conflict, ..CliError::failed(format!("{message}; nothing was changed")) }
        .with_hint(hint)
}

/// Without its role. Empty for a CA.
pub(super) fn server_of(info: &v1::CertificateInfo) -> &str {
    info.certificate.as_ref().and_then(|one| one.server.split_once('/')).map_or("", |(_, name)| name)
}

fn must_have_one_host(machine: &Machine) -> Result<(), CliError> {
    if machine.hosts().len() <= 1 {
        return Ok(());
    }
    let servers: Vec<String> =
        machine.servers.iter().map(|server| format!("{} at {}", server.name, server.host)).collect();
    let message = format!("the servers of {} are at several hosts", machine.name);
    Err(refusal(message, format!("name those that you mean: {}", servers.join(", "))))
}

impl RemovalPlan {
    /// Also returns the names that the cluster has never had. A name means the least that it can, and what it meant before the
    /// removal: a host is never taken for the machine there, which may be the replacement.
    pub fn named(
        names: &[String],
        status: &v1::ClusterStatusResponse,
        certificates: &[v1::CertificateInfo],
        enrollment: &v1::EnrollmentStatus,
    ) -> Result<(Self, Vec<String>), CliError> {
        let (all, mut plan, mut unknown) = (machines(status), Self::default(), Vec::new());
        let certified = || certificates.iter().map(server_of).filter(|server| !server.is_empty());
        for typed in names {
            let name = select::normalized(typed);
            if let Some(found) = select::server(&all, &name) {
                plan.add(&found.servers);
            } else if certified().any(|server| server == name) {
                plan.former_servers.push(name);
            } else if let Some(machine) = all.iter().find(|machine| machine.name == name) {
                let mut machine = machine.clone();
                plan.adopted.extend(adoption::taken_from(&machine, enrollment, certificates));
                machine.servers.retain(|server| !plan.adopted.contains(&server.name));
                must_have_one_host(&machine)?;
                plan.add(&machine.servers);
                plan.machines.push(machine);
            } else if certified().any(|server| machine_of(server) == Some(name.as_str())) {
                plan.former_machines.push(name);
            } else if select::at_host(&all, &name).is_empty() {
                unknown.push(typed.clone());
            } else {
                return Err(select::is_host_of(&all, &name));
            }
        }
        plan.adopted.retain(|name| plan.servers.iter().all(|server| server.name != *name));
        Ok((plan, unknown))
    }

    /// These servers and no other, whatever else has their names.
    pub fn of_servers(names: &[String], status: &v1::ClusterStatusResponse) -> Self {
        let all = machines(status).into_iter().flat_map(|machine| machine.servers);
        let servers = all.filter(|server| names.contains(&server.name)).collect();
        Self { servers, former_servers: names.to_vec(), ..Self::default() }
    }

    /// What is down and not expected back. Only nodes tell how long a machine has been down.
    pub fn absent(status: &v1::ClusterStatusResponse) -> Self {
        let mut plan = Self::down(status);
        let is_absent = |node: &v1::NodeInfo| why_expected_back(node).is_none();
        plan.machines.retain(|machine| {
            let nodes = machine.nodes(status);
            !nodes.is_empty() && nodes.into_iter().all(is_absent)
        });
        plan.servers.retain(|server| match server.role {
            ServerRole::Chunk => {
                status.nodes.iter().any(|node| node.node_id == server.name && is_absent(node))
            }
            _ => plan.machines.iter().any(|machine| machine.servers.contains(server)),
        });
        plan
    }

    /// Nodes that are down, and machines of which nothing runs, for however short a time. What is in maintenance is expected
    /// back, and a server that waits for its disk runs.
    pub fn down(status: &v1::ClusterStatusResponse) -> Self {
        let is_absent = |node: &v1::NodeInfo| {
            let is_down = matches!(node.state(), NodeState::Down | NodeState::Draining);
            is_down && !node.is_alive && node.maintenance_until_unix_ms == 0 && node.waits_for.is_empty()
        };
        // A gateway that was stopped in order is not missed, and a member with an empty disk runs.
        let is_missed = |machine: &Machine| {
            let has = |name: &str| machine.servers.iter().any(|server| server.name == name);
            let has_failed = |gateway: &v1::GatewayInfo| gateway.state() == v1::GatewayState::Down;
            (!machine.hosts().is_empty()
                || status.gateways.iter().any(|one| has(&one.name) && has_failed(one)))
                && !status.members.iter().any(|one| has(&one.name) && one.waits_to_be_added)
        };
        let mut plan = Self::default();
        for machine in machines(status) {
            let nodes = machine.nodes(status);
            let is_planned = recorded_for(&machine, status).next().is_some();
            if machine.is_down()
                && is_missed(&machine)
                && !is_planned
                && nodes.iter().all(|node| is_absent(node))
            {
                plan.add(&machine.servers);
                plan.machines.push(machine);
            } else {
                let is_gone = |server: &&Server| {
                    nodes.iter().any(|node| node.node_id == server.name && is_absent(node))
                };
                plan.servers.extend(machine.with_role(ServerRole::Chunk).filter(is_gone).cloned());
            }
        }
        plan
    }

    fn add(&mut self, servers: &[Server]) {
        for server in servers {
            if !self.servers.contains(server) {
                self.servers.push(server.clone());
            }
        }
    }

    pub fn with_role(&self, role: ServerRole) -> impl Iterator<Item = &Server> {
        self.servers.iter().filter(move |server| server.role == role)
    }

    pub(super) fn has(&self, role: ServerRole, name: &str) -> bool {
        self.with_role(role).any(|server| server.name == name)
    }

    pub fn covers(&self, info: &v1::CertificateInfo) -> bool {
        let name = server_of(info);
        if self.adopted.iter().any(|adopted| adopted == name) {
            return false;
        }
        self.servers.iter().any(|server| is_of(info, server))
            || self.machines.iter().any(|machine| machine_of(name) == Some(machine.name.as_str()))
            || self.former_servers.iter().any(|former| former == name)
            || self.former_machines.iter().any(|former| machine_of(name) == Some(former.as_str()))
    }

    /// Voters that stay, and how many of them take entries.
    pub fn voters_left(&self, status: &v1::ClusterStatusResponse) -> (usize, usize) {
        let left =
            || status.members.iter().filter(|one| one.voter && !self.has(ServerRole::Metadata, &one.name));
        (left().count(), left().filter(|one| one.counts_for_quorum()).count())
    }

    /// The bucket with the most copies or shards of a chunk, if the nodes that stay are fewer: then no drain would end.
    pub fn too_wide(&self, status: &v1::ClusterStatusResponse, buckets: &[v1::Bucket]) -> Option<String> {
        let (leaving, staying): (Vec<&v1::NodeInfo>, Vec<&v1::NodeInfo>) =
            status.nodes.iter().partition(|node| self.has(ServerRole::Chunk, &node.node_id));
        if leaving.iter().all(|node| node.chunks == 0) {
            return None;
        }
        let left =
            staying.iter().filter(|node| matches!(node.state(), NodeState::Up | NodeState::Suspect)).count();
        let is_empty = |bucket: &v1::Bucket| {
            bucket.usage.as_ref().is_some_and(|usage| {
                [&usage.stored, &usage.kept, &usage.uploads]
                    .into_iter()
                    .flatten()
                    .all(|amount| amount.bytes == 0)
            })
        };
        let width = |bucket: &v1::Bucket| {
            let policy = bucket.policy.unwrap_or_default();
            policy.target.max(policy.data_shards + policy.parity_shards) as usize
        };
        let widest = buckets.iter().filter(|bucket| !is_empty(bucket)).max_by_key(|bucket| width(bucket))?;
        (width(widest) > left).then(|| {
            format!(
                "bucket {} keeps each chunk on {} chunk servers, and {left} would be left",
                widest.name,
                width(widest)
            )
        })
    }
}

pub(super) fn is_of(info: &v1::CertificateInfo, server: &Server) -> bool {
    info.certificate
        .as_ref()
        .is_some_and(|one| one.server == format!("{}/{}", server.role.word(), server.name))
}

/// Names under which several gateways run. Their certificate is that of all of them.
pub(super) fn shared_gateways(status: &v1::ClusterStatusResponse) -> BTreeSet<&str> {
    let mut seen = BTreeSet::new();
    status.gateways.iter().map(|gateway| gateway.name.as_str()).filter(|name| !seen.insert(*name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(nodes: &[(&str, NodeState)]) -> v1::ClusterStatusResponse {
        let node = |(name, state): &(&str, NodeState)| v1::NodeInfo {
            node_id: name.to_string(),
            address: "h:1".into(),
            state: (*state).into(),
            is_alive: *state == NodeState::Up,
            chunks: 1,
            absent_ms: Some(ABSENT_AFTER_MS),
            ..Default::default()
        };
        v1::ClusterStatusResponse { nodes: nodes.iter().map(node).collect(), ..Default::default() }
    }

    fn certificate(server: &str) -> v1::CertificateInfo {
        let certificate = Some(v1::ServerCertificate { server: server.into(), ..Default::default() });
        v1::CertificateInfo { certificate, ..Default::default() }
    }

    #[test]
    fn absent_is_what_is_down_and_not_expected_back() {
        use NodeState::{Down, Suspect, Up};
        let mut status = status(&[
            ("a-disk1", Down),
            ("a-disk2", Up),
            ("b-disk1", Down),
            ("c-disk1", Suspect),
            ("d-disk1", Down),
            ("f-disk1", Down),
        ]);
        status.nodes[4].maintenance_until_unix_ms = 1;
        status.nodes[5].waits_for = "its disk is not mounted".into();
        let state = v1::GatewayState::Stopped.into();
        status.gateways.push(v1::GatewayInfo { name: "spare".into(), state, ..Default::default() });
        status.members.push(v1::Member {
            name: "e-meta".into(),
            waits_to_be_added: true,
            ..Default::default()
        });
        let plan = RemovalPlan::absent(&status);
        assert_eq!(
            plan.servers.iter().map(|server| server.name.as_str()).collect::<Vec<_>>(),
            ["a-disk1", "b-disk1"]
        );
        let covered = ["gateway/b-gateway", "gateway/a-gateway", "gateway/b2-gateway", "issuing CA"];
        assert_eq!(covered.map(|server| plan.covers(&certificate(server))), [true, false, false, false]);
    }

    /// `--absent` took a machine that had been off for 17 seconds.
    #[test]
    fn a_machine_that_reboots_is_not_absent() {
        let taken = |absent_ms, missed_recovery| {
            let mut status = status(&[("b-disk1", NodeState::Down), ("b-disk2", NodeState::Down)]);
            (status.nodes[1].absent_ms, status.nodes[1].missed_recovery) = (absent_ms, missed_recovery);
            for name in ["b-meta", "diskless-meta"] {
                status.members.push(v1::Member {
                    name: name.into(),
                    address: "h:2".into(),
                    ..Default::default()
                });
            }
            RemovalPlan::absent(&status)
                .servers
                .into_iter()
                .map(|server| server.name)
                .collect::<Vec<_>>()
                .join(" ")
        };
        assert_eq!([taken(Some(17_000), false), taken(None, false)], ["b-disk1"; 2]);
        assert_eq!(
            [taken(Some(17_000), true), taken(Some(ABSENT_AFTER_MS), false)],
            ["b-meta b-disk1 b-disk2"; 2]
        );
    }

    #[test]
    fn a_second_run_finds_the_certificates_that_are_left() {
        let certificates = [certificate("metadata-server/b-meta"), certificate("issuing CA")];
        let names = ["b", "", "x"].map(str::to_owned);
        let (plan, unknown) =
            RemovalPlan::named(&names, &status(&[]), &certificates, &Default::default()).unwrap();
        assert!(plan.covers(&certificates[0]) && !plan.covers(&certificates[1]));
        assert_eq!(unknown, ["", "x"]);
    }

    #[test]
    fn a_name_never_comes_to_mean_more_than_it_did() {
        let certificates = ["chunk-server/b-disk1", "chunk-server/n2"].map(certificate);
        let nodes = [
            ("b2-disk1", "b:1"),
            ("c-disk1", "c.example:1"),
            ("n1", "n1:1"),
            ("beside-n1", "n1:2"),
            ("beside-n2", "n2:2"),
            ("x-disk1", "x.east:1"),
            ("x-disk2", "x.west:1"),
        ];
        let mut status = status(&nodes.map(|(name, _)| (name, NodeState::Up)));
        status.nodes.iter_mut().zip(nodes).for_each(|(node, (_, address))| node.address = address.into());
        let removed = |name: &str| {
            let (plan, _) =
                RemovalPlan::named(&[name.to_owned()], &status, &certificates, &Default::default()).ok()?;
            Some(plan.servers.into_iter().map(|server| server.name).collect::<Vec<_>>().join(" "))
        };
        // The replacement of b is at the host b, and the machines n1 and n2 are called like their nodes.
        assert_eq!(["b", "n1", "n2", "c"].map(|name| removed(name).unwrap()), ["", "n1", "", "c-disk1"]);
        assert_eq!(["c.example", "x"].map(removed), [None, None]);
    }

    #[test]
    fn the_third_of_three_machines_goes_only_after_its_replacement_has_come() {
        use NodeState::{Down, Up};
        let nodes = [("a-disk1", Up), ("b-disk1", Down), ("c-disk1", Up), ("b2-disk1", Up)];
        let is_refused = |count: usize, target, data_shards, parity_shards| {
            let policy = Some(v1::Policy { target, data_shards, parity_shards, min_ack: 1 });
            let status = status(&nodes[..count]);
            RemovalPlan::absent(&status)
                .too_wide(&status, &[v1::Bucket { policy, ..Default::default() }])
                .is_some()
        };
        assert!(is_refused(3, 3, 0, 0) && is_refused(3, 2, 2, 1));
        assert!(!is_refused(3, 2, 0, 0) && !is_refused(4, 3, 0, 0));
    }
}
