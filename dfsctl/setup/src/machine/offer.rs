//! Fits a join token to what the cluster has: more disks for one of its machines, or a machine in the place of another.

use std::collections::BTreeSet;

use cluster_health::machines::{Machine, disk_number, host_of, machine_of, machines};
use dfs_client::v1::{self, ServerRole};
use dfs_client::{Client, ErrorCode};

use super::disk_layout::has_grown;
use super::removal_plan::server_of;
use super::select;
use crate::interrupted::quoted;
use crate::{CliError, format};

/// The disks of one host fail together, so they get one failure domain. Unless the operator has named the machine, they also get
/// the name of the one at that host. Returns how many disks the host has had.
pub fn extend(offer: &mut v1::JoinOffer, status: &v1::ClusterStatusResponse, is_named: bool) -> u32 {
    let has_joined =
        |machine: &Machine| machine.servers.iter().any(|server| machine_of(&server.name).is_some());
    let at_host =
        machines(status).into_iter().filter(|machine| machine.host() == offer.host && has_joined(machine));
    if let Some(machine) = at_host.min_by_key(Machine::is_down).filter(|_| !is_named) {
        offer.domain.clone_from(&machine.name);
        offer.machine = machine.name;
    }
    let siblings: Vec<_> = status.nodes.iter().filter(|node| host_of(&node.address) == offer.host).collect();
    if let Some(sibling) = siblings.iter().min_by_key(|node| !node.is_alive) {
        offer.domain.clone_from(&sibling.domain);
        if offer.zone.is_empty() {
            offer.zone.clone_from(&sibling.zone);
        }
    }
    siblings.iter().filter_map(|node| disk_number(&node.node_id)).fold(siblings.len() as u32, u32::max)
}

/// A machine that another one shall replace.
pub(crate) struct Predecessor {
    pub machine: Machine,
    pub roles: Vec<ServerRole>,
    pub disks: u32,
    /// It had a metadata server, which is no member any more.
    pub had_member: bool,
    first_node: Option<v1::NodeInfo>,
    gateway_hosts: Vec<String>,
    /// Of all machines that the cluster has or had.
    taken_names: Vec<String>,
}

impl Predecessor {
    pub async fn find(
        typed: &str,
        status: &v1::ClusterStatusResponse,
        client: &Client,
    ) -> Result<Self, CliError> {
        let all = machines(status);
        // Only the certificates still name the servers that a recovery or a removal has taken out.
        let certificates = client.certificates().await?.certificates;
        let name = select::normalized(typed);
        let former = || certificates.iter().filter_map(|info| machine_of(server_of(info)));
        let machine = match select::find(&all, typed)? {
            Some(machine) => machine,
            None if former().any(|former| former == name) => Machine { name, servers: Vec::new() },
            None => return Err(select::not_found(typed)),
        };
        let certified = |role: ServerRole| -> BTreeSet<&str> {
            let servers =
                certificates.iter().filter_map(|info| info.certificate.as_ref()?.server.split_once('/'));
            let own = servers.filter(|(word, name)| {
                *word == role.word() && machine_of(name) == Some(machine.name.as_str())
            });
            own.map(|(_, name)| name).collect()
        };
        let had_member = machine.with_role(ServerRole::Metadata).next().is_none()
            && !certified(ServerRole::Metadata).is_empty();
        let mut nodes: Vec<v1::NodeInfo> = machine.nodes(status).into_iter().cloned().collect();
        if nodes.is_empty() && machine.is_down() {
            for name in certified(ServerRole::Chunk) {
                match client.node(name).await {
                    Err(error) if error.code == ErrorCode::NodeNotFound => {}
                    node => nodes.push(node?),
                }
            }
        }
        // The status forgets a gateway that is down.
        let gateway = client.enrollment().await?.servers.into_iter().find(|server| {
            server.role() == ServerRole::Gateway && machine_of(&server.name) == Some(machine.name.as_str())
        });
        let has = |role: &ServerRole| {
            machine.with_role(*role).next().is_some()
                || match role {
                    // Not if another machine has taken its place in the quorum.
                    ServerRole::Metadata => {
                        had_member && (!has_grown(&status.members) || status.members.len().is_multiple_of(2))
                    }
                    ServerRole::Chunk => !nodes.is_empty(),
                    _ => gateway.is_some() || (machine.is_down() && !certified(*role).is_empty()),
                }
        };
        let roles = ServerRole::ALL.into_iter().filter(has).collect();
        Ok(Self {
            roles,
            had_member,
            disks: (nodes.len() as u32).clamp(1, dfs_proto::join::MAX_DISKS),
            first_node: nodes.first().cloned(),
            gateway_hosts: gateway.into_iter().flat_map(|server| server.hosts).skip(1).collect(),
            taken_names: former()
                .map(str::to_owned)
                .chain(all.into_iter().map(|machine| machine.name))
                .collect(),
            machine,
        })
    }

