//! Files, versions and their chunks.

use std::collections::BTreeMap;

use dfs_proto::v1;
use dfs_types::ids::hex;
use serde::Serialize;
use utoipa::ToSchema;

use crate::dialect::{id, non_empty};
use crate::{Dialect, Policy, node_state};

/// One version of a file.
#[derive(Serialize, ToSchema)]
#[schema(example = json!({
    "file_id": "0190c5a0-0000-7000-8000-000000000001", "path": "/photos/2026/cat.jpg", "version": 4128768, "size": 9000,
    "created_at": "2026-01-31T23:59:59.123Z", "updated_at": "2026-01-31T23:59:59.123Z", "owner": "0190c5a0-0000-7000-8000-000000000002",
    "content_type": "image/jpeg", "user_metadata": {}, "tags": {}, "deleted": false,
    "owner_name": "ann", "by_link": false, "moved": false, "inline": false, "chunk_count": 1, "compressed_size": 9000,
    "chunks": [{"index": 0, "chunk_id": "8d3f..", "size": 9000, "sealed_size": 9080, "checksum": "blake3:8d3f..", "version": 4128768,
        "locations": ["n1", "n2", "n3"]}]
}))]
pub struct File {
    pub file_id: String,
    /// `/BUCKET/KEY`.
    pub path: String,
    /// The position of its commit. It grows with every version, and it is the etag.
    pub version: u64,
    /// Bytes of content.
    pub size: u64,
    /// The same after compression, and before copies or parity. It equals `size` if no chunk is compressed.
    pub compressed_size: u64,
    /// Of the file.
    #[schema(format = DateTime)]
    pub created_at: String,
    /// Of this version.
    #[schema(format = DateTime)]
    pub updated_at: String,
    /// Id of the user who wrote it.
    pub owner: String,
    /// Null if the caller may not know it.
    pub owner_name: Option<String>,
    /// A visitor has sent it, through an upload link of that user.
    pub by_link: bool,
    /// As given at the commit. It is sealed, and therefore empty in lists.
    pub content_type: String,
    /// As given at the commit. It is sealed, and therefore empty in lists.
    pub user_metadata: BTreeMap<String, String>,
    /// Tags, as S3 has them. They are sealed, and therefore empty in lists.
    pub tags: BTreeMap<String, String>,
    /// This is a delete marker: the file was deleted, and its older versions are kept for a while.
    pub deleted: bool,
    /// With `deleted`: it was renamed, and lives on under another name.
    pub moved: bool,
    /// Its content is stored in the metadata service.
    pub inline: bool,
    /// Small files are stored in the metadata service and have no chunks.
    pub chunk_count: u32,
    /// BLAKE3 of the content, if the writer gave it. Not in lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub content_hash: Option<String>,
    /// Up to 1,024 chunks. Not in lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<Chunk>>)]
    pub chunks: Option<Chunks>,
    /// Set if the file has more chunks than fit the answer. Ask again with it as `first_chunk`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_chunk: Option<u32>,
    /// Only with `verified=true`: every copy was checked against its hash at this time or later. Absent if that is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = DateTime)]
    pub verified_at: Option<Option<String>>,
    /// Only with `verified=true`: the chunk with the fewest copies. Absent if the file has no chunks.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<ChunkCopies>)]
    pub worst_chunk: Option<Option<ChunkCopies>>,
    /// Not in lists. Nor are the next two.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Policy>)]
    pub policy: Option<Option<Policy>>,
    /// Such as `4+2`. Null: copies.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub erasure: Option<Option<String>>,
    /// Null: it has none, or the caller may not see it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Lock>)]
    pub lock: Option<Option<Lock>>,
}

/// A part of a file's content, sealed, on several nodes.
#[derive(Serialize, ToSchema)]
pub struct Chunk {
    pub index: u32,
    /// BLAKE3 of the sealed bytes, hexadecimal.
    pub chunk_id: String,
    /// Of its first byte in the file.
    pub offset: u64,
    /// Bytes of content.
    pub size: u64,
    /// Bytes on a node's disk.
    pub sealed_size: u64,
    /// Of the sealed bytes, with the name of the hash: `blake3:..`.
    pub checksum: String,
    /// The version of the file that it was listed for.
    pub version: u64,
    /// Nodes that have it, best first.
    pub locations: Vec<String>,
    /// Only for an erasure-coded chunk: the nodes that have a shard of it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shard_locations: Option<Vec<String>>,
}

