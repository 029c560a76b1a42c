//! Whole shards and chunks come back from any k shards. `oracle.rs` has every loss pattern of every code, on short rows.

use super::*;

/// Rebuilds the chunk and each lost shard, and opens the chunk.
fn check_without(stored: &StoredStripe, lost: &[usize]) {
    let stripe = &stored.stripe;
    let sources = stored.whole((0..stripe.code().shards()).rev().filter(|index| !lost.contains(index)));
    let chunk = stripe.rebuild_chunk(&sources).unwrap();
    assert!(
        chunk.bytes == stored.chunk.bytes && chunk.groups == stored.chunk.groups,
        "{stripe:?} without {lost:?}"
    );
    assert!(stripe.open(&stored.secret, &sources).unwrap() == stored.plain, "{stripe:?} without {lost:?}");
    for &index in lost {
        let shard = stripe.rebuild_shard(index, &stored.shards[index].id, &sources).unwrap();
        assert!(stored.shards[index].bytes == bytes_of(&shard), "{stripe:?} without {lost:?}");
    }
}

#[test]
fn narrow_stripes_come_back_after_every_loss_at_every_frame_border() {
    for code in ["2+1", "2+3", "3+2"].map(code) {
        for length in (1..=code.data_shards() + 2).flat_map(border_lengths) {
            let stored = StoredStripe::new(code, length);
            for lost in (0..=code.parity_shards()).flat_map(|count| choices(code.shards(), count)) {
                check_without(&stored, &lost);
            }
        }
    }
}

#[test]
fn stripes_of_every_code_come_back_without_their_first_middle_or_last_shards() {
    for (number, code) in ErasureCode::all().enumerate() {
        let (k, m) = (code.data_shards(), code.parity_shards());
        let stored = StoredStripe::new(code, border_lengths(k + m - 1)[number % 5]);
        for first in [0, k - 1, k] {
            check_without(&stored, &(first..first + m).collect::<Vec<_>>());
        }
    }
}

/// It has the longest trailer.
#[test]
fn the_largest_chunk_comes_back() {
    let stored = StoredStripe::of(code("16+4"), vec![7; 1024 * FRAME]);
    assert!(stored.stripe.rebuild_chunk(&stored.whole(4..20)).unwrap().bytes == stored.chunk.bytes);
    let last = stored.frame(1023);
    assert!(last.open(&stored.secret, stored.fetch(&last.request())).unwrap() == vec![7; FRAME]);
}

#[test]
fn fewer_than_k_different_shards_are_an_error() {
    let stored = StoredStripe::new(code("4+2"), 8 * FRAME);
    let stripe = &stored.stripe;
    for (indices, found) in [(&[][..], 0), (&[1, 2, 5], 3), (&[1, 2, 5, 5, 1], 3)] {
        let sources = stored.whole(indices.iter().copied());
        let refused = Some(FormatError::TooFewShards { needed: 4, found });
        assert_eq!(stripe.rebuild_chunk(&sources).err(), refused);
        assert_eq!(stripe.open(&stored.secret, &sources).err(), refused);
        assert_eq!(stripe.rebuild_shard(0, &stored.shards[0].id, &sources).err(), refused);
        assert_eq!(stored.frame(0).open_degraded(&stored.secret, &sources).err(), refused);
    }
    // A part of a shard is no whole one.
    let mut sources = stored.whole(1..4);
    sources.push(stored.fetch(&stored.frame(0).request()));
    assert_eq!(stripe.rebuild_chunk(&sources).err(), Some(FormatError::TooFewShards { needed: 4, found: 3 }));
}

/// A chunk server cannot tell what a client has sealed from other bytes of such a length, and conversion must not stop there.
#[test]
fn bytes_that_were_never_sealed_are_coded_too() {
    let bytes = pattern(3 * FRAME);
    let id = dfs_types::ChunkId(*blake3::hash(&bytes).as_bytes());
    let set = ShardSet::split(&SealedChunk::verify(&id, bytes.clone().into()).unwrap(), code("2+1")).unwrap();
    let accept =
        |index| set.stripe().request(index).unwrap().accept(bytes_of(&set.shards()[index])[..].into());
    assert!(set.stripe().rebuild_chunk(&[1, 2].map(|index| accept(index).unwrap())).unwrap().bytes == bytes);
}
