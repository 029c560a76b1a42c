//! MD5 for ETags. Each of its steps waits for the one before, which leaves most of a core idle. So two streams take the time of
//! one if their steps alternate. `md5-simd` has the assembly for one stream, but interleaves only whole messages.
//!
//! [`workers`] has the threads that hash the bodies of uploads in this way.

pub mod workers;

use md5_simd::hazmat::compress_blocks;
use md5_simd::{BLOCK_SIZE, K, S, STATE_INIT};

type State = [u32; 4];
type Block = [u8; BLOCK_SIZE];

/// The hash of one stream.
#[derive(Clone)]
pub struct Md5 {
    state: State,
    length: u64,
    /// Begins with the bytes behind the last whole block.
    partial: Block,
}

impl Default for Md5 {
    fn default() -> Self {
        Self { state: STATE_INIT, length: 0, partial: [0; BLOCK_SIZE] }
    }
}

impl Md5 {
    pub fn update(&mut self, bytes: &[u8]) {
        let blocks = self.whole_blocks(bytes);
        compress_blocks(&mut self.state, blocks.as_flattened());
    }

    /// Updates two hashes, interleaved for as long as both have bytes.
    fn update_pair(&mut self, bytes: &[u8], other: &mut Self, other_bytes: &[u8]) {
        let (ours, theirs) = (self.whole_blocks(bytes), other.whole_blocks(other_bytes));
        let both = ours.len().min(theirs.len());
        compress_pair(&mut self.state, &ours[..both], &mut other.state, &theirs[..both]);
        compress_blocks(&mut self.state, ours[both..].as_flattened());
        compress_blocks(&mut other.state, theirs[both..].as_flattened());
    }

    pub fn finish(mut self) -> [u8; 16] {
        let bits = self.length.wrapping_mul(8).to_le_bytes();
        let mut padding = [0; BLOCK_SIZE];
        padding[0] = 0x80;
        self.update(&padding[..BLOCK_SIZE - (self.filled() + bits.len()) % BLOCK_SIZE]);
        self.update(&bits);
        let mut digest = [0; 16];
        digest.copy_from_slice(self.state.map(u32::to_le_bytes).as_flattened());
        digest
    }

    fn filled(&self) -> usize {
        (self.length % BLOCK_SIZE as u64) as usize
    }

    /// Takes the bytes before and behind the whole blocks. The caller must compress those next.
    fn whole_blocks<'a>(&mut self, mut bytes: &'a [u8]) -> &'a [Block] {
        let filled = self.filled();
        self.length += bytes.len() as u64;
        if filled > 0 {
            let (head, rest) = bytes.split_at(bytes.len().min(BLOCK_SIZE - filled));
            self.partial[filled..filled + head.len()].copy_from_slice(head);
            if filled + head.len() == BLOCK_SIZE {
                compress_blocks(&mut self.state, &self.partial);
            }
            bytes = rest;
        }
        let (blocks, tail) = bytes.as_chunks();
        self.partial[..tail.len()].copy_from_slice(tail);
        blocks
    }
}

fn compress_pair(first: &mut State, first_blocks: &[Block], second: &mut State, second_blocks: &[Block]) {
    // The compiler would add a known constant last, where the next step waits for it. That takes a fifth longer.
    let constants = std::hint::black_box(&K);
    for (first_block, second_block) in first_blocks.iter().zip(second_blocks) {
        let (mut one, mut two) = (*first, *second);
        macro_rules! steps {
            ($($step:literal)*) => {$(
                one = step::<$step>(one, first_block, constants);
                two = step::<$step>(two, second_block, constants);
            )*};
        }
        steps!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);
        steps!(16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31);
        steps!(32 33 34 35 36 37 38 39 40 41 42 43 44 45 46 47);
        steps!(48 49 50 51 52 53 54 55 56 57 58 59 60 61 62 63);
        (*first, *second) = (add(*first, one), add(*second, two));
    }
}

/// One of the 64 steps of RFC 1321. Only `b` is new from the step before, so it enters as late as it can.
#[inline(always)]
fn step<const STEP: usize>([a, b, c, d]: State, block: &Block, constants: &[u32; 64]) -> State {
    let at = const { [STEP, 5 * STEP + 1, 3 * STEP + 5, 7 * STEP][STEP / 16] % 16 * 4 };
    let word = u32::from_le_bytes([block[at], block[at + 1], block[at + 2], block[at + 3]]);
    let early = a.wrapping_add(word).wrapping_add(constants[STEP]);
    let sum = match STEP / 16 {
        0 => early.wrapping_add(d ^ (b & (c ^ d))),
        1 => early.wrapping_add(c & !d).wrapping_add(b & d),
        2 => early.wrapping_add(b ^ (c ^ d)),
        _ => early.wrapping_add(c ^ (b | !d)),
    };
    // The quick build would make a call of `rotate_left`.
    #[allow(clippy::manual_rotate)]
    let rotated = (sum << S[STEP]) | (sum >> (32 - S[STEP]));
    [d, b.wrapping_add(rotated), b, c]
}

#[inline(always)]
fn add([a, b, c, d]: State, [e, f, g, h]: State) -> State {
    [a.wrapping_add(e), b.wrapping_add(f), c.wrapping_add(g), d.wrapping_add(h)]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Numbers and bytes that follow from a seed.
    pub(super) struct Seeded(blake3::OutputReader);

    impl Seeded {
        pub fn new(seed: u64) -> Self {
            Self(blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof())
        }

        pub fn bytes(&mut self, length: usize) -> Vec<u8> {
            let mut bytes = vec![0; length];
            self.0.fill(&mut bytes);
            bytes
        }

        pub fn below(&mut self, bound: usize) -> usize {
            u32::from_le_bytes(self.bytes(4).try_into().unwrap()) as usize % bound
        }
    }

    /// By the crate `md-5`.
    pub(super) fn expected(content: &[u8]) -> [u8; 16] {
        <md5::Md5 as md5::Digest>::digest(content).into()
    }

    /// Every length of the padding, cut at every offset within a block. The assembly loads words from any alignment.
    #[test]
    fn one_stream_agrees_with_a_second_implementation() {
        let content = Seeded::new(0).bytes(200);
        for (length, cut) in (0..200).flat_map(|length| (0..=length.min(65)).map(move |cut| (length, cut))) {
            let mut md5 = Md5::default();
            md5.update(&content[..cut]);
            md5.update(&content[cut..length]);
            assert_eq!(md5.finish(), expected(&content[..length]), "{length} bytes, cut at {cut}");
        }
    }

    /// Three streams change their partners and lanes, with pieces of any length.
    #[test]
    fn lanes_never_mix() {
        for seed in 0..300 {
            let mut random = Seeded::new(seed);
            let mut streams: [(Md5, Vec<u8>); 3] = Default::default();
            for _ in 0..random.below(20) {
                streams.swap(random.below(3), random.below(3));
                let [(first, first_content), (second, second_content), _] = &mut streams;
                let [ours, theirs] = [(); 2].map(|()| {
                    let unit = [1, 7, BLOCK_SIZE][random.below(3)];
                    let length = unit * random.below(70);
                    random.bytes(length)
                });
                first.update_pair(&ours, second, &theirs);
                first_content.extend(ours);
                second_content.extend(theirs);
            }
            for (md5, content) in streams {
                assert_eq!(md5.finish(), expected(&content), "seed {seed}");
            }
        }
    }
}
