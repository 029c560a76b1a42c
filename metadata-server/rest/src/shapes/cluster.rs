//! Lists of servers, chunks' locations, and the caller. The servers and the status are in `admin-json`.

use admin_json::{Member, Node, node_state};
use dfs_proto::v1;
use s3_protocol::dates::iso as rfc3339;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{chunk_id, principal_id, realm_id};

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

impl From<v1::ChunkLocations> for Locations {
    fn from(chunk: v1::ChunkLocations) -> Self {
        let location = |at: v1::Location| Location {
            node_state: node_state(at.node_state),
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
