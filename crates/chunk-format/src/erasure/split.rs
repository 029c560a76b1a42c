//! Splits a sealed chunk into shards. This needs no key, and gives the same bytes and ids wherever it runs.

use bytes::Bytes;
use dfs_types::ChunkId;
use dfs_types::limits::FRAME_BYTES;

use super::codec::{ZEROS, reconstruct};
use super::stripe::row_bytes;
use super::{ErasureCode, Stripe, trailer};
use crate::error::FormatError;
use crate::seal::{SealedChunk, plain_length};
use crate::tree::{group_count, root_of_groups};

/// A shard to send or store. A data shard shares the memory of its chunk.
#[derive(Clone)]
pub struct Shard {
    id: ChunkId,
    /// Without the zeros behind a short last frame.
    rows: Bytes,
    trailer: Bytes,
}

impl Shard {
    pub(super) fn new(rows: Bytes, trailer: Bytes) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&rows).update(padding(&rows)).update(&trailer);
        Self { id: ChunkId(*hasher.finalize().as_bytes()), rows, trailer }
    }

    /// BLAKE3 of all its bytes: its chunk id, for a chunk server.
    pub fn id(&self) -> ChunkId {
        self.id
    }

    /// Its bytes, in order. No part is empty.
    pub fn parts(&self) -> impl Iterator<Item = Bytes> + use<> {
        let parts = [self.rows.clone(), Bytes::from_static(padding(&self.rows)), self.trailer.clone()];
        parts.into_iter().filter(|part| !part.is_empty())
    }
}

fn padding(rows: &[u8]) -> &'static [u8] {
    &ZEROS[..rows.len().next_multiple_of(FRAME_BYTES) - rows.len()]
}

/// All shards of a stripe.
pub struct ShardSet {
    stripe: Stripe,
    pub(super) shards: Vec<Shard>,
}

impl ShardSet {
    /// Takes memory for the parity and the trailers. The chunk is not hashed again, so it must come from sealing or from
    /// [`SealedChunk::verify`]: bytes that have rotted would become shards with valid ids.
    pub fn split(chunk: &SealedChunk, code: ErasureCode) -> Result<Self, FormatError> {
        let sealed_length = chunk.bytes.len() as u64;
        let stripe = Stripe::new(chunk.id, plain_length(sealed_length)?, code)?;
        if chunk.groups.len() != group_count(sealed_length) as usize
            || root_of_groups(&chunk.groups) != Some(chunk.id)
        {
            return Err(FormatError::ChunkIdMismatch);
        }
        let k = code.data_shards();
        let data: Vec<Bytes> =
            (0..k).map(|index| chunk.bytes.slice(stripe.bytes_of_frames(&stripe.frames(index)))).collect();
        let mut parity: Vec<Vec<u8>> =
            (k..code.shards()).map(|index| vec![0; row_bytes(stripe.row_count(index))]).collect();
        let sources: Vec<_> = data.iter().map(|rows| &rows[..]).enumerate().collect();
        let mut targets: Vec<_> = (k..).zip(parity.iter_mut().map(Vec::as_mut_slice)).collect();
        reconstruct(code, &sources, &mut targets);

        let tail = &chunk.bytes[stripe.plain_length() as usize..];
        let rows = data.into_iter().chain(parity.into_iter().map(Bytes::from)).enumerate();
        let shards =
            rows.map(|(index, rows)| Shard::new(rows, trailer::encode(&stripe, index, &chunk.groups, tail)));
        Ok(Self { stripe, shards: shards.collect() })
    }

    pub fn stripe(&self) -> Stripe {
        self.stripe
    }

    /// In the order of their indices.
    pub fn shards(&self) -> &[Shard] {
        &self.shards
    }

    pub fn ids(&self) -> impl Iterator<Item = ChunkId> {
        self.shards.iter().map(Shard::id)
    }

    /// Decodes from each parity shard, for a witness who wants more than equal ids before replicas are deleted. It decodes
    /// the last data shard, which has as many rows as the parity, so every byte of parity counts.
    pub fn check_parity(&self) -> Result<(), FormatError> {
        let code = self.stripe.code();
        let last = code.data_shards() - 1;
        let expected = &self.shards[last].rows;
        let mut decoded = vec![0; row_bytes(self.stripe.row_count(last))];
        for parity in code.data_shards()..code.shards() {
            let sources: Vec<_> =
                (0..last).chain([parity]).map(|index| (index, &self.shards[index].rows[..])).collect();
            reconstruct(code, &sources, &mut [(last, &mut decoded[..])]);
            if decoded.split_at(expected.len()) != (&expected[..], padding(expected)) {
                return Err(FormatError::CodecFault);
            }
        }
        Ok(())
    }
}