/// The copies or shards of one chunk.
#[derive(Serialize, ToSchema)]
pub struct ChunkCopies {
    pub chunk_id: String,
    /// In its file.
    pub index: u32,
    pub sealed_size: u64,
    /// Copies on live nodes. Of a code with k data shards, s shards count as s - k + 1.
    pub present: u32,
    pub wanted: u32,
    /// Such as `4+2`. Null: copies.
    pub erasure: Option<String>,
    pub locations: Vec<ChunkLocation>,
}

/// Where one copy or shard is.
#[derive(Serialize, ToSchema)]
pub struct ChunkLocation {
    pub node_id: String,
    /// The node's failure domain.
    pub domain: String,
    /// Of the node.
    pub state: &'static str,
    /// It was reported missing or damaged, and its node has not been asked yet.
    pub doubted: bool,
    pub epoch: u64,
    /// Null: a whole copy.
    pub shard: Option<u32>,
}

impl From<&v1::ChunkLocations> for ChunkCopies {
    fn from(chunk: &v1::ChunkLocations) -> Self {
        let location = |location: &v1::Location| ChunkLocation {
            node_id: location.node_id.clone(),
            domain: location.domain.clone(),
            state: node_state(location.node_state),
            doubted: location.doubted,
            epoch: location.epoch,
            shard: location.shard,
        };
        Self {
            chunk_id: hex(&chunk.chunk_id),
            index: chunk.index,
            sealed_size: chunk.sealed_length,
            present: chunk.present,
            wanted: chunk.wanted,
            erasure: non_empty(&chunk.erasure),
            locations: chunk.locations.iter().map(location).collect(),
        }
    }
}

/// Releases have used one name for both: dfsctl counts them, and REST lists them.
#[derive(Serialize)]
#[serde(untagged)]
pub enum Chunks {
    Count(u32),
    List(Vec<Chunk>),
}

/// What keeps a version from being deleted.
#[derive(Serialize, ToSchema)]
pub struct Lock {
    pub mode: &'static str,
    /// Of the retention.
    pub until: Option<String>,
    pub legal_hold: bool,
}

impl File {
    /// As an entry of a list.
    pub fn new(info: &v1::FileInfo, dialect: Dialect) -> Self {
        let is_rest = dialect == Dialect::Rest;
        Self {
            file_id: id(&info.file_id),
            path: if is_rest { info.path.clone() } else { format!("dfs:/{}", info.path) },
            version: info.version,
            size: info.size,
            compressed_size: info.size.saturating_sub(info.saved_bytes),
            created_at: dialect.time(info.created_unix_ms),
            updated_at: dialect.time(info.updated_unix_ms),
            owner: id(&info.owner),
            owner_name: non_empty(&info.owner_name),
            by_link: info.by_link,
            content_type: info.content_type.clone(),
            user_metadata: info.user_metadata.clone().into_iter().collect(),
            tags: info.tags.clone().into_iter().collect(),
            deleted: info.deleted,
            moved: info.moved,
            inline: info.inline,
            // Inside, the content of a small file counts as one chunk.
            chunk_count: if info.inline { 0 } else { info.chunks },
            content_hash: (is_rest && !info.content_hash.is_empty())
                .then(|| format!("blake3:{}", hex(&info.content_hash))),
            chunks: (!is_rest).then_some(Chunks::Count(info.chunks)),
            next_chunk: None,
            verified_at: None,
            worst_chunk: None,
            policy: None,
            erasure: None,
            lock: None,
        }
    }

    /// With what only `Stat` tells.
    pub fn detailed(info: &v1::FileInfo, dialect: Dialect) -> Self {
        let mut file = Self::new(info, dialect);
        if dialect == Dialect::Dfsctl {
            file.content_hash = Some(hex(&info.content_hash));
            file.verified_at = Some(dialect.time_if_any(info.verified_unix_ms));
            file.worst_chunk = Some(info.worst_chunk.as_ref().map(ChunkCopies::from));
        }
        file.policy = Some(info.policy.map(Policy::from));
        file.erasure = Some(info.policy.and_then(|policy| policy.erasure()).map(|code| code.to_string()));
        // Half of a lock would pass for all of it.
        let is_whole = !info.retention_hidden && !info.legal_hold_hidden;
        file.lock = Some(info.lock.as_ref().filter(|_| is_whole).map(|lock| {
            let retention = lock.retention.unwrap_or_default();
            let until = dialect.optional_time(retention.until_unix_ms);
            Lock { mode: retention.mode().word(), until, legal_hold: lock.legal_hold }
        }));
        file
    }
}