    /// Gives the offer a free name, and what the operator has chosen for the old machine and not for this one.
    pub fn hand_down(&self, offer: &mut v1::JoinOffer, is_named: bool) -> Result<(), CliError> {
        let free = free_name(&offer.machine, &self.taken_names);
        if is_named && free != offer.machine {
            let error = CliError::usage(format!("the cluster has or had a machine {}", offer.machine));
            return Err(error.with_hint(format!("a name is never given twice; {free} is free")));
        }
        offer.domain.clone_from(&free);
        offer.machine = free;
        if let Some(node) = &self.first_node {
            if node.domain != self.machine.name || self.machine.host() == offer.host {
                offer.domain.clone_from(&node.domain);
            }
            if offer.zone.is_empty() {
                offer.zone.clone_from(&node.zone);
            }
        }
        if offer.gateway_hosts.is_empty() {
            offer.gateway_hosts.clone_from(&self.gateway_hosts);
        }
        Ok(())
    }
}

/// `b`, `b2`, `b3`; and `node1`, `node1-2`.
fn free_name(wanted: &str, taken: &[String]) -> String {
    let dash = if wanted.ends_with(|c: char| c.is_ascii_digit()) { "-" } else { "" };
    let (mut name, mut number) = (wanted.to_owned(), 1);
    while taken.contains(&name) {
        number += 1;
        name = format!("{wanted}{dash}{number}");
    }
    name
}

pub(crate) fn removal_line(machine: &Machine) -> String {
    format::printable(&format!("dfsctl machine remove {}", quoted(&machine.name)))
}

/// The last step of a replacement, for each machine that may have been replaced. The approval has succeeded, so an error is no news.
pub(crate) async fn after_approval(client: &Client) -> Vec<String> {
    let Some(status) = client.status().await.ok().filter(|status| status.recovery.is_none()) else {
        return Vec::new();
    };
    let next = |old: &Machine| {
        let name = format::printable(&old.name);
        format!("\n{name} is down. If it is gone for good:\n\n  {}", removal_line(old))
    };
    super::removal_plan::RemovalPlan::down(&status).machines.iter().map(next).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_more_disk_gets_the_name_and_domain_of_the_machine_that_runs_there() {
        let node = |name: &str, is_alive| v1::NodeInfo {
            node_id: name.into(),
            address: "10.0.0.2:3001".into(),
            domain: "rack".into(),
            is_alive,
            ..Default::default()
        };
        let status = v1::ClusterStatusResponse {
            nodes: vec![node("b-disk1", false), node("b2-disk3", true)],
            ..Default::default()
        };
        let mut offer =
            v1::JoinOffer { machine: "ip-10-0-0-2".into(), host: "10.0.0.2".into(), ..Default::default() };
        assert_eq!(extend(&mut offer, &status, false), 3);
        assert_eq!((&*offer.machine, &*offer.domain), ("b2", "rack"));
    }

    #[test]
    fn a_replacement_gets_the_next_free_name() {
        let taken = ["b", "b2", "node1"].map(str::to_owned);
        assert_eq!(["a", "b", "node1"].map(|name| free_name(name, &taken)), ["a", "b3", "node1-2"]);
    }
}
