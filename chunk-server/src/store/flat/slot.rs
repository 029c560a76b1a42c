//! The bytes of a chunk file (docs/reference/formats.md). Pure.
//!
//! ```text
//! slot 4096 | slot 4096 | sealed bytes | group hashes 32 each
//! ```
//!
//! Each slot has a disk block of its own, so a torn write of one harms neither the other nor the sealed bytes.

use chunk_format::tree::{GROUP_BYTES, group_count};
use dfs_types::Position;
use dfs_types::limits::MAX_SEALED_BYTES;

use crate::store::{ChunkKey, ChunkMeta};

pub const BLOCK_BYTES: u64 = 4096;
/// The part of a slot's block that is not zeros.
pub const SLOT_BYTES: usize = 128;
pub const SEALED_OFFSET: u64 = 2 * BLOCK_BYTES;

const MAGIC: [u8; 8] = *b"DFSCHUNK";
const FORMAT: u8 = 1;
const CHECKSUM_AT: usize = 96;

/// One of the two copies of a chunk file's header.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Slot {
    /// Rises with each write of a slot of this file.
    pub sequence: u64,
    pub meta: ChunkMeta,
}

impl Slot {
    /// The whole block, because a write of less would have to read a block that may be bad.
    pub fn encode(&self, key: &ChunkKey) -> [u8; BLOCK_BYTES as usize] {
        let mut out = [0u8; BLOCK_BYTES as usize];
        out[..8].copy_from_slice(&MAGIC);
        out[8] = FORMAT;
        out[9] = u8::from(self.meta.quarantined);
        out[16..24].copy_from_slice(&self.sequence.to_be_bytes());
        out[24..32].copy_from_slice(&self.meta.sealed_length.to_be_bytes());
        out[32..40].copy_from_slice(&self.meta.epoch.0.to_be_bytes());
        out[48..64].copy_from_slice(key.realm.as_bytes());
        out[64..96].copy_from_slice(key.chunk.as_bytes());
        let checksum = blake3::hash(&out[..CHECKSUM_AT]);
        out[CHECKSUM_AT..SLOT_BYTES].copy_from_slice(checksum.as_bytes());
        out
    }

    /// None unless these are exactly the bytes of a slot of this chunk.
    pub fn decode(bytes: &[u8; SLOT_BYTES], key: &ChunkKey) -> Option<Self> {
        let (words, _) = bytes.as_chunks::<8>();
        let [sequence, sealed_length, epoch] = [2, 3, 4].map(|word| u64::from_be_bytes(words[word]));
        let meta = ChunkMeta { sealed_length, epoch: Position(epoch), quarantined: bytes[9] == 1 };
        let slot = Self { sequence, meta };
        let sound = (1..=MAX_SEALED_BYTES).contains(&sealed_length) && slot.encode(key).starts_with(bytes);
        sound.then_some(slot)
    }
}

pub fn file_length(sealed_length: u64) -> u64 {
    SEALED_OFFSET + sealed_length + 32 * u64::from(group_count(sealed_length))
}

/// The inverse of [`file_length`], for a file without a valid slot. Any length gives that of a possible chunk.
pub fn sealed_length(file_length: u64) -> u64 {
    let body = file_length.saturating_sub(SEALED_OFFSET);
    body.saturating_sub(32 * body.div_ceil(GROUP_BYTES + 32)).clamp(1, MAX_SEALED_BYTES)
}

#[cfg(test)]
mod tests {
    use dfs_types::ids::hex;
    use dfs_types::{ChunkId, RealmId};

    use super::*;

    const KEY: ChunkKey = ChunkKey { realm: RealmId([0x11; 16]), chunk: ChunkId([0x22; 32]) };
    const META: ChunkMeta =
        ChunkMeta { sealed_length: 65_616, epoch: Position(0x0102_0304_0506_0708), quarantined: true };
    const SLOT: Slot = Slot { sequence: 9, meta: META };

    fn bytes(slot: Slot) -> [u8; SLOT_BYTES] {
        *slot.encode(&KEY).first_chunk().unwrap()
    }

    /// Every later version must read these bytes.
    #[test]
    fn golden_format_1() {
        let golden = "4446534348554e4b010100000000000000000000000000090000000000010050\
                      0102030405060708000000000000000011111111111111111111111111111111\
                      2222222222222222222222222222222222222222222222222222222222222222\
                      609cbc5c70769b1742f6c5fa6b700cda1d8aa9bf935103c136e6384f680404e5";
        assert_eq!(hex(&bytes(SLOT)), golden);
        assert_eq!(Slot::decode(&bytes(SLOT), &KEY), Some(SLOT));
        assert_eq!(
            crate::store::flat::layout::path(&KEY),
            format!("{}/222/{}", "1".repeat(32), "2".repeat(64))
        );
    }

    #[test]
    fn flipped_bits_other_chunks_and_impossible_lengths_make_no_slot() {
        for bit in 0..8 * SLOT_BYTES {
            let mut flipped = bytes(SLOT);
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Slot::decode(&flipped, &KEY), None, "bit {bit}");
        }
        assert_eq!(Slot::decode(&bytes(SLOT), &ChunkKey { chunk: ChunkId([3; 32]), ..KEY }), None);
        for sealed_length in [0, MAX_SEALED_BYTES + 1] {
            let slot = Slot { meta: ChunkMeta { sealed_length, ..META }, ..SLOT };
            assert_eq!(Slot::decode(&bytes(slot), &KEY), None);
        }
    }

    #[test]
    fn the_length_of_a_chunk_follows_from_that_of_its_file() {
        for length in [1, 65_535, 65_536, 65_537, 131_072, 131_073, MAX_SEALED_BYTES] {
            assert_eq!(sealed_length(file_length(length)), length);
        }
        assert_eq!([0, u64::MAX].map(sealed_length), [1, MAX_SEALED_BYTES]);
    }
}
