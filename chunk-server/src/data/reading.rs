//! Reads the bytes of a chunk from the store in large pieces, on a blocking thread, and gives them out in smaller ones.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use chunk_format::tree::GROUP_BYTES;
use dfs_types::DfsError;
use dfs_types::limits::INGEST_BATCH_BYTES;

use super::prefetch::Prefetch;
use crate::blocking::BlockingPool;
use crate::store::{ChunkKey, ChunkStore, MAX_READ_BYTES, StoreError};

/// Bytes of one chunk, in order. Holds at most [`MAX_READ_BYTES`].
pub struct ChunkBytes {
    store: Arc<dyn ChunkStore>,
    pool: BlockingPool,
    key: ChunkKey,
    /// Ranges yet to be read: not empty, ascending, and with gaps between them.
    ranges: VecDeque<Range<u64>>,
    /// What was read and not given out yet.
    pieces: VecDeque<Bytes>,
    /// The copy is known to be bad. It is read group by group, and groups that the disk does not give are zeros.
    quarantined: bool,
    prefetch: Option<Prefetch>,
}

/// One read from the store, with how long it took.
struct Piece {
    bytes: Bytes,
    took: Duration,
}

impl ChunkBytes {
    pub fn new(store: Arc<dyn ChunkStore>, pool: BlockingPool, key: ChunkKey, range: Range<u64>) -> Self {
        Self::of_ranges(store, pool, key, [range])
    }

    pub fn of_ranges(
        store: Arc<dyn ChunkStore>,
        pool: BlockingPool,
        key: ChunkKey,
        ranges: impl IntoIterator<Item = Range<u64>>,
    ) -> Self {
        let mut joined: VecDeque<Range<u64>> = VecDeque::new();
        for range in ranges.into_iter().filter(|range| !range.is_empty()) {
            match joined.back_mut() {
                Some(last) if last.end == range.start => last.end = range.end,
                _ => joined.push_back(range),
            }
        }
        Self { store, pool, key, ranges: joined, pieces: VecDeque::new(), quarantined: false, prefetch: None }
    }

    pub fn with_prefetch(self, prefetch: Prefetch) -> Self {
        Self { prefetch: Some(prefetch), ..self }
    }

    /// Groups of a copy that is bad. Those that cannot be read are zeros, because the reader checks each of them.
    pub fn of_quarantined(
        store: Arc<dyn ChunkStore>,
        pool: BlockingPool,
        key: ChunkKey,
        sealed_length: u64,
        groups: Range<u32>,
    ) -> Self {
        let at = |group: u32| (u64::from(group) * GROUP_BYTES).min(sealed_length);
        let mut bytes = Self::new(store, pool, key, at(groups.start)..at(groups.end));
        bytes.quarantined = true;
        bytes
    }

    pub fn key(&self) -> ChunkKey {
        self.key
    }

    /// Reads as much of a good copy as this may hold. It blocks, so it is for a caller that is on the pool already.
    ///
    /// # Errors
    /// Those of the store.
    pub fn read_first(&mut self) -> Result<(), StoreError> {
        let mut room = MAX_READ_BYTES;
        while let Some((offset, length)) = self.next_read().filter(|(_, length)| *length <= room) {
            let piece = self.plan_read(offset, length)()?;
            self.add(piece, length);
            room -= length;
        }
        Ok(())
    }

    /// Whether [`Self::next_in_memory`] gives all that is left.
    pub fn is_read(&self) -> bool {
        self.ranges.is_empty()
    }

    /// The next bytes, at most `most`; none at the end.
    ///
    /// # Errors
    /// Those of the store. The chunk cannot be read further after an error.
    pub async fn next(&mut self, most: usize) -> Result<Option<Bytes>, DfsError> {
        if self.pieces.is_empty() {
            let Some((offset, length)) = self.next_read() else { return Ok(None) };
            let read = self.plan_read(offset, length);
            let piece = self.pool.run(read).await?;
            self.add(piece, length);
        }
        Ok(self.next_in_memory(most))
    }

    /// The next of the bytes that were read, at most `most`.
    pub fn next_in_memory(&mut self, most: usize) -> Option<Bytes> {
        match self.pieces.front_mut() {
            Some(piece) if piece.len() > most => Some(piece.split_to(most)),
            _ => self.pieces.pop_front(),
        }
    }

    /// Offset and length. Most chunks are whole batches and a few tags, which are not worth a read of their own.
    fn next_read(&self) -> Option<(u64, usize)> {
        let range = self.ranges.front()?;
        let left = (range.end - range.start) as usize;
        let length = if self.quarantined {
            left.min(GROUP_BYTES as usize)
        } else if left <= MAX_READ_BYTES {
            left
        } else {
            INGEST_BATCH_BYTES
        };
        Some((range.start, length))
    }

    /// The blocking work for [`Self::next_read`].
    fn plan_read(
        &mut self,
        offset: u64,
        length: usize,
    ) -> impl FnOnce() -> Result<Piece, StoreError> + use<> {
        let (store, key, quarantined) = (self.store.clone(), self.key, self.quarantined);
        let ahead = self.prefetch.as_mut().and_then(|prefetch| prefetch.before_read(&self.ranges[0], length));
        move || {
            let begun = Instant::now();
            if let Some(ahead) = ahead {
                store.prefetch(&key, ahead);
            }
            let bytes = match store.read(&key, offset, length) {
                Err(StoreError::Io(_) | StoreError::Damaged(_)) if quarantined => {
                    Bytes::from(vec![0; length])
                }
                result => result?,
            };
            Ok(Piece { bytes, took: begun.elapsed() })
        }
    }

    fn add(&mut self, piece: Piece, length: usize) {
        if let Some(prefetch) = &self.prefetch {
            prefetch.after_read(length, piece.took);
        }
        self.pieces.push_back(piece.bytes);
        self.ranges[0].start += length as u64;
        if self.ranges[0].is_empty() {
            self.ranges.pop_front();
        }
    }
}
