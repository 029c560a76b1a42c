//! What `dfsctl machine remove` takes out, and why it must not. All of it follows from the cluster's present state, so a command
//! that was interrupted finds what is left.

use std::collections::BTreeSet;

use cluster_health::machines::{Machine, Server, machine_of, machines};
use dfs_client::v1::{self, NodeState, ServerRole};

use super::select;
use crate::{CliError, Exit};

#[derive(Default)]
pub(super) struct RemovalPlan {
    pub servers: Vec<Server>,
    /// Those that go as a whole.
    pub machines: Vec<Machine>,
    /// Names that only certificates still have.
    leftovers: Vec<String>,
}

pub(super) fn refusal(message: String, hint: impl Into<String>) -> CliError {
    CliError { exit: Exit::Conflict, ..CliError::failed(format!("{message}; nothing was changed")) }
        .with_hint(hint)
}

/// Without its role. Empty for a CA.
pub(super) fn server_of(info: &v1::CertificateInfo) -> &str {
    info.certificate.as_ref().and_then(|one| one.server.split_once('/')).map_or("", |(_, name)| name)
}

fn is_called(server: &str, name: &str) -> bool {
    !server.is_empty() && (server == name || machine_of(server) == Some(name))
}

impl RemovalPlan {
    /// Also returns the names that the cluster has never had.
    pub fn named(
        names: &[String],
        status: &v1::ClusterStatusResponse,
        certificates: &[v1::CertificateInfo],
    ) -> Result<(Self, Vec<String>), CliError> {
        let (all, mut plan, mut unknown) = (machines(status), Self::default(), Vec::new());
        for typed in names {
            let name = select::normalized(typed);
            match select::find(&all, typed)? {
                Some(found) => {
                    plan.add(&found.servers);
                    plan.machines.extend(all.iter().find(|machine| **machine == found).cloned());
                }
                None if certificates.iter().any(|info| is_called(server_of(info), &name)) => {
                    plan.leftovers.push(name)
                }
                None => unknown.push(typed.clone()),
            }
        }
        Ok((plan, unknown))
    }

    /// Nodes that are down, and machines of which nothing runs. What is in maintenance is expected back.
    pub fn absent(status: &v1::ClusterStatusResponse) -> Self {
        let is_absent = |node: &v1::NodeInfo| {
            let is_down = matches!(node.state(), NodeState::Down | NodeState::Draining);
            is_down && !node.is_alive && node.maintenance_until_unix_ms == 0
        };
        let mut plan = Self::default();
        for machine in machines(status) {
            let nodes = machine.nodes(status);
            if machine.is_down() && nodes.iter().all(|node| is_absent(node)) {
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

    fn has(&self, role: ServerRole, name: &str) -> bool {
        self.with_role(role).any(|server| server.name == name)
    }

    pub fn covers(&self, info: &v1::CertificateInfo) -> bool {
        let name = server_of(info);
        self.servers.iter().any(|server| is_of(info, server))
            || self.machines.iter().any(|machine| machine_of(name) == Some(machine.name.as_str()))
            || self.leftovers.iter().any(|leftover| is_called(name, leftover))
    }

    /// Voters that stay, and how many of them answer.
    pub fn voters_left(&self, status: &v1::ClusterStatusResponse) -> (usize, usize) {
        let left =
            || status.members.iter().filter(|one| one.voter && !self.has(ServerRole::Metadata, &one.name));
        (left().count(), left().filter(|one| one.reachable).count())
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
        ]);
        status.nodes[4].maintenance_until_unix_ms = 1;
        let plan = RemovalPlan::absent(&status);
        assert_eq!(
            plan.servers.iter().map(|server| server.name.as_str()).collect::<Vec<_>>(),
            ["a-disk1", "b-disk1"]
        );
        let covered = ["gateway/b-gateway", "gateway/a-gateway", "gateway/b2-gateway", "issuing CA"];
        assert_eq!(covered.map(|server| plan.covers(&certificate(server))), [true, false, false, false]);
    }

    #[test]
    fn a_second_run_finds_the_certificates_that_are_left() {
        let certificates = [certificate("metadata-server/b-meta"), certificate("issuing CA")];
        let names = ["b", "", "x"].map(str::to_owned);
        let (plan, unknown) = RemovalPlan::named(&names, &status(&[]), &certificates).unwrap();
        assert!(plan.covers(&certificates[0]) && !plan.covers(&certificates[1]));
        assert_eq!(unknown, ["", "x"]);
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
