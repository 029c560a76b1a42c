//! Opened chunks that the reads of many callers share, as in a gateway where everybody wants the same file.
//!
//! It gives nobody a right. Each read asks the metadata service first, and gets the ids and secrets of the chunks that the file
//! has now. A chunk is found here only with its id and the secret that opens it, which may depend on a customer's key.
//!
//! A reader of a whole chunk shares its bytes, and counts them in its own memory. A reader of a part would keep more than it counts.
//! So parts are shared for only a quarter of the cache, which slow readers may pin, and are copied beyond that. If many want a
//! chunk at once, one of them fetches it, and the others wait.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::Bytes;
use chunk_format::seal::sealed_length;
use chunk_format::tree::GROUP_BYTES;
use dfs_proto::v1;
use dfs_types::limits::CHUNK_BYTES_FIRST;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tracing::Instrument as _;

use super::fetch::{Reading, fetch};
use super::window::Part;
use crate::Result;
use crate::put::Memory;

/// How many chunks outside of the cache are remembered because somebody has asked for them.
const MOST_ASKED: usize = 4096;
/// Together they may be so many times as long as the cache. One that is asked for less often would not stay in it.
const ASKED_FOR_ONE_KEPT: u64 = 4;
/// Readers of parts may pin one of so many parts of the cache.
const PINNED_ONE_IN: u64 = 4;

/// A bounded cache. Clones are the same one.
#[derive(Clone)]
pub struct ChunkCache {
    kept: Arc<Mutex<Kept>>,
    memory: Memory,
    /// For [`PinnedChunk`]s, which also count in `memory`.
    pinned: Memory,
    bytes: u64,
    looked_up: fn(bool),
}

/// A hash of all that a read must know of a chunk.
type Key = [u8; 32];
/// None until the chunk has come, or could not be fetched.
type Came = Option<Result<Arc<Chunk>>>;
type Coming = watch::Receiver<Came>;

struct Chunk {
    bytes: Bytes,
    pinned: Mutex<Weak<PinnedChunk>>,
    _permit: OwnedSemaphorePermit,
}

/// A chunk of which readers hold parts. It counts in the cache until they have dropped them, also if it is evicted.
struct PinnedChunk {
    chunk: Arc<Chunk>,
    _permit: OwnedSemaphorePermit,
}

struct SharedBytes(Arc<PinnedChunk>);

impl AsRef<[u8]> for SharedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.0.chunk.bytes
    }
}

struct Entry {
    state: State,
    /// Another read than the one that fetched the chunk has used it since its last turn.
    used: bool,
}

enum State {
    Coming(Coming),
    Here(Arc<Chunk>),
}

#[derive(Default)]
struct Kept {
    chunks: HashMap<Key, Entry>,
    /// The chunks that are here. When room is needed, the first one is dropped, or goes to the end if it was used.
    turns: VecDeque<Key>,
    asked: Asked,
}

/// Chunks that are not here, and that somebody has asked for lately.
#[derive(Default)]
struct Asked {
    /// How many bytes were fetched of each.
    fetched: HashMap<Key, u64>,
    /// The lengths of these chunks.
    bytes: u64,
}

/// What a read finds.
enum Found {
    Here(Arc<Chunk>),
    Coming(Coming),
    /// Nothing, but there is room for the chunk.
    Room(watch::Sender<Came>, OwnedSemaphorePermit),
    Nothing,
}

impl ChunkCache {
    /// `looked_up` is called for each chunk that a read needs, and says whether it was here.
    pub fn new(bytes: u64, looked_up: fn(bool)) -> Self {
        Self {
            kept: Arc::default(),
            memory: Memory::new(bytes),
            pinned: Memory::new(bytes / PINNED_ONE_IN),
            bytes,
            looked_up,
        }
    }

