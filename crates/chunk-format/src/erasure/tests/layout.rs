//! A chunk server takes a shard for a chunk. It derives from the length alone whether it accepts a put, and what it sends
//! with a range.

use dfs_types::ChunkId;
use dfs_types::limits::MAX_CHUNK_BYTES;

use super::*;
use crate::range::tail_first_group;
use crate::tree::{bytes_of_groups, group_count};

/// The length of a shard depends on k and on the numbers of frames and groups of the chunk. All of them are tried.
#[test]
fn every_shard_has_a_sealed_length_whose_tail_is_the_trailer() {
    for k in 2..=16 {
        let code = ErasureCode::new(k, 2).unwrap();
        for frames in 1..=MAX_CHUNK_BYTES as usize / FRAME {
            for length in border_lengths(frames) {
                let stripe = Stripe::new(ChunkId([0; 32]), length as u64, code).unwrap();
                let rows: Vec<u32> = (0..code.shards()).map(|index| check_shard(&stripe, index)).collect();
                let (data, parity) = rows.split_at(k as usize);
                assert_eq!(data.iter().sum::<u32>(), frames as u32, "{stripe:?}");
                assert_eq!(parity, [(frames as u32).div_ceil(k); 2], "{stripe:?}");
                assert!(data.iter().all(|rows| parity[0] - rows <= 1), "{stripe:?}");
            }
        }
    }
}

/// Gives the number of rows.
fn check_shard(stripe: &Stripe, index: usize) -> u32 {
    let (length, whole) = (stripe.shard_length(index).unwrap(), stripe.request(index).unwrap());
    let rows = whole.group_count();
    assert_eq!(tail_first_group(length), Ok(rows), "shard {index} of {stripe:?}");
    assert_eq!((group_count(length), whole.sent_bytes()), (rows + 1, length), "shard {index} of {stripe:?}");
    let sent = sent_groups(length, whole.first_group(), rows).unwrap();
    assert_eq!(sent.iter().map(|groups| bytes_of_groups(length, groups)).sum::<u64>(), length);
    if let Some(last) = rows.checked_sub(1) {
        for row in [0, last] {
            assert_eq!(sent_groups(length, row, 1), Ok([row..row + 1, rows..rows + 1]));
        }
    }
    rows
}

#[test]
fn a_trailer_alone_says_what_its_shard_belongs_to() {
    let stored = StoredStripe::new(code("4+2"), 3 * FRAME - 9);
    for (index, shard) in stored.shards.iter().enumerate() {
        let start = tail_first_group(shard.bytes.len() as u64).unwrap() as usize * FRAME;
        let trailer = ShardTrailer::parse(&shard.bytes[start..]).unwrap();
        assert_eq!((trailer.stripe(), trailer.index()), (stored.stripe, index));
    }
}

#[test]
fn lengths_and_indices_that_no_stripe_has_are_refused() {
    for length in [0, MAX_CHUNK_BYTES + 1, u64::MAX] {
        assert_eq!(
            Stripe::new(ChunkId([0; 32]), length, code("2+1")),
            Err(FormatError::PlainLength { length })
        );
    }
    let stored = StoredStripe::new(code("2+1"), 10);
    for index in [3, 256, usize::MAX] {
        let refused = Some(FormatError::ShardIndex { index, shards: 3 });
        assert_eq!(stored.stripe.shard_length(index).err(), refused);
        assert_eq!(stored.stripe.request(index).err(), refused);
        assert_eq!(stored.stripe.rebuild_shard(index, &stored.chunk.id, &stored.whole(0..3)).err(), refused);
    }
}
