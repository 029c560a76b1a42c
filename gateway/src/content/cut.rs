//! Cuts a body into chunks while it comes in. Where it is cut does not depend on other requests, unless memory stays short.
//!
//! Each body reads [`GATEWAY_FREE_BYTES`] into memory of its own, so a client that sends next to nothing holds nothing. Then it
//! queues for all that its chunk needs ([`UploadMemory`]), and TCP holds its client back. It holds no shared memory meanwhile
//! but that of chunks on their way, which return it by themselves. So no body waits for one that waits.
//!
//! Two things cut a chunk short: the body has waited for [`QUEUE`], or it has held its memory for [`HOLD`] while others need it.
//! The body then stays out of the queue for a while. Its buffer grows in steps, as long as memory is free, and it sends what it
//! has when none is. So it never stands still for long, and a slow client holds at most four times what it has sent.
//!
//! The number of chunks is limited. A body that has sent too many short ones must queue, and is refused if that takes too long.
//!
//! Content is hashed piece by piece as it comes in, while it is in the processor's cache. That includes the hash of each chunk,
//! from which its key follows. Only MD5 is left to other threads ([`Md5Workers`]).

use std::time::Duration;

use bytes::Bytes;
use dfs_client::v1::Checksum;
use dfs_client::{ChunkHasher, DfsError, ErrorCode, HashedChunk, Memory};
use dfs_types::PrincipalId;
use dfs_types::limits::{
    CHUNK_BYTES_FIRST, GATEWAY_FREE_BYTES, GATEWAY_STALL_MS, GIB, KIB, MAX_PAGE_CHUNKS,
    MAX_PAGES_PER_VERSION, MAX_PARTS, MIB, TICKET_MS,
};
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout, timeout_at};

use super::claims::Claims;
use super::digests::{Digests, Found, Wanted};
use super::md5::workers::{BodyMd5, Md5Workers, PIECE_BYTES};
use super::upload_memory::{Allotment, UploadMemory};
use crate::fault::Fault;
use crate::signed::Incoming;
use crate::telemetry;

/// The sizes that the buffer of a body outside the queue has, one after the other.
const STEPS: [u64; 5] = [GATEWAY_FREE_BYTES, 64 * KIB, 256 * KIB, MIB, CHUNK_BYTES_FIRST];
const WHOLE: u64 = STEPS[STEPS.len() - 1];
/// How long a body waits for the memory of a chunk. Its client must not run into a socket timeout, which is often 30 seconds.
const QUEUE: Duration = Duration::from_secs(20);
/// The same for a body that may send no more short chunks. All others have left the queue before it well within this time.
const QUEUE_WHOLE: Duration = Duration::from_secs(60);
/// A body whose chunk is not full after this time sends it as it is, if others need the memory.
const HOLD: Duration = Duration::from_secs(10);
/// The same for a body that may send no more short chunks. It is ended then.
const HOLD_WHOLE: Duration = Duration::from_secs(60);
/// How often it checks for others after that.
const HOLD_CHECK: Duration = Duration::from_secs(1);
/// How long a body stays out of the queue after it has waited in vain, or was too slow to fill a chunk in [`HOLD`].
const UNQUEUED: Duration = Duration::from_secs(60);
/// A body's pipeline, in units of [`Memory`]. A chunk takes 1 KiB of it, or half while the gateway has a backlog.
const PIPELINE: u64 = 32 * KIB;
/// A request on which nothing moves for so long is ended.
const STALL: Duration = Duration::from_millis(GATEWAY_STALL_MS);
/// The longest body of one request. Longer files are put in parts.
const MAX_BODY_BYTES: u64 = 3 * 1024 * GIB;
/// A longer piece is hashed in steps of this size, and other requests run in between. Only copies of files bring such pieces.
const HASHED_AT_ONCE: usize = 256 * KIB as usize;

/// How many chunks of a file may be shorter than usual.
pub const SHORT_CHUNKS: u32 = 128 * 1024;
/// The same for a part of a file. All parts together have the pages of one version.
pub const SHORT_CHUNKS_OF_PART: u32 = 256;

