//! The chunk store: where sealed chunks live on one node.
//!
//! The rest of the server uses [`ChunkStore`] and the functions over it. Everything here is synchronous and is called
//! through a blocking pool. `OVERVIEW.md` explains how it works.
//!
//! Crash promise: what a call returned `Ok` for is there after a crash, be it bytes, an epoch, a delete or a quarantine
//! mark. A chunk whose call was never answered is there whole or not at all. Epochs never go back.

pub mod check;
mod direct_io;
pub mod disk;
pub mod flat;
pub mod index;
pub mod memory;
mod read_buffers;
pub mod segment;
pub mod watched;

#[cfg(test)]
mod crash_tests;
#[cfg(test)]
pub mod faulty;
#[cfg(test)]
pub mod hard_disk;
#[cfg(test)]
pub mod suite;

use std::ops::Range;

use bytes::Bytes;
use check::{Scrub, SweepCursor};
pub use dfs_types::ChunkKey;
use dfs_types::{DfsError, ErrorCode, Position};
pub(crate) use read_buffers::MAX_READ_BYTES;

/// The stores that a data directory can be formatted with.
#[derive(
    Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "lowercase")]
pub enum StoreKind {
    /// Chunks are appended to large files, with an index.
    #[default]
    Segment,
    /// One file for each chunk.
    Flat,
}

impl StoreKind {
    /// As in the setting.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Segment => "segment",
            Self::Flat => "flat",
        }
    }
}

/// What the store knows of a chunk without reading it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChunkMeta {
    /// Length of the sealed bytes.
    pub sealed_length: u64,
    /// The stored epoch. It is durable, and never lower than an epoch that was confirmed for this chunk.
    pub epoch: Position,
    /// The copy is known to be bad. It can still be read, because some of its groups may be good.
    pub quarantined: bool,
}

/// What [`ChunkStore::change`] is to do to a chunk. Each change is fsynced before it is answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change {
    /// Raise the stored epoch to at least this.
    Touch(Position),
    /// Delete if the stored epoch is below this.
    DeleteBelow(Position),
    /// Quarantine the copy, because it is damaged. A later put of the same chunk replaces the bytes.
    Quarantine,
}

/// What became of a [`Change`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Changed {
    /// There is no such chunk, or the one to be touched is quarantined. In both cases the bytes are needed.
    Absent,
    /// Done and durable, or already so.
    Done,
    /// The delete was too old: the chunk stays, with this epoch.
    Kept(Position),
}

/// What became of a delete ticket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DeleteOutcome {
    Deleted,
    /// There was nothing to delete.
    Absent,
    /// The stored epoch is not below the ticket's position.
    Kept(Position),
}

/// Space and count. Bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Usage {
    /// Bytes of disk taken, dead records included until they are compacted.
    pub used: u64,
    /// The part of `used` that dead records take, and that compaction can reclaim.
    pub reclaimable: u64,
    /// Bytes new chunks may still take; the headroom for deletes and compaction is not in it.
    pub free: u64,
    /// What the store may take in all: the setting, or the disk.
    pub capacity: u64,
    /// Chunks present, quarantined ones included.
    pub chunks: u64,
    /// The store takes no new chunks, because the disk failed or is read-only.
    pub stopped: bool,
    /// Free bytes that are kept for marks and compaction, and not used for new chunks.
    pub upkeep: u64,
    /// Bytes that moving the chunks out of one segment may take.
    pub upkeep_wanted: u64,
    /// Segment files.
    pub segments: u64,
    /// Bytes of records in the segments, and how many of them are still needed. Compaction frees the difference.
    pub written: u64,
    pub live: u64,
}

/// What one call of [`ChunkStore::compact`] did.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Compaction {
    /// Segments removed. A segment that gives back its dead bytes as holes stays.
    pub segments_removed: u64,
    /// Bytes of records copied elsewhere.
    pub bytes_copied: u64,
    /// Bytes given back to the disk: 0 means there is nothing to do now.
    pub bytes_freed: u64,
    /// Chunks that turned out to be bad as they were copied.
    pub quarantined: Vec<ChunkKey>,
}

