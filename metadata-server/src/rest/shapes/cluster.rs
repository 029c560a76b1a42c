//! Nodes, chunks' locations, members, and the caller.

use dfs_proto::v1;
use s3_protocol::dates::iso as rfc3339;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{chunk_id, cluster_id, incarnation, principal_id, realm_id};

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
    /// `up`, `suspect`, `down`, `draining` or `removed`.
    pub state: &'static str,
    pub is_alive: bool,
    /// Null if there was none since this leader began to lead.
    #[schema(format = DateTime)]
    pub last_heartbeat: Option<String>,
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
    /// Build of the server.
    pub version: String,
}

/// A gateway.
#[derive(Serialize, ToSchema)]
pub struct Gateway {
    pub name: String,
    /// `ip:port` for S3. Only the IP address for release 0.8 or older.
    pub address: String,
    /// `up`, `stopped` or `down`.
    pub state: &'static str,
    /// Empty for release 0.8 or older.
    pub version: String,
    #[schema(format = DateTime)]
    pub last_seen: String,
}

/// All nodes.
#[derive(Serialize, ToSchema)]
pub struct NodeList {
    pub nodes: Vec<Node>,
    pub position: u64,
}

/// Where a chunk is.
#[derive(Serialize, ToSchema)]
pub struct Locations {
    pub chunk_id: String,
    pub realm_id: String,
    pub sealed_size: u64,
    /// Copies on live nodes that are not in doubt.
    pub present: u32,
    pub wanted: u32,
    /// Its erasure code, if it has shards. s of them count as s - k + 1 copies in `present`.
    pub erasure: Option<String>,
    pub locations: Vec<Location>,
    pub position: u64,
}

/// One copy.
#[derive(Serialize, ToSchema)]
pub struct Location {
    pub node_id: String,
    pub domain: String,
    /// As in `Node.state`.
    pub node_state: &'static str,
    /// The copy was reported or found missing or bad. It does not count until its node has shown it.
    pub doubted: bool,
    pub epoch: u64,
    /// The index of the shard that is there. Null: a replica.
    pub shard: Option<u32>,
}

/// A node that is said to have a copy.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"node_id": "n2"}))]
pub struct PutLocation {
    pub node_id: String,
    /// A file that has the chunk; needed when several realms have chunks of this id.
    pub file_id: Option<String>,
    /// Of that file; absent: the current one.
    pub version: Option<u64>,
}

/// The state of the cluster.
#[derive(Serialize, ToSchema)]
pub struct ClusterStatus {
    pub cluster_id: String,
    /// The member that leads.
    pub leader: String,
    /// Raft's term: grows with every election.
    pub term: u64,
    pub position: u64,
    pub members: Vec<Member>,
    pub nodes: Vec<Node>,
    /// Those that a running member has heard from in the last 25 hours.
    pub gateways: Vec<Gateway>,
    pub files: u64,
    pub chunks: u64,
    /// Chunks with fewer copies than their target.
    pub chunks_under_target: u64,
    pub uploads_open: u64,
    /// Chunks that no file needs any more and that are kept for the trash period.
    pub chunks_in_trash: u64,
    /// Plaintext bytes of the older versions and deleted files that buckets keep for a while. Null if they are not counted.
    pub kept_bytes: Option<u64>,
    /// Null if there are no chunks, or a new leader has not looked at all of them yet.
    pub fault_tolerance: Option<FaultTolerance>,
    /// Deletions that a node has not confirmed.
    pub purges_pending: u64,
}

/// How many disks, or machines, or zones may fail at once with every chunk still readable.
#[derive(Serialize, ToSchema)]
pub struct FaultTolerance {
    pub disks: u32,
    pub machines: u32,
    pub zones: u32,
    /// Chunks that were stored so recently may be left out.
    pub age_ms: u64,
}

/// A metadata server.
#[derive(Serialize, ToSchema)]
pub struct Member {
    pub name: String,
    /// One formatted data directory of it.
    pub raft_id: String,
    pub address: String,
    pub voter: bool,
    pub leader: bool,
    /// The last log entry it is known to have; 0 if not known.
    pub applied_index: u64,
    pub reachable: bool,
}

/// All members.
#[derive(Serialize, ToSchema)]
pub struct MemberList {
    pub members: Vec<Member>,
    pub position: u64,
}

