//! The data plane: clients put and get chunks, with grants. `order` and `grants` check a call; `put`, `get`, `forward`,
//! `ingest` and `reading` move the bytes, and `untaken` counts those for which a reader has no room. `prefetch` says what a
//! slow disk reads ahead. `shards` stores a chunk as a stripe.

pub mod forward;
pub mod get;
pub mod grants;
pub mod ingest;
pub mod order;
pub mod prefetch;
pub mod put;
pub mod reading;
pub mod shards;
mod untaken;

use std::sync::Arc;
use std::time::Duration;

use admission::{ConcurrencyLimiter, FairLimiter, Permit};
use dfs_proto::status::to_status;
use dfs_proto::take::PutMessages;
use dfs_proto::v1::{GetRequest, GetResponse, PutResponse};
use dfs_types::limits::{
    DATA_MESSAGE_BYTES, HTTP2_STREAM_WINDOW_BYTES, INGEST_BATCH_BYTES, KIB, MAX_COPIES, MAX_SEALED_BYTES, MIB,
};
use dfs_types::{DfsError, ErrorCode, PrincipalId};
use tokio::time::Instant;
use tonic::codegen::BoxStream;
use tonic::{Extensions, Status};
use transport::{Role, require_peer};

use crate::blocking::BlockingPool;
use crate::node::Node;
use crate::peers::Peers;
use crate::sizing::Sizing;
use grants::Grants;
use prefetch::ReadLatency;

/// Bytes of chunks that may be on their way through the smallest chunk server's memory in puts. This and the other limits for users
/// grow by [`Sizing`].
pub(crate) const MAX_INGEST_BYTES_IN_FLIGHT: u64 = 256 * MIB;
/// How many of these bytes one put may hold: two batches and the forward queue.
const MAX_INGEST_BYTES_PER_STREAM: u64 = 8 * MIB;
/// A small chunk counts for so many, because the call itself takes memory too.
const MIN_INGEST_BYTES_PER_STREAM: u64 = 64 * KIB;
/// Bytes that came before there was memory for them, from callers that do not ask first, as those of release 0.1. HTTP/2
/// keeps them meanwhile.
pub(crate) const MAX_EARLY_BYTES: u64 = 128 * MIB;
/// Messages of a put that may wait for the next node.
pub(crate) const FORWARD_QUEUE_MESSAGES: usize = 16;
/// A stream on which nothing moves for this long is ended.
pub(crate) const STREAM_IDLE_MS: u64 = 10_000;
/// Reads of users that one chunk server serves at once. Each counts until its last byte was sent.
pub(crate) const MAX_GET_STREAMS: usize = 256;
/// Reads of other chunk servers that make copies. Users cannot take these places.
const MAX_GETS_FOR_COPIES: usize = 64;
/// Of [`MAX_COPIES`], so many run at once while users are served.
const COPIES_BESIDE_USERS: usize = 2;
/// Memory of a chunk server for chunks that it encodes or decodes. Each takes twice its length.
const MAX_CODING_BYTES: u64 = 192 * MIB;
const _: () = assert!(2 * MAX_SEALED_BYTES <= MAX_CODING_BYTES);
const _: () = assert!(COPIES_BESIDE_USERS > 0 && COPIES_BESIDE_USERS <= MAX_COPIES);
const _: () = assert!(
    2 * INGEST_BATCH_BYTES as u64 + (FORWARD_QUEUE_MESSAGES * DATA_MESSAGE_BYTES) as u64
        <= MAX_INGEST_BYTES_PER_STREAM
);

/// A stream on which no byte moved for this long is ended.
pub const IDLE: Duration = Duration::from_millis(STREAM_IDLE_MS);

/// With these, chains of up to four nodes cannot wait for each other in a circle. See `reserve_memory`.
const MEMORY_CLASSES: usize = 4;
const CLASS_KIB: u64 = MAX_INGEST_BYTES_IN_FLIGHT / KIB / MEMORY_CLASSES as u64;
const _: () = assert!(CLASS_KIB >= 4 * MAX_INGEST_BYTES_PER_STREAM / KIB);

/// A cheap handle; clones share grants, memory and connections.
#[derive(Clone)]
pub struct DataPlane {
    pub(crate) node: Arc<Node>,
    pub(crate) pool: BlockingPool,
    pub(crate) peers: Peers,
    grants: Arc<Grants>,
    /// KiB of memory for bytes on their way in, by the count of nodes behind.
    memory: [FairLimiter; MEMORY_CLASSES],
    /// KiB for bytes that came before there was memory for them.
    early: FairLimiter,
    /// KiB for chunks that are encoded or decoded. An encoder waits for the nodes of its shards, so it must not take the
    /// memory that they need.
    coding: FairLimiter,
    reads: FairLimiter,
    /// Repair has places of its own, so that users cannot hold it up.
    reads_for_copies: ConcurrencyLimiter,
    copies: ConcurrencyLimiter,
    read_latency: ReadLatency,
}

