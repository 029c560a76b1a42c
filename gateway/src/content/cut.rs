//! Cuts a body into chunks while it comes in, within the memory that all bodies share.
//!
//! Each body has [`GATEWAY_FREE_BYTES`] of its own. When these are full, the buffer grows in steps, as long as there is
//! shared memory now. Behind a whole chunk the next one begins with that size. If there is no shared memory, the body sends
//! what it has as a shorter chunk. So nobody waits for memory that another one holds. A slow client gives shared memory back
//! after [`HOLD`], in the same way.
//!
//! Each step copies what came before. So a body of known length gets all that its chunk needs in the first step, while most of
//! the shared memory is free. Bodies that announce much and send little get no more than half of it in this way.
//!
//! The number of chunks is limited. A body that has sent too many short ones waits for the memory of a whole chunk, and
//! holds none meanwhile.
//!
//! Content is hashed piece by piece as it comes in, while it is in the processor's cache. That includes the hash of each chunk,
//! from which its key follows.

use std::time::Duration;

use bytes::Bytes;
use dfs_client::v1::Checksum;
use dfs_client::{ChunkHasher, DfsError, ErrorCode, HashedChunk, Memory};
use dfs_types::limits::{
    CHUNK_BYTES_FIRST, GATEWAY_FREE_BYTES, GATEWAY_STALL_MS, GIB, KIB, MAX_PAGE_CHUNKS,
    MAX_PAGES_PER_VERSION, MAX_PARTS, MIB, TICKET_MS,
};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout};

use super::claims::Claims;
use super::digests::{Digests, Found, PIECE_BYTES, Wanted};
use crate::fault::Fault;
use crate::signed::Incoming;
use crate::telemetry;

/// The sizes that the buffer of a chunk has, one after the other.
const STEPS: [u64; 5] = [GATEWAY_FREE_BYTES, 64 * KIB, 256 * KIB, MIB, CHUNK_BYTES_FIRST];
const WHOLE: u64 = STEPS[STEPS.len() - 1];
/// A body whose chunk is not full after this time sends it as it is.
const HOLD: Duration = Duration::from_secs(10);
/// The same for a body that may send no more short chunks. It is ended then.
const HOLD_WHOLE: Duration = Duration::from_secs(60);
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

