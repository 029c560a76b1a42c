//! The shape of a file's DAG. The file is cut into leaves of one size. Blocks of the next level link to as many of them as
//! the profile allows, and so on up to one root. All of that follows from the profile and the size of the file.
//!
//! In every level all blocks except for the last are full, so each level needs only two sets of numbers.

use std::ops::Range;

use crate::dag_pb::{link_bytes, put_data, put_link};
use crate::hash::sha256_framed;
use crate::{DAG_PB, Digest, Profile, RAW, unixfs};

/// One block of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Place {
    /// 0 for leaves.
    pub level: u32,
    /// Its number in the level, from 0.
    pub number: u64,
}

/// Where each block of a file is, and how large it is. It has no blocks itself. Functions that take a `Place` panic if it
/// was not one of this layout: take it from `place`, `root` or `children`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Layout {
    profile: Profile,
    size: u64,
    levels: Vec<Level>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Level {
    blocks: u64,
    /// The index of its first digest.
    first: u64,
    /// Sizes of each block except for the last.
    full: Sizes,
    last: Sizes,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Sizes {
    /// Bytes of the file below the block.
    content: u64,
    block: u64,
    /// The block and all below it.
    dag: u64,
}

impl Layout {
    pub fn new(profile: Profile, size: u64) -> Self {
        let blocks = size.div_ceil(profile.leaf_bytes()).max(1);
        let in_last = size - (blocks - 1) * profile.leaf_bytes();
        let leaves = Level {
            blocks,
            first: 0,
            full: leaf_sizes(profile, profile.leaf_bytes()),
            last: leaf_sizes(profile, in_last),
        };
        let mut levels = vec![leaves];
        while let Some(&below) = levels.last()
            && below.blocks > 1
        {
            let blocks = below.blocks.div_ceil(profile.width());
            let in_last = below.blocks - (blocks - 1) * profile.width();
            levels.push(Level {
                blocks,
                first: below.first + below.blocks,
                full: node_sizes(profile, profile.width() - 1, below.full, below.full),
                last: node_sizes(profile, in_last - 1, below.full, below.last),
            });
        }
        Self { profile, size, levels }
    }

    pub fn size(&self) -> u64 {
        self.size
    }

    pub fn profile(&self) -> Profile {
        self.profile
    }

    /// An empty file has one leaf too.
    pub fn leaves(&self) -> u64 {
        self.levels[0].blocks
    }

    pub fn blocks(&self) -> u64 {
        self.levels.iter().map(|level| level.blocks).sum()
    }

    /// The length of the digests of all blocks.
    pub fn data_bytes(&self) -> u64 {
        self.blocks() * size_of::<Digest>() as u64
    }

    /// The bytes of all blocks, as a link to the file says.
    pub fn dag_size(&self) -> u64 {
        self.sizes(self.root()).dag
    }

    /// The block whose digest has this index in the data.
    pub fn place(&self, index: u64) -> Option<Place> {
        let level = self.levels.iter().rposition(|level| level.first <= index)?;
        let number = index - self.levels[level].first;
        (number < self.levels[level].blocks).then_some(Place { level: level as u32, number })
    }

    pub fn index(&self, place: Place) -> u64 {
        self.level(place).first + place.number
    }

    pub fn root(&self) -> Place {
        Place { level: self.levels.len() as u32 - 1, number: 0 }
    }

    /// The blocks to which this one links, as indexes of their digests. None for a leaf.
    pub fn children(&self, place: Place) -> Range<u64> {
        let Some(below) = place.level.checked_sub(1) else {
            return 0..0;
        };
        let below = &self.levels[below as usize];
        let first = place.number * self.profile.width();
        let end = below.blocks.min(first + self.profile.width());
        below.first + first..below.first + end
    }

    /// The bytes of the file below this block.
    pub fn content(&self, place: Place) -> Range<u64> {
        let start = place.number.saturating_mul(self.level(place).full.content);
        start..start.saturating_add(self.sizes(place).content)
    }

    pub fn codec(&self, place: Place) -> u64 {
        if place.level == 0 && self.profile.raw_leaves() { RAW } else { DAG_PB }
    }

    pub fn block_bytes(&self, place: Place) -> u64 {
        self.sizes(place).block
    }

    /// What stands before and after the content in a leaf. Both are empty for raw ones.
    pub fn leaf_frame(&self, number: u64) -> (Vec<u8>, Vec<u8>) {
        leaf_frame(self.profile, self.sizes(Place { level: 0, number }).content)
    }

    /// The digest that a leaf has with this content, which may lie in several pieces.
    pub fn leaf_digest(&self, number: u64, content: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Digest {
        let (before, after) = self.leaf_frame(number);
        sha256_framed(&before, content, &after)
    }

    /// The block at an inner place, made from the digests to which it links. With other digests it is another block, which
    /// its own digest shows.
    pub fn node(&self, place: Place, children: &[Digest]) -> Vec<u8> {
        let places = self.children(place).filter_map(|index| self.place(index));
        let mut block = Vec::with_capacity(self.block_bytes(place) as usize);
        for (child, digest) in places.clone().zip(children) {
            let cid = self.profile.cid(self.codec(child), digest);
            put_link(&mut block, &cid, "", self.sizes(child).dag);
        }
        put_data(&mut block, &unixfs::parts(places.map(|child| self.sizes(child).content)));
        block
    }

    fn level(&self, place: Place) -> &Level {
        &self.levels[place.level as usize]
    }

    fn sizes(&self, place: Place) -> Sizes {
        let level = self.level(place);
        if place.number + 1 < level.blocks { level.full } else { level.last }
    }
}

pub(crate) fn leaf_frame(profile: Profile, length: u64) -> (Vec<u8>, Vec<u8>) {
    if profile.raw_leaves() { (Vec::new(), Vec::new()) } else { unixfs::leaf_frame(length) }
}

fn leaf_sizes(profile: Profile, content: u64) -> Sizes {
    let (before, after) = leaf_frame(profile, content);
    let block = content + (before.len() + after.len()) as u64;
    Sizes { content, block, dag: block }
}

/// The sizes of a block that links to `others` blocks of one size, and then to a last one. If a file is too large to exist,
/// the sums stay at the largest number.
fn node_sizes(profile: Profile, others: u64, other: Sizes, last: Sizes) -> Sizes {
    let sum = |other: u64, last: u64| others.saturating_mul(other).saturating_add(last);
    let cid_bytes = profile.folder_cid(&[0; 32]).encoded_len() as u64;
    let content = sum(other.content, last.content);
    let links = sum(link_bytes(cid_bytes, 0, other.dag), link_bytes(cid_bytes, 0, last.dag));
    let block = links + unixfs::parts_bytes(others, other.content, last.content, content);
    Sizes { content, block, dag: sum(other.dag, last.dag).saturating_add(block) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn profiles() -> impl Strategy<Value = Profile> {
        prop::sample::select(Profile::ALL.to_vec())
    }

    /// Sizes at and beside each border where a file gets another leaf or another level, and any others.
    fn sizes() -> impl Strategy<Value = (Profile, u64)> {
        let near = (profiles(), 0u32..3, 0u64..4, -1i64..=1).prop_map(|(profile, level, times, beside)| {
            let border = times * profile.leaf_bytes() * profile.width().pow(level);
            (profile, border.saturating_add_signed(beside))
        });
        prop_oneof![near, (profiles(), 0..1u64 << 45)]
    }

    fn all_places(layout: &Layout) -> impl Iterator<Item = Place> + '_ {
        // Of large files only the ends of the levels, where they are irregular.
        (0..layout.levels.len() as u32).flat_map(move |level| {
            let blocks = layout.levels[level as usize].blocks;
            let numbers = (0..blocks.min(2)).chain(blocks.saturating_sub(2).max(2)..blocks);
            numbers.map(move |number| Place { level, number })
        })
    }

    proptest! {
        #[test]
        fn a_block_has_the_content_of_those_below_it((profile, size) in sizes()) {
            let layout = Layout::new(profile, size);
            prop_assert_eq!(layout.content(layout.root()), 0..size);
            prop_assert_eq!(layout.place(layout.blocks()), None);
            prop_assert_eq!(layout.index(layout.root()), layout.blocks() - 1);
            for place in all_places(&layout) {
                prop_assert_eq!(layout.place(layout.index(place)), Some(place));
                let content = layout.content(place);
                prop_assert!(content.end <= size);
                if place.level == 0 {
                    prop_assert!(layout.children(place).is_empty());
                    prop_assert_eq!(content.start, place.number * profile.leaf_bytes());
                    let (before, after) = layout.leaf_frame(place.number);
                    let block = (before.len() + after.len()) as u64 + content.end - content.start;
                    prop_assert_eq!(layout.block_bytes(place), block);
                    continue;
                }
                let children = layout.children(place);
                let count = children.end - children.start;
                prop_assert!((1..=profile.width()).contains(&count));
                let mut at = content.start;
                for child in children {
                    let below = layout.content(layout.place(child).unwrap());
                    prop_assert_eq!(below.start, at);
                    at = below.end;
                }
                prop_assert_eq!(at, content.end);
                let block = layout.node(place, &vec![[7; 32]; count as usize]);
                prop_assert_eq!(block.len() as u64, layout.block_bytes(place));
            }
        }
    }

    #[test]
    fn a_level_comes_only_when_the_one_below_is_full() {
        for profile in Profile::ALL {
            let (leaf, width) = (profile.leaf_bytes(), profile.width());
            let levels = |size| Layout::new(profile, size).levels.len();
            assert_eq!([0, 1, leaf - 1, leaf].map(levels), [1; 4]);
            assert_eq!([leaf + 1, leaf * width].map(levels), [2; 2]);
            assert_eq!([leaf * width + 1, leaf * width * width].map(levels), [3; 2]);
            assert_eq!(levels(leaf * width * width + 1), 4);
        }
    }

    #[test]
    fn sizes_that_no_file_has_do_no_harm() {
        for profile in Profile::ALL {
            for size in [u64::MAX, u64::MAX - 1, 1 << 63] {
                let layout = Layout::new(profile, size);
                assert_eq!(layout.content(layout.root()), 0..size);
                assert!(layout.dag_size() >= size && layout.place(u64::MAX).is_none());
                layout.node(layout.root(), &[]);
            }
        }
    }
}
