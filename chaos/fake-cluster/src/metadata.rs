//! A metadata service that keeps everything in maps. It has what transfers need. Here is what it knows, and [`calls`] lists what
//! it answers.

mod buckets;
pub mod calls;
mod files;
pub mod gateways;
pub mod login;
mod members;
mod stripes;
mod uploads;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use bytes::Bytes;
use dfs_proto::status::to_status;
use dfs_proto::v1::*;
use dfs_types::error::Need;
use dfs_types::{ChunkId, DfsError, ErrorCode};
use tonic::Status;

use super::published::Published;
use super::{Locked, Shared, World};

#[derive(Default)]
pub struct State {
    position: u64,
    uploads: BTreeMap<Vec<u8>, Upload>,
    /// The erasure-coded chunks.
    stripes: BTreeMap<ChunkId, StripeShape>,
    pub files: BTreeMap<String, Version>,
    /// Deleted files that are still kept, each with the version of its delete marker.
    pub kept: BTreeMap<String, Version>,
    /// Chunks of committed versions.
    pub committed: BTreeSet<ChunkId>,
    /// How many of the next calls are answered `unavailable`.
    pub unavailable: u32,
    /// How many of the next changes are made, but answered `unknown_outcome`.
    pub forget_answers: u32,
    /// The answer to the next page asks the client to send or touch these chunks again.
    pub miss: Vec<(u32, Need)>,
    /// Request ids of inline puts, in order of arrival.
    pub requests: Vec<Bytes>,
    results: BTreeMap<Bytes, CommitUploadResponse>,
    pub reports: Vec<ReportReplicaRequest>,
    /// Right after the next read plan is made, all chunks of the first node move to the second.
    pub moves_after_plan: Option<(&'static str, &'static str)>,
    /// How long the caller of the last call waits, as gRPC writes it.
    pub last_timeout: String,
    /// How long `stat` takes.
    pub stat_takes: Duration,
    /// A copy to this path gets no answer.
    pub copy_hangs_at: String,
    pub pages: u32,
    pub aborted: u32,
    /// How often somebody wanted to delete a file.
    pub deletes: u32,
    /// Where the metadata servers are, for clients that ask for it with a list of buckets.
    pub members: Vec<String>,
    pub member_names: BTreeSet<String>,
    bucket_tags: HashMap<String, String>,
    cors: Vec<CorsRule>,
    /// Every page of a list is empty and has a cursor, as behind deleted names without end.
    pub has_endless_trash: bool,
    /// As a server of an older release: what was signed is no credential.
    pub takes_nothing_along: bool,
    /// The same: it does not know ReadBatch.
    pub takes_no_batches: bool,
    /// Plans ask for 2+1 where the client allows it. Nodes are too busy for that, so the client ends up writing replicas.
    pub plans_stripes: bool,
    /// The option of every bucket.
    pub compression: Compression,
    /// How many reads each batch had, also if it was refused.
    pub read_batches: Vec<usize>,
    /// Calls to any server that were not items of a stream.
    pub ordinary_calls: usize,
    /// Nobody may list buckets, as in a real cluster nobody may without a credential.
    pub refuses_lists: bool,
    /// How often a gateway has made a call only for a ticket.
    pub tickets: usize,
    /// How often a gateway has asked for CORS rules.
    pub cors_questions: u32,
    /// As if the caller's token had expired during a download: `OpenRead` takes only a read ticket.
    pub reads_need_ticket: bool,
    /// A file that is listed, and that nobody may read.
    pub forbidden: String,
    /// Share links by their secrets.
    pub links: BTreeMap<Bytes, Link>,
    /// Makes all of them upload links.
    pub link_allowance: Option<UploadAllowance>,
    /// When all of them say that they expire. 0: never.
    pub links_expire_unix_ms: u64,
    pub published: Vec<Published>,
    /// A file that nobody may publish.
    pub stays_private: String,
    /// Why nothing can be published in any bucket.
    pub publishing_refused: String,
    /// Buckets that somebody has made, beside `bucket`.
    pub buckets: BTreeSet<String>,
    /// How often somebody has asked for a link, and fetched something with one.
    pub links_opened: u32,
    /// Downloads with a link that did not begin with the first byte.
    pub later_parts: u32,
    pub links_used: u32,
    /// The addresses of those who have opened links, as the gateway has said them.
    pub visitors: Vec<Bytes>,
    /// The delete markers of deleted files are versions.
    pub has_versions: bool,
}

/// A share link for something in the bucket `bucket`.
#[derive(Default)]
pub struct Link {
    /// Of a folder: it ends with a slash, or is empty.
    pub key: String,
    pub password: String,
    /// How often it can still be used.
    pub limit: Option<u32>,
}

struct Upload {
    path: String,
    policy: Policy,
    /// It began before the bucket was removed and made again.
    of_old_bucket: bool,
    /// No node has its chunks any more.
    is_lost: bool,
    chunks: Vec<PageChunk>,
    /// The multipart upload of which it is to become a part. Empty: none.
    part_of: Bytes,
    /// Of a multipart upload: the digest of each part, and its chunks.
    parts: BTreeMap<u32, (Bytes, Vec<PageChunk>)>,
}

impl Upload {
    /// Copies without which no chunk is taken.
    fn least_copies(&self) -> usize {
        self.policy.target.min(2) as usize
    }
}