    /// The bytes of a part, from here or from a node.
    pub(super) async fn fetch(&self, reading: &Arc<Reading>, part: Part) -> Result<Bytes> {
        let key = key(reading, &part.chunk)?;
        let (mut coming, is_ours) = match self.look(key, reading, &part) {
            Found::Here(chunk) => return Ok(self.share(&chunk, part.offset, part.length)),
            Found::Nothing => return fetch(reading, part).await,
            Found::Coming(coming) => (coming, false),
            Found::Room(send, permit) => {
                let coming = send.subscribe();
                self.begin(key, reading, &part.chunk, send, permit);
                (coming, true)
            }
        };
        let came = coming.wait_for(Option::is_some).await.ok().and_then(|came| (*came).clone());
        match came {
            Some(Ok(chunk)) => Ok(self.share(&chunk, part.offset, part.length)),
            Some(Err(error)) if is_ours => Err(error),
            // The other read may have failed for a reason that this one does not have.
            _ => fetch(reading, part).await,
        }
    }

    /// These bytes of a chunk, without a copy if possible.
    fn share(&self, chunk: &Arc<Chunk>, offset: u64, length: u64) -> Bytes {
        let (range, size) = (offset as usize..(offset + length) as usize, chunk.bytes.len() as u64);
        if length == size {
            return chunk.bytes.clone();
        }
        let mut slot = chunk.pinned.lock().unwrap_or_else(PoisonError::into_inner);
        let mut pinned = slot.upgrade();
        if pinned.is_none() && size <= self.bytes / PINNED_ONE_IN {
            let permit = self.pinned.try_take(size);
            pinned = permit.map(|permit| Arc::new(PinnedChunk { chunk: Arc::clone(chunk), _permit: permit }));
            *slot = pinned.as_ref().map_or_else(Weak::new, Arc::downgrade);
        }
        drop(slot);
        match pinned {
            Some(pinned) => Bytes::from_owner(SharedBytes(pinned)).slice(range),
            None => Bytes::copy_from_slice(&chunk.bytes[range]),
        }
    }

    fn look(&self, key: Key, reading: &Reading, part: &Part) -> Found {
        let mut kept = self.lock();
        let found = kept.find(&key, part.is_first);
        // The read looks again for the rest of a chunk, and fetches no more than that if the chunk has gone.
        if !part.is_first {
            return found;
        }
        let is_here = !matches!(found, Found::Nothing);
        (self.looked_up)(is_here);
        if is_here {
            return found;
        }
        // A long file would push out everything else, and then its own beginning. Of such a file, and of those that are read in
        // parts, only what is asked for again and again is kept.
        let is_wanted = (part.is_whole && reading.size <= self.bytes / 2)
            || kept.asked.is_worth_keeping(key, part, self.bytes);
        let sealed = sealed_length(part.chunk.size);
        if !is_wanted || part.chunk.size > CHUNK_BYTES_FIRST || sealed > self.bytes {
            return found;
        }
        let Some(permit) = kept.room(&self.memory, sealed) else { return found };
        let (send, coming) = watch::channel(None);
        kept.chunks.insert(key, Entry { state: State::Coming(coming), used: false });
        Found::Room(send, permit)
    }

    /// Fetches a whole chunk, in a task of its own. Others may wait for it, so it goes on if this read is given up.
    fn begin(
        &self,
        key: Key,
        reading: &Arc<Reading>,
        chunk: &v1::ReadChunk,
        send: watch::Sender<Came>,
        permit: OwnedSemaphorePermit,
    ) {
        let (cache, reading) = (self.clone(), Arc::clone(reading));
        let whole =
            Part { offset: 0, length: chunk.size, chunk: chunk.clone(), is_first: true, is_whole: true };
        let fetching = async move {
            let came = fetch(&reading, whole).await;
            let came = came.map(|bytes| Arc::new(Chunk { bytes, pinned: Mutex::default(), _permit: permit }));
            cache.settle(key, came.as_ref().ok());
            // Perhaps nobody waits any more.
            let _ = send.send(Some(came));
        };
        tokio::spawn(fetching.in_current_span());
    }

