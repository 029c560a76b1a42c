//! Checks what is on disk: one chunk against its id, or all chunks one after the other.

use chunk_format::tree::GroupHasher;
use dfs_types::limits::MIB;
use serde::{Deserialize, Serialize};

use super::{ChunkKey, ChunkStore, StoreError};

/// Bytes read at once.
const PIECE_BYTES: u64 = MIB;

/// What became of a check.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// Every byte was read and hashes to the chunk id, and so do the stored group hashes.
    Good,
    /// There is no such chunk (any more).
    Absent,
    /// It is there and damaged. The text says why.
    Bad(String),
}

/// Reads the whole chunk, bypassing the page cache, and checks it against its id. Memory: 2 MiB.
///
/// # Errors
/// Those of the index. If the disk cannot read the chunk, the chunk is `Bad`.
pub fn verify(store: &dyn ChunkStore, key: &ChunkKey) -> Result<Verdict, StoreError> {
    let Some(meta) = store.get(key)? else { return Ok(Verdict::Absent) };
    match check(store, key, meta.sealed_length) {
        Ok(()) => Ok(Verdict::Good),
        Err(StoreError::NotFound) => Ok(Verdict::Absent),
        Err(StoreError::Damaged(why) | StoreError::Io(why)) => Ok(Verdict::Bad(why)),
        Err(error) => Err(error),
    }
}

fn check(store: &dyn ChunkStore, key: &ChunkKey, sealed_length: u64) -> Result<(), StoreError> {
    let mut hasher = GroupHasher::with_length(sealed_length);
    let mut offset = 0;
    while offset < sealed_length {
        let len = PIECE_BYTES.min(sealed_length - offset);
        hasher.update(&store.read_direct(key, offset, len as usize)?);
        offset += len;
    }
    let (id, groups) = hasher.finish();
    if id != key.chunk {
        return Err(StoreError::Damaged("the bytes do not hash to the chunk id".to_owned()));
    }
    if store.groups(key)? != groups {
        return Err(StoreError::Damaged("the stored group hashes are not those of the bytes".to_owned()));
    }
    Ok(())
}

/// One unit of scrubbing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Scrub<Cursor = ChunkKey> {
    pub chunks: u64,
    pub bytes: u64,
    /// Chunks that were found to be bad. Quarantined ones are not read again.
    pub bad: Vec<(ChunkKey, String)>,
    /// Where to go on; none at the end of the store.
    pub next: Option<Cursor>,
}

/// How far a pass of [`ChunkStore::sweep`] has come. It holds across restarts, and is a part of the file `SCRUB`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SweepCursor {
    /// The pass reads this segment and those above it, and then those below it.
    pub first_segment: u32,
    /// The place of the next record.
    pub segment: u32,
    pub offset: u64,
    /// What lies here or above was written after the pass began.
    pub end_segment: u32,
    pub end_offset: u64,
}

/// Verifies chunks above `after` until `budget_bytes` are read. At least one chunk is done, so that
/// every walk ends. Chunks that change meanwhile are skipped or seen, never reported as bad.
pub fn scrub(
    store: &dyn ChunkStore,
    after: Option<&ChunkKey>,
    budget_bytes: u64,
) -> Result<Scrub, StoreError> {
    const PAGE: usize = 64;
    let mut done = Scrub { chunks: 0, bytes: 0, bad: Vec::new(), next: after.copied() };
    loop {
        let page = store.list(done.next.as_ref(), PAGE)?;
        for (key, meta) in &page {
            done.next = Some(*key);
            if meta.quarantined {
                continue;
            }
            if let Verdict::Bad(why) = verify(store, key)? {
                done.bad.push((*key, why));
            }
            done.chunks += 1;
            done.bytes += meta.sealed_length;
            if done.bytes >= budget_bytes {
                return Ok(done);
            }
        }
        if page.len() < PAGE {
            done.next = None;
            return Ok(done);
        }
    }
}