// The SDK puts 320 chunks into a page. Only the first 64 pages have fewer, and those of a slow body, for which it makes
// a new one every 30 seconds.
const _: () = assert!(
    (MAX_BODY_BYTES / CHUNK_BYTES_FIRST + SHORT_CHUNKS as u64) / 320 + 64 + TICKET_MS / 30_000
        < MAX_PAGES_PER_VERSION as u64
);
// An object of 5 TiB, the largest of S3, can be completed whatever happened to its parts.
const _: () = assert!(
    5 * 1024 * GIB / CHUNK_BYTES_FIRST + MAX_PARTS as u64 * (SHORT_CHUNKS_OF_PART as u64 + 1)
        <= MAX_PAGES_PER_VERSION as u64 * MAX_PAGE_CHUNKS as u64
);

/// A piece of the body, with the memory that it takes.
pub struct Chunk {
    pub plain: HashedChunk,
    pub permit: OwnedSemaphorePermit,
}

/// What comes of a body.
enum Arrival {
    Piece(Bytes),
    End(Box<Incoming>),
}

/// Shared memory that a chunk is filled into.
struct Hold {
    memory: Allotment,
    /// When the body next checks whether it has to give way.
    check_at: Instant,
}

/// A body that is cut into chunks and hashed.
pub struct Cutter {
    arrivals: BoxStream<'static, Result<Arrival, Fault>>,
    length: Option<u64>,
    /// Came in, and belongs to the next chunk.
    rest: Bytes,
    /// The body, once all of it has come.
    ended: Option<Box<Incoming>>,
    size: u64,
    /// So many bytes of the chunk that is being filled are in the hashes.
    hashed: usize,
    /// All but MD5.
    digests: Digests,
    md5: Option<BodyMd5>,
    /// The hash of all content is wanted, and begins with that of the chunk that is being filled: one pass gives both. Later
    /// chunks need a pass of their own, because BLAKE3 mixes the offset into each block.
    begins_content: bool,
    /// For longer bodies no MD5 hash is computed.
    md5_bytes: u64,
    own: Memory,
    pipeline: Option<Memory>,
    shared: UploadMemory,
    user: PrincipalId,
    short_chunks: u32,
    /// Before this time it does not queue.
    queues_from: Instant,
    /// All of the body must have come by then.
    deadline: Instant,
}

impl Cutter {
    /// `short_chunks`: how many chunks may be shorter than usual, beside the last. Bodies of more than `md5_bytes` get
    /// no MD5 hash, unless the caller has sent one.
    ///
    /// # Errors
    /// [`Fault::TooLarge`] if the body is announced as too long.
    pub fn new(
        shared: &UploadMemory,
        user: PrincipalId,
        incoming: Incoming,
        claims: &Claims,
        short_chunks: u32,
        md5_bytes: u64,
        md5_workers: &Md5Workers,
    ) -> Result<Self, Fault> {
        let length = incoming.length();
        if length.is_some_and(|length| length > MAX_BODY_BYTES) {
            return Err(Fault::TooLarge(MAX_BODY_BYTES));
        }
        let md5_bytes = if claims.md5.is_some() { u64::MAX } else { md5_bytes };
        let wanted = Wanted { md5: false, checksum: claims.checksum.as_ref().map(Checksum::kind) };
        let now = Instant::now();
        Ok(Self {
            arrivals: arrivals(incoming),
            length,
            rest: Bytes::new(),
            ended: None,
            size: 0,
            hashed: 0,
            digests: Digests::new(wanted),
            md5: length.is_none_or(|length| length <= md5_bytes).then(|| md5_workers.begin()),
            begins_content: true,
            md5_bytes,
            own: Memory::new(GATEWAY_FREE_BYTES),
            pipeline: None,
            shared: shared.clone(),
            user,
            short_chunks,
            queues_from: now,
            deadline: now + Duration::from_millis(TICKET_MS),
        })
    }

