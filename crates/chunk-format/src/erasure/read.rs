//! Reads a range of a coded chunk: from the data shards that hold it, or decoded from the same rows of any k shards.
//!
//! Either way each frame is checked against the chunk id of the manifest, through the group values in a trailer, before it
//! is opened. So a reader trusts neither the nodes nor the list of shard ids.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use dfs_types::limits::FRAME_BYTES;

use super::stripe::row_bytes;
use super::{ShardRequest, ShardRows, ShardTrailer, Stripe};
use crate::error::FormatError;
use crate::range::RangePlan;
use crate::seal::{ChunkKeys, ContentSecret, header};

/// The part of a plaintext range that lies in one data shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardRange {
    stripe: Stripe,
    index: usize,
    /// Of the chunk. Not empty.
    frames: Range<u32>,
    /// Of the chunk's plaintext, inside these frames.
    bytes: Range<usize>,
}

impl Stripe {
    /// The parts of `length >= 1` bytes at `offset` of the plaintext, in order: one for each data shard that has some.
    pub fn plan_range(&self, offset: u64, length: u64) -> Result<Vec<ShardRange>, FormatError> {
        let plan = RangePlan::new(self.plain_length(), offset, length)?;
        let part = |index: usize| {
            let held = self.frames(index);
            let frames = held.start.max(plan.first_group)..held.end.min(plan.first_group + plan.group_count);
            let all = self.bytes_of_frames(&frames);
            let bytes = all.start.max(offset as usize)..all.end.min((offset + length) as usize);
            (!frames.is_empty()).then_some(ShardRange { stripe: *self, index, frames, bytes })
        };
        Ok((0..self.code().data_shards()).filter_map(part).collect())
    }
}

impl ShardRange {
    /// The get from the data shard that holds this part.
    pub fn request(&self) -> ShardRequest {
        ShardRequest { stripe: self.stripe, index: self.index, rows: self.rows() }
    }

    /// The gets from the other shards, data shards first, and how many of them [`Self::open_degraded`] needs. That is k, less
    /// one for each data shard that ends before these rows: those are known to be zeros, and are not asked.
    pub fn degraded_requests(&self) -> (Vec<ShardRequest>, usize) {
        let (stripe, rows) = (self.stripe, self.rows());
        let requests: Vec<_> = (0..stripe.code().shards())
            .map(|index| ShardRequest { stripe, index, rows: stripe.stored_rows(index, &rows) })
            .filter(|request| request.index != self.index && !request.rows.is_empty())
            .collect();
        let needed = requests.len() + 1 - stripe.code().parity_shards();
        (requests, needed)
    }

    /// Opens the response to [`Self::request`] in place.
    pub fn open(&self, secret: &ContentSecret, source: ShardRows) -> Result<Bytes, FormatError> {
        let ShardRows { trailer, rows, sent } = source;
        if (trailer.stripe(), trailer.index()) != (self.stripe, self.index) {
            return Err(FormatError::ForeignShard);
        }
        if rows != self.rows() {
            return Err(FormatError::RowsMissing);
        }
        self.open_rows(secret, &trailer, sent)
    }

    /// Decodes this part from responses to [`Self::degraded_requests`], or from others that include its rows, and opens it.
    pub fn open_degraded(&self, secret: &ContentSecret, sources: &[ShardRows]) -> Result<Bytes, FormatError> {
        let trailer = self.stripe.shared_trailer(sources)?;
        let mut rows = BytesMut::new();
        self.stripe.append_rows(self.index, &self.rows(), sources, &mut rows)?;
        self.open_rows(secret, trailer, rows)
    }

    fn rows(&self) -> Range<u32> {
        let first = self.stripe.frames(self.index).start;
        self.frames.start - first..self.frames.end - first
    }

    fn open_rows(
        &self,
        secret: &ContentSecret,
        trailer: &ShardTrailer,
        mut rows: BytesMut,
    ) -> Result<Bytes, FormatError> {
        let length = self.stripe.plain_length();
        let keys = ChunkKeys::derive(secret, header(length));
        let tags = keys.check_tail(&trailer.tail)?;
        rows.truncate(self.stripe.bytes_of_frames(&self.frames).len());
        for (index, frame) in self.frames.clone().zip(rows.chunks_mut(FRAME_BYTES)) {
            // The tag is not enough: whoever has the content secret can forge a frame with a valid one.
            if !trailer.is_group(index, frame) {
                return Err(FormatError::FrameMismatch { index });
            }
            keys.open_frames(length, index, frame, &tags[index as usize..=index as usize])?;
        }
        let start = row_bytes(self.frames.start);
        Ok(rows.freeze().slice(self.bytes.start - start..self.bytes.end - start))
    }
}
