//! Manifest pages: the clear list of a page's chunks, and one sealed message with their secrets.
//!
//! The message is bound to the hash of the clear list, and its key to upload and place. So it does not open if entries were
//! swapped, removed or mixed, or if the block index of one was changed. [`dfs_types::clear_list`] reads and writes every list;
//! [`ClearEntry`] knows only raw chunks.

use dfs_types::limits::{MAX_CHUNK_BYTES, MAX_PAGE_CHUNKS};
use dfs_types::{ChunkId, Entropy, Secret, UploadId, clear_list};
use zeroize::Zeroizing;

use crate::aead::{MESSAGE_OVERHEAD, expand, open_message, seal_message};
use crate::error::FormatError;

/// Bytes of the entry of a raw chunk in a clear list.
pub const CLEAR_ENTRY_BYTES: usize = 36;
const SECRET_BYTES: usize = 32;

/// One raw chunk of a page, with what the metadata service may know of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClearEntry {
    pub chunk: ChunkId,
    /// Plaintext bytes, 1 to 64 MiB.
    pub length: u32,
}

/// L: `(chunk_id || u32 length)*`.
pub fn encode_clear(entries: &[ClearEntry]) -> Vec<u8> {
    let mut list = Vec::with_capacity(entries.len() * CLEAR_ENTRY_BYTES);
    for entry in entries {
        list.extend_from_slice(entry.chunk.as_bytes());
        list.extend_from_slice(&entry.length.to_be_bytes());
    }
    list
}

/// Reads a clear list of 1 to 1,024 raw chunks. One with a compressed chunk is refused.
pub fn decode_clear(list: &[u8]) -> Result<Vec<ClearEntry>, FormatError> {
    let (entries, rest) = list.as_chunks::<CLEAR_ENTRY_BYTES>();
    if !rest.is_empty() || !(1..=MAX_PAGE_CHUNKS).contains(&entries.len()) {
        return Err(FormatError::ClearListLength { length: list.len() as u64 });
    }
    let read = |(index, entry): (u32, &[u8; CLEAR_ENTRY_BYTES])| {
        let (chunk, length) = entry.split_first_chunk::<32>().expect("36 bytes begin with 32");
        let length = u32::from_be_bytes(length.try_into().expect("36 bytes end with 4"));
        if length == 0 || u64::from(length) > MAX_CHUNK_BYTES {
            return Err(FormatError::ClearEntryLength { index });
        }
        Ok(ClearEntry { chunk: ChunkId(*chunk), length })
    };
    (0..).zip(entries).map(read).collect()
}

/// Seals the secrets of a page's chunks, in the order of its clear list. `first_index` is the index of
/// the page's first chunk in the upload.
pub fn seal_page(
    version_key: &Secret<32>,
    upload: &UploadId,
    first_index: u32,
    clear: &[u8],
    secrets: &[Secret<32>],
    entropy: &dyn Entropy,
) -> Result<Vec<u8>, FormatError> {
    let count = count_clear(clear)?;
    if secrets.len() != count {
        return Err(FormatError::PageCount { expected: count as u64, found: secrets.len() as u64 });
    }
    let mut plain = Zeroizing::new(Vec::with_capacity(count * SECRET_BYTES));
    for secret in secrets {
        plain.extend_from_slice(secret.expose());
    }
    let key = page_key(version_key, upload, first_index);
    Ok(seal_message(&key, blake3::hash(clear).as_bytes(), &plain, entropy))
}

/// The secrets of a page's chunks, in the order of its clear list.
pub fn open_page(
    version_key: &Secret<32>,
    upload: &UploadId,
    first_index: u32,
    clear: &[u8],
    blob: &[u8],
) -> Result<Vec<Secret<32>>, FormatError> {
    let count = count_clear(clear)?;
    if blob.len() != count * SECRET_BYTES + MESSAGE_OVERHEAD {
        let found = (blob.len().saturating_sub(MESSAGE_OVERHEAD) / SECRET_BYTES) as u64;
        return Err(FormatError::PageCount { expected: count as u64, found });
    }
    let key = page_key(version_key, upload, first_index);
    let plain = open_message(&key, blake3::hash(clear).as_bytes(), blob).ok_or(FormatError::PageForged)?;
    Ok(plain.as_chunks::<SECRET_BYTES>().0.iter().map(|secret| Secret::new(*secret)).collect())
}

