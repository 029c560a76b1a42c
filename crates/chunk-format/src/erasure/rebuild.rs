//! Makes one shard or the whole chunk from any k shards, and checks the result against its id.
//!
//! Sources may come in any order, and more than k of them. Those with the lowest indices are used, because data shards need
//! no decoding. If a result is refused, [`ShardRows::verify`] says which source to leave out.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use dfs_types::ChunkId;
use dfs_types::limits::FRAME_BYTES;

use super::codec::reconstruct;
use super::stripe::row_bytes;
use super::{Shard, ShardRows, ShardTrailer, Stripe, trailer};
use crate::buffers;
use crate::error::FormatError;
use crate::seal::{ContentSecret, SealedChunk, frame_count, open_in_place, open_joined};

impl Stripe {
    /// Makes shard `index` from whole shards. It is returned only if it has the id `expected`.
    pub fn rebuild_shard(
        &self,
        index: usize,
        expected: &ChunkId,
        sources: &[ShardRows],
    ) -> Result<Shard, FormatError> {
        self.check_index(index)?;
        let ShardTrailer { groups, tail, .. } = self.shared_trailer(sources)?;
        let mut rows = BytesMut::new();
        self.append_rows(index, &(0..self.row_count(index)), sources, &mut rows)?;
        let shard = Shard::new(rows.freeze(), trailer::encode(self, index, groups, tail));
        if shard.id() == *expected { Ok(shard) } else { Err(FormatError::ShardIdMismatch) }
    }

    /// Makes the sealed chunk from whole shards. It is returned only if it has the chunk id.
    pub fn rebuild_chunk(&self, sources: &[ShardRows]) -> Result<SealedChunk, FormatError> {
        SealedChunk::verify(&self.chunk(), self.join(sources)?.freeze())
    }

    /// The plaintext of the chunk from whole shards, with all checks of [`open_in_place`].
    pub fn open(&self, secret: &ContentSecret, sources: &[ShardRows]) -> Result<Bytes, FormatError> {
        let (length, tail) = (self.plain_length(), &self.shared_trailer(sources)?.tail);
        let whole = |index: usize| {
            let mut of_shard = sources.iter().filter(|source| source.index() == index);
            of_shard.find_map(|source| source.bytes_of(&(0..self.row_count(index))))
        };
        let Some(data) = (0..self.code().data_shards()).map(whole).collect::<Option<Vec<&[u8]>>>() else {
            return open_in_place(secret, length, &self.chunk(), self.join(sources)?);
        };
        let frames = data.into_iter().flat_map(|rows| rows.chunks(FRAME_BYTES));
        open_joined(secret, length, &self.chunk(), buffers::take(length as usize), frames, tail)
    }

    /// The sealed bytes, unchecked.
    fn join(&self, sources: &[ShardRows]) -> Result<BytesMut, FormatError> {
        let tail = &self.shared_trailer(sources)?.tail;
        let mut sealed = buffers::take(row_bytes(frame_count(self.plain_length())) + tail.len());
        for index in 0..self.code().data_shards() {
            self.append_rows(index, &(0..self.row_count(index)), sources, &mut sealed)?;
        }
        sealed.truncate(self.plain_length() as usize);
        sealed.extend_from_slice(tail);
        Ok(sealed)
    }

    /// Checks that all sources are of this stripe, and gives a trailer for what all trailers have in common.
    pub(super) fn shared_trailer<'a>(
        &self,
        sources: &'a [ShardRows],
    ) -> Result<&'a ShardTrailer, FormatError> {
        if sources.iter().any(|source| source.trailer.stripe() != *self) {
            return Err(FormatError::ForeignShard);
        }
        let first = sources.iter().min_by_key(|source| source.index());
        let none = FormatError::TooFewShards { needed: self.code().data_shards(), found: 0 };
        first.map(|source| &source.trailer).ok_or(none)
    }

    /// Appends `rows` of shard `target` to `out`, unchecked: copied if a source has them, and decoded otherwise.
    pub(super) fn append_rows(
        &self,
        target: usize,
        rows: &Range<u32>,
        sources: &[ShardRows],
        out: &mut BytesMut,
    ) -> Result<(), FormatError> {
        let known = |index: usize| {
            let stored = self.stored_rows(index, rows);
            if stored.is_empty() {
                // Rows that a shard does not store are zeros, also when it is lost.
                return Some(&[][..]);
            }
            sources
                .iter()
                .filter(|source| source.index() == index)
                .find_map(|source| source.bytes_of(&stored))
        };
        if let Some(bytes) = known(target) {
            out.extend_from_slice(bytes);
            return Ok(());
        }
        let needed = self.code().data_shards();
        let inputs: Vec<_> =
            (0..self.code().shards()).filter_map(|index| Some((index, known(index)?))).take(needed).collect();
        if inputs.len() < needed {
            return Err(FormatError::TooFewShards { needed, found: inputs.len() });
        }
        let start = out.len();
        out.resize(start + row_bytes(rows.len() as u32), 0);
        reconstruct(self.code(), &inputs, &mut [(target, &mut out[start..])]);
        Ok(())
    }
}
