//! The formula of docs/reference/formats.md, byte by byte and without the library, and the library held to it.

use super::*;
use crate::erasure::codec::reconstruct;

/// In GF(2^8) modulo x^8 + x^4 + x^3 + x^2 + 1.
fn multiply(a: u8, b: u8) -> u8 {
    let mut product =
        (0..8).filter(|bit| (b >> bit) & 1 == 1).fold(0u16, |sum, bit| sum ^ (u16::from(a) << bit));
    for bit in (8..15).rev() {
        if (product >> bit) & 1 == 1 {
            product ^= 0x11d << (bit - 8);
        }
    }
    product as u8
}

/// Parity shard `i` of these data shards. Short ones continue with zeros.
fn parity(data: &[&[u8]], i: usize, length: usize) -> Vec<u8> {
    let mut sum = vec![0; length];
    for (j, shard) in data.iter().enumerate() {
        let divisor = ((data.len() + i) ^ j) as u8;
        let coefficient = (1..=255).find(|inverse| multiply(*inverse, divisor) == 1).unwrap();
        let products: Vec<u8> = (0..=255).map(|byte| multiply(coefficient, byte)).collect();
        for (sum, byte) in sum.iter_mut().zip(*shard) {
            *sum ^= products[usize::from(*byte)];
        }
    }
    sum
}

/// Data shards of noise, and their parity by the formula.
fn codeword(code: ErasureCode, length: usize) -> Vec<Vec<u8>> {
    let mut noise = vec![0; code.data_shards() * length];
    blake3::Hasher::new().update(code.to_string().as_bytes()).finalize_xof().fill(&mut noise);
    let data: Vec<&[u8]> = noise.chunks(length).collect();
    let parity = (0..code.parity_shards()).map(|i| parity(&data, i, length));
    data.iter().map(|shard| shard.to_vec()).chain(parity).collect()
}

/// Fewer losses need no test of their own: decoding takes k of the shards that are left.
#[test]
fn every_code_survives_every_loss_of_m_shards() {
    const LENGTH: usize = 64 + 32 + 3;
    let mut patterns = 0;
    for code in ErasureCode::all() {
        let shards = codeword(code, LENGTH);
        for lost in choices(code.shards(), code.parity_shards()) {
            let sources: Vec<_> = shards
                .iter()
                .map(Vec::as_slice)
                .enumerate()
                .filter(|(index, _)| !lost.contains(index))
                .collect();
            let mut decoded = vec![0xaa; lost.len() * LENGTH];
            let mut targets: Vec<_> = lost.iter().copied().zip(decoded.chunks_mut(LENGTH)).collect();
            reconstruct(code, &sources, &mut targets);
            for (index, bytes) in targets {
                assert_eq!(bytes, &shards[index][..], "{code} without {lost:?}");
            }
            patterns += 1;
        }
    }
    assert_eq!(patterns, 26_160);
}

#[test]
fn the_shards_of_every_code_are_those_of_the_formula() {
    for code in ErasureCode::all() {
        let (k, m) = (code.data_shards(), code.parity_shards());
        // Fewer frames than data shards, as many, and more. The last frame is short.
        let frames = [k + 1, k - 1, k, k + 2][m - 1];
        let length = frames * FRAME - 1000 * k - m;
        let StoredStripe { chunk, shards, .. } = StoredStripe::new(code, length);
        let offset = |j: usize| (j * frames / k * FRAME).min(length);
        let data: Vec<&[u8]> = (0..k).map(|j| &chunk.bytes[offset(j)..offset(j + 1)]).collect();
        for (index, shard) in shards.iter().enumerate() {
            let mut expected = match data.get(index) {
                Some(frames) => frames.to_vec(),
                None => parity(&data, index - k, frames.div_ceil(k) * FRAME),
            };
            expected.resize(expected.len().next_multiple_of(FRAME), 0);
            expected.extend(chunk.groups.concat());
            expected.extend(&chunk.bytes[length..]);
            expected.extend(b"DFSSHARD");
            expected.extend([1, k as u8, m as u8, index as u8, 0, 0, 0, 0]);
            expected.extend((length as u64).to_be_bytes());
            expected.extend([0; 8]);
            expected.extend(chunk.id.0);
            assert!(shard.bytes == expected, "shard {index} of {code}");
        }
    }
}
