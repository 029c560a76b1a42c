//! The trailer of a shard: the chunk's group values, the chunk's tail (tags, header and commitment), and a descriptor.
//!
//! With it, one shard is enough to check its frames against the chunk id and to open them. The tail is opaque here: chunk
//! servers store any bytes of a valid length, and must be able to code all that they store.

use blake3::hazmat::HasherExt;
use bytes::Bytes;
use dfs_types::ChunkId;
use dfs_types::limits::{CHUNK_TRAILER_BYTES, FRAME_BYTES, MAX_CHUNK_BYTES};

use super::stripe::row_bytes;
use super::{ErasureCode, Stripe};
use crate::error::FormatError;
use crate::seal::{frame_count, sealed_length};
use crate::tree::{GROUP_BYTES, GroupHash, group_count, root_of_groups};
use crate::wire::Reader;

const MAGIC: [u8; 8] = *b"DFSSHARD";
const FORMAT: u8 = 1;
/// The magic stands where a chunk has its own, so the last bytes tell a shard from a chunk.
const DESCRIPTOR_BYTES: usize = CHUNK_TRAILER_BYTES;

// A trailer is one group, which a chunk server sends with every range.
const _: () = assert!(trailer_length(MAX_CHUNK_BYTES) < FRAME_BYTES);

pub(super) const fn trailer_length(plain_length: u64) -> usize {
    let sealed = sealed_length(plain_length);
    sealed.div_ceil(GROUP_BYTES) as usize * size_of::<GroupHash>()
        + (sealed - plain_length) as usize
        + DESCRIPTOR_BYTES
}

/// The trailer of shard `index`.
pub(super) fn encode(stripe: &Stripe, index: usize, groups: &[GroupHash], tail: &[u8]) -> Bytes {
    [groups.as_flattened(), tail, &descriptor(stripe, index)].concat().into()
}

fn descriptor(stripe: &Stripe, index: usize) -> [u8; DESCRIPTOR_BYTES] {
    let code = stripe.code();
    let mut bytes = [0; DESCRIPTOR_BYTES];
    bytes[..8].copy_from_slice(&MAGIC);
    bytes[8..12].copy_from_slice(&[
        FORMAT,
        code.data_shards() as u8,
        code.parity_shards() as u8,
        index as u8,
    ]);
    bytes[16..24].copy_from_slice(&stripe.plain_length().to_be_bytes());
    bytes[32..].copy_from_slice(&stripe.chunk().0);
    bytes
}

/// Reads what follows the format byte.
fn read_descriptor(mut reader: Reader<'_>) -> Option<(Stripe, usize)> {
    let [data, parity, index] = reader.array()?;
    reader.bytes(4)?;
    let plain_length = reader.u64()?;
    reader.bytes(8)?;
    let code = ErasureCode::new(data.into(), parity.into()).ok()?;
    let stripe = Stripe::new(ChunkId(reader.array()?), plain_length, code).ok()?;
    stripe.check_index(index.into()).ok()?;
    Some((stripe, index.into()))
}

/// A trailer whose group values lead to the chunk id that it names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardTrailer {
    stripe: Stripe,
    index: usize,
    pub(super) groups: Vec<GroupHash>,
    /// Bytes of it that share a group with a short last frame are checked against the chunk id only with that frame.
    pub(super) tail: Vec<u8>,
}

impl ShardTrailer {
    /// Reads the last group of a shard. Code and index are what the trailer claims: only the shard id covers them.
    pub fn parse(bytes: &[u8]) -> Result<Self, FormatError> {
        const MALFORMED: FormatError = FormatError::TrailerMalformed;
        let (rest, found) = bytes.split_last_chunk::<DESCRIPTOR_BYTES>().ok_or(MALFORMED)?;
        let mut reader = Reader(found);
        if reader.array() != Some(MAGIC) {
            return Err(MALFORMED);
        }
        let version = reader.u8().ok_or(MALFORMED)?;
        if version != FORMAT {
            return Err(FormatError::TrailerVersion { version });
        }
        let (stripe, index) = read_descriptor(reader).ok_or(MALFORMED)?;
        let length = stripe.plain_length();
        if *found != descriptor(&stripe, index) || bytes.len() != trailer_length(length) {
            return Err(MALFORMED);
        }
        let count = group_count(sealed_length(length));
        let (groups, tail) = rest.split_at(count as usize * size_of::<GroupHash>());
        let trailer = Self { stripe, index, groups: groups.as_chunks().0.to_vec(), tail: tail.to_vec() };
        let leads_to_id = root_of_groups(&trailer.groups) == Some(stripe.chunk())
            && (frame_count(length)..count).all(|group| trailer.is_group(group, &[]));
        if leads_to_id { Ok(trailer) } else { Err(FormatError::TrailerMismatch) }
    }

    pub fn stripe(&self) -> Stripe {
        self.stripe
    }

    pub fn index(&self) -> usize {
        self.index
    }

    /// Whether `frame` and the part of the tail that follows it in group `group` are that group of the chunk.
    pub(super) fn is_group(&self, group: u32, frame: &[u8]) -> bool {
        let frame_bytes = self.stripe.plain_length() as usize;
        let in_tail = |group: u32| row_bytes(group).saturating_sub(frame_bytes).min(self.tail.len());
        let mut hasher = blake3::Hasher::new();
        hasher.set_input_offset(u64::from(group) * GROUP_BYTES);
        hasher.update(frame).update(&self.tail[in_tail(group)..in_tail(group + 1)]);
        let value = match self.groups.len() {
            1 => *hasher.finalize().as_bytes(),
            _ => hasher.finalize_non_root(),
        };
        value == self.groups[group as usize]
    }
}