/// The user to whom the API key belongs.
#[derive(Serialize, ToSchema)]
pub struct Caller {
    pub principal_id: String,
    pub name: String,
    /// `admin`, `user` or `readonly`.
    pub role: &'static str,
    #[schema(format = DateTime)]
    pub created_at: String,
    pub position: u64,
}

fn state_word(state: i32) -> &'static str {
    match v1::NodeState::try_from(state).unwrap_or(v1::NodeState::Unspecified) {
        v1::NodeState::Unspecified => "unknown",
        v1::NodeState::Up => "up",
        v1::NodeState::Suspect => "suspect",
        v1::NodeState::Down => "down",
        v1::NodeState::Draining => "draining",
        v1::NodeState::Removed => "removed",
    }
}

impl From<v1::NodeInfo> for Node {
    fn from(node: v1::NodeInfo) -> Self {
        Self {
            disk_state: node.disk_state().word(),
            node_id: node.node_id,
            address: node.address,
            incarnation: incarnation(&node.incarnation),
            domain: node.domain,
            zone: node.zone,
            state: state_word(node.state),
            is_alive: node.is_alive,
            last_heartbeat: (node.last_heartbeat_unix_ms > 0).then(|| rfc3339(node.last_heartbeat_unix_ms)),
            capacity: node.capacity,
            used: node.used,
            free: node.free,
            reclaimable: node.reclaimable,
            chunks: node.chunks,
            version: node.version,
        }
    }
}

impl From<v1::ChunkLocations> for Locations {
    fn from(chunk: v1::ChunkLocations) -> Self {
        let location = |at: v1::Location| Location {
            node_state: state_word(at.node_state),
            node_id: at.node_id,
            domain: at.domain,
            doubted: at.doubted,
            epoch: at.epoch,
            shard: at.shard,
        };
        Self {
            chunk_id: chunk_id(&chunk.chunk_id),
            realm_id: realm_id(&chunk.realm_id),
            sealed_size: chunk.sealed_length,
            present: chunk.present,
            wanted: chunk.wanted,
            erasure: Some(chunk.erasure).filter(|code| !code.is_empty()),
            locations: chunk.locations.into_iter().map(location).collect(),
            position: chunk.position,
        }
    }
}

impl From<v1::Member> for Member {
    fn from(member: v1::Member) -> Self {
        Self {
            name: member.name,
            raft_id: member.raft_id.to_string(),
            address: member.address,
            voter: member.voter,
            leader: member.leader,
            applied_index: member.applied_index,
            reachable: member.reachable,
        }
    }
}

impl From<v1::GatewayInfo> for Gateway {
    fn from(gateway: v1::GatewayInfo) -> Self {
        Self {
            state: gateway.state().as_str(),
            name: gateway.name,
            address: gateway.address,
            version: gateway.version,
            last_seen: rfc3339(gateway.last_seen_unix_ms),
        }
    }
}

impl From<v1::ClusterStatusResponse> for ClusterStatus {
    fn from(status: v1::ClusterStatusResponse) -> Self {
        Self {
            cluster_id: cluster_id(&status.cluster_id),
            leader: status.leader,
            term: status.term,
            position: status.position,
            members: status.members.into_iter().map(Member::from).collect(),
            nodes: status.nodes.into_iter().map(Node::from).collect(),
            gateways: status.gateways.into_iter().map(Gateway::from).collect(),
            files: status.files,
            chunks: status.chunks,
            chunks_under_target: status.deficits,
            uploads_open: status.uploads,
            chunks_in_trash: status.trash_chunks,
            kept_bytes: status.kept_bytes,
            fault_tolerance: status.fault_tolerance.map(
                |v1::FaultTolerance { disks, machines, zones, age_ms }| FaultTolerance {
                    disks,
                    machines,
                    zones,
                    age_ms,
                },
            ),
            purges_pending: status.pending_purges,
        }
    }
}

impl From<v1::PrincipalInfo> for Caller {
    fn from(caller: v1::PrincipalInfo) -> Self {
        let role = match caller.role() {
            v1::Role::Unspecified => "unknown",
            v1::Role::Admin => "admin",
            v1::Role::User => "user",
            v1::Role::Readonly => "readonly",
        };
        Self {
            role,
            principal_id: principal_id(&caller.principal_id),
            name: caller.name,
            created_at: rfc3339(caller.created_unix_ms),
            position: caller.position,
        }
    }
}
