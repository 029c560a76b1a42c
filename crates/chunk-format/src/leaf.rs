//! Proofs for one 1 KiB leaf of a chunk's BLAKE3 tree, for verifiers that cannot afford to hash a group of 64 KiB.
//!
//! Nodes keep and prove only groups. The six levels inside a group follow from its bytes.

use std::ops::Range;

use blake3::Hasher;
use blake3::hazmat::{HasherExt, Mode, left_subtree_len, merge_subtrees_non_root};
use dfs_types::ChunkId;

use crate::error::FormatError;
use crate::tree::{self, GROUP_BYTES, GroupHash};

/// Bytes of one leaf, which BLAKE3 calls a chunk. The last one may be shorter.
pub const LEAF_BYTES: u64 = blake3::CHUNK_LEN as u64;

/// One leaf, and the path from it to the chunk id.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct LeafProof {
    pub leaf: Vec<u8>,
    /// Chaining values, from the leaf's sibling upwards.
    pub siblings: Vec<[u8; 32]>,
}

impl LeafProof {
    /// The proof for the leaf with the byte at `offset`, from a range proof, which is checked as by [`tree::verify`].
    pub fn from_groups(
        sealed_length: u64,
        sent: &[Range<u32>],
        bytes: &[u8],
        proof: &[GroupHash],
        id: &ChunkId,
        offset: u64,
    ) -> Result<Self, FormatError> {
        tree::verify(sealed_length, sent, bytes, proof, id)?;
        if offset >= sealed_length || !tree::touches(sent, &groups_of(&(offset..offset + 1))) {
            return Err(FormatError::RangeOutside);
        }
        let mut walk = LeafWalk { sent, bytes, proof: proof.iter(), offset, found: Self::default() };
        walk.value(0..sealed_length);
        Ok(walk.found)
    }

    /// The same from all bytes of the chunk.
    pub fn from_chunk(bytes: &[u8], id: &ChunkId, offset: u64) -> Result<Self, FormatError> {
        let length = bytes.len() as u64;
        Self::from_groups(length, &[groups_of(&(0..length))], bytes, &[], id, offset)
    }
}

/// One pass over the tree from left to right, which uses up a verified range proof.
struct LeafWalk<'a> {
    sent: &'a [Range<u32>],
    bytes: &'a [u8],
    proof: std::slice::Iter<'a, GroupHash>,
    offset: u64,
    found: LeafProof,
}

impl LeafWalk<'_> {
    /// The chaining value of the subtree over these bytes.
    fn value(&mut self, here: Range<u64>) -> [u8; 32] {
        if !tree::touches(self.sent, &groups_of(&here)) {
            return *self.proof.next().expect("the proof was verified");
        }
        let (length, on_path) = (here.end - here.start, here.contains(&self.offset));
        if length <= if on_path { LEAF_BYTES } else { GROUP_BYTES } {
            let (bytes, rest) = self.bytes.split_at(length as usize);
            self.bytes = rest;
            if on_path {
                self.found.leaf = bytes.to_vec();
            }
            return Hasher::new().set_input_offset(here.start).update(bytes).finalize_non_root();
        }
        let middle = here.start + left_subtree_len(length);
        let (left, right) = (self.value(here.start..middle), self.value(middle..here.end));
        if on_path {
            self.found.siblings.push(if self.offset < middle { right } else { left });
        }
        merge_subtrees_non_root(&left, &right, Mode::Hash)
    }
}

fn groups_of(bytes: &Range<u64>) -> Range<u32> {
    (bytes.start / GROUP_BYTES) as u32..tree::group_count(bytes.end)
}

/// The scenario `prove-evm` checks these proofs with an independent verifier.
#[cfg(test)]
mod tests {
    use super::*;
    use crate::range::sent_groups;
    use crate::seal::seal;
    use crate::vectors::{pattern, run};

    #[test]
    fn one_group_gives_the_same_proof_as_the_whole_chunk() {
        for plain in [1, 945, 65_456, 65_535, 65_537, 131_070, 400_000] {
            let chunk = seal(&run(0), &pattern(plain)).unwrap();
            let groups: Vec<_> = chunk.bytes.chunks(GROUP_BYTES as usize).collect();
            let length = chunk.bytes.len() as u64;
            for offset in (0..length).step_by(9_000).chain([length - 1]) {
                let sent = sent_groups(length, (offset / GROUP_BYTES) as u32, 1).unwrap();
                let parts =
                    sent.clone().map(|range| groups[range.start as usize..range.end as usize].concat());
                let (mut bytes, proof) = (parts.concat(), tree::proof(&chunk.groups, &sent));
                let prove =
                    |bytes: &[u8], at| LeafProof::from_groups(length, &sent, bytes, &proof, &chunk.id, at);
                let whole = LeafProof::from_chunk(&chunk.bytes, &chunk.id, offset).unwrap();
                assert_eq!(whole.leaf, chunk.bytes.chunks(1024).nth(offset as usize / 1024).unwrap());
                assert_eq!(prove(&bytes, offset), Ok(whole));
                assert_eq!(prove(&bytes, length), Err(FormatError::RangeOutside));
                assert_eq!(prove(&bytes, 0).is_ok(), sent[0].start == 0);
                bytes[0] ^= 1;
                assert_eq!(prove(&bytes, offset), Err(FormatError::ProofMismatch));
            }
        }
    }
}
