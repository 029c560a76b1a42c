//! Machines as the operator thinks of them. The cluster stores none: a server that has joined has its machine in its name, and
//! any other belongs to the host of its address. So a dead machine and its replacement at the same address stay apart.

use std::collections::{BTreeMap, BTreeSet};

use dfs_proto::v1::{self, ServerRole};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    pub name: String,
    pub role: ServerRole,
    pub host: String,
    pub is_up: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Machine {
    pub name: String,
    /// The metadata server, the chunk servers, the gateway.
    pub servers: Vec<Server>,
}

impl Machine {
    /// That of a gateway comes last, because it is an IP address from which the gateway has called.
    pub fn host(&self) -> &str {
        self.servers.first().map_or("", |server| &server.host)
    }

    /// Of its metadata and chunk servers. There are several if names of different hosts begin alike, as `n.east` and `n.west` do.
    pub fn hosts(&self) -> BTreeSet<&str> {
        let others = self.servers.iter().filter(|server| server.role != ServerRole::Gateway);
        others.map(|server| server.host.as_str()).collect()
    }

    pub fn is_down(&self) -> bool {
        !self.servers.iter().any(|server| server.is_up)
    }

    pub fn with_role(&self, role: ServerRole) -> impl Iterator<Item = &Server> {
        self.servers.iter().filter(move |server| server.role == role)
    }

    pub fn nodes<'s>(&self, status: &'s v1::ClusterStatusResponse) -> Vec<&'s v1::NodeInfo> {
        let is_own =
            |node: &&v1::NodeInfo| self.with_role(ServerRole::Chunk).any(|own| own.name == node.node_id);
        status.nodes.iter().filter(is_own).collect()
    }
}

/// The machine in a name that joining gives: `b` for `b-meta`, `b-gateway`, `b-disk2` and `b-disk2-meta`.
pub fn machine_of(server: &str) -> Option<&str> {
    let server = disk_of_member(server).unwrap_or(server);
    let (machine, role) = server.rsplit_once('-')?;
    (!machine.is_empty() && (role == "meta" || role == "gateway" || disk_number(server).is_some()))
        .then_some(machine)
}

/// `b-disk2` for `b-disk2-meta`, one of the further members that a cluster of one machine has on its disks.
pub fn disk_of_member(member: &str) -> Option<&str> {
    member.strip_suffix("-meta").filter(|disk| disk_number(disk).is_some())
}

/// 2 for `b-disk2`.
pub fn disk_number(server: &str) -> Option<u32> {
    server.rsplit_once("-disk")?.1.parse().ok()
}

/// Of `HOST:PORT`, `[IPv6]:PORT` or a bare IP address.
pub fn host_of(address: &str) -> String {
    let host = match address.rsplit_once(':') {
        Some((host, _)) if host.ends_with(']') || !host.contains(':') => host,
        _ => address,
    };
    host.trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase()
}

/// By name.
pub fn machines(status: &v1::ClusterStatusResponse) -> Vec<Machine> {
    let members =
        status.members.iter().map(|one| (&one.name, ServerRole::Metadata, &one.address, one.reachable));
    let nodes = status.nodes.iter().map(|one| (&one.node_id, ServerRole::Chunk, &one.address, one.is_alive));
    let gateways = status
        .gateways
        .iter()
        .map(|one| (&one.name, ServerRole::Gateway, &one.address, one.state() == v1::GatewayState::Up));
    let mut all: BTreeMap<String, Vec<Server>> = BTreeMap::new();
    for (name, role, address, is_up) in members.chain(nodes).chain(gateways) {
        let host = host_of(address);
        // A machine may itself have a name like that of a disk.
        let own = disk_of_member(name).filter(|prefix| {
            let nodes = status.nodes.iter().map(|node| &node.node_id);
            nodes
                .chain(status.gateways.iter().map(|one| &one.name))
                .any(|other| machine_of(other) == Some(*prefix))
        });
        let servers = all.entry(own.or_else(|| machine_of(name)).unwrap_or(&host).to_owned()).or_default();
        // A member that is rebuilt is listed under two raft ids.
        match servers.iter().position(|known| known.name == *name && known.role == role) {
            Some(known) => servers[known].is_up |= is_up,
            None => servers.push(Server { name: name.clone(), role, host, is_up }),
        }
    }
    all.into_iter().map(|(name, servers)| Machine { name, servers }).collect()
}

