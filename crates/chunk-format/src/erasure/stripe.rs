//! The layout of a stripe: which frames each data shard has, and how long each shard is.
//!
//! A shard is whole rows of 64 KiB and then a trailer of less than that. So row `r` is group `r` of the shard, and the
//! trailer is its last group.

use std::ops::Range;

use dfs_types::ChunkId;
use dfs_types::limits::FRAME_BYTES;

use super::ErasureCode;
use super::trailer::trailer_length;
use crate::error::FormatError;
use crate::seal::{check_plain_length, frame_count, plain_length};

/// One chunk under one code. Every byte of its shards follows from these three values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stripe {
    chunk: ChunkId,
    plain_length: u64,
    code: ErasureCode,
}

impl Stripe {
    /// `chunk` and `plain_length` are those of the manifest.
    pub fn new(chunk: ChunkId, plain_length: u64, code: ErasureCode) -> Result<Self, FormatError> {
        check_plain_length(plain_length)?;
        Ok(Self { chunk, plain_length, code })
    }

    /// The same from the sealed length, which is what servers know.
    pub fn of_sealed(chunk: ChunkId, sealed_length: u64, code: ErasureCode) -> Result<Self, FormatError> {
        Self::new(chunk, plain_length(sealed_length)?, code)
    }

    pub fn chunk(&self) -> ChunkId {
        self.chunk
    }

    pub fn plain_length(&self) -> u64 {
        self.plain_length
    }

    pub fn code(&self) -> ErasureCode {
        self.code
    }

    /// The bytes of a shard: its sealed length, for a chunk server.
    pub fn shard_length(&self, index: usize) -> Result<u64, FormatError> {
        self.check_index(index)?;
        Ok((row_bytes(self.row_count(index)) + trailer_length(self.plain_length)) as u64)
    }

    /// One value for the ids of all shards. A node that has computed them signs a receipt for it. No stored chunk has this
    /// id, because the hash is keyed, so no put can get such a receipt in another way.
    pub fn digest(&self, shard_ids: impl IntoIterator<Item = ChunkId>) -> ChunkId {
        let mut hasher = blake3::Hasher::new_derive_key("dfs stripe v1");
        hasher
            .update(&self.chunk.0)
            .update(&[self.code.data_shards() as u8, self.code.parity_shards() as u8]);
        for id in shard_ids {
            hasher.update(&id.0);
        }
        ChunkId(*hasher.finalize().as_bytes())
    }

    pub(super) fn check_index(&self, index: usize) -> Result<(), FormatError> {
        let shards = self.code.shards();
        if index < shards { Ok(()) } else { Err(FormatError::ShardIndex { index, shards }) }
    }

    /// The frames of a data shard. A chunk of fewer than k frames leaves some without any.
    pub(super) fn frames(&self, data_shard: usize) -> Range<u32> {
        let first =
            |shard: usize| frame_count(self.plain_length) * shard as u32 / self.code.data_shards() as u32;
        first(data_shard)..first(data_shard + 1)
    }

    /// Where these frames lie in the chunk, sealed or plain.
    pub(super) fn bytes_of_frames(&self, frames: &Range<u32>) -> Range<usize> {
        let offset = |frame: u32| row_bytes(frame).min(self.plain_length as usize);
        offset(frames.start)..offset(frames.end)
    }

    /// Parity is as long as the longest data shard, and the last one is always among the longest.
    pub(super) fn row_count(&self, index: usize) -> u32 {
        self.frames(index.min(self.code.data_shards() - 1)).len() as u32
    }

    /// Those of `rows` that a shard stores. The others count as zeros.
    pub(super) fn stored_rows(&self, index: usize, rows: &Range<u32>) -> Range<u32> {
        let count = self.row_count(index);
        rows.start.min(count)..rows.end.min(count)
    }
}

pub(super) const fn row_bytes(rows: u32) -> usize {
    rows as usize * FRAME_BYTES
}