    /// For a part, whose content hash only serves as its ETag: does not compute it if the ETag is sure to be the MD5 hash.
    pub fn skip_content_hash(&mut self, claims: &Claims) {
        if claims.customer_key.is_none() && self.length.unwrap_or(u64::MAX) <= self.md5_bytes {
            self.begins_content = false;
        }
    }

    /// Whether the last chunk was the last of all.
    pub fn has_ended(&self) -> bool {
        self.ended.is_some()
    }

    /// How many bytes have come.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// The next chunk. It may be empty at the end.
    ///
    /// # Errors
    /// [`Fault::TooSlow`], [`Fault::TooLarge`], `overloaded`, or what keeps the body from being read.
    pub async fn next(&mut self) -> Result<Chunk, Fault> {
        // This waits only while the last short chunk of the same body is on its way.
        let mut permit = self.own.take(STEPS[0]).await;
        let (mut capacity, mut hold, mut filled_from) = (STEPS[0], None, Instant::now());
        // Boxed, because the state of BLAKE3 would make the future of every request 2 KB larger.
        let mut chunk = Box::<ChunkHasher>::default();
        chunk.grow_to(capacity);
        while self.fill(&mut chunk, capacity, &mut hold).await? && capacity < WHOLE {
            let asked = Instant::now();
            let in_pipeline = if hold.is_none() { Some(self.join_pipeline().await) } else { None };
            let more = self.more_memory(capacity).await?;
            filled_from += asked.elapsed();
            let Some(memory) = more else { break };
            capacity = memory.bytes;
            chunk.grow_to(capacity);
            permit = in_pipeline.unwrap_or(permit);
            let patience = if self.short_chunks > 0 { HOLD } else { HOLD_WHOLE };
            let check_at = hold.map_or_else(|| Instant::now() + patience, |hold: Hold| hold.check_at);
            hold = Some(Hold { memory, check_at });
        }
        self.hash(chunk.bytes()).await;
        let (mut plain, hasher) = chunk.finish();
        if std::mem::take(&mut self.begins_content) {
            self.digests.continue_content(hasher);
        }
        if let Some(hold) = hold {
            plain = plain.holding(self.shared.sending(hold.memory));
        }
        self.count(plain.bytes().len() as u64, filled_from.elapsed())?;
        Ok(Chunk { plain, permit })
    }

    /// Notes a chunk of this length, for which the client took so long.
    fn count(&mut self, length: u64, took: Duration) -> Result<(), Fault> {
        self.hashed = 0;
        self.size += length;
        if self.size > MAX_BODY_BYTES {
            return Err(Fault::TooLarge(MAX_BODY_BYTES));
        }
        if length == WHOLE {
            self.queues_from = Instant::now();
        } else if !self.has_ended() {
            self.shared.note_cut();
            self.short_chunks = self.short_chunks.checked_sub(1).ok_or_else(too_slow)?;
            telemetry::short_chunk();
            if took * WHOLE as u32 > HOLD * length as u32 {
                self.queues_from = Instant::now() + UNQUEUED;
            }
        }
        Ok(())
    }

    /// Waits while too many chunks of this body are on their way.
    async fn join_pipeline(&mut self) -> OwnedSemaphorePermit {
        let part = if self.shared.has_backlog() { PIPELINE / 2 } else { KIB };
        self.pipeline.get_or_insert_with(|| Memory::new(PIPELINE)).take(part).await
    }

    /// The memory for a larger buffer than this full one. None: the chunk is sent as it is.
    async fn more_memory(&mut self, capacity: u64) -> Result<Option<Allotment>, Fault> {
        // With one byte more the buffer never gets full, and the end of the body is seen without another step.
        let left = self.length.map_or(WHOLE, |length| length.saturating_sub(self.size));
        let enough = left.max(capacity).saturating_add(1).min(WHOLE);
        if self.short_chunks == 0 {
            return self.shared.take(self.user, enough, QUEUE_WHOLE).await.map(Some).ok_or_else(no_memory);
        }
        // A body that has shared memory never queues.
        if capacity > STEPS[0] || Instant::now() < self.queues_from {
            let step = STEPS.into_iter().find(|step| *step > capacity).unwrap_or(WHOLE);
            return Ok(self.shared.try_take(self.user, step.min(enough)));
        }
        let memory = self.shared.take(self.user, enough, QUEUE).await;
        if memory.is_none() {
            self.queues_from = Instant::now() + UNQUEUED;
        }
        Ok(memory)
    }

