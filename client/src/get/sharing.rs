//! Reads that take their memory from one amount together, as in a gateway. There the bytes go to clients, and a client can
//! take them as slowly as it likes. It must not keep others waiting. So
//!
//! - bytes count until they are dropped, and not only until they are handed over;
//! - the reads whose readers keep up divide the memory evenly. Parts and read-ahead follow that share;
//! - once half of the memory is taken, a read begins with short parts, and they grow with what its reader has taken;
//! - a part is handed over only when the reader asks for it. So a read whose reader has paused can give up its read-ahead;
//! - a read that finds no memory waits for a moment. Then it goes on with one group of 64 KiB at a time, for which it need not
//!   ask. Less cannot be checked. Of a compressed chunk it fetches a whole block for that, and keeps only the group
//!   (`compressed.rs`).

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use admission::EvenShare;
use bytes::Bytes;
use chunk_format::tree::GROUP_BYTES;
use dfs_proto::v1;
use dfs_types::limits::{KIB, MIB};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;

use super::fetch::{Reading, fetch};
use super::window::{Part, Windows};
use super::{Fetched, internal};
use crate::Result;
use crate::put::Memory;

/// The length of a part: as long as what the reader has taken so far, within these bounds.
const SHORTEST_PART: u64 = 256 * KIB;
const LONGEST_PART: u64 = 4 * MIB;
/// However many reads there are, their share makes no part shorter. Each part costs a call and a disk read.
const LEAST_SHARE: u64 = MIB;
/// While most memory is free, a read of up to this length begins with whole chunks. A longer one begins with short parts, which
/// cost it little, because players and previews drop such reads early.
const WHOLE_FROM_START: u64 = 32 * MIB;
/// Parts that are fetched while the reader takes others.
const AHEAD: usize = 2;
/// A reader that has not asked for the next part for so long has paused.
const PAUSE: Duration = Duration::from_secs(1);
/// After giving up its read-ahead, a read goes without one for so many bytes. That bounds what a slow reader has fetched twice.
const WITHOUT_READ_AHEAD: u64 = 32 * MIB;
/// How long a read waits for memory. Readers that keep up release theirs much sooner.
const MEMORY_WAIT: Duration = Duration::from_millis(500);
/// If that was in vain, slow readers hold the memory, and the read does not wait again for so long.
const MEMORY_BACKOFF: Duration = Duration::from_secs(10);

/// The reader's end of the signal that it waits for the next part.
pub(super) struct Demand {
    asked: Arc<Notify>,
    is_waiting: bool,
}

impl Demand {
    /// With the end for [`fetch_sharing`].
    pub fn new() -> (Self, Arc<Notify>) {
        let asked = Arc::new(Notify::new());
        (Self { asked: Arc::clone(&asked), is_waiting: false }, asked)
    }

    /// Asks once for each part, however often the reader polls.
    pub fn set(&mut self, is_waiting: bool) {
        if is_waiting && !self.is_waiting {
            self.asked.notify_one();
        }
        self.is_waiting = is_waiting;
    }
}

/// Bytes that give their memory back when they are dropped.
struct Counted {
    bytes: Bytes,
    /// By the reader, so far.
    taken: Arc<AtomicU64>,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.taken.fetch_add(self.bytes.len() as u64, Ordering::Relaxed);
    }
}

/// The bytes of a part, from the cache or from a node. They keep the permit, and are added to `taken` when they are dropped.
pub(super) async fn fetch_counted(
    reading: &Arc<Reading>,
    part: Part,
    taken: Arc<AtomicU64>,
    permit: OwnedSemaphorePermit,
) -> Result<Bytes> {
    let bytes = match &reading.client.cache {
        Some(cache) => cache.fetch(reading, part).await?,
        None => fetch(reading, part).await?,
    };
    Ok(Bytes::from_owner(Counted { bytes, taken, _permit: permit }))
}

/// Fetches everything that `windows` names, and hands over one part each time the reader has `asked`.
pub(super) async fn fetch_sharing(
    reading: Arc<Reading>,
    windows: Windows,
    memory: Memory,
    asked: Arc<Notify>,
    send: mpsc::Sender<Result<Fetched>>,
) {
    let mut read = SharedRead::new(reading, windows, memory);
    while read.windows.left() > 0 || !read.ahead.is_empty() {
        read.fetch_ahead().await;
        while timeout(PAUSE, asked.notified()).await.is_err() {
            read.pause();
        }
        let part = read.next().await.map(|bytes| Fetched { bytes, _permit: None });
        let has_failed = part.is_err();
        if send.send(part).await.is_err() || has_failed {
            return;
        }
    }
}

struct SharedRead {
    reading: Arc<Reading>,
    windows: Windows,
    memory: Memory,
    /// None while the reader pauses.
    share: Option<EvenShare>,
    ahead: VecDeque<Fetching>,
    /// Planning has failed behind the parts in `ahead`.
    failed: Option<dfs_types::DfsError>,
    /// By the reader, since it last gave up its read-ahead.
    taken: Arc<AtomicU64>,
    /// The least length of a part, if the share allows it.
    shortest: u64,
    /// It reads ahead only when no more than so many bytes are left.
    reads_ahead_from: u64,
    waits_from: Instant,
    one_group: Arc<Semaphore>,
}

