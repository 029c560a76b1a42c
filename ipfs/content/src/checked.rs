//! Digests of a published file that were checked, and which leaves were compared with them.
//!
//! Somebody asks for a block by its digest, and that is all that is known to be right. The digests of the blocks below it
//! come from the metadata service. They are right if the block that they make has the digest that is known already. So each
//! inner block on the way to a leaf proves the digests of the next one, and the last one proves those of the leaves.
//!
//! A version never changes, so a leaf is compared once and not for each reader. That costs 32 bytes for each block of recently
//! read files.

use std::sync::atomic::{AtomicU64, Ordering};

use aws_lc_rs::digest::{Context, SHA256};
use ipfs_format::{Digest, Layout, Place};

use crate::{DfsError, ErrorCode, Result};

/// How many bytes of the data of a publication a digest takes.
pub(crate) const DIGEST_BYTES: u64 = size_of::<Digest>() as u64;

/// The digests of the blocks below an inner block. They are right.
pub(crate) struct Node {
    /// The place of the first of them in its level.
    first: u64,
    digests: Vec<Digest>,
    /// One bit for each. It is set when the content of the leaf had this digest.
    ///
    /// The content of a version never changes, and the SDK checks what it reads against the committed manifest. So a leaf
    /// need not be hashed again each time it is read.
    leaves: Vec<AtomicU64>,
}

impl Node {
    /// `data` is what the metadata service says of the blocks below the inner block at `place`, whose digest is known.
    ///
    /// # Errors
    /// `integrity` if they do not make this block.
    pub fn new(layout: &Layout, place: Place, digest: &Digest, data: &[u8]) -> Result<Self> {
        let below = layout.children(place);
        let (digests, rest) = data.as_chunks::<32>();
        let is_whole = digests.len() as u64 == below.end - below.start && rest.is_empty();
        let first = layout.place(below.start).filter(|_| is_whole).ok_or_else(damaged)?;
        if sha256(&[&layout.node(place, digests)]) != *digest {
            return Err(damaged());
        }
        Ok(Self::of(first.number, digests.to_vec()))
    }

    /// For a leaf that somebody has asked for by its own digest. Then no block above it is needed.
    pub fn above(leaf: u64, digest: Digest) -> Self {
        Self::of(leaf, vec![digest])
    }

    fn of(first: u64, digests: Vec<Digest>) -> Self {
        let leaves = (0..digests.len().div_ceil(64)).map(|_| AtomicU64::new(0)).collect();
        Self { first, digests, leaves }
    }

    pub fn digests(&self) -> &[Digest] {
        &self.digests
    }

    /// The digest of a block, by its number in its level. None if the block is not below this one.
    pub fn digest(&self, number: u64) -> Option<&Digest> {
        self.digests.get(usize::try_from(number.checked_sub(self.first)?).ok()?)
    }

    /// Whether the content of the leaf is known to have its digest.
    pub fn is_known(&self, leaf: u64) -> bool {
        let (word, bit) = self.bit(leaf);
        word.is_some_and(|word| word.load(Ordering::Relaxed) & bit != 0)
    }

    /// The content of the leaf has its digest.
    pub fn know(&self, leaf: u64) {
        let (word, bit) = self.bit(leaf);
        if let Some(word) = word {
            word.fetch_or(bit, Ordering::Relaxed);
        }
    }

    fn bit(&self, leaf: u64) -> (Option<&AtomicU64>, u64) {
        let index = leaf.wrapping_sub(self.first);
        (usize::try_from(index / 64).ok().and_then(|word| self.leaves.get(word)), 1 << (index % 64))
    }

    /// The memory that it takes, about.
    pub fn bytes(&self) -> usize {
        self.digests.len() * size_of::<Digest>() + self.leaves.len() * size_of::<AtomicU64>()
    }
}

/// The hash of a leaf while its content goes by.
pub(crate) struct LeafHash {
    context: Context,
    /// What stands in the block behind the content.
    after: Vec<u8>,
}

impl LeafHash {
    pub fn new(layout: &Layout, leaf: u64) -> Self {
        let (before, after) = layout.leaf_frame(leaf);
        let mut context = Context::new(&SHA256);
        context.update(&before);
        Self { context, after }
    }

    pub fn update(&mut self, content: &[u8]) {
        self.context.update(content);
    }

