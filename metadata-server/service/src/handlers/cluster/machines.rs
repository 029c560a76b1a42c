//! The servers of the status by machine, as `dfsctl machine` groups them, for callers that cannot run `cluster-health`.

use std::collections::BTreeMap;

use cluster_health::machines::{Machine, distinct_file_systems, machines};
use dfs_proto::v1::{self, ServerRole};
use dfs_types::{DfsError, ErrorCode};

use crate::pipeline::session::Session;

impl Session {
    pub(crate) async fn list_machines(
        &self,
        request: v1::ListMachinesRequest,
    ) -> Result<v1::ListMachinesResponse, DfsError> {
        let status = self.cluster_status(v1::ClusterStatusRequest {}).await?;
        let all = machines(&status);
        let mut stop_obstacles = Vec::new();
        if !request.stopping.is_empty() {
            let unknown = || {
                DfsError::new(ErrorCode::NotFound, "there is no such machine: `dfsctl machine ls` lists them")
            };
            let machine = all.iter().find(|machine| machine.name == request.stopping).ok_or_else(unknown)?;
            let servers: Vec<String> = machine.servers.iter().map(|server| server.name.clone()).collect();
            stop_obstacles = cluster_health::ok_to_stop(&status, &servers)
                .into_iter()
                .map(|finding| finding.worded_for(&cluster_health::Setup::of(&status)))
                .collect();
        }
        let nodes = status.nodes.iter().map(|node| (node.node_id.as_str(), node)).collect();
        let machines = all.iter().map(|machine| machine_info(machine, &nodes, &status)).collect();
        Ok(v1::ListMachinesResponse { machines, stop_obstacles, position: status.position })
    }
}

fn machine_info(
    machine: &Machine,
    all_nodes: &BTreeMap<&str, &v1::NodeInfo>,
    status: &v1::ClusterStatusResponse,
) -> v1::MachineInfo {
    let names = |role| machine.with_role(role).map(|server| server.name.clone()).collect::<Vec<_>>();
    let node_ids = names(ServerRole::Chunk);
    let nodes: Vec<&v1::NodeInfo> =
        node_ids.iter().filter_map(|id| all_nodes.get(id.as_str()).copied()).collect();
    let distinct = distinct_file_systems(nodes.iter().copied());
    v1::MachineInfo {
        name: machine.name.clone(),
        host: machine.host().to_owned(),
        members: names(ServerRole::Metadata),
        gateways: names(ServerRole::Gateway),
        servers_down: machine.servers.iter().filter(|one| !one.is_up).map(|one| one.name.clone()).collect(),
        capacity: distinct.iter().map(|node| node.capacity).fold(0, u64::saturating_add),
        used: nodes.iter().map(|node| node.used).fold(0, u64::saturating_add),
        free: distinct.iter().filter_map(|node| node.free).fold(0, u64::saturating_add),
        maintenance_until_unix_ms: cluster_health::maintenance::end_of(machine, &nodes, status).unwrap_or(0),
        node_ids,
    }
}
