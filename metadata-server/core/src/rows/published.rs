//! Published files and folders, and how they are found: by the digest of any of their blocks, by file, and by key. Also the
//! versions that are to be published.
//!
//! The index hashes each digest again, because a publisher could otherwise send thousands that begin like another user's.

use std::ops::RangeInclusive;

use dfs_proto::v1;
use dfs_types::limits::{DIGEST_BYTES, PUBLISHED_PAGE_BYTES};
use dfs_types::{BucketId, FileId, PrincipalId};

use super::Tail;
use super::codec::row;

row!(
    /// (position of the command that made it).
    Publications: Publication, u64 => v1::PublicationRow);
row!(
    /// (publication, number): a piece of its data.
    PublishedPages: PublishedPage, (u64, u32) => v1::PublishedPageRow, Inline);
row!(
    /// ([`listed_by`], publication, offset in the data): a block.
    PublishedBlocks: PublishedBlock, (u64, u64, u64) => v1::PublishedBlockRow);
row!(
    /// (file, version, publication).
    PublicationsByFile: PublicationByFile, (FileId, u64, u64) => ());
row!(
    /// (bucket, [`listed_as`]).
    PublicationsByKey: PublicationByKey, (BucketId, Tail) => ());
row!(
    /// (version): it is to be published. A version's number is a position, which no two files share in a bucket that publishes.
    ToPublish: ToPublish, u64 => v1::ToPublishRow);

/// The last bits of the index's first number say who has published the block.
const PUBLISHER_BITS: u64 = 0xff_ffff;

/// The first bytes of the hash of a digest. Publishers send any digests they like, and so these are spread evenly.
pub fn fingerprint(digest: &[u8; DIGEST_BYTES]) -> u64 {
    let hash = blake3::hash(digest);
    let first = hash.as_bytes().first_chunk().expect("a hash is longer");
    u64::from_be_bytes(*first)
}

/// What the index knows of a publisher: the first 24 bits of the hash of the id.
pub fn publisher_number(id: PrincipalId) -> u32 {
    let [a, b, c, ..] = *blake3::hash(id.as_bytes()).as_bytes();
    u32::from_be_bytes([0, a, b, c])
}

/// How the index begins for a block: with 40 bits of its fingerprint, and the number of its publisher. So the publications of one
/// publisher stand together. A search can pass over them, however many there are.
///
/// Pieces from before there was such a number have 0, and stand under the whole fingerprint.
pub fn listed_by(fingerprint: u64, publisher: u32) -> u64 {
    match publisher {
        0 => fingerprint,
        _ => (fingerprint & !PUBLISHER_BITS) | u64::from(publisher),
    }
}

/// The range of index keys for a block, over all publishers.
pub fn listed_by_any(digest: &[u8; DIGEST_BYTES]) -> RangeInclusive<u64> {
    let fingerprint = fingerprint(digest);
    fingerprint & !PUBLISHER_BITS..=fingerprint | PUBLISHER_BITS
}

/// The key of a publication, and its position. No key has a NUL, so the publications of one key stand together, and the
/// newest comes first.
pub fn listed_as(key: &str, publication: u64) -> Tail {
    Tail(format!("{key}\0{:016x}", !publication))
}

/// The opposite. None if it is not such a text.
pub fn listed(tail: &Tail) -> Option<(&str, u64)> {
    let (key, inverted) = tail.0.split_once('\0')?;
    Some((key, !u64::from_str_radix(inverted, 16).ok()?))
}

