//! A known-answer test of the codec. The library picks its kernels by the CPU, so the tests of a build say nothing about
//! the machine on which it runs.

use dfs_types::ids::hex;

use super::ErasureCode;
use super::codec::reconstruct;
use crate::error::FormatError;

/// Long enough for two turns of the widest SIMD loop, and with a rest for each narrower one.
const SHARD_BYTES: usize = 2 * 128 + 64 + 32 + 16 + 7;
/// BLAKE3 of the parity of all codes (docs/reference/formats.md).
const PARITY_HASH: &str = "7ffefae90814779d6473a9c9620e88f250fb5cefb4af41fb204cb370f8767213";

/// Encodes with every code, compares with the golden vector, and decodes from the parity. A program calls this before it
/// makes its first shard.
pub fn self_test() -> Result<(), FormatError> {
    test_codec(reconstruct)
}

fn test_codec(
    codec: impl Fn(ErasureCode, &[(usize, &[u8])], &mut [(usize, &mut [u8])]),
) -> Result<(), FormatError> {
    let mut hasher = blake3::Hasher::new();
    for code in ErasureCode::all() {
        let (k, m) = (code.data_shards(), code.parity_shards());
        let mut stripe = vec![0; code.shards() * SHARD_BYTES];
        let (data, parity) = stripe.split_at_mut(k * SHARD_BYTES);
        blake3::Hasher::new().finalize_xof().fill(data);
        let sources: Vec<_> = (0..).zip(data.chunks(SHARD_BYTES)).collect();
        codec(code, &sources, &mut (k..).zip(parity.chunks_mut(SHARD_BYTES)).collect::<Vec<_>>());
        hasher.update(parity);

        let (lost, left) = stripe.split_at(m * SHARD_BYTES);
        let mut decoded = vec![0; lost.len()];
        let sources: Vec<_> = (m..).zip(left.chunks(SHARD_BYTES)).collect();
        codec(code, &sources, &mut decoded.chunks_mut(SHARD_BYTES).enumerate().collect::<Vec<_>>());
        if decoded != lost {
            return Err(FormatError::CodecFault);
        }
    }
    if hex(hasher.finalize().as_bytes()) == PARITY_HASH { Ok(()) } else { Err(FormatError::CodecFault) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_codec_passes_its_self_test() {
        assert_eq!(self_test(), Ok(()));
    }

    #[test]
    fn a_codec_that_decodes_one_bit_wrongly_fails_the_self_test() {
        let result = test_codec(|code, sources, targets| {
            reconstruct(code, sources, targets);
            if code.shards() == 20 && targets[0].0 == 0 {
                targets[3].1[SHARD_BYTES - 1] ^= 1;
            }
        });
        assert_eq!(result, Err(FormatError::CodecFault));
    }

    /// Such a codec decodes what it has encoded, but no other machine can.
    #[test]
    fn a_codec_with_another_matrix_fails_the_self_test() {
        let result = test_codec(|code, sources, targets| {
            let swap = |index: usize| if index < 2 { 1 - index } else { index };
            let sources: Vec<_> = sources.iter().map(|(index, bytes)| (swap(*index), *bytes)).collect();
            for (index, _) in targets.iter_mut() {
                *index = swap(*index);
            }
            reconstruct(code, &sources, targets);
        });
        assert_eq!(result, Err(FormatError::CodecFault));
    }
}
