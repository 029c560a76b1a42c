//! A chunk together with its hash. The chunk's key follows from the hash, so two different chunks with one hash would be
//! encrypted with the same key and nonces, which discloses both. These types therefore own the bytes that they hash.

use bytes::BytesMut;
use chunk_format::seal::{plain_hash, sealed_length};
use dfs_types::{DfsError, ErrorCode};
use tokio::sync::OwnedSemaphorePermit;

use super::source::{Piece, compute};
use crate::Result;

/// BLAKE3 is much faster with whole pieces of this size than with the lengths that happen to come.
const PIECE_BYTES: usize = 64 * 1024;

/// Collects the plaintext of one chunk, and hashes it while it is in the processor's cache.
#[derive(Default)]
pub struct ChunkHasher {
    plain: BytesMut,
    /// Has the whole pieces of `plain`.
    hasher: blake3::Hasher,
}

/// The plaintext of a chunk, which nobody can change any more, and its hash. [`ChunkHasher`] makes it.
pub struct HashedChunk {
    plain: BytesMut,
    hash: [u8; 32],
    pub(super) guard: Option<ChunkGuard>,
}

/// What [`HashedChunk::holding`] keeps.
pub(super) type ChunkGuard = Box<dyn Send + Sync + std::panic::UnwindSafe + std::panic::RefUnwindSafe>;

impl ChunkHasher {
    /// Moves the content to a buffer in which a chunk of `bytes` can be sealed in place.
    pub fn grow_to(&mut self, bytes: u64) {
        let mut larger = chunk_format::buffers::take(sealed_length(bytes) as usize);
        larger.extend_from_slice(&self.plain);
        self.plain = larger;
    }

    /// Appends to the chunk.
    pub fn extend(&mut self, bytes: &[u8]) {
        self.plain.extend_from_slice(bytes);
        self.hash_until(self.plain.len() - self.plain.len() % PIECE_BYTES);
    }

    /// All that was appended.
    pub fn bytes(&self) -> &[u8] {
        &self.plain
    }

    /// The chunk, and the state of BLAKE3 behind it. After a file's first chunk, the hash of all content can go on from there.
    pub fn finish(mut self) -> (HashedChunk, blake3::Hasher) {
        self.hash_until(self.plain.len());
        (HashedChunk { plain: self.plain, hash: self.hasher.finalize().into(), guard: None }, self.hasher)
    }

    fn hash_until(&mut self, end: usize) {
        let hashed = self.hasher.count() as usize;
        self.hasher.update(&self.plain[hashed..end]);
    }
}

impl HashedChunk {
    /// Hashes on this thread.
    pub(super) fn new(plain: BytesMut) -> Self {
        Self { hash: plain_hash(&plain), plain, guard: None }
    }

    pub(super) async fn of(plain: BytesMut) -> Result<Self> {
        compute(plain.len() as u64, move || Self::new(plain)).await
    }

    /// A piece was hashed when it was read.
    pub(super) fn of_piece(piece: Piece) -> (Self, OwnedSemaphorePermit) {
        (Self { plain: piece.plain, hash: piece.plain_hash, guard: None }, piece.permit)
    }

    /// Hashes `plain`, and compares that with what the caller says.
    pub(super) async fn verified(plain: BytesMut, hash: [u8; 32]) -> Result<Self> {
        let chunk = Self::of(plain).await?;
        if chunk.hash != hash {
            let message = "the hash is not the BLAKE3 hash of this chunk, so the chunk was not sent";
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
        Ok(chunk)
    }

    /// The same chunk with a guard, such as the permit of a fair limiter. A [`Writer`](super::Writer) drops the guard as soon as
    /// the chunk is durable or has failed.
    pub fn holding(self, guard: impl Send + Sync + 'static) -> Self {
        // The guard is never used, so a panic cannot expose it half changed.
        Self { guard: Some(Box::new(std::panic::AssertUnwindSafe(guard))), ..self }
    }

    /// The plaintext.
    pub fn bytes(&self) -> &[u8] {
        &self.plain
    }

    /// BLAKE3 of [`bytes`](Self::bytes).
    pub fn hash(&self) -> [u8; 32] {
        self.hash
    }

    /// Gives the plaintext back.
    pub fn into_bytes(self) -> BytesMut {
        self.plain
    }
}