/// Where sealed chunks are kept. [`ChunkStoreExt`], `check::verify` and `check::scrub` are written over these methods.
///
/// All methods block on the disk. Those that change something also wait for the next group commit.
pub trait ChunkStore: Send + Sync {
    /// Starts a chunk of exactly `sealed_length` bytes (1..=[`dfs_types::limits::MAX_SEALED_BYTES`]) that
    /// will be stored with `epoch`. Space is reserved now, so a full disk answers `NoSpace` before a byte is sent.
    fn begin(
        &self,
        key: &ChunkKey,
        sealed_length: u64,
        epoch: Position,
    ) -> Result<Box<dyn ChunkWriter>, StoreError>;

    fn get(&self, key: &ChunkKey) -> Result<Option<ChunkMeta>, StoreError>;

    /// `len` bytes from `offset` of the sealed bytes, exactly; `OutOfRange` if they are not all inside
    /// the chunk, `NotFound` if there is none. The bytes are as the disk gave them: the reader checks
    /// them against the chunk id (a range by the tree, a whole chunk with `check::verify`).
    fn read(&self, key: &ChunkKey, offset: u64, len: usize) -> Result<Bytes, StoreError>;

    /// [`ChunkStore::read`] for checks. A store on a disk bypasses the page cache (`disk::read_exact_direct`).
    fn read_direct(&self, key: &ChunkKey, offset: u64, len: usize) -> Result<Bytes, StoreError> {
        self.read(key, offset, len)
    }

    /// Has the disk begin to read this range of the sealed bytes into the page cache. A [`ChunkStore::read`] of it then triggers no
    /// readahead of the kernel, which would run on into other chunks. Only advice: that read reports any error.
    fn prefetch(&self, _key: &ChunkKey, _range: Range<u64>) {}

    /// The chaining values of the chunk's 64 KiB groups, as stored with it and checksummed; `Damaged`
    /// if the record around them does not check.
    fn groups(&self, key: &ChunkKey) -> Result<Vec<[u8; 32]>, StoreError>;

    fn change(&self, key: &ChunkKey, change: Change) -> Result<Changed, StoreError>;

    /// At most `limit` chunks with keys above `after`, in order. Fewer than `limit` means the end.
    fn list(&self, after: Option<&ChunkKey>, limit: usize) -> Result<Vec<(ChunkKey, ChunkMeta)>, StoreError>;

    /// One unit of a scrub in the order of the disk: about `budget_bytes` from the cursor on. Without a cursor a pass begins. When
    /// it ends, each chunk that is not quarantined was hashed since then, here or as it was written.
    ///
    /// None: the store knows no better order than that of the keys (`check::scrub`).
    fn sweep(
        &self,
        _from: Option<SweepCursor>,
        _budget_bytes: u64,
    ) -> Result<Option<Scrub<SweepCursor>>, StoreError> {
        Ok(None)
    }

    fn usage(&self) -> Result<Usage, StoreError>;

    /// One unit of space reclaiming. Call again while `bytes_freed` is not 0.
    fn compact(&self) -> Result<Compaction, StoreError>;
}

/// One chunk being received. Dropping it abandons the chunk; nothing of it is ever visible.
/// Memory: none beyond the slices given to `write`, except for a direct write, whose buffers the store bounds.
pub trait ChunkWriter: Send {
    /// Appends. `OutOfRange` if there are more bytes than were announced to `begin`.
    fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError>;

    /// Appends all of them. A store may do that with one system call.
    fn write_batch(&mut self, batch: &[Bytes]) -> Result<(), StoreError> {
        batch.iter().try_for_each(|slice| self.write(slice))
    }

    /// Makes the chunk visible, once bytes and epoch are durable; `groups` are the chaining values of
    /// its 64 KiB groups and must add up to the chunk id (`Mismatch`). The caller has hashed the bytes
    /// it wrote. If the chunk arrived by another way meanwhile, this raises its epoch instead.
    /// `StaleEpoch` if a delete at or above this epoch was acknowledged since `begin`.
    fn finish(self: Box<Self>, groups: &[[u8; 32]]) -> Result<ChunkMeta, StoreError>;
}