impl DataPlane {
    pub fn new(node: Arc<Node>, pool: BlockingPool, peers: Peers, sizing: Sizing) -> Self {
        let limiter = |least, what| FairLimiter::new(sizing.scaled(least), what);
        Self {
            grants: Arc::new(Grants::new(node.clone())),
            node,
            pool,
            peers,
            memory: std::array::from_fn(|_| limiter(CLASS_KIB, "memory for incoming chunks")),
            early: limiter(MAX_EARLY_BYTES / KIB, "memory for chunks that came too early"),
            coding: limiter(MAX_CODING_BYTES / KIB, "memory for erasure coding"),
            reads: limiter(MAX_GET_STREAMS as u64, "free slot for another concurrent read"),
            reads_for_copies: ConcurrencyLimiter::new(
                MAX_GETS_FOR_COPIES,
                "this node has no free slot for a read by another node now: retry later",
            ),
            copies: ConcurrencyLimiter::new(
                MAX_COPIES,
                "this node has no free slot for another replication now: retry later",
            ),
            read_latency: ReadLatency::default(),
        }
    }

    /// Memory for one incoming chunk of this caller, with `behind` nodes to forward to. It is given back on drop.
    ///
    /// If chains of nodes waited for each other's memory in a circle, they would stand still until they time out. So there
    /// is separate memory for each number of nodes behind: a put waits only for nodes nearer to the end of their chain, and
    /// the last node waits for nobody.
    ///
    /// # Errors
    /// `overloaded` if there is none for as long as a stream may idle.
    async fn reserve_memory(
        &self,
        caller: PrincipalId,
        sealed_length: u64,
        behind: usize,
    ) -> Result<Permit, DfsError> {
        let most = if behind == 0 { 2 * INGEST_BATCH_BYTES as u64 } else { MAX_INGEST_BYTES_PER_STREAM };
        let kib = sealed_length.clamp(MIN_INGEST_BYTES_PER_STREAM, most).div_ceil(KIB);
        self.memory[behind.min(MEMORY_CLASSES - 1)].acquire(caller, kib, Instant::now() + IDLE).await
    }

    /// Memory for a chunk and its shards.
    ///
    /// # Errors
    /// As for memory. `internal` if the codec computes wrong parity on this CPU.
    pub(crate) async fn reserve_coding(
        &self,
        caller: PrincipalId,
        sealed_length: u64,
    ) -> Result<Permit, DfsError> {
        shards::check_codec()?;
        self.coding.acquire(caller, (2 * sealed_length).div_ceil(KIB), Instant::now() + IDLE).await
    }

    /// Counts the bytes of a put that did not wait until there is memory for them.
    ///
    /// # Errors
    /// `overloaded` if too many wait already. They are given back to the system when the call ends.
    fn count_early(&self, caller: PrincipalId, sealed_length: u64) -> Result<Permit, DfsError> {
        self.early.try_acquire(caller, sealed_length.min(HTTP2_STREAM_WINDOW_BYTES.into()).div_ceil(KIB))
    }

    /// A place among the copies that this node pulls at once. While users are served, each copy takes several places,
    /// so that there are only COPIES_BESIDE_USERS of them. They are so few that nobody counts their memory.
    ///
    /// # Errors
    /// As for memory.
    pub(crate) async fn reserve_copy(&self) -> Result<Permit, DfsError> {
        let places = if self.node.user_streams() > 0 { MAX_COPIES / COPIES_BESIDE_USERS } else { 1 };
        self.copies.acquire(places as u32, Instant::now() + IDLE).await
    }

    async fn reserve_read(&self, caller: PrincipalId) -> Result<Permit, DfsError> {
        if caller == PrincipalId::default() {
            self.reads_for_copies.acquire(1, Instant::now() + IDLE).await
        } else {
            self.reads.acquire(caller, 1, Instant::now() + IDLE).await
        }
    }
}

/// The error of a call that held something for long that others need more.
fn recalled() -> DfsError {
    DfsError::new(
        ErrorCode::Overloaded,
        "call canceled because you use more than your fair share: retry later",
    )
}

/// Logs that a call was refused. A call without a valid credential leaves no line at the usual level, because anybody who
/// reaches the port could fill the disk with such lines. `fs_chunk_calls_total` counts it.
pub(crate) fn log_refusal(call: &str, error: &DfsError) {
    let (code, message) = (error.code, &error.message);
    match code {
        ErrorCode::GrantRefused
        | ErrorCode::Unauthenticated
        | ErrorCode::PermissionDenied
        | ErrorCode::InvalidArgument
        | ErrorCode::LimitExceeded => tracing::debug!(%code, error = %message, "{call} refused"),
        _ => tracing::info!(%code, error = %message, "{call} refused"),
    }
}

/// The two calls of the service `ChunkData`. `extensions` are those of the request.
impl DataPlane {
    pub(crate) async fn answer_put(
        &self,
        extensions: Extensions,
        messages: PutMessages,
    ) -> Result<BoxStream<PutResponse>, Status> {
        self.serve_put(extensions, messages).await.map_err(|error| to_status(&error))
    }

    pub(crate) async fn answer_get(
        &self,
        extensions: Extensions,
        request: GetRequest,
    ) -> Result<BoxStream<GetResponse>, Status> {
        if request.damaged {
            require_peer(&extensions, Role::ChunkServer).map_err(|error| to_status(&error))?;
        }
        let stream = self.serve_get(&extensions, request).await;
        stream.map(|stream| Box::pin(stream) as _).map_err(|error| to_status(&error))
    }
}