/// A body that is cut into chunks and hashed.
pub struct Cutter {
    incoming: Incoming,
    /// Came in, and belongs to the next chunk.
    rest: Bytes,
    ended: bool,
    size: u64,
    /// So many bytes of the chunk that is being filled are in the hashes.
    hashed: usize,
    /// The last chunk was a whole one.
    is_fast: bool,
    digests: Digests,
    /// The hash of all content is wanted, and begins with that of the chunk that is being filled: one pass gives both. Later
    /// chunks need a pass of their own, because BLAKE3 mixes the offset into each block.
    begins_content: bool,
    /// For longer bodies no MD5 hash is computed.
    md5_bytes: u64,
    own: Memory,
    shared: Memory,
    short_chunks: u32,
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
        shared: &Memory,
        incoming: Incoming,
        claims: &Claims,
        short_chunks: u32,
        md5_bytes: u64,
    ) -> Result<Self, Fault> {
        let length = incoming.length();
        if length.is_some_and(|length| length > MAX_BODY_BYTES) {
            return Err(Fault::TooLarge(MAX_BODY_BYTES));
        }
        let md5_bytes = if claims.md5.is_some() { u64::MAX } else { md5_bytes };
        let wanted = Wanted {
            md5: length.is_none_or(|length| length <= md5_bytes),
            checksum: claims.checksum.as_ref().map(Checksum::kind),
        };
        Ok(Self {
            incoming,
            rest: Bytes::new(),
            ended: false,
            size: 0,
            hashed: 0,
            is_fast: false,
            digests: Digests::new(wanted),
            begins_content: true,
            md5_bytes,
            own: Memory::new(GATEWAY_FREE_BYTES),
            shared: shared.clone(),
            short_chunks,
            deadline: Instant::now() + Duration::from_millis(TICKET_MS),
        })
    }

    /// For a part, whose content hash only serves as its ETag: does not compute it if the ETag is sure to be the MD5 hash.
    pub fn skip_content_hash(&mut self, claims: &Claims) {
        if claims.customer_key.is_none() && self.incoming.length().unwrap_or(u64::MAX) <= self.md5_bytes {
            self.begins_content = false;
        }
    }

    /// Whether the last chunk was the last of all.
    pub fn has_ended(&self) -> bool {
        self.ended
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
        let hold = if self.short_chunks > 0 { HOLD } else { HOLD_WHOLE };
        let whole = if self.expects_whole() { self.shared.try_take(WHOLE) } else { None };
        let (mut capacity, mut permit) = match whole {
            Some(permit) => (WHOLE, permit),
            // This waits only while the last short chunk of the same body is on its way.
            None => (STEPS[0], self.own.take(STEPS[0]).await),
        };
        let mut until = (capacity == WHOLE).then(|| Instant::now() + hold);
        // Boxed, because the state of BLAKE3 would make the future of every request 2 KB larger.
        let mut chunk = Box::<ChunkHasher>::default();
        chunk.grow_to(capacity);
        while self.fill(&mut chunk, capacity, until).await? && capacity < WHOLE {
            let Some(more) = self.more_memory(capacity).await? else { break };
            chunk.grow_to(more.0);
            (capacity, permit) = more;
            until = until.or_else(|| Some(Instant::now() + hold));
        }
        self.hash(chunk.bytes());
        let (plain, hasher) = chunk.finish();
        if std::mem::take(&mut self.begins_content) {
            self.digests.continue_content(hasher);
        }
        let length = plain.bytes().len() as u64;
        self.hashed = 0;
        self.size += length;
        self.is_fast = length == WHOLE;
        if self.size > MAX_BODY_BYTES {
            return Err(Fault::TooLarge(MAX_BODY_BYTES));
        }
        if !self.ended && length < WHOLE {
            self.short_chunks = self.short_chunks.checked_sub(1).ok_or_else(too_slow)?;
            telemetry::short_chunk();
        }
        Ok(Chunk { plain, permit })
    }

    /// Whether the next chunk will probably be a whole one. Then its buffer gets the full size at once, because each step of
    /// growing would copy what came before.
    fn expects_whole(&self) -> bool {
        let length = self.incoming.length();
        self.is_fast && length.is_none_or(|length| length.saturating_sub(self.size) >= WHOLE)
    }

    /// The size of the buffer that follows a full one of `capacity`.
    fn larger(&self, capacity: u64) -> u64 {
        let step = STEPS.into_iter().find(|step| *step > capacity).unwrap_or(WHOLE);
        let Some(length) = self.incoming.length() else { return step };
        // With one byte more the buffer never gets full, and the end of the body is seen without another step.
        let enough = (length.saturating_sub(self.size).max(capacity) + 1).min(WHOLE);
        if self.shared.is_mostly_free() { enough } else { enough.min(step) }
    }

    /// The size of a larger buffer, and the memory for it. None if there is none now.
    async fn more_memory(&mut self, capacity: u64) -> Result<Option<(u64, OwnedSemaphorePermit)>, Fault> {
        if self.short_chunks > 0 {
            let larger = self.larger(capacity);
            return Ok(self.shared.try_take(larger).map(|permit| (larger, permit)));
        }
        match timeout(STALL, self.shared.take(WHOLE)).await {
            Ok(permit) => Ok(Some((WHOLE, permit))),
            Err(_) => {
                telemetry::refused("memory");
                let message = "this gateway receives too much at once: retry later";
                Err(DfsError::new(ErrorCode::Overloaded, message).into())
            }
        }
    }

    /// Reads until `chunk` has this size. Returns false if it has less, because the body has ended or `until` has
    /// passed.
    async fn fill(
        &mut self,
        chunk: &mut ChunkHasher,
        size: u64,
        until: Option<Instant>,
    ) -> Result<bool, Fault> {
        loop {
            let taken = self.rest.len().min(size as usize - chunk.bytes().len()).min(HASHED_AT_ONCE);
            chunk.extend(&self.rest.split_to(taken));
            let bytes = chunk.bytes();
            // BLAKE3 is much faster with whole pieces than with the lengths that happen to come.
            self.hash(&bytes[..bytes.len() - bytes.len() % PIECE_BYTES]);
            if bytes.len() as u64 == size {
                return Ok(true);
            }
            if !self.rest.is_empty() {
                tokio::task::yield_now().await;
                continue;
            }
            let now = Instant::now();
            if self.ended || until.is_some_and(|until| until <= now) {
                return Ok(false);
            }
            if self.deadline <= now {
                return Err(too_slow());
            }
            match timeout(STALL, self.incoming.next()).await {
                Ok(Ok(Some(more))) => self.rest = more,
                Ok(Ok(None)) => self.ended = true,
                Ok(Err(fault)) => return Err(fault),
                Err(_) => return Err(too_slow()),
            }
        }
    }

    /// `beginning` is the first part of the chunk. Hashes those of its bytes that were not hashed yet.
    fn hash(&mut self, beginning: &[u8]) {
        if self.size + beginning.len() as u64 > self.md5_bytes {
            self.digests.forget_md5();
        }
        self.digests.update(&beginning[self.hashed..]);
        self.hashed = beginning.len();
    }

    /// Compares all that came with what the caller says.
    ///
    /// # Errors
    /// As [`Claims::check`].
    pub fn finish(self, claims: &Claims) -> Result<Found, Fault> {
        let found = self.digests.finish();
        claims.check(&found, &self.incoming)?;
        Ok(found)
    }
}

