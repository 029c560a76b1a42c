//! What the flat store keeps in memory: its space, the puts under way, and recent deletes. Pure. It does not grow with the
//! number of chunks.

use std::collections::{BTreeMap, VecDeque};

use dfs_types::Position;
use dfs_types::limits::MIB;

use super::slot::BLOCK_BYTES;
use crate::store::disk::DiskSpace;
use crate::store::{ChunkKey, StoreError, Usage};

/// Kept free of new chunks, because on a copy-on-write file system a touch and a delete take space too.
const MOST_RESERVE_BYTES: u64 = 256 * MIB;
/// A put below a delete that is forgotten is stored. The leader's purge fact refuses its receipt, and the inventory finds
/// the orphan.
pub const RECENT_DELETES: usize = 16_384;
/// After so many disk errors of puts in a row, the store stops, and the node is not offered for new chunks.
pub const MOST_FAILED_PUTS: u32 = 3;

#[derive(Default)]
pub struct State {
    /// 0 is what the disk has.
    capacity: u64,
    headroom: u64,
    pub chunks: u64,
    used: u64,
    /// Bytes promised to puts under way. They are counted here, because `fallocate` reserves nothing on ZFS.
    reserved: u64,
    /// For each put under way, by chunk and writer: the highest delete that is known of its chunk.
    writers: BTreeMap<(ChunkKey, u64), Position>,
    last_writer: u64,
    deletes: BTreeMap<ChunkKey, Position>,
    /// The keys of `deletes`, oldest first.
    delete_order: VecDeque<ChunkKey>,
    failed_puts: u32,
    stopped: Option<String>,
}

impl State {
    pub fn new(capacity: u64, headroom: u64) -> Self {
        Self { capacity, headroom, ..Self::default() }
    }

    pub fn check_taking_changes(&self) -> Result<(), StoreError> {
        self.stopped.clone().map_or(Ok(()), |why| Err(StoreError::Broken(why)))
    }

    /// From now on no change is taken. Returns the error for the caller.
    pub fn stop(&mut self, why: String) -> StoreError {
        if self.stopped.is_none() {
            tracing::error!(why, "the store takes no more changes");
        }
        StoreError::Broken(self.stopped.get_or_insert(why).clone())
    }

    /// Reserves the space of a new file. Returns the number of its writer.
    pub fn begin_put(
        &mut self,
        key: ChunkKey,
        file_length: u64,
        space: &DiskSpace,
    ) -> Result<u64, StoreError> {
        self.check_taking_changes()?;
        if self.free(space) < taken(file_length) {
            return Err(StoreError::NoSpace);
        }
        self.reserved += taken(file_length);
        self.last_writer += 1;
        self.writers.insert((key, self.last_writer), self.deletes.get(&key).copied().unwrap_or_default());
        Ok(self.last_writer)
    }

    pub fn end_put(&mut self, key: ChunkKey, writer: u64, file_length: u64) {
        self.reserved -= taken(file_length);
        self.writers.remove(&(key, writer));
    }

    pub fn put_failed(&mut self, error: &StoreError) {
        if let StoreError::Io(why) = error {
            self.failed_puts = self.failed_puts.saturating_add(1);
            if self.failed_puts >= MOST_FAILED_PUTS {
                self.stop(format!("{MOST_FAILED_PUTS} puts in a row failed: {why}"));
            }
        }
    }

    /// The position below which this writer's epoch is stale.
    pub fn deleted_below(&self, key: ChunkKey, writer: u64) -> Position {
        self.writers.get(&(key, writer)).copied().unwrap_or_default()
    }

    pub fn note_delete(&mut self, key: ChunkKey, position: Position) {
        for (_, below) in self.writers.range_mut((key, 0)..=(key, u64::MAX)) {
            *below = position.max(*below);
        }
        let known = self.deletes.entry(key).or_insert_with(|| {
            self.delete_order.push_back(key);
            position
        });
        *known = position.max(*known);
        if self.delete_order.len() > RECENT_DELETES
            && let Some(oldest) = self.delete_order.pop_front()
        {
            self.deletes.remove(&oldest);
        }
    }

    pub fn add_file(&mut self, file_length: u64) {
        self.chunks += 1;
        self.used += taken(file_length);
        self.failed_puts = 0;
    }

    /// A file may have come or changed its length behind the store's back. The next start counts again.
    pub fn remove_file(&mut self, file_length: u64) {
        self.chunks = self.chunks.saturating_sub(1);
        self.used = self.used.saturating_sub(taken(file_length));
    }

    pub fn usage(&self, space: &DiskSpace) -> Usage {
        let stopped = self.stopped.is_some() || space.read_only;
        Usage {
            used: self.used,
            free: if stopped { 0 } else { self.free(space) },
            capacity: if self.capacity == 0 { space.total } else { self.capacity },
            chunks: self.chunks,
            stopped,
            upkeep: space.available.min(self.reserve(space)),
            written: self.used,
            live: self.used,
            ..Usage::default()
        }
    }

    fn free(&self, space: &DiskSpace) -> u64 {
        let on_disk = if space.new_files { space.available.saturating_sub(self.reserve(space)) } else { 0 };
        let allowed = match self.capacity {
            0 => on_disk,
            capacity => on_disk.min(capacity.saturating_sub(self.used)),
        };
        allowed.saturating_sub(self.reserved)
    }

    fn reserve(&self, space: &DiskSpace) -> u64 {
        (MOST_RESERVE_BYTES.min(space.total / 16) + self.headroom).min(space.total / 4)
    }
}

fn taken(file_length: u64) -> u64 {
    file_length.next_multiple_of(BLOCK_BYTES)
}