fn id_of(chunk: &PageChunk) -> ChunkId {
    ChunkId::from_slice(&chunk.chunk_id).unwrap()
}

impl State {
    pub fn open_uploads(&self) -> usize {
        self.uploads.len()
    }

    /// Whether there is such a bucket: one is there from the beginning.
    fn has_bucket(&self, name: &str) -> bool {
        name == "bucket" || self.buckets.contains(name)
    }

    /// The version that a file has now.
    pub fn version_of(&self, path: &str) -> Option<u64> {
        self.files.get(path).map(|file| file.version)
    }

    /// The version id of a delete marker, if there is one that S3 shows.
    fn delete_marker(&self, path: &str) -> String {
        let marker = self.kept.get(path).filter(|_| self.has_versions);
        marker.map(|marker| marker.version.to_string()).unwrap_or_default()
    }

    /// The error for a file without content.
    fn absent(&self, path: &str) -> Status {
        let error = DfsError::new(ErrorCode::NotFound, ErrorCode::NotFound.as_str());
        to_status(&DfsError { delete_marker: self.delete_marker(path), ..error })
    }

    /// Removes the bucket and makes another one with the same name.
    pub fn make_bucket_again(&mut self) {
        self.files.clear();
        self.uploads.values_mut().for_each(|upload| upload.of_old_bucket = true);
    }

    /// Chunk servers were started with older data directories, which do not have the chunks of these uploads.
    pub fn lose_open_uploads(&mut self) {
        self.uploads.values_mut().for_each(|upload| upload.is_lost = true);
    }

    /// The chunk at this place of a file.
    pub fn chunk_of(&self, path: &str, index: usize) -> ChunkId {
        id_of(&self.files[path].chunks[index])
    }

    /// Whether a committed version, or a page or a part of an open upload, has the chunk.
    fn is_referenced(&self, id: ChunkId) -> bool {
        let of_parts = |upload: &Upload| {
            upload.parts.values().flat_map(|(_, chunks)| chunks).any(|chunk| id_of(chunk) == id)
        };
        let of_pages = |upload: &Upload| upload.chunks.iter().any(|chunk| id_of(chunk) == id);
        self.committed.contains(&id)
            || self.uploads.values().any(|upload| of_pages(upload) || of_parts(upload))
    }
}

impl World {
    /// Removes a file for good, and the chunks to which nothing refers then, as the cluster does after the
    /// trash period.
    pub fn purge(&mut self, path: &str) {
        let gone = self.metadata.files.remove(path).unwrap();
        for id in gone.chunks.iter().map(id_of) {
            self.metadata.committed.remove(&id);
            if !self.metadata.is_referenced(id) {
                self.nodes.values_mut().for_each(|node| drop(node.chunks.remove(&id)));
            }
        }
    }
}

#[derive(Clone)]
pub struct Version {
    version: u64,
    pub size: u64,
    pub chunks: Vec<PageChunk>,
    inline: Option<(Bytes, Bytes)>,
    content_hash: Bytes,
    /// Content type, metadata and ETag, as they came with the content.
    given: FileInfo,
}

pub fn error(code: ErrorCode) -> Status {
    to_status(&DfsError::new(code, code.as_str()))
}

const REALM: [u8; 16] = [3; 16];
/// The only user.
const ANN: [u8; 16] = [1; 16];
/// Every policy of a form allows files up to this size.
pub const MAX_FORM_FILE_BYTES: u64 = 100_000;
/// The time of every deletion, and how long every bucket keeps deleted files.
const DELETED_UNIX_MS: u64 = 1_795_256_430_123;
const KEEP_MS: u64 = 86_400_000;

impl Shared {
    /// Begins a call, which fails if a test wants that. Each has a position of its own.
    pub(super) fn enter(&self) -> Result<Locked<'_>, Status> {
        let mut world = self.lock();
        if world.metadata.unavailable > 0 {
            world.metadata.unavailable -= 1;
            return Err(error(ErrorCode::Unavailable));
        }
        world.metadata.position += 1 << 16;
        Ok(world)
    }
}

fn info(path: &str, version: &Version) -> FileInfo {
    FileInfo {
        file_id: path.as_bytes().to_vec().into(),
        path: path.to_owned(),
        version: version.version,
        size: version.size,
        chunks: version.chunks.len() as u32,
        inline: version.inline.is_some() || version.size == 0,
        content_hash: version.content_hash.clone(),
        ..version.given.clone()
    }
}

/// A deleted file as listings show it.
fn deleted_info(path: &str, kept: &Version) -> FileInfo {
    let chunks = Vec::new();
    let given = FileInfo::default();
    let marker = Version { size: 0, chunks, inline: None, content_hash: Bytes::new(), given, ..*kept };
    FileInfo { deleted: true, updated_unix_ms: DELETED_UNIX_MS, ..info(path, &marker) }
}

fn committed(world: &World, version: u64) -> CommitUploadResponse {
    let position = world.metadata.position;
    let file_id = vec![5; 16].into();
    CommitUploadResponse { file_id, version, copies: 3, target: 3, position, ..Default::default() }
}

fn planned(name: &str, address: &str) -> PlannedNode {
    PlannedNode {
        node: Some(NodeAddress { node_id: name.to_owned(), address: address.to_owned() }),
        grant: format!("grant:{name}").into(),
    }
}