struct Fetching {
    chunk: v1::ReadChunk,
    length: u64,
    bytes: AbortOnDropHandle<Result<Bytes>>,
}

impl SharedRead {
    fn new(reading: Arc<Reading>, windows: Windows, memory: Memory) -> Self {
        let begins_whole = windows.left() <= WHOLE_FROM_START && memory.is_mostly_free();
        Self {
            reading,
            windows,
            share: Some(memory.even_share()),
            memory,
            ahead: VecDeque::new(),
            failed: None,
            taken: Arc::default(),
            shortest: if begins_whole { LONGEST_PART } else { SHORTEST_PART },
            reads_ahead_from: u64::MAX,
            waits_from: Instant::now(),
            one_group: Arc::new(Semaphore::new(1)),
        }
    }

    /// The bytes of the next part. There must be one.
    async fn next(&mut self) -> Result<Bytes> {
        self.fetch_ahead().await;
        if self.ahead.is_empty() {
            self.failed.take().map_or(Ok(()), Err)?;
            let (most, permit) = self.memory_for_next().await?;
            self.begin(most, permit).await?;
        }
        let oldest = self.ahead.pop_front().ok_or_else(|| internal("a read goes on behind its end"))?;
        oldest.bytes.await.unwrap_or_else(|_| Err(internal("a chunk's task died")))
    }

    /// Begins as many fetches as fit into the share and the free memory, beside the part that the reader has.
    async fn fetch_ahead(&mut self) {
        while self.failed.is_none()
            && self.ahead.len() < AHEAD
            && (1..=self.reads_ahead_from).contains(&self.windows.left())
        {
            match self.try_fetch_ahead().await {
                Ok(true) => {}
                Ok(false) => return,
                Err(error) => self.failed = Some(error),
            }
        }
    }

    async fn try_fetch_ahead(&mut self) -> Result<bool> {
        let most = self.part_bytes().await?;
        let fits = (self.ahead.len() as u64 + 2) * most <= self.share_bytes();
        let Some(permit) = fits.then(|| self.memory.try_take(self.needed(most))).flatten() else {
            return Ok(false);
        };
        self.begin(most, permit).await.map(|()| true)
    }

    /// For a part that the reader waits for: its length at most, and the memory. Nothing is ahead, so the read holds no memory
    /// that its reader cannot release.
    async fn memory_for_next(&mut self) -> Result<(u64, OwnedSemaphorePermit)> {
        let most = self.part_bytes().await?;
        if let Some(permit) = self.memory.try_take(self.needed(most)) {
            return Ok((most, permit));
        }
        // For a short rest, the wait could take longer than fetching group by group.
        if self.windows.left() >= LEAST_SHARE && self.waits_from <= Instant::now() {
            let most = self.windows.at_least_a_block(LEAST_SHARE).await?;
            match timeout(MEMORY_WAIT, self.memory.take(self.needed(most))).await {
                Ok(permit) => return Ok((most, permit)),
                Err(_) => self.waits_from = Instant::now() + MEMORY_BACKOFF,
            }
        }
        // Returns when the reader has dropped the last one.
        let permit = Arc::clone(&self.one_group).acquire_owned().await;
        Ok((GROUP_BYTES, permit.expect("the semaphore is never closed")))
    }

    async fn begin(&mut self, most: u64, mut permit: OwnedSemaphorePermit) -> Result<()> {
        let Some(part) = self.windows.next(most).await? else { return Ok(()) };
        // The chunk may have ended earlier.
        self.memory.keep(&mut permit, part.length + GROUP_BYTES);
        let (reading, taken, length) = (Arc::clone(&self.reading), Arc::clone(&self.taken), part.length);
        let chunk = part.chunk.clone();
        let fetching = async move { fetch_counted(&reading, part, taken, permit).await };
        let bytes = AbortOnDropHandle::new(tokio::spawn(fetching.in_current_span()));
        self.ahead.push_back(Fetching { chunk, length, bytes });
        Ok(())
    }

    /// The reader has not asked for a while. Its share goes to the others, and so does its read-ahead once memory is scarce.
    fn pause(&mut self) {
        self.share = None;
        if self.memory.is_mostly_free() {
            return;
        }
        (self.taken, self.shortest) = (Arc::default(), SHORTEST_PART);
        if !self.ahead.is_empty() {
            self.ahead.drain(..).rev().for_each(|part| self.windows.rewind(part.chunk, part.length));
            self.reads_ahead_from = self.windows.left().saturating_sub(WITHOUT_READ_AHEAD);
        }
    }

    /// A long part goes before read-ahead: where many reads share the memory, the others keep the disks busy.
    async fn part_bytes(&mut self) -> Result<u64> {
        let earned = self.taken.load(Ordering::Relaxed).clamp(self.shortest, LONGEST_PART);
        // A power of two divides a chunk without a short rest. The reader may still have the end of the part before.
        let allowed = 1 << (self.share_bytes() / 2).max(LEAST_SHARE).ilog2();
        self.windows.at_least_a_block(earned.min(allowed)).await
    }

    fn share_bytes(&mut self) -> u64 {
        self.share.get_or_insert_with(|| self.memory.even_share()).bytes().max(LEAST_SHARE)
    }

    /// The tags of a chunk come along with each part, in a group of their own.
    fn needed(&self, most: u64) -> u64 {
        most.min(self.windows.left()) + GROUP_BYTES
    }
}
