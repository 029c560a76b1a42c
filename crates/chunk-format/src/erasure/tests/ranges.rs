//! Ranges, from the shards that hold them and from the others.

use super::*;

/// Reads a range from its data shards, and again from each run of as few other shards as are needed.
fn check_range(stored: &StoredStripe, start: usize, end: usize) {
    let fetch = |request: &ShardRequest| {
        let (sent, proof) = stored.serve(request);
        let rows = request.accept(sent).unwrap();
        assert_eq!(rows.verify(&stored.shards[request.index()].id, &proof), Ok(()));
        rows
    };
    let mut read = Vec::new();
    for part in stored.stripe.plan_range(start as u64, (end - start) as u64).unwrap() {
        let bytes = part.open(&stored.secret, fetch(&part.request())).unwrap();
        let (requests, needed) = part.degraded_requests();
        let others: Vec<ShardRows> = requests.iter().map(fetch).collect();
        assert!(others.iter().all(|other| other.index() != part.request().index()));
        for sources in others.windows(needed) {
            assert!(part.open_degraded(&stored.secret, sources).unwrap() == bytes, "{part:?}");
        }
        let too_few = part.open_degraded(&stored.secret, &others[..needed - 1]);
        assert!(matches!(too_few, Err(FormatError::TooFewShards { .. })), "{part:?}");
        read.extend_from_slice(&bytes);
    }
    assert!(read == stored.plain[start..end], "{start}..{end} of {:?}", stored.stripe);
}

#[test]
fn ranges_around_every_frame_border_are_read_healthy_and_degraded() {
    for (code, frames) in [(code("2+1"), 1), (code("2+1"), 5), (code("4+2"), 2), (code("3+2"), 7)] {
        for length in border_lengths(frames) {
            let stored = StoredStripe::new(code, length);
            check_range(&stored, 0, length);
            check_range(&stored, length - 1, length);
            for border in (FRAME..length).step_by(FRAME) {
                check_range(&stored, border - FRAME, border);
                check_range(&stored, border - 1, border + 1);
                check_range(&stored, border, length);
            }
        }
    }
}

#[test]
fn ranges_of_every_code_are_read_healthy_and_degraded() {
    for code in ErasureCode::all() {
        let length = (code.data_shards() + 1) * FRAME - 5;
        check_range(&StoredStripe::new(code, length), length - 2 * FRAME, length);
    }
}

#[test]
fn a_read_within_a_frame_is_one_request_of_less_than_70_kib() {
    for code in ErasureCode::all() {
        let stripe = Stripe::new(dfs_types::ChunkId([0; 32]), 64 * FRAME as u64, code).unwrap();
        for frame in 0..64 {
            let parts = stripe.plan_range(frame * FRAME as u64, FRAME as u64).unwrap();
            assert_eq!((parts.len(), parts[0].request().sent_bytes()), (1, 65_536 + 3_232));
        }
    }
}

/// The group behind a shard's last row is its trailer, and a count of 0 groups would ask for all of them.
#[test]
fn a_degraded_read_does_not_ask_for_rows_that_a_shard_lacks() {
    // The data shards have 2, 2 and 3 rows.
    let stripe = Stripe::new(dfs_types::ChunkId([0; 32]), 7 * FRAME as u64, code("3+2")).unwrap();
    let asked = |frame: u64, frames: u64| {
        let parts = stripe.plan_range(frame * FRAME as u64, frames * FRAME as u64).unwrap();
        let (requests, needed) = parts[0].degraded_requests();
        let gets = requests.iter().map(|get| (get.index(), get.first_group(), get.group_count()));
        (gets.collect::<Vec<_>>(), needed)
    };
    assert_eq!(asked(5, 2), (vec![(0, 1, 1), (1, 1, 1), (3, 1, 2), (4, 1, 2)], 3));
    assert_eq!(asked(6, 1), (vec![(3, 2, 1), (4, 2, 1)], 1));
}

#[test]
fn a_degraded_read_takes_its_rows_out_of_longer_responses() {
    let stored = StoredStripe::new(code("2+1"), 6 * FRAME);
    let bytes = stored.frame(1).open_degraded(&stored.secret, &stored.whole([2, 1])).unwrap();
    assert!(bytes == stored.plain[FRAME..2 * FRAME]);
}

#[test]
fn ranges_outside_the_chunk_are_refused() {
    let stripe = Stripe::new(dfs_types::ChunkId([0; 32]), 100, code("2+1")).unwrap();
    for (offset, length) in [(0, 0), (0, 101), (100, 1), (u64::MAX, 2)] {
        assert_eq!(stripe.plan_range(offset, length), Err(FormatError::RangeOutside));
    }
}
