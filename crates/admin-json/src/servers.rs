//! Chunk servers, metadata servers and gateways.

use dfs_proto::v1;
use dfs_types::Incarnation;
use serde::Serialize;
use utoipa::ToSchema;

use crate::Dialect;

/// A chunk server.
#[derive(Serialize, ToSchema)]
pub struct Node {
    pub node_id: String,
    /// `host:port`.
    pub address: String,
    /// One formatted data directory of it.
    pub incarnation: String,
    /// Copies of a chunk go to different failure domains.
    pub domain: String,
    /// The zone of that domain; empty if it has none.
    pub zone: String,
    /// Equal for nodes that share a disk; empty if not known.
    pub device: String,
    /// `up`, `suspect`, `down`, `draining` or `removed`.
    pub state: &'static str,
    pub is_alive: bool,
    /// Null if there was none since this leader began to lead.
    #[schema(format = DateTime)]
    pub last_heartbeat: Option<String>,
    /// Null unless its machine is in maintenance.
    #[schema(format = DateTime)]
    pub maintenance_until: Option<String>,
    /// Bytes.
    pub capacity: u64,
    /// Bytes.
    pub used: u64,
    /// Bytes that new chunks may take. Null while the leader has no current figure.
    pub free: Option<u64>,
    /// The part of `used` that compaction can reclaim.
    pub reclaimable: u64,
    /// `ok`, `full`, `read-only` or `unknown`.
    pub disk_state: &'static str,
    pub chunks: u64,
    /// Of its first 10,000 chunks, those that the other nodes cannot give. Always 0 in lists.
    pub chunks_only_here: u64,
    /// Chunks that it lacked at its last inventory.
    pub absent_chunks: u64,
    /// It lacks so many that they stay listed until an operator confirms the loss.
    pub absence_held: bool,
    /// It has failed a proof of possession, and gets no new chunks.
    pub distrusted: bool,
    /// From 0 to 100: its speed in percent of the others'. Null if too few have observed it.
    pub health_score: Option<u32>,
    /// Its health score is low, so it is used only where no other node would do.
    pub degraded: bool,
    /// When it last completed a round of challenges.
    #[schema(format = DateTime)]
    pub last_proof: Option<String>,
    /// Build of the server.
    pub version: String,
    /// Another program is on disk than the one that runs.
    pub program_replaced: bool,
    /// Why the server that runs under this name is not accepted; empty if it is.
    pub waits_for: String,
}

/// A metadata server.
#[derive(Serialize, ToSchema)]
pub struct Member {
    pub name: String,
    /// One formatted data directory of it.
    pub raft_id: String,
    pub address: String,
    /// `leader`, `voter` or `learner`.
    pub role: &'static str,
    pub voter: bool,
    pub leader: bool,
    /// The last log entry it is known to have; 0 if not known.
    pub applied_index: u64,
    pub reachable: bool,
    /// For so long a write has waited for its disk; 0 if none is stalled.
    pub write_stalled_ms: u64,
    /// A voter that answers, and whose log is more than a second behind.
    pub lagging: bool,
    /// Bytes. Null if it did not answer.
    pub disk_free: Option<u64>,
    pub disk_total: Option<u64>,
    /// With less free space the cluster takes no new data.
    pub disk_reserve: Option<u64>,
    /// The highest that its build knows; 0 if it did not answer.
    pub feature_level_supported: u32,
    /// A server of this name runs with an empty disk.
    pub waits_to_be_added: bool,
    /// Null unless it receives the whole state now.
    pub state_received_bytes: Option<u64>,
    pub state_total_bytes: Option<u64>,
    /// Empty if it did not answer, or it or the leader runs release 0.9 or older.
    pub version: String,
    /// Another program is on disk than the one that runs.
    pub program_replaced: bool,
}

/// A gateway.
#[derive(Serialize, ToSchema)]
pub struct Gateway {
    pub name: String,
    /// `host:port` for S3. Only the IP address for release 0.8 or older.
    pub address: String,
    /// `up`, `stopped` or `down`.
    pub state: &'static str,
    /// Empty for release 0.8 or older.
    pub version: String,
    /// Another program is on disk than the one that runs.
    pub program_replaced: bool,
    #[schema(format = DateTime)]
    pub last_seen: String,
}

