//! Splits a sealed chunk into shards. This needs no key, and gives the same bytes and ids wherever it runs.

use bytes::{Bytes, BytesMut};
use dfs_types::ChunkId;
use dfs_types::limits::FRAME_BYTES;

use super::codec::{ZEROS, prepare, reconstruct};
use super::stripe::row_bytes;
use super::{ErasureCode, Stripe, trailer};
use crate::buffers;
use crate::error::FormatError;
use crate::seal::{SealedChunk, plain_length};
use crate::tree::{GroupHash, GroupHasher, group_count, root_of_groups};

/// A shard to send or store. A data shard shares the memory of its chunk.
#[derive(Clone)]
pub struct Shard {
    id: ChunkId,
    groups: Vec<GroupHash>,
    /// Without the zeros behind a short last frame.
    rows: Bytes,
    trailer: Bytes,
}

impl Shard {
    pub(super) fn new(rows: Bytes, trailer: Bytes) -> Self {
        let mut hasher = GroupHasher::new();
        hasher.update(&rows);
        hasher.update(padding(&rows));
        Self::of_hashed_rows(hasher, rows, trailer)
    }

    fn of_hashed_rows(mut hasher: GroupHasher, rows: Bytes, trailer: Bytes) -> Self {
        hasher.update(&trailer);
        let (id, groups) = hasher.finish();
        Self { id, groups, rows, trailer }
    }

    /// BLAKE3 of all its bytes: its chunk id, for a chunk server.
    pub fn id(&self) -> ChunkId {
        self.id
    }

    /// The values of its groups, with which a node stores it without hashing it again.
    pub fn groups(&self) -> &[GroupHash] {
        &self.groups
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

/// Encodes and hashes row by row, so that each row comes from memory once. Without `keep_parity`, only the ids of the parity
/// shards are right.
///
/// The whole frames of shard 0 are not hashed: they have the same offsets as in the chunk, and so the same group values. BLAKE3
/// mixes the offset into each block, so other shards share nothing with the chunk.
fn encode(
    chunk: &SealedChunk,
    code: ErasureCode,
    keep_parity: bool,
) -> Result<(Stripe, Vec<Shard>), FormatError> {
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
    let rows = stripe.row_count(k);
    let capacity = row_bytes(if keep_parity { rows } else { 1 });
    let mut parity: Vec<BytesMut> = (k..code.shards()).map(|_| buffers::take(capacity)).collect();
    let shared_rows = data[0].len() / FRAME_BYTES;
    let longest = stripe.shard_length(k)?;
    let mut hashers = Vec::with_capacity(code.shards());
    hashers.push(GroupHasher::behind(&chunk.groups[..shared_rows], longest));
    hashers.resize_with(code.shards(), || GroupHasher::with_length(longest));
    let indices: Vec<usize> = (0..code.shards()).collect();
    let compute = prepare(code, &indices[..k], &indices[k..]);
    for row in 0..rows {
        let within = |shard: &Bytes| row_bytes(row).min(shard.len())..row_bytes(row + 1).min(shard.len());
        let sources: Vec<(usize, &[u8])> =
            data.iter().map(|shard| &shard[within(shard)]).enumerate().collect();
        for (index, frame) in sources.iter().skip(usize::from((row as usize) < shared_rows)) {
            hashers[*index].update(frame);
            hashers[*index].update(padding(frame));
        }
        let start = if keep_parity { row_bytes(row) } else { 0 };
        let mut targets = Vec::with_capacity(parity.len());
        for (index, shard) in (k..).zip(&mut parity) {
            shard.resize(start + FRAME_BYTES, 0);
            targets.push((index, &mut shard[start..]));
        }
        compute(&sources, &mut targets);
        for (index, computed) in &targets {
            hashers[*index].update(computed);
        }
    }
    let tail = &chunk.bytes[stripe.plain_length() as usize..];
    let all = data.into_iter().chain(parity.into_iter().map(BytesMut::freeze));
    let shards = all.zip(hashers).enumerate().map(|(index, (rows, hasher))| {
        Shard::of_hashed_rows(hasher, rows, trailer::encode(&stripe, index, &chunk.groups, tail))
    });
    Ok((stripe, shards.collect()))
}

/// All shards of a stripe.
pub struct ShardSet {
    stripe: Stripe,
    pub(super) shards: Vec<Shard>,
}

impl ShardSet {
    /// Takes memory for the parity and the trailers. The chunk is not hashed again, so it must come from sealing or from
    /// [`SealedChunk::verify`]: bytes that have rotted could become shards with valid ids.
    pub fn split(chunk: &SealedChunk, code: ErasureCode) -> Result<Self, FormatError> {
        let (stripe, shards) = encode(chunk, code, true)?;
        Ok(Self { stripe, shards })
    }

    /// The ids that [`Self::split`] gives. Takes memory for one row of parity.
    pub fn ids_of(chunk: &SealedChunk, code: ErasureCode) -> Result<(Stripe, Vec<ChunkId>), FormatError> {
        let (stripe, shards) = encode(chunk, code, false)?;
        Ok((stripe, shards.iter().map(Shard::id).collect()))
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
