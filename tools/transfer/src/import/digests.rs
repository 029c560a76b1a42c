//! Recomputes the ETag of content as it passes, by the source's parts, and its BLAKE3 hash.
//!
//! `--opaque-etags` treats all objects like those encrypted with KMS, so that a server with other ETags can be left too.

use dfs_client::v1::EntityTag;
use md5::{Digest as _, Md5};

pub(super) struct ContentDigests {
    content: blake3::Hasher,
    layouts: Vec<EtagDigest>,
}

impl ContentDigests {
    /// `layouts`: the part sizes of each ETag to compute.
    pub fn new(layouts: &[Vec<u64>]) -> Self {
        let digest = |sizes: &Vec<u64>| EtagDigest { part_sizes: sizes.clone(), ..EtagDigest::default() };
        Self { content: blake3::Hasher::new(), layouts: layouts.iter().map(digest).collect() }
    }

    pub fn update(&mut self, bytes: &[u8]) {
        self.content.update(bytes);
        self.layouts.iter_mut().for_each(|layout| layout.update(bytes));
    }

    pub fn finish(self) -> (Vec<EntityTag>, [u8; 32]) {
        (self.layouts.into_iter().map(EtagDigest::finish).collect(), self.content.finalize().into())
    }
}

#[derive(Default)]
struct EtagDigest {
    /// Empty: the object was put as a whole.
    part_sizes: Vec<u64>,
    parts_done: usize,
    part: Md5,
    part_bytes: u64,
    of_parts: Md5,
}

impl EtagDigest {
    fn update(&mut self, mut bytes: &[u8]) {
        while let Some(size) = self.part_sizes.get(self.parts_done)
            && size - self.part_bytes <= bytes.len() as u64
        {
            let end;
            (end, bytes) = bytes.split_at((size - self.part_bytes) as usize);
            self.part.update(end);
            self.of_parts.update(self.part.finalize_reset());
            (self.parts_done, self.part_bytes) = (self.parts_done + 1, 0);
        }
        self.part.update(bytes);
        self.part_bytes += bytes.len() as u64;
    }

    fn finish(mut self) -> EntityTag {
        // Ends the only part of an empty object.
        self.update(&[]);
        let md5 = if self.part_sizes.is_empty() { self.part } else { self.of_parts };
        EntityTag { digest: md5.finalize().to_vec().into(), parts: self.parts_done as u32 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_etag_follows_the_parts_and_not_the_pieces() {
        let expected = Md5::digest(["abc", "defg", ""].map(|part| Md5::digest(part).to_vec()).concat());
        for piece in 1..=7 {
            let mut digests = ContentDigests::new(&[vec![7], vec![3, 4, 0]]);
            b"abcdefg".chunks(piece).for_each(|bytes| digests.update(bytes));
            assert_eq!(digests.finish().0[1], EntityTag { digest: expected.to_vec().into(), parts: 3 });
        }
    }
}
