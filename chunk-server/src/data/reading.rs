//! Reads the bytes of a chunk from the store in large pieces, on a blocking thread, and gives them out in smaller ones.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use chunk_format::tree::GROUP_BYTES;
use dfs_types::DfsError;
use dfs_types::limits::INGEST_BATCH_BYTES;

use crate::blocking::BlockingPool;
use crate::store::{ChunkKey, ChunkStore, StoreError};

/// Bytes of one chunk, in order. Holds one piece of at most a batch, unless [`Self::read_all`] was called.
pub struct ChunkBytes {
    store: Arc<dyn ChunkStore>,
    pool: BlockingPool,
    key: ChunkKey,
    /// Ranges yet to be read, not empty, ascending.
    ranges: VecDeque<Range<u64>>,
    /// What was read and not given out yet.
    pieces: VecDeque<Bytes>,
    /// The copy is known to be bad. It is read group by group, and groups that the disk does not give are zeros.
    quarantined: bool,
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
        let ranges = ranges.into_iter().filter(|range| !range.is_empty()).collect();
        Self { store, pool, key, ranges, pieces: VecDeque::new(), quarantined: false }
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

    /// Reads all ranges of a good copy now. This blocks, so it is for a caller that is on the pool already.
    ///
    /// # Errors
    /// Those of the store.
    pub fn read_all(&mut self) -> Result<(), StoreError> {
        for range in self.ranges.drain(..) {
            self.pieces.push_back(self.store.read(
                &self.key,
                range.start,
                (range.end - range.start) as usize,
            )?);
        }
        Ok(())
    }

    /// The rest, if all of it has been read.
    pub fn take_if_read(&mut self) -> Option<VecDeque<Bytes>> {
        self.ranges.is_empty().then(|| std::mem::take(&mut self.pieces))
    }

    /// The next bytes, at most `most`; none at the end. A piece never spans two ranges.
    ///
    /// # Errors
    /// Those of the store. The chunk cannot be read further after an error.
    pub async fn next(&mut self, most: usize) -> Result<Option<Bytes>, DfsError> {
        if self.pieces.is_empty() {
            let Some(range) = self.ranges.front_mut() else { return Ok(None) };
            let most = if self.quarantined { GROUP_BYTES } else { INGEST_BATCH_BYTES as u64 };
            let length = (range.end - range.start).min(most);
            let (store, key, offset, quarantined) =
                (self.store.clone(), self.key, range.start, self.quarantined);
            let read = move || match store.read(&key, offset, length as usize) {
                Err(StoreError::Io(_) | StoreError::Damaged(_)) if quarantined => {
                    Ok(Bytes::from(vec![0; length as usize]))
                }
                result => result,
            };
            self.pieces.push_back(self.pool.run(read).await?);
            range.start += length;
            if range.is_empty() {
                self.ranges.pop_front();
            }
        }
        Ok(match self.pieces.front_mut() {
            Some(piece) if piece.len() > most => Some(piece.split_to(most)),
            _ => self.pieces.pop_front(),
        })
    }
}