    /// The chunk came, or nobody could get it.
    fn settle(&self, key: Key, chunk: Option<&Arc<Chunk>>) {
        let mut kept = self.lock();
        match (kept.chunks.get_mut(&key), chunk) {
            (Some(entry), Some(chunk)) => {
                entry.state = State::Here(Arc::clone(chunk));
                kept.turns.push_back(key);
            }
            _ => drop(kept.chunks.remove(&key)),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Kept {
    /// `used`: a read begins with the chunk, and is not only going on with it.
    fn find(&mut self, key: &Key, used: bool) -> Found {
        let Some(entry) = self.chunks.get_mut(key) else { return Found::Nothing };
        entry.used |= used;
        match &entry.state {
            State::Here(chunk) => Found::Here(Arc::clone(chunk)),
            State::Coming(coming) if coming.has_changed().is_ok() => Found::Coming(coming.clone()),
            // Its task has died.
            State::Coming(_) => Found::Nothing,
        }
    }

    /// Memory for another chunk. Chunks are dropped for it, but those that were used since their last turn get another turn.
    fn room(&mut self, memory: &Memory, bytes: u64) -> Option<OwnedSemaphorePermit> {
        loop {
            if let Some(permit) = memory.try_take(bytes) {
                return Some(permit);
            }
            let key = self.turns.pop_front()?;
            match self.chunks.get_mut(&key) {
                Some(entry) if entry.used => {
                    entry.used = false;
                    self.turns.push_back(key);
                }
                _ => drop(self.chunks.remove(&key)),
            }
        }
    }
}

impl Asked {
    /// Notes a read of a chunk that is not here, and says whether earlier ones have fetched as many bytes as the whole chunk has.
    /// So short reads all over a long file fetch at most twice as much as they would without a cache.
    fn is_worth_keeping(&mut self, key: Key, part: &Part, cache_bytes: u64) -> bool {
        let size = part.chunk.size;
        if !self.fetched.contains_key(&key) {
            if self.fetched.len() >= MOST_ASKED || self.bytes >= ASKED_FOR_ONE_KEPT * cache_bytes {
                *self = Self::default();
            }
            self.bytes += size;
        }
        let fetched = self.fetched.entry(key).or_default();
        if *fetched >= size {
            *fetched = 0;
            return true;
        }
        // A part comes in whole groups, and with the group that has the tags.
        *fetched +=
            if part.is_whole { size } else { part.length.next_multiple_of(GROUP_BYTES) + GROUP_BYTES };
        false
    }
}

fn key(reading: &Reading, chunk: &v1::ReadChunk) -> Result<Key> {
    let (mut hasher, secret) = (blake3::Hasher::new(), reading.secret_of(chunk)?);
    for part in [&reading.realm[..], &chunk.chunk_id[..], &secret.expose()[..]] {
        hasher.update(&(part.len() as u64).to_le_bytes()).update(part);
    }
    // The same sealed bytes can be one file's content and another's compressed blocks, and each writer states its own index.
    if let Some(v1::CompressedChunk { codec, stored_size, block_ends }) = &chunk.compressed {
        hasher.update(&codec.to_le_bytes()).update(&stored_size.to_le_bytes());
        for end in block_ends {
            hasher.update(&end.to_le_bytes());
        }
    }
    Ok(*hasher.update(&chunk.size.to_le_bytes()).finalize().as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHUNK: u64 = 1024;

    /// A cache with room for four chunks.
    struct Small {
        kept: Kept,
        memory: Memory,
    }

    impl Small {
        fn add(&mut self, number: u8) {
            let permit = self.kept.room(&self.memory, CHUNK).unwrap();
            let chunk = Arc::new(Chunk { bytes: Bytes::new(), pinned: Mutex::default(), _permit: permit });
            self.kept.chunks.insert([number; 32], Entry { state: State::Here(chunk), used: false });
            self.kept.turns.push_back([number; 32]);
        }

        fn look(&mut self, number: u8) -> bool {
            matches!(self.kept.find(&[number; 32], true), Found::Here(_))
        }
    }

    #[test]
    fn what_is_asked_for_again_stays_while_others_pass() {
        let mut cache = Small { kept: Kept::default(), memory: Memory::new(4 * CHUNK) };
        cache.add(0);
        for number in 1..100 {
            assert!(cache.look(0), "it was pushed out by {number}");
            cache.add(number);
            assert!(cache.kept.chunks.len() <= 4);
        }
        assert!(cache.look(99) && !cache.look(1));
    }

    fn part(length: u64) -> Part {
        let chunk = v1::ReadChunk { size: CHUNK_BYTES_FIRST, ..Default::default() };
        Part { chunk, offset: 0, length, is_first: true, is_whole: length == CHUNK_BYTES_FIRST }
    }

    /// How many of these reads make a cache for sixteen chunks fetch all of a chunk.
    fn kept(chunks: impl Iterator<Item = u8>, length: u64) -> usize {
        let mut asked = Asked::default();
        chunks
            .filter(|chunk| asked.is_worth_keeping([*chunk; 32], &part(length), 16 * CHUNK_BYTES_FIRST))
            .count()
    }

    /// Soon each read of 4 KiB fetched 4 MiB, and pushed the files of others out.
    #[test]
    fn short_reads_all_over_a_long_file_do_not_fetch_whole_chunks() {
        assert_eq!(kept((0..=255).cycle().take(10_000), 4096), 0);
        assert!(kept((0..32).cycle().take(10_000), 4096) <= 10_000 / 32);
        assert_eq!(kept((0..=255).cycle().take(1000), CHUNK_BYTES_FIRST), 0, "it is read from end to end");
    }

    #[test]
    fn what_is_asked_for_again_and_again_is_kept() {
        assert_eq!(kept([7; 2].into_iter(), CHUNK_BYTES_FIRST), 1);
        assert_eq!(kept([7; 33].into_iter(), 4096), 1);
    }

    #[test]
    fn chunks_that_are_on_their_way_are_not_pushed_out() {
        let mut cache = Small { kept: Kept::default(), memory: Memory::new(4 * CHUNK) };
        let coming: Vec<_> = (0..3).map(|_| cache.kept.room(&cache.memory, CHUNK).unwrap()).collect();
        cache.add(1);
        cache.add(2);
        assert!(cache.look(2) && !cache.look(1));
        assert!(cache.kept.room(&cache.memory, 2 * CHUNK).is_none());
        drop(coming);
        assert!(cache.kept.room(&cache.memory, 2 * CHUNK).is_some());
    }

    #[test]
    fn parts_are_shared_until_a_quarter_is_pinned() {
        const SIZE: u64 = 1 << 20;
        let cache = ChunkCache::new(PINNED_ONE_IN * SIZE, |_| ());
        let [one, other] = [1u8, 2].map(|byte| {
            let (bytes, permit) = (vec![byte; SIZE as usize].into(), cache.memory.try_take(SIZE).unwrap());
            Arc::new(Chunk { bytes, pinned: Mutex::default(), _permit: permit })
        });
        let is_shared =
            |chunk: &Arc<Chunk>, part: &Bytes| chunk.bytes.as_ptr_range().contains(&part.as_ptr());
        let parts = [cache.share(&one, 0, 10), cache.share(&one, 10, 10)];
        assert!(parts.iter().all(|part| is_shared(&one, part) && part[..] == [1; 10]));
        assert!(!is_shared(&other, &cache.share(&other, 0, 10)));
        assert!(is_shared(&other, &cache.share(&other, 0, SIZE)));
        drop(one);
        assert!(cache.memory.try_take(3 * SIZE).is_none(), "a pinned chunk counts");
        drop(parts);
        assert!(cache.memory.try_take(3 * SIZE).is_some());
        assert!(is_shared(&other, &cache.share(&other, 0, 10)));
    }
}