/// The hash over all pages of a version, which its root keeps: `BLAKE3` over `BLAKE3(L) ||
/// BLAKE3(blob)` of each page in order.
pub struct PagesHasher(blake3::Hasher);

impl PagesHasher {
    pub fn new() -> Self {
        Self(blake3::Hasher::new())
    }

    pub fn page(&mut self, clear: &[u8], blob: &[u8]) {
        self.0.update(blake3::hash(clear).as_bytes());
        self.0.update(blake3::hash(blob).as_bytes());
    }

    pub fn finish(self) -> [u8; 32] {
        *self.0.finalize().as_bytes()
    }
}

impl Default for PagesHasher {
    fn default() -> Self {
        Self::new()
    }
}

/// The hash by which a commit names its content, however that is divided into pages: `BLAKE3` in key derivation mode over
/// `chunk_id || u64 size || secret` of each chunk in order.
pub struct ChunkListHasher(blake3::Hasher);

impl ChunkListHasher {
    pub fn new() -> Self {
        Self(blake3::Hasher::new_derive_key("dfs chunk list v1"))
    }

    /// `size` counts the bytes of content, also of a compressed chunk.
    pub fn chunk(&mut self, id: &[u8], size: u64, secret: &[u8]) {
        self.0.update(id).update(&size.to_be_bytes()).update(secret);
    }

    pub fn finish(&self) -> [u8; 32] {
        *self.0.finalize().as_bytes()
    }
}

impl Default for ChunkListHasher {
    fn default() -> Self {
        Self::new()
    }
}

fn page_key(version_key: &Secret<32>, upload: &UploadId, first_index: u32) -> Secret<32> {
    expand(version_key, &[b"dfs manifest v1 page\0", upload.as_bytes(), &first_index.to_be_bytes()])
}

fn count_clear(clear: &[u8]) -> Result<usize, FormatError> {
    let count = clear_list::count(clear).filter(|count| (1..=MAX_PAGE_CHUNKS).contains(count));
    count.ok_or(FormatError::ClearListLength { length: clear.len() as u64 })
}

#[cfg(test)]
mod tests {
    use dfs_types::OsEntropy;
    use dfs_types::clear_list::Entry;
    use dfs_types::compression::BlockIndex;

    use super::*;

    #[test]
    fn a_page_opens_only_with_the_index_that_it_was_sealed_with() {
        let (key, upload, chunk) = (Secret::new([1; 32]), UploadId([2; 16]), ChunkId([3; 32]));
        let list = |size, stored_size, end| {
            let index = BlockIndex::new(size, stored_size, vec![end]).unwrap();
            clear_list::encode(&[Entry::compressed(chunk, index)])
        };
        let clear = list(1000, 300, 250);
        let blob = seal_page(&key, &upload, 0, &clear, &[Secret::new([4; 32])], &OsEntropy).unwrap();
        assert_eq!(open_page(&key, &upload, 0, &clear, &blob).unwrap().len(), 1);
        assert!(decode_clear(&clear).is_err(), "it would lose the index");
        let raw = |size| clear_list::encode(&[Entry::raw(chunk, size)]);
        for forged in [list(999, 300, 250), list(1000, 301, 250), list(1000, 300, 251), raw(300), raw(1000)] {
            assert!(matches!(open_page(&key, &upload, 0, &forged, &blob), Err(FormatError::PageForged)));
        }
        assert_eq!(raw(300), encode_clear(&[ClearEntry { chunk, length: 300 }]));
    }
}
