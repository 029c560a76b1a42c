//! Damaged and foreign shards give an error or the right bytes, and the shard to blame can be found.

use bytes::Bytes;

use super::*;
use crate::aead::ChunkCipher;
use crate::seal::{header, key_and_commitment, nonce};

#[test]
fn a_damaged_source_never_gives_wrong_bytes_and_is_found() {
    let stored = StoredStripe::new(code("3+2"), 6 * FRAME - 500);
    let (stripe, secret) = (&stored.stripe, &stored.secret);
    for damaged in [1, 2, 4] {
        let request = stripe.request(damaged).unwrap();
        let length = request.sent_bytes() as usize;
        // Both rows, the zeros behind the last frame, and the first tag.
        for place in [0, FRAME + 9, 2 * FRAME - 1, length - 128 - 6 * 16] {
            let mut sent = stored.serve(&request).0;
            sent[place] ^= 0x10;
            let mut sources = stored.whole([1, 2, 4].into_iter().filter(|index| *index != damaged));
            sources.push(request.accept(sent).unwrap());
            // Of the trailers, only that of the lowest index is used.
            let row = place / FRAME;
            let is_used = row < 2 || damaged == 1;
            let case = format!("byte {place} of shard {damaged}");

            let chunk = stripe.rebuild_chunk(&sources).map(|chunk| chunk.bytes == stored.chunk.bytes);
            assert_eq!(chunk, if is_used { Err(FormatError::ChunkIdMismatch) } else { Ok(true) }, "{case}");
            assert_eq!(stripe.open(secret, &sources).map(|plain| plain == stored.plain), chunk, "{case}");
            let shard = stripe.rebuild_shard(0, &stored.shards[0].id, &sources);
            assert_eq!(shard.err(), is_used.then_some(FormatError::ShardIdMismatch), "{case}");
            let part = stripe.plan_range(0, 2 * FRAME as u64).unwrap().remove(0);
            let expected = match row {
                0 | 1 => Err(FormatError::FrameMismatch { index: row as u32 }),
                _ if is_used => Err(FormatError::FrameForged { index: 0 }),
                _ => Ok(true),
            };
            let read = part.open_degraded(secret, &sources).map(|plain| plain == stored.plain[..2 * FRAME]);
            assert_eq!(read, expected, "{case}");

            for source in &sources {
                let verified = source.verify(&stored.shards[source.index()].id, &[]);
                assert_eq!(verified.is_err(), source.index() == damaged, "{case}");
            }
        }
    }
}

/// With a short last frame, the chunk id covers a part of the tail only together with that frame.
#[test]
fn no_changed_byte_of_a_trailer_changes_what_is_read() {
    for length in [100, 2 * FRAME + 100, 3 * FRAME - 50, 3 * FRAME] {
        let stored = StoredStripe::new(code("2+1"), length);
        let part = stored.frame(0);
        let request = part.request();
        let (good, proof) = stored.serve(&request);
        for place in FRAME..good.len() {
            let mut sent = good.clone();
            sent[place] ^= 1;
            let Ok(rows) = request.accept(sent) else { continue };
            assert_ne!(length % FRAME, 0, "byte {place} is in a group of the tail alone");
            assert_eq!(
                rows.verify(&stored.shards[request.index()].id, &proof),
                Err(FormatError::ProofMismatch)
            );
            if let Ok(bytes) = part.open(&stored.secret, rows) {
                assert!(bytes == stored.plain[..FRAME], "byte {place} at length {length}");
                // Only the tags of the two other frames do not matter.
                assert!(
                    (good.len() - 128 - 32..good.len() - 128).contains(&place),
                    "byte {place} at length {length}"
                );
            }
        }
    }
}

#[test]
fn a_frame_with_a_valid_tag_is_refused_unless_the_chunk_id_covers_it() {
    let length = 3 * FRAME + 100;
    let stored = StoredStripe::new(code("2+1"), length);
    let part = stored.frame(0);
    let mut sent = stored.serve(&part.request()).0;
    let header = header(length as u64);
    let cipher = ChunkCipher::new(&key_and_commitment(&stored.secret, &header).0);
    sent[..FRAME].fill(b'x');
    let tag = cipher.seal(&nonce(0, 4), &header, &mut sent[..FRAME]);
    sent[FRAME + 4 * 32..][..16].copy_from_slice(&tag);
    let rows = part.request().accept(sent.clone()).unwrap();
    assert_eq!(part.open(&stored.secret, rows), Err(FormatError::FrameMismatch { index: 0 }));

    let value = tree::group_chaining_value(0, &sent[..FRAME]);
    sent[FRAME..][..32].copy_from_slice(&value);
    assert_eq!(part.request().accept(sent).err(), Some(FormatError::TrailerMismatch));
}