    /// # Errors
    /// `integrity` if the leaf has another digest.
    pub fn must_be(mut self, digest: &Digest) -> Result<()> {
        self.context.update(&self.after);
        if finish(self.context) == *digest { Ok(()) } else { Err(other_content()) }
    }
}

pub(crate) fn sha256(parts: &[&[u8]]) -> Digest {
    let mut context = Context::new(&SHA256);
    parts.iter().for_each(|part| context.update(part));
    finish(context)
}

fn finish(context: Context) -> Digest {
    let mut digest = Digest::default();
    digest.copy_from_slice(context.finish().as_ref());
    digest
}

fn damaged() -> DfsError {
    DfsError::new(ErrorCode::Integrity, "the digests of a published file do not lead to the block asked for")
}

/// The publisher has sent digests of something else.
pub(crate) fn other_content() -> DfsError {
    DfsError::new(ErrorCode::Integrity, "a published file does not have the content that its CID stands for")
}

/// Whether an error proves that a publisher has sent digests of something else. Damaged content has the same code.
pub(crate) fn is_lie(error: &DfsError) -> bool {
    *error == damaged() || *error == other_content()
}

#[cfg(test)]
mod tests {
    use ipfs_format::{FileDigester, FileDigests, Profile};

    use super::*;

    fn digests(profile: Profile, leaves: u64) -> FileDigests {
        let mut digester = FileDigester::new(profile);
        for leaf in 0..leaves {
            digester.push(&vec![leaf as u8; profile.leaf_bytes() as usize - usize::from(leaf + 1 == leaves)]);
        }
        digester.finish()
    }

    /// The digests that stand for the blocks below a place.
    fn below(file: &FileDigests, place: Place) -> &[u8] {
        let range = file.layout.children(place);
        &file.data[(range.start * DIGEST_BYTES) as usize..(range.end * DIGEST_BYTES) as usize]
    }

    #[test]
    fn each_block_proves_the_digests_below_it() {
        for (profile, leaves) in [(Profile::UnixfsV0_2015, 176), (Profile::V1Raw256K174, 175)] {
            let file = digests(profile, leaves);
            let root =
                Node::new(&file.layout, file.layout.root(), &file.root(), below(&file, file.layout.root()));
            let root = root.unwrap_or_else(|error| panic!("{profile:?}: {error}"));
            assert_eq!(root.digests().len(), 2);
            let last = Place { level: 1, number: 1 };
            let digest = root.digest(1).unwrap();
            let node = Node::new(&file.layout, last, digest, below(&file, last)).unwrap();
            assert!(
                node.digest(173).is_none() && node.digest(174).is_some() && node.digest(leaves).is_none()
            );
            // Those of another block, too few of them, and changed ones.
            let first = Place { level: 1, number: 0 };
            let mut changed = below(&file, last).to_vec();
            changed[5] ^= 1;
            for data in [below(&file, first), &below(&file, last)[1..], &changed] {
                assert_eq!(Node::new(&file.layout, last, digest, data).err(), Some(damaged()), "{profile:?}");
            }
        }
    }

    #[test]
    fn a_leaf_is_compared_with_its_digest() {
        for profile in Profile::ALL {
            let file = digests(profile, 2);
            let root = file.layout.root();
            let node = Node::new(&file.layout, root, &file.root(), below(&file, root)).unwrap();
            for (leaf, byte, is_good) in [(1, 1, true), (1, 2, false), (0, 1, false), (0, 0, true)] {
                let content = file.layout.content(Place { level: 0, number: leaf });
                let mut hash = LeafHash::new(&file.layout, leaf);
                hash.update(&vec![byte; (content.end - content.start) as usize]);
                assert_eq!(hash.must_be(node.digest(leaf).unwrap()).is_ok(), is_good, "{profile:?} {leaf}");
            }
        }
    }

    #[test]
    fn what_was_compared_is_known() {
        let node = Node::of(1000, vec![Digest::default(); 174]);
        for leaf in [1000, 1063, 1064, 1173] {
            assert!(!node.is_known(leaf));
            node.know(leaf);
            assert!(node.is_known(leaf) && !node.is_known(leaf + 1));
        }
        // Those of other blocks are never known.
        node.know(999);
        node.know(5000);
        assert!(!node.is_known(999) && !node.is_known(5000) && !node.is_known(0));
    }
}
