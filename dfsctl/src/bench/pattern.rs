//! Content for benchmarks. It costs almost nothing to make, and no two chunks are equal: the same random block with
//! another number at the beginning of each chunk.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

use bytes::Bytes;
use dfs_types::limits::CHUNK_BYTES_FIRST;
use dfs_types::{Entropy, OsEntropy};
use tokio::io::{AsyncRead, ReadBuf};

/// A chunk of any size begins at a multiple of this.
const BLOCK: usize = CHUNK_BYTES_FIRST as usize;

pub(super) struct Pattern {
    block: Bytes,
    /// The number of the next block. It begins at random, so that two runs have different content.
    stamp: AtomicU64,
}

impl Pattern {
    pub fn new() -> Self {
        let mut block = vec![0u8; BLOCK];
        let seed: [u8; 32] = OsEntropy.array();
        blake3::Hasher::new_keyed(&seed).finalize_xof().fill(&mut block);
        let stamp = u64::from_le_bytes(OsEntropy.array());
        Self { block: block.into(), stamp: AtomicU64::new(stamp) }
    }

    /// `size` bytes of it.
    pub fn reader(&self, size: u64) -> PatternReader {
        self.reader_of(self.reserve(size), size)
    }

    pub fn reader_of(&self, stamp: u64, size: u64) -> PatternReader {
        PatternReader { block: self.block.clone(), stamp, offset: 0, size }
    }

    /// The first stamp of new content of `size` bytes. With it, that content can be made and recognized.
    pub fn reserve(&self, size: u64) -> u64 {
        self.stamp.fetch_add(size.div_ceil(BLOCK as u64), Ordering::Relaxed)
    }

    /// For those who only send it, and so need no copy of their own.
    pub fn pieces_of(&self, stamp: u64, size: u64) -> impl Iterator<Item = Bytes> + Send + use<> {
        let block = self.block.clone();
        (0..size).step_by(BLOCK).flat_map(move |offset| {
            let length = (size - offset).min(BLOCK as u64) as usize;
            let number = stamp_at(stamp, offset);
            let head = length.min(number.len());
            [Bytes::copy_from_slice(&number[..head]), block.slice(head..length)]
        })
    }

    /// Whether the content of `stamp` has these bytes at `offset`. Comparing costs far less than hashing would.
    pub fn matches(&self, stamp: u64, mut offset: u64, mut bytes: &[u8]) -> bool {
        while !bytes.is_empty() {
            let (within, number) = ((offset % BLOCK as u64) as usize, stamp_at(stamp, offset));
            let expected = if within < number.len() { &number[within..] } else { &self.block[within..] };
            let length = expected.len().min(bytes.len());
            if bytes[..length] != expected[..length] {
                return false;
            }
            (offset, bytes) = (offset + length as u64, &bytes[length..]);
        }
        true
    }
}

fn stamp_at(first: u64, offset: u64) -> [u8; 8] {
    first.wrapping_add(offset / BLOCK as u64).to_le_bytes()
}

pub(super) struct PatternReader {
    block: Bytes,
    stamp: u64,
    offset: u64,
    size: u64,
}

impl AsyncRead for PatternReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let place = (self.offset % BLOCK as u64) as usize;
        let left = (self.size - self.offset).min((BLOCK - place) as u64) as usize;
        let count = left.min(buffer.remaining());
        let number = stamp_at(self.stamp, self.offset);
        let head = &number[place.min(number.len())..(place + count).min(number.len())];
        buffer.put_slice(head);
        buffer.put_slice(&self.block[place + head.len()..place + count]);
        self.offset += count as u64;
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt;

    #[tokio::test]
    async fn a_reader_gives_the_content_of_its_stamp_in_reads_of_any_length() {
        let (pattern, size) = (Pattern::new(), BLOCK as u64 + 5);
        let mut reader = pattern.reader_of(7, size);
        let mut content = vec![0; 3];
        reader.read_exact(&mut content).await.unwrap();
        reader.read_to_end(&mut content).await.unwrap();
        assert!(content.len() as u64 == size && pattern.matches(7, 0, &content));
    }

    #[tokio::test]
    async fn no_two_blocks_are_alike() {
        let pattern = Pattern::new();
        let mut bytes = Vec::new();
        pattern.reader(2 * BLOCK as u64 + 100).read_to_end(&mut bytes).await.unwrap();
        assert_eq!(bytes.len(), 2 * BLOCK + 100);
        assert_ne!(bytes[..BLOCK], bytes[BLOCK..2 * BLOCK]);
        let mut other = Vec::new();
        pattern.reader(100).read_to_end(&mut other).await.unwrap();
        assert_ne!(other, bytes[..100]);
    }

    #[test]
    fn pieces_have_any_length_and_no_two_blocks_alike() {
        let pattern = Pattern::new();
        let joined = |size: usize| {
            pattern.pieces_of(pattern.reserve(size as u64), size as u64).collect::<Vec<_>>().concat()
        };
        for size in [0, 3, 8, 9, BLOCK, BLOCK + 1] {
            assert_eq!(joined(size).len(), size);
        }
        let bytes = joined(2 * BLOCK);
        assert!(bytes[..BLOCK] != bytes[BLOCK..]);
    }

    #[test]
    fn content_is_recognized_in_any_pieces_and_a_wrong_byte_is_not() {
        let (pattern, size) = (Pattern::new(), BLOCK as u64 + 100);
        let (stamp, other) = (pattern.reserve(size), pattern.reserve(size));
        let mut bytes = pattern.pieces_of(stamp, size).collect::<Vec<_>>().concat();
        for cut in [0, 3, 8, BLOCK - 1, BLOCK + 5] {
            assert!(pattern.matches(stamp, 0, &bytes[..cut]));
            assert!(pattern.matches(stamp, cut as u64, &bytes[cut..]));
        }
        assert!(!pattern.matches(other, 0, &bytes));
        bytes[BLOCK + 50] ^= 1;
        assert!(!pattern.matches(stamp, 0, &bytes));
    }
}