fn too_slow() -> Fault {
    telemetry::refused("time");
    Fault::TooSlow
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::Body;
    use futures::{FutureExt as _, StreamExt as _};
    use http::HeaderMap;
    use std::convert::Infallible;

    const K: usize = 1024;

    /// So many pieces of this length, with a pause before each.
    fn body(pieces: usize, length: usize, pause: Duration) -> Incoming {
        let stream = futures::stream::unfold(pieces, move |left| async move {
            let left = left.checked_sub(1)?;
            tokio::time::sleep(pause).await;
            Some((Ok::<_, Infallible>(Bytes::from(vec![7; length])), left))
        });
        Incoming::plain(&HeaderMap::new(), Body::from_stream(stream)).unwrap()
    }

    /// A body that announces `length` bytes and sends `sent` of them. If these are fewer, it then waits for ever.
    fn announced(length: usize, sent: usize) -> Incoming {
        let headers = HeaderMap::from_iter([(http::header::CONTENT_LENGTH, length.into())]);
        let begun = futures::stream::iter([Ok::<_, Infallible>(Bytes::from(vec![7; sent]))]);
        let rest = futures::stream::pending().take(usize::from(sent < length));
        Incoming::plain(&headers, Body::from_stream(begun.chain(rest))).unwrap()
    }

    fn cutter(shared: &Memory, incoming: Incoming, short_chunks: u32) -> Cutter {
        Cutter::new(shared, incoming, &Claims::default(), short_chunks, 0).unwrap()
    }

    /// The lengths of all chunks, in KiB. Each is durable as soon as the next one is cut.
    async fn lengths(mut cutter: Cutter) -> Result<Vec<usize>, Fault> {
        let mut lengths = Vec::new();
        while !cutter.has_ended() {
            lengths.push(cutter.next().await?.plain.bytes().len() / K);
        }
        assert_eq!(cutter.size(), lengths.iter().sum::<usize>() as u64 * K as u64);
        Ok(lengths)
    }

    #[tokio::test(start_paused = true)]
    async fn a_fast_body_gets_whole_chunks_and_a_slow_one_holds_no_memory() {
        let shared = Memory::new(16 * MIB);
        let fast = body(144, 64 * K, Duration::ZERO);
        assert_eq!(lengths(cutter(&shared, fast, 9)).await.unwrap(), [4096, 4096, 1024]);
        // More than its own memory is there after 4 s. It has the shared memory until 14 s, and then the next piece
        // comes.
        let mut slow = cutter(&shared, body(9, 40 * K, Duration::from_secs(4)), 9);
        let (begun, chunk) = (Instant::now(), slow.next().await.unwrap());
        assert_eq!((chunk.plain.bytes().len() / K, begun.elapsed().as_secs()), (160, 16));
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_of_known_length_takes_only_the_memory_that_it_needs() {
        let shared = Memory::new(16 * MIB);
        for kib in [32, 64, 100, 1024, 4095] {
            let mut cutter = cutter(&shared, announced(kib * K, kib * K), 9);
            let chunk = cutter.next().await.unwrap();
            assert_eq!((chunk.plain.bytes().len(), chunk.permit.num_permits()), (kib * K, kib + 1));
            assert!(cutter.has_ended());
        }
        let long = announced(9 * K * K, 9 * K * K);
        assert_eq!(lengths(cutter(&shared, long, 0)).await.unwrap(), [4096, 4096, 1024]);
    }

    #[tokio::test(start_paused = true)]
    async fn bodies_that_announce_much_and_send_little_leave_memory_for_others() {
        for (sent, free_kib) in [(K, 16 * 1024), (40 * K, 8 * 1024 - 6 * 64)] {
            let shared = Memory::new(16 * MIB);
            let mut cutters: Vec<_> =
                (0..8).map(|_| cutter(&shared, announced(9 * K * K, sent), 9)).collect();
            let mut waiting: Vec<_> = cutters.iter_mut().map(|cutter| Box::pin(cutter.next())).collect();
            assert!(waiting.iter_mut().all(|next| next.now_or_never().is_none()));
            let free = shared.try_take(free_kib * KIB);
            assert!(free.is_some() && shared.try_take(1).is_none(), "{sent} bytes were sent");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn every_byte_is_hashed_once_however_the_body_is_cut() {
        let content: Bytes = (0..9 * K * K + 5).map(|at| (at % 251) as u8).collect();
        let mut whole = Digests::new(Wanted { md5: true, checksum: None });
        whole.continue_content(blake3::Hasher::new());
        whole.update(&content);
        let whole = whole.finish();
        let size = content.len() as u64;
        for (memory, piece, md5_bytes) in
            [(16 * MIB, 5 * K + 1, size), (MIB, 3 * K * K, size - 1), (KIB, 64 * K, size)]
        {
            let pieces = content.chunks(piece).map(|piece| Ok::<_, Infallible>(content.slice_ref(piece)));
            let body = Body::from_stream(futures::stream::iter(pieces.collect::<Vec<_>>()));
            let incoming = Incoming::plain(&HeaderMap::new(), body).unwrap();
            let (shared, claims) = (Memory::new(memory), Claims::default());
            let mut cutter = Cutter::new(&shared, incoming, &claims, SHORT_CHUNKS, md5_bytes).unwrap();
            while !cutter.has_ended() {
                let chunk = cutter.next().await.unwrap();
                assert_eq!(
                    chunk.plain.hash(),
                    *blake3::hash(chunk.plain.bytes()).as_bytes(),
                    "{memory} {piece}"
                );
            }
            let expected = Found { md5: whole.md5.filter(|_| size <= md5_bytes), ..whole.clone() };
            assert_eq!(cutter.finish(&claims).unwrap(), expected, "{memory} {piece}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_part_has_a_content_hash_unless_it_is_sure_of_its_md5() {
        let (shared, claims) = (Memory::new(MIB), Claims::default());
        for (incoming, md5_bytes, expected) in [
            (announced(K, K), KIB, (true, false)),
            (announced(K, K), KIB - 1, (false, true)),
            (body(1, K, Duration::ZERO), KIB, (true, true)),
            (body(1, K, Duration::ZERO), KIB - 1, (false, true)),
        ] {
            let mut cutter = Cutter::new(&shared, incoming, &claims, 9, md5_bytes).unwrap();
            cutter.skip_content_hash(&claims);
            assert_eq!(cutter.next().await.unwrap().plain.hash(), *blake3::hash(&[7; K]).as_bytes());
            let found = cutter.finish(&claims).unwrap();
            assert_eq!((found.md5.is_some(), found.content.is_some()), expected, "{md5_bytes}");
        }
    }

    /// Each body took the memory of a whole chunk before it read anything. So 32 clients that sent nothing stopped all
    /// others.
    #[tokio::test(start_paused = true)]
    async fn a_body_goes_on_without_shared_memory() {
        let shared = Memory::new(4 * MIB);
        let all = shared.try_take(4 * MIB).unwrap();
        let short = || body(100, K, Duration::ZERO);
        assert_eq!(lengths(cutter(&shared, short(), 9)).await.unwrap(), [32, 32, 32, 4]);
        // One that may send no more short chunks waits for memory, but not for ever.
        let begun = Instant::now();
        let refused = lengths(cutter(&shared, short(), 1)).await;
        assert!(matches!(&refused, Err(Fault::Cluster(error)) if error.code == ErrorCode::Overloaded));
        assert_eq!(begun.elapsed().as_secs(), STALL.as_secs());
        let free = async {
            tokio::time::sleep(STALL / 2).await;
            drop(all);
        };
        let (waited, ()) = tokio::join!(lengths(cutter(&shared, short(), 0)), free);
        assert_eq!(waited.unwrap(), [100]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_that_stops_or_never_ends_is_ended() {
        let shared = Memory::new(MIB);
        for (pause, after) in [(2 * STALL, STALL), (STALL / 2, Duration::from_millis(TICKET_MS))] {
            let begun = Instant::now();
            let ended = lengths(cutter(&shared, body(usize::MAX, 1, pause), 9)).await;
            assert!(matches!(ended, Err(Fault::TooSlow)));
            assert!(begun.elapsed() >= after && begun.elapsed() <= after + pause, "{:?}", begun.elapsed());
        }
    }
}