#[test]
fn shards_of_another_chunk_code_or_index_are_refused() {
    let stored = StoredStripe::new(code("2+1"), 4 * FRAME);
    let other_chunk = StoredStripe::of(code("2+1"), vec![1; 4 * FRAME]);
    let other_code = StoredStripe::new(code("2+2"), 4 * FRAME);
    let (stripe, secret, part) = (&stored.stripe, &stored.secret, stored.frame(0));
    let foreign = Some(FormatError::ForeignShard);
    for shard in [&other_chunk.shards[0], &other_code.shards[0], &stored.shards[1]] {
        assert_eq!(stripe.request(0).unwrap().accept(shard.bytes[..].into()).err(), foreign);
    }
    for other in [&other_chunk, &other_code] {
        let sources = [stored.whole([1]), other.whole([2])].concat();
        assert_eq!(stripe.rebuild_chunk(&sources).err(), foreign);
        assert_eq!(stripe.rebuild_shard(0, &stored.shards[0].id, &sources).err(), foreign);
        assert_eq!(part.open_degraded(secret, &sources).err(), foreign);
        assert_eq!(part.open(secret, other.fetch(&other.frame(0).request())).err(), foreign);
    }
    assert_eq!(part.open(secret, stored.fetch(&stored.frame(2).request())).err(), foreign);
    assert_eq!(part.open(secret, stored.fetch(&stored.frame(1).request())), Err(FormatError::RowsMissing));
    let rebuilt = stripe.rebuild_shard(0, &stored.shards[1].id, &stored.whole([1, 2]));
    assert_eq!(rebuilt.err(), Some(FormatError::ShardIdMismatch));
    let opened = part.open(&other_chunk.secret, stored.fetch(&part.request()));
    assert_eq!(opened, Err(FormatError::CommitmentMismatch));
}

#[test]
fn a_node_that_sends_other_rows_or_too_few_bytes_is_noticed() {
    let stored = StoredStripe::new(code("2+1"), 4 * FRAME);
    let part = stored.frame(0);
    let mut sent = stored.serve(&stored.frame(1).request()).0;
    let rows = part.request().accept(sent.clone()).unwrap();
    assert_eq!(part.open(&stored.secret, rows), Err(FormatError::FrameMismatch { index: 0 }));
    let expected = sent.len() as u64;
    for found in [expected - 1, 0] {
        sent.truncate(found as usize);
        assert_eq!(
            part.request().accept(sent.clone()).err(),
            Some(FormatError::GroupBytes { expected, found })
        );
    }
}

#[test]
fn what_is_no_trailer_is_refused() {
    let stored = StoredStripe::new(code("2+1"), FRAME);
    let good = &stored.shards[2].bytes[FRAME..];
    let malformed = Err(FormatError::TrailerMalformed);
    for cut in 1..=good.len() {
        assert_eq!(ShardTrailer::parse(&good[cut..]), malformed);
        assert_eq!(ShardTrailer::parse(&good[..good.len() - cut]), malformed);
    }
    assert_eq!(ShardTrailer::parse(&stored.shards[2].bytes), malformed);
    assert_eq!(ShardTrailer::parse(&stored.chunk.bytes[FRAME..]), malformed);
    let with = |place: usize, value: u8| {
        let mut bytes = good.to_vec();
        bytes[good.len() - 64 + place] = value;
        ShardTrailer::parse(&bytes)
    };
    assert_eq!(with(8, 2), Err(FormatError::TrailerVersion { version: 2 }));
    // Magic, k, m, index, reserved bytes, and lengths that are too large, 0, and of another trailer.
    for (place, value) in
        [(0, 0), (9, 0), (9, 17), (10, 0), (11, 3), (12, 1), (31, 1), (16, 255), (21, 0), (21, 2)]
    {
        assert_eq!(with(place, value), malformed, "{value} at {place}");
    }
}

#[test]
fn a_chunk_that_is_not_its_id_is_not_split() {
    let StoredStripe { chunk, .. } = StoredStripe::new(code("2+1"), 2 * FRAME);
    let mut rotten = chunk.bytes.to_vec();
    rotten[5] ^= 1;
    assert_eq!(SealedChunk::verify(&chunk.id, rotten.into()).err(), Some(FormatError::ChunkIdMismatch));
    assert_eq!(
        SealedChunk::verify(&chunk.id, Bytes::new()).err(),
        Some(FormatError::SealedLength { length: 0 })
    );
    for groups in [vec![], vec![chunk.id.0], vec![[0; 32]; 3]] {
        let wrong = SealedChunk { bytes: chunk.bytes.clone(), id: chunk.id, groups };
        assert_eq!(ShardSet::split(&wrong, code("2+1")).err(), Some(FormatError::ChunkIdMismatch));
    }
}

#[test]
fn a_witness_finds_any_wrong_parity_shard_by_decoding() {
    for code in ["2+4", "4+2"].map(code) {
        let StoredStripe { chunk, .. } = StoredStripe::new(code, 5 * FRAME - 100);
        let mut set = ShardSet::split(&chunk, code).unwrap();
        assert_eq!(set.check_parity(), Ok(()));
        for index in code.data_shards()..code.shards() {
            let good = set.shards[index].clone();
            let parts: Vec<Bytes> = good.parts().collect();
            for place in [0, parts[0].len() - 1] {
                let mut rows = parts[0].to_vec();
                rows[place] ^= 1;
                set.shards[index] = Shard::new(rows.into(), parts[1].clone());
                assert_eq!(set.check_parity(), Err(FormatError::CodecFault), "byte {place} of shard {index}");
            }
            set.shards[index] = good;
        }
    }
}