/// The blocks that are found through a piece of the data. In a file's data these are all digests, and in that of a folder the
/// blocks that end in the piece.
pub fn blocks_in(number: u32, page: &v1::PublishedPageRow) -> Vec<v1::BlockPlace> {
    let listed = |place: v1::BlockPlace| v1::BlockPlace {
        fingerprint: listed_by(place.fingerprint, page.publisher),
        ..place
    };
    if page.folder {
        return page.blocks.iter().copied().map(listed).collect();
    }
    let first = u64::from(number) * PUBLISHED_PAGE_BYTES as u64;
    let (digests, _) = page.data.as_chunks::<DIGEST_BYTES>();
    let offsets = (first..).step_by(DIGEST_BYTES);
    let place =
        |(digest, offset)| listed(v1::BlockPlace { fingerprint: fingerprint(digest), offset, length: 0 });
    digests.iter().zip(offsets).map(place).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let row = v1::PublicationRow {
            root: vec![1; 32].into(),
            profile: 1,
            size: 9,
            data_bytes: 32,
            stored_bytes: 32,
            key: "a".into(),
            ..Default::default()
        };
        golden::<Publications>(
            65536,
            row,
            "b00000000000010000",
            "010a20010101010101010101010101010101010101010101010101010101010101010110012009302038205a0161",
        );
        let block = v1::BlockPlace { fingerprint: 5, offset: 7, length: 9 };
        let page =
            v1::PublishedPageRow { data: vec![2].into(), folder: true, blocks: vec![block], publisher: 0 };
        golden::<PublishedPages>(
            (65536, 3),
            page.clone(),
            "b1000000000001000000000003",
            "010a010210011a0d09050000000000000010071809",
        );
        golden::<PublishedPages>(
            (65536, 3),
            v1::PublishedPageRow { publisher: 5, ..page },
            "b1000000000001000000000003",
            "010a010210011a0d090500000000000000100718092005",
        );
        golden::<PublishedBlocks>(
            (5, 65536, 7),
            v1::PublishedBlockRow { length: 9 },
            "b2000000000000000500000000000100000000000000000007",
            "010809",
        );
        golden::<PublicationsByFile>(
            (FileId([2; 16]), 131_072, 65536),
            (),
            "b30202020202020202020202020202020200000000000200000000000000010000",
            "01",
        );
        let tail = listed_as("a", 65536);
        assert_eq!(listed(&tail), Some(("a", 65536)));
        assert_eq!(listed(&Tail("a".into())), None);
        golden::<PublicationsByKey>(
            (BucketId([3; 16]), tail),
            (),
            "b403030303030303030303030303030303610066666666666666666666666566666666",
            "01",
        );
        let row = v1::ToPublishRow { bucket_id: vec![3; 16].into(), file_id: vec![2; 16].into() };
        golden::<ToPublish>(
            131_072,
            row,
            "b50000000000020000",
            "010a1003030303030303030303030303030303121002020202020202020202020202020202",
        );
    }

    #[test]
    fn every_digest_of_a_file_is_found() {
        let data = [[1u8; 32], [2; 32]].concat();
        let page = v1::PublishedPageRow { data: data.into(), ..Default::default() };
        let found: Vec<_> =
            blocks_in(1, &page).iter().map(|place| (place.fingerprint, place.offset)).collect();
        assert_eq!(found, [(0x9515_0490_71ed_9131, 65_536), (0xe4d6_0b45_31b1_1410, 65_568)]);
    }

    #[test]
    fn blocks_are_listed_by_publisher() {
        let page = v1::PublishedPageRow { data: vec![1; 32].into(), publisher: 0x1234, ..Default::default() };
        assert_eq!(blocks_in(0, &page)[0].fingerprint, 0x9515_0490_7100_1234);
        assert_eq!(listed_by_any(&[1; 32]), 0x9515_0490_7100_0000..=0x9515_0490_71ff_ffff);
        let block = v1::BlockPlace { fingerprint: u64::MAX, offset: 7, length: 9 };
        let page = v1::PublishedPageRow { folder: true, blocks: vec![block], publisher: 1, ..page };
        assert_eq!(blocks_in(0, &page), [v1::BlockPlace { fingerprint: 0xffff_ffff_ff00_0001, ..block }]);
        assert!(u64::from(publisher_number(PrincipalId([7; 16]))) <= PUBLISHER_BITS);
    }
}
