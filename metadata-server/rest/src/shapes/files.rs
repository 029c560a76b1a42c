//! Files, versions and their chunks.

use dfs_proto::v1;
use dfs_types::ids::hex;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Chunk, File};

/// A page of files.
#[derive(Serialize, ToSchema)]
pub struct FileList {
    /// In byte order of their paths.
    pub files: Vec<File>,
    /// With `delimiter`: each entry stands for all paths that begin with it.
    pub common_prefixes: Vec<String>,
    /// Give it as `cursor` to get the next page. Null on the last page.
    pub next_cursor: Option<String>,
    /// The page shows the state at this position.
    pub position: u64,
}

/// A page of a file's versions.
#[derive(Serialize, ToSchema)]
pub struct VersionList {
    /// Newest first.
    pub versions: Vec<File>,
    /// Give it as `cursor` to get the next page. Null on the last page.
    pub next_cursor: Option<String>,
    pub position: u64,
}

/// What a deletion did.
#[derive(Serialize, ToSchema)]
pub struct Deleted {
    pub file_id: String,
    /// Of the delete marker, or of the version that was dropped.
    pub version: u64,
    pub position: u64,
}

/// A new file.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"path": "/photos/2026/empty"}))]
pub struct CreateFile {
    /// `/BUCKET/KEY`.
    #[schema(max_length = 1100)]
    pub path: String,
    /// Copy this file's content, by reference; absent: an empty file.
    pub source: Option<Source>,
    /// The version that is to be replaced; 0: the name must be free. Absent: whatever is there.
    pub if_version: Option<u64>,
}

/// What to copy.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Source {
    pub file_id: String,
    /// Absent: the current one.
    pub version: Option<u64>,
    /// Restores an earlier version under its own name even if it gets readers who have not had it.
    pub allow_shared: Option<bool>,
}

/// A new name.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"path": "/photos/2026/tiger.jpg"}))]
pub struct RenameFile {
    /// `/BUCKET/KEY`, in the bucket that the file is in.
    #[schema(max_length = 1100)]
    pub path: String,
    /// The version that the file must have.
    pub if_version: Option<u64>,
    /// The version under the new name that is replaced; 0: that name must be free. Absent: whatever is there.
    pub if_target_version: Option<u64>,
    /// Its share links follow, unless they were made before the upgrade to 1.0. Absent: they end.
    pub keep_links: Option<bool>,
}

/// A folder and its new name.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"from": "/photos/drafts/", "to": "/photos/2027/"}))]
pub struct RenameFolder {
    /// `/BUCKET/FOLDER/`; the last slash is optional.
    #[schema(max_length = 1100)]
    pub from: String,
    /// The same, in the same bucket.
    #[schema(max_length = 1100)]
    pub to: String,
    /// The share links of the folder and of all in it follow, unless they were made before the upgrade to 1.0. Absent: they end.
    pub keep_links: Option<bool>,
}

/// A folder was renamed.
#[derive(Serialize, ToSchema)]
pub struct RenamedFolder {
    /// How many have moved.
    pub files: u32,
    /// Share links to the old name and to folders below it.
    pub ended_links: u32,
    /// Such a link may still work, and would give a later folder of that name: end it with `dfsctl share rm -r`.
    pub links_incomplete: bool,
}

pub fn chunk_of(chunk: &v1::ReadChunk, version: u64) -> Chunk {
    let id = hex(&chunk.chunk_id);
    Chunk {
        index: chunk.index,
        checksum: format!("blake3:{id}"),
        chunk_id: id,
        offset: chunk.offset,
        size: chunk.size,
        sealed_size: chunk_format::seal::sealed_length(chunk.stored_size()),
        version,
        locations: chunk.nodes.iter().filter_map(|node| Some(node.node.as_ref()?.node_id.clone())).collect(),
        shard_locations: chunk.stripe.as_ref().map(|stripe| {
            let node = |shard: &v1::ReadShard| Some(shard.node.as_ref()?.node.as_ref()?.node_id.clone());
            stripe.shards.iter().filter_map(node).collect()
        }),
    }
}