pub fn node_state(state: i32) -> &'static str {
    match v1::NodeState::try_from(state).unwrap_or(v1::NodeState::Unspecified) {
        v1::NodeState::Unspecified => "unknown",
        v1::NodeState::Up => "up",
        v1::NodeState::Suspect => "suspect",
        v1::NodeState::Down => "down",
        v1::NodeState::Draining => "draining",
        v1::NodeState::Removed => "removed",
    }
}

pub fn member_role(member: &v1::Member) -> &'static str {
    match (member.leader, member.voter) {
        (true, _) => "leader",
        (false, true) => "voter",
        (false, false) => "learner",
    }
}

impl Node {
    pub fn new(node: &v1::NodeInfo, dialect: Dialect) -> Self {
        Self {
            node_id: node.node_id.clone(),
            address: node.address.clone(),
            incarnation: Incarnation::from_slice(&node.incarnation)
                .map(|id| id.to_string())
                .unwrap_or_default(),
            domain: node.domain.clone(),
            zone: node.zone.clone(),
            device: node.device.clone(),
            state: node_state(node.state),
            is_alive: node.is_alive,
            last_heartbeat: dialect.optional_time(node.last_heartbeat_unix_ms),
            maintenance_until: dialect.time_if_any(node.maintenance_until_unix_ms),
            capacity: node.capacity,
            used: node.used,
            free: node.free,
            reclaimable: node.reclaimable,
            disk_state: node.disk_state().word(),
            chunks: node.chunks,
            chunks_only_here: node.chunks_only_here,
            absent_chunks: node.absent_chunks,
            absence_held: node.absence_held,
            distrusted: node.distrusted,
            health_score: node.health_score,
            degraded: node.degraded,
            last_proof: dialect.time_if_any(node.proved_unix_ms),
            version: node.version.clone(),
            program_replaced: node.program_replaced,
            waits_for: node.waits_for.clone(),
        }
    }
}

impl Member {
    pub fn new(member: &v1::Member, dialect: Dialect) -> Self {
        Self {
            name: member.name.clone(),
            raft_id: dialect.raft_id(member.raft_id),
            address: member.address.clone(),
            role: member_role(member),
            voter: member.voter,
            leader: member.leader,
            applied_index: member.applied_index,
            reachable: member.reachable,
            write_stalled_ms: member.write_stalled_ms,
            lagging: member.lagging,
            disk_free: member.disk.map(|disk| disk.free),
            disk_total: member.disk.map(|disk| disk.total),
            disk_reserve: member.disk.map(|disk| disk.reserve),
            feature_level_supported: member.feature_level,
            waits_to_be_added: member.waits_to_be_added,
            state_received_bytes: member.state_transfer.map(|transfer| transfer.received_bytes),
            state_total_bytes: member.state_transfer.map(|transfer| transfer.total_bytes),
            version: member.version.clone(),
            program_replaced: member.program_replaced,
        }
    }
}

impl Gateway {
    pub fn new(gateway: &v1::GatewayInfo, dialect: Dialect) -> Self {
        Self {
            name: gateway.name.clone(),
            address: gateway.address.clone(),
            state: gateway.state().as_str(),
            version: gateway.version.clone(),
            program_replaced: gateway.program_replaced,
            last_seen: dialect.time(gateway.last_seen_unix_ms),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_dialect_keeps_its_released_values() {
        let heard = |last_heartbeat_unix_ms| v1::NodeInfo { last_heartbeat_unix_ms, ..Default::default() };
        let member = v1::Member { raft_id: 255, ..Default::default() };
        let values = |dialect| {
            let heartbeats = [0, 1_500].map(|at| Node::new(&heard(at), dialect).last_heartbeat);
            json!([heartbeats, Member::new(&member, dialect).raft_id])
        };
        assert_eq!(values(Dialect::Rest), json!([[null, "1970-01-01T00:00:01.500Z"], "255"]));
        assert_eq!(values(Dialect::Dfsctl), json!([["-", "1970-01-01T00:00:01Z"], "00000000000000ff"]));
    }
}