/// One node for each file system, over which capacity and free space can be added up. One that reports its free space is preferred.
pub fn distinct_file_systems<'n>(nodes: impl IntoIterator<Item = &'n v1::NodeInfo>) -> Vec<&'n v1::NodeInfo> {
    let mut nodes: Vec<&v1::NodeInfo> = nodes.into_iter().collect();
    nodes.sort_by_key(|node| (node.state() != v1::NodeState::Up, std::cmp::Reverse(node.free)));
    let mut seen = BTreeSet::new();
    nodes.retain(|node| node.file_system.is_empty() || seen.insert(node.file_system.clone()));
    nodes
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Machines that have joined with all roles and one disk. Each chunk has a copy on three of them.
    pub(crate) fn joined(names: &[&str]) -> v1::ClusterStatusResponse {
        let fault_tolerance = Some(v1::FaultTolerance { disks: 2, machines: 2, ..Default::default() });
        let mut status = v1::ClusterStatusResponse { chunks: 9, fault_tolerance, ..Default::default() };
        for name in names {
            status.members.push(v1::Member {
                name: format!("{name}-meta"),
                address: format!("{name}.example:8080"),
                voter: true,
                reachable: true,
                ..Default::default()
            });
            status.nodes.push(v1::NodeInfo {
                node_id: format!("{name}-disk1"),
                address: format!("{name}.example:3001"),
                domain: name.to_string(),
                state: v1::NodeState::Up.into(),
                is_alive: true,
                free: Some(100),
                chunks: 9,
                ..Default::default()
            });
            status.gateways.push(v1::GatewayInfo {
                name: format!("{name}-gateway"),
                address: "127.0.0.1:9000".into(),
                state: v1::GatewayState::Up.into(),
                ..Default::default()
            });
        }
        status
    }

    #[test]
    fn a_replacement_at_the_same_address_is_another_machine() {
        let mut status = joined(&["b", "b2"]);
        status.members[1].address = "b.example:8080".into();
        for (name, address) in [("n1", "H.example:1"), ("n2", "h.example.:2"), ("old-disk", "[fd00::2]:1")] {
            status.nodes.push(v1::NodeInfo {
                node_id: name.into(),
                address: address.into(),
                ..Default::default()
            });
        }
        let all = machines(&status);
        let shown: Vec<_> =
            all.iter().map(|one| (&*one.name, one.host(), one.servers.len(), one.is_down())).collect();
        let expected = [
            ("b", "b.example", 3, false),
            ("b2", "b.example", 3, false),
            ("fd00::2", "fd00::2", 1, true),
            ("h.example", "h.example", 2, true),
        ];
        assert_eq!(shown, expected);
    }

    #[test]
    fn a_member_on_a_disk_is_of_that_disks_machine() {
        let mut status = joined(&["a", "nas-disk1"]);
        status.members.push(v1::Member { name: "a-disk2-meta".into(), ..status.members[0].clone() });
        let all = machines(&status);
        let shown: Vec<_> = all.iter().map(|one| (&*one.name, one.servers.len())).collect();
        assert_eq!(shown, [("a", 4), ("nas-disk1", 3)]);
    }

    #[test]
    fn a_shared_file_system_counts_once() {
        let nodes = ["x", "x", "y", "", ""]
            .map(|name| v1::NodeInfo { file_system: name.into(), ..Default::default() });
        assert_eq!(distinct_file_systems(&nodes).len(), 4);
    }
}
