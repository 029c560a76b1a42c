//! The Keccak Merkle tree over a file's chunks, whose root the contract keeps.
//!
//! An entry hashes three words and an inner node two, so neither can pass for the other. Pairs are sorted: an entry has its
//! own offset, so a path needs no directions.

use dfs_client::SealedExtent;

use super::abi::{Word, keccak, word};

pub(super) struct Commitment {
    pub root: Word,
    /// From the entries upwards, without the root.
    levels: Vec<Vec<Word>>,
}

impl Commitment {
    pub fn of(chunks: &[SealedExtent]) -> Self {
        let entry = |chunk: &SealedExtent| keccak(&[chunk.id.0, word(chunk.length), word(chunk.offset)]);
        let mut level: Vec<Word> = chunks.iter().map(entry).collect();
        let mut levels = Vec::new();
        while level.len() > 1 {
            let (pairs, odd) = level.as_chunks::<2>();
            let parents = pairs.iter().map(|&[a, b]| keccak(&[a.min(b), a.max(b)]));
            let above = parents.chain(odd.iter().copied()).collect();
            levels.push(std::mem::replace(&mut level, above));
        }
        Self { root: level.pop().unwrap_or_default(), levels }
    }

    /// The siblings from the entry of a chunk upwards.
    pub fn path(&self, index: usize) -> impl Iterator<Item = Word> {
        self.levels
            .iter()
            .enumerate()
            .filter_map(move |(height, level)| level.get((index >> height) ^ 1).copied())
    }
}