/// The changes by name.
pub trait ChunkStoreExt: ChunkStore {
    /// Raises the stored epoch to at least `epoch`, durably; false if there is no good copy to touch.
    fn touch(&self, key: &ChunkKey, epoch: Position) -> Result<bool, StoreError> {
        Ok(self.change(key, Change::Touch(epoch))? == Changed::Done)
    }

    /// Deletes the chunk, durably, if its stored epoch is below `position`.
    fn delete_below(&self, key: &ChunkKey, position: Position) -> Result<DeleteOutcome, StoreError> {
        Ok(match self.change(key, Change::DeleteBelow(position))? {
            Changed::Absent => DeleteOutcome::Absent,
            Changed::Done => DeleteOutcome::Deleted,
            Changed::Kept(epoch) => DeleteOutcome::Kept(epoch),
        })
    }

    /// Quarantines the chunk, durably. False if it is not here.
    fn quarantine(&self, key: &ChunkKey) -> Result<bool, StoreError> {
        Ok(self.change(key, Change::Quarantine)? == Changed::Done)
    }
}

impl<S: ChunkStore + ?Sized> ChunkStoreExt for S {}

/// Why a store refused or failed. Each variant says who must act.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StoreError {
    /// The caller: there is no such chunk.
    #[error("no such chunk")]
    NotFound,
    /// The caller: the length or the range is impossible.
    #[error("out of range: {0}")]
    OutOfRange(String),
    /// The sender: fewer bytes than announced, or groups that do not make the chunk id.
    #[error("the chunk is not what was announced: {0}")]
    Mismatch(String),
    /// The planner: a delete at this position was acknowledged; put with a newer epoch.
    #[error("epoch is below the delete at position {0}")]
    StaleEpoch(Position),
    /// The operator: no room for new chunks. Reads, deletes and compaction go on.
    #[error("no space for new chunks")]
    NoSpace,
    /// The leader, who has it repaired: the stored bytes of this chunk are wrong.
    #[error("damaged on disk: {0}")]
    Damaged(String),
    /// The caller may retry: this write failed, the store goes on in a new file.
    #[error("disk: {0}")]
    Io(String),
    /// The server: the store can promise nothing any more, and takes no changes until it is opened again. It can still be
    /// read.
    #[error("the store stopped taking changes: {0}")]
    Broken(String),
    /// The server: nothing that this store answers can be believed. It has to be closed and opened again, which rebuilds the
    /// index.
    #[error("the index is damaged and is rebuilt: {0}")]
    IndexDamaged(String),
    /// The operator: the disk does not give the index. This says nothing about any chunk.
    #[error("the index cannot be read: {0}")]
    IndexUnreadable(String),
    /// The operator: a file or folder cannot be opened, for example for want of file descriptors. This says nothing about
    /// any chunk.
    #[error("cannot open {0}")]
    Inaccessible(String),
    /// The operator: this directory must not be opened by this server.
    #[error("data directory refused: {0}")]
    Refused(String),
}

impl From<StoreError> for DfsError {
    fn from(error: StoreError) -> Self {
        let code = match &error {
            StoreError::NotFound => ErrorCode::ChunkNotFound,
            StoreError::OutOfRange(_) => ErrorCode::InvalidArgument,
            StoreError::Mismatch(_) | StoreError::Damaged(_) => ErrorCode::Integrity,
            StoreError::StaleEpoch(_) => ErrorCode::GrantRefused,
            StoreError::NoSpace => ErrorCode::NoSpace,
            StoreError::Io(_) => ErrorCode::Io,
            StoreError::Broken(_)
            | StoreError::IndexDamaged(_)
            | StoreError::IndexUnreadable(_)
            | StoreError::Inaccessible(_) => ErrorCode::Unavailable,
            StoreError::Refused(_) => ErrorCode::FailedPrecondition,
        };
        DfsError::new(code, server_kit::pinned_dir::shown(&error.to_string()).into_owned())
    }
}