    /// Reads until `chunk` has this size. Returns false if it has less, because the body has ended or must give way.
    async fn fill(
        &mut self,
        chunk: &mut ChunkHasher,
        size: u64,
        hold: &mut Option<Hold>,
    ) -> Result<bool, Fault> {
        loop {
            let taken = self.rest.len().min(size as usize - chunk.bytes().len()).min(HASHED_AT_ONCE);
            chunk.extend(&self.rest.split_to(taken));
            let bytes = chunk.bytes();
            // BLAKE3 is much faster with whole pieces than with the lengths that happen to come.
            self.hash(&bytes[..bytes.len() - bytes.len() % PIECE_BYTES]).await;
            if bytes.len() as u64 == size {
                return Ok(true);
            }
            if !self.rest.is_empty() {
                tokio::task::yield_now().await;
                continue;
            }
            if self.has_ended() {
                return Ok(false);
            }
            let now = Instant::now();
            if self.deadline <= now {
                return Err(too_slow());
            }
            let arrival = match hold {
                None => self.arrivals.next().await,
                Some(hold) if hold.check_at <= now => {
                    if self.shared.is_wanted(&hold.memory) {
                        return Ok(false);
                    }
                    hold.check_at = now + HOLD_CHECK;
                    continue;
                }
                Some(hold) => match timeout_at(hold.check_at, self.arrivals.next()).await {
                    Ok(arrival) => arrival,
                    Err(_) => continue,
                },
            };
            match arrival.ok_or(Fault::Incomplete)?? {
                Arrival::Piece(more) => self.rest = more,
                Arrival::End(incoming) => self.ended = Some(incoming),
            }
        }
    }

    /// `beginning` is the first part of the chunk. Hashes those of its bytes that were not hashed yet.
    async fn hash(&mut self, beginning: &[u8]) {
        if self.size + beginning.len() as u64 > self.md5_bytes {
            self.md5 = None;
        }
        if let Some(md5) = &mut self.md5 {
            md5.update(&beginning[self.hashed..]).await;
        }
        self.digests.update(&beginning[self.hashed..]);
        self.hashed = beginning.len();
    }

    /// Compares all that came with what the caller says.
    ///
    /// # Errors
    /// As [`Claims::check`].
    pub async fn finish(self, claims: &Claims) -> Result<Found, Fault> {
        let mut found = self.digests.finish();
        if let Some(md5) = self.md5 {
            found.md5 = Some(md5.finish().await);
        }
        claims.check(&found, self.ended.as_deref().ok_or(Fault::Incomplete)?)?;
        Ok(found)
    }
}

/// The pieces of a body. A wait for this stream may be given up. One for [`Incoming::next`] may not, because it could be in the
/// middle of checking signatures.
fn arrivals(incoming: Incoming) -> BoxStream<'static, Result<Arrival, Fault>> {
    Box::pin(stream::try_unfold(Some(Box::new(incoming)), |incoming| async move {
        let Some(mut incoming) = incoming else { return Ok(None) };
        Ok(Some(match timeout(STALL, incoming.next()).await.map_err(|_| too_slow())?? {
            Some(piece) => (Arrival::Piece(piece), Some(incoming)),
            None => (Arrival::End(incoming), None),
        }))
    }))
}

fn no_memory() -> Fault {
    telemetry::refused("memory");
    DfsError::new(ErrorCode::Overloaded, "this gateway receives too much at once: retry later").into()
}

fn too_slow() -> Fault {
    telemetry::refused("time");
    Fault::TooSlow
}

#[cfg(test)]
mod tests;
