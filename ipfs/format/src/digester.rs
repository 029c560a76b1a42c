//! Computes the digests of all blocks of a file while its content goes by.

use cid::Cid;

use crate::hash::{sha256, sha256_framed};
use crate::layout::leaf_frame;
use crate::{Digest, Layout, Profile};

/// Takes the content of a file in pieces of any size, and keeps at most one leaf of it.
pub struct FileDigester {
    profile: Profile,
    size: u64,
    /// The digests of the leaves that are complete.
    data: Vec<u8>,
    /// The beginning of the next leaf. What stands before it in its block depends on how long it gets.
    next_leaf: Vec<u8>,
}

/// The digests of a file's blocks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FileDigests {
    pub layout: Layout,
    /// 32 bytes for each block, in the order of `Layout::place`: leaves first, and the root last.
    pub data: Vec<u8>,
}

impl FileDigester {
    pub fn new(profile: Profile) -> Self {
        Self { profile, size: 0, data: Vec::new(), next_leaf: Vec::new() }
    }

    /// How much content has come.
    pub fn size(&self) -> u64 {
        self.size
    }

    pub fn push(&mut self, mut bytes: &[u8]) {
        let leaf_bytes = self.profile.leaf_bytes() as usize;
        self.size += bytes.len() as u64;
        if !self.next_leaf.is_empty() {
            let missing = leaf_bytes - self.next_leaf.len();
            let (first, rest) = bytes.split_at(missing.min(bytes.len()));
            self.next_leaf.extend_from_slice(first);
            if first.len() < missing {
                return;
            }
            self.data.extend(leaf_digest(self.profile, &self.next_leaf));
            self.next_leaf.clear();
            bytes = rest;
        }
        let leaves = bytes.chunks_exact(leaf_bytes);
        self.next_leaf.extend_from_slice(leaves.remainder());
        for leaf in leaves {
            self.data.extend(leaf_digest(self.profile, leaf));
        }
    }

    /// Computes the blocks above the leaves. For a terabyte of content that takes a second.
    pub fn finish(mut self) -> FileDigests {
        if !self.next_leaf.is_empty() || self.size == 0 {
            self.data.extend(leaf_digest(self.profile, &self.next_leaf));
        }
        let layout = Layout::new(self.profile, self.size);
        for index in layout.leaves()..layout.blocks() {
            let place = layout.place(index).expect("it is one of its blocks");
            let children = layout.children(place);
            let (digests, _) = self.data.as_chunks::<32>();
            let block = layout.node(place, &digests[children.start as usize..children.end as usize]);
            self.data.extend(sha256(&block));
        }
        FileDigests { layout, data: self.data }
    }
}

fn leaf_digest(profile: Profile, content: &[u8]) -> Digest {
    let (before, after) = leaf_frame(profile, content.len() as u64);
    sha256_framed(&before, [content], &after)
}

impl FileDigests {
    pub fn root(&self) -> Digest {
        *self.data.last_chunk().expect("a file has at least one block")
    }

    pub fn cid(&self) -> Cid {
        self.layout.profile().file_cid(&self.root(), self.layout.size())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn digests(profile: Profile, pieces: &[&[u8]]) -> FileDigests {
        let mut digester = FileDigester::new(profile);
        for piece in pieces {
            digester.push(piece);
        }
        digester.finish()
    }

    #[test]
    fn an_empty_file_has_the_cid_that_everybody_knows() {
        let cids = Profile::ALL.map(|profile| digests(profile, &[]).cid().to_string());
        assert_eq!(cids[0], "QmbFMke1KXqnYyBBWxB74N4c5SBnJMVAiMNRcGu6x1AwQH");
        assert_eq!(cids[1], "bafkreihdwdcefgh4dqkjv67uzcmw7ojee6xedzdetojuzjevtenxquvyku");
        assert_eq!(cids[1], cids[2]);
    }

    #[test]
    fn the_data_of_a_file_is_as_the_formats_say() {
        let content: Vec<u8> = (0..262_145).map(|at| (at % 251) as u8).collect();
        let data = digests(Profile::UnixfsV0_2015, &[&content]).data;
        let data: String = data.iter().map(|byte| format!("{byte:02x}")).collect();
        let expected = [
            "f529a685dcff99c05fbbb96250894863e4ac303b702ae783b3dabeabba070092",
            "394f163d9609823047884bdb19fd3f4f15b717da241aa92391b21261c3515f04",
            "5ab4c32d3729bfd010902ac2e8aa93145ef57d49aa19ad5f1fee56af505cd978",
        ];
        assert_eq!(data, expected.concat());
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn pieces_of_any_size_give_the_same(
            leaves in 0usize..4,
            beside in -2isize..3,
            cuts in prop::collection::vec(any::<prop::sample::Index>(), 0..6),
        ) {
            for profile in Profile::ALL {
                let size = (leaves * profile.leaf_bytes() as usize).saturating_add_signed(beside);
                let content: Vec<u8> = (0..size).map(|at| (at / 251 + at) as u8).collect();
                let mut cuts: Vec<_> = cuts.iter().map(|cut| cut.index(size + 1)).collect();
                cuts.extend([0, size]);
                cuts.sort_unstable();
                let pieces: Vec<_> = cuts.windows(2).map(|pair| &content[pair[0]..pair[1]]).collect();
                let whole = digests(profile, &[&content]);
                prop_assert_eq!(&digests(profile, &pieces), &whole);
                prop_assert_eq!(whole.layout.size(), size as u64);
                prop_assert_eq!(whole.data.len() as u64, whole.layout.data_bytes());
                for (number, digest) in whole.data.as_chunks::<32>().0.iter().enumerate() {
                    let place = whole.layout.place(number as u64).unwrap();
                    if place.level == 0 {
                        let leaf = whole.layout.content(place);
                        let leaf = &content[leaf.start as usize..leaf.end as usize];
                        let (first, rest) = leaf.split_at(leaf.len() / 3);
                        prop_assert_eq!(whole.layout.leaf_digest(place.number, [first, rest]), *digest);
                    }
                }
            }
        }
    }
}
