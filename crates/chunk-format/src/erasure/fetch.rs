//! What to ask a chunk server for to get rows of a shard, and what it sends. The server takes a shard for a chunk: the rows
//! are its groups, and the trailer is the tail that comes with every range.
//!
//! Reads are checked against the chunk id, which also covers what was decoded. Checking shard ids too would hash every byte
//! twice, so that happens only after a failure. A short last frame shares its group with the first tags, so a read of another
//! frame cannot check these tags or the commitment. The frame itself is checked, and its key comes from the manifest: a wrong
//! tag can fail a read, and cannot change its bytes. Putting the short frame into every trailer would make that outgrow its
//! one group.

use std::ops::Range;

use bytes::BytesMut;
use dfs_types::ChunkId;

use super::stripe::row_bytes;
use super::trailer::trailer_length;
use super::{ShardTrailer, Stripe};
use crate::error::FormatError;
use crate::range::sent_groups;
use crate::tree::{self, GroupHash};

/// One get of consecutive rows of one shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardRequest {
    pub(super) stripe: Stripe,
    pub(super) index: usize,
    /// Rows that the shard stores. Empty only for a shard that has none, because a count of 0 asks for all groups.
    pub(super) rows: Range<u32>,
}

impl Stripe {
    /// The get of a whole shard.
    pub fn request(&self, index: usize) -> Result<ShardRequest, FormatError> {
        self.check_index(index)?;
        Ok(ShardRequest { stripe: *self, index, rows: 0..self.row_count(index) })
    }
}

impl ShardRequest {
    /// Which shard to ask for.
    pub fn index(&self) -> usize {
        self.index
    }

    pub fn first_group(&self) -> u32 {
        self.rows.start
    }

    pub fn group_count(&self) -> u32 {
        self.rows.len() as u32
    }

    /// The bytes that a node sends: the rows, then the trailer.
    pub fn sent_bytes(&self) -> u64 {
        (row_bytes(self.group_count()) + trailer_length(self.stripe.plain_length())) as u64
    }

    /// Takes what a node sent, if it has the right length and the trailer of this shard. The rows are not hashed.
    pub fn accept(&self, sent: BytesMut) -> Result<ShardRows, FormatError> {
        if sent.len() as u64 != self.sent_bytes() {
            return Err(FormatError::GroupBytes { expected: self.sent_bytes(), found: sent.len() as u64 });
        }
        let trailer = ShardTrailer::parse(&sent[row_bytes(self.group_count())..])?;
        if (trailer.stripe(), trailer.index()) != (self.stripe, self.index) {
            return Err(FormatError::ForeignShard);
        }
        Ok(ShardRows { trailer, rows: self.rows.clone(), sent })
    }
}

/// Rows of a shard as a node sent them. They may be damaged, so they leave this module only as part of a checked result.
#[derive(Clone)]
pub struct ShardRows {
    pub(super) trailer: ShardTrailer,
    pub(super) rows: Range<u32>,
    /// The rows, then the trailer.
    pub(super) sent: BytesMut,
}

impl ShardRows {
    pub fn index(&self) -> usize {
        self.trailer.index()
    }

    /// Checks rows and trailer against the shard's own id, with the node's proof, which is empty for a whole shard. When a
    /// result from several shards is refused, this finds the one to report and to replace.
    pub fn verify(&self, shard_id: &ChunkId, proof: &[GroupHash]) -> Result<(), FormatError> {
        let length = self.trailer.stripe().shard_length(self.index())?;
        let groups = sent_groups(length, self.rows.start, self.rows.len() as u32)?;
        tree::verify(length, &groups, &self.sent, proof, shard_id)
    }

    /// The bytes of `rows`, if all of them were sent.
    pub(super) fn bytes_of(&self, rows: &Range<u32>) -> Option<&[u8]> {
        let offset = |row: u32| row_bytes(row - self.rows.start);
        (self.rows.start <= rows.start && rows.end <= self.rows.end)
            .then(|| &self.sent[offset(rows.start)..offset(rows.end)])
    }
}
