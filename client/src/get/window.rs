//! Finds out which chunks come next. The client asks for the places of a few chunks at a time, always of the version that
//! the first answer named, and asks again when the grants in an answer grow old.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use chunk_format::tree::GROUP_BYTES;
use dfs_proto::v1;
use dfs_types::compression::block_bytes;
use dfs_types::{ChunkId, DfsError, ErrorCode};
use tokio::time::Instant;

use crate::{Client, Result};

/// Chunks asked for at once: enough to stay ahead, few enough that their grants stay fresh.
const WINDOW_CHUNKS: u32 = 32;
/// Grants live 60 s of cluster time; older plans than this are asked for again.
const FRESH: Duration = Duration::from_secs(40);

/// A part of one chunk that a read needs.
pub(crate) struct Part {
    pub chunk: v1::ReadChunk,
    /// Inside the chunk's content.
    pub offset: u64,
    /// At least 1.
    pub length: u64,
    /// The read takes nothing before it from this chunk.
    pub is_first: bool,
    /// The read takes all of the chunk, in one part or more.
    pub is_whole: bool,
}

impl Part {
    /// Inside the chunk's content.
    pub fn range(&self) -> Range<u64> {
        self.offset..self.offset + self.length
    }
}

pub(crate) struct Windows {
    client: Client,
    pinned: PinnedVersion,
    /// Where the read begins, the next plaintext byte to plan, and the end.
    begin: u64,
    next: u64,
    end: u64,
    planned: VecDeque<v1::ReadChunk>,
    asked: Instant,
    pub realm: Bytes,
}

/// Opens a read; with the answer's inline content, if it has any, still in it.
pub(crate) async fn open(
    client: &Client,
    file: v1::FileSelector,
    offset: u64,
    length: u64,
) -> Result<v1::OpenReadResponse> {
    client.inner.rpc.read(&client.inner.dials, client.patience(), request(client, file, offset, length)).await
}

pub(super) fn request(
    client: &Client,
    file: v1::FileSelector,
    offset: u64,
    length: u64,
) -> v1::OpenReadRequest {
    let domain = client.inner.config.domain.clone();
    v1::OpenReadRequest {
        file: Some(file),
        offset,
        length,
        max_chunks: WINDOW_CHUNKS,
        domain,
        reads_stripes: true,
        reads_compressed: true,
        knows_customer_keys: true,
        with_shared_realm: false,
        read_token: Bytes::new(),
    }
}

/// The version with which a read began, and the latest read token for it. Clones share the token.
#[derive(Clone)]
pub(crate) struct PinnedVersion {
    file: v1::FileSelector,
    token: Arc<Mutex<Bytes>>,
}

impl PinnedVersion {
    pub fn of(first: &v1::OpenReadResponse) -> Self {
        Self::new(first.info.as_ref().unwrap_or(&v1::FileInfo::default()), first.read_token.clone())
    }

    pub fn new(info: &v1::FileInfo, read_token: Bytes) -> Self {
        let by = Some(v1::file_selector::By::FileId(info.file_id.clone()));
        let file = v1::FileSelector { by, version: Some(info.version) };
        Self { file, token: Arc::new(Mutex::new(read_token)) }
    }

    /// Where the chunks of a range are now, with fresh grants.
    pub async fn plan(&self, client: &Client, offset: u64, length: u64) -> Result<Vec<v1::ReadChunk>> {
        let read_token = self.token().clone();
        let request =
            v1::OpenReadRequest { read_token, ..request(client, self.file.clone(), offset, length) };
        let plan = client.inner.rpc.read(&client.inner.dials, client.patience(), request).await?;
        // A member of an older release gives none, and the next one may be newer.
        if !plan.read_token.is_empty() {
            *self.token() = plan.read_token;
        }
        Ok(plan.chunks)
    }

    /// The same for the chunk at this offset.
    pub async fn chunk_at(&self, client: &Client, offset: u64, id: &ChunkId) -> Result<v1::ReadChunk> {
        self.plan(client, offset, 1)
            .await?
            .into_iter()
            .find(|chunk| chunk.chunk_id == id.0[..])
            .ok_or_else(gap)
    }

    fn token(&self) -> MutexGuard<'_, Bytes> {
        self.token.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Windows {
    /// Goes on from the first answer, for the bytes `[offset, end)`.
    pub fn new(client: Client, first: v1::OpenReadResponse, offset: u64, end: u64) -> Self {
        let pinned = PinnedVersion::of(&first);
        Self::resume(client, pinned, first.realm_id, (first.chunks.into(), Instant::now()), offset..end)
    }

    /// Reads a range of a version that was pinned before. `planned` are its first chunks, if any, as of `asked`.
    pub fn resume(
        client: Client,
        pinned: PinnedVersion,
        realm: Bytes,
        (planned, asked): (VecDeque<v1::ReadChunk>, Instant),
        range: Range<u64>,
    ) -> Self {
        Self { client, pinned, begin: range.start, next: range.start, end: range.end, planned, asked, realm }
    }

    pub fn pinned(&self) -> &PinnedVersion {
        &self.pinned
    }

    /// How many bytes are not planned yet.
    pub fn left(&self) -> u64 {
        self.end - self.next
    }

    /// Takes back the latest part, which had this chunk and length. The plan stays, because the version may be gone by now.
    pub fn rewind(&mut self, chunk: v1::ReadChunk, length: u64) {
        self.next -= length;
        if self.planned.front().is_none_or(|front| front.offset != chunk.offset) {
            self.planned.push_front(chunk);
        }
    }

    /// Whether the chunk that is planned next has all of these bytes.
    pub fn ends_in_next_chunk(&self) -> bool {
        self.planned.front().is_some_and(|chunk| self.end <= chunk.offset.saturating_add(chunk.size))
    }

    /// The next part, or `None` at the end. It has at most `most` bytes, and at least the rest of a group.
    pub async fn next(&mut self, most: u64) -> Result<Option<Part>> {
        if self.next >= self.end {
            return Ok(None);
        }
        self.refresh().await?;
        let chunk = self.planned.pop_front().ok_or_else(gap)?;
        let part = cut(chunk, self.begin, self.next, self.end, most).ok_or_else(gap)?;
        self.next += part.length;
        if self.next < self.end && part.offset + part.length < part.chunk.size {
            // The next part is of the same chunk.
            self.planned.push_front(part.chunk.clone());
        }
        Ok(Some(part))
    }

    /// `most`, or a block if the next chunk is compressed and has longer ones. Shorter parts would each fetch all of it.
    pub async fn at_least_a_block(&mut self, most: u64) -> Result<u64> {
        self.refresh().await?;
        let compressed = self.planned.front().filter(|chunk| chunk.compressed.is_some());
        Ok(compressed.map_or(most, |chunk| most.max(block_bytes(chunk.size))))
    }

    /// [`next`](Self::next) with [`at_least_a_block`](Self::at_least_a_block).
    pub async fn next_blocks(&mut self, most: u64) -> Result<Option<Part>> {
        let most = self.at_least_a_block(most).await?;
        self.next(most).await
    }

    /// Plans the next chunks, if there are more and no fresh plan has them.
    async fn refresh(&mut self) -> Result<()> {
        if self.next < self.end && (self.planned.is_empty() || self.asked.elapsed() > FRESH) {
            self.planned = self.pinned.plan(&self.client, self.next, self.end - self.next).await?.into();
            self.asked = Instant::now();
        }
        Ok(())
    }
}

/// What a read of `[begin, end)` takes next from `chunk`, which must hold byte `next`. A part ends where a group ends, because
/// groups are checked as a whole, and nobody should fetch one twice. For the same reason a part of a compressed chunk ends with
/// a block, if `most` reaches the end of one.
fn cut(chunk: v1::ReadChunk, begin: u64, next: u64, end: u64, most: u64) -> Option<Part> {
    let chunk_end = chunk.offset.checked_add(chunk.size)?;
    if !(chunk.offset..chunk_end).contains(&next) || next >= end {
        return None;
    }
    let offset = next - chunk.offset;
    let (limit, block) = (offset.saturating_add(most), block_bytes(chunk.size));
    let part_end = match chunk.compressed {
        Some(_) if limit >= chunk.size => chunk.size,
        Some(_) if limit / block > offset / block => limit / block * block,
        _ => (limit / GROUP_BYTES).max(offset / GROUP_BYTES + 1) * GROUP_BYTES,
    };
    let length = (end.min(chunk_end) - next).min(part_end - offset);
    let is_first = offset == 0 || next == begin;
    let is_whole = begin <= chunk.offset && chunk_end <= end;
    Some(Part { offset, length, chunk, is_first, is_whole })
}

fn gap() -> DfsError {
    DfsError::new(ErrorCode::Integrity, "the read plan has a gap where a chunk should be")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chunk(offset: u64, size: u64) -> v1::ReadChunk {
        v1::ReadChunk { offset, size, ..Default::default() }
    }

    #[test]
    fn parts_are_cut_to_the_range() {
        let part = cut(chunk(100, 50), 120, 120, 1000, u64::MAX).unwrap();
        assert_eq!((part.offset, part.length), (20, 30));
        let part = cut(chunk(100, 50), 120, 120, 130, u64::MAX).unwrap();
        assert_eq!((part.offset, part.length), (20, 10));
        for (offset, size, next) in [(100, 50, 99), (100, 50, 150), (100, 0, 100), (u64::MAX, 2, u64::MAX)] {
            assert!(
                cut(chunk(offset, size), next, next, u64::MAX, u64::MAX).is_none(),
                "{offset} {size} {next}"
            );
        }
    }

    #[test]
    fn a_part_says_whether_the_read_takes_more_of_the_chunk() {
        for (begin, next, end, first, whole) in [
            (0, 100, 1000, true, true),
            (100, 120, 150, false, true),
            (0, 100, 149, true, false),
            (101, 101, 1000, true, false),
            (101, 120, 1000, false, false),
        ] {
            let part = cut(chunk(100, 50), begin, next, end, 1).unwrap();
            assert_eq!((part.is_first, part.is_whole), (first, whole), "{begin} {next} {end}");
        }
    }

    #[test]
    fn parts_of_a_compressed_chunk_end_with_a_block_if_they_reach_one() {
        let (group, block) = (GROUP_BYTES, 5 * GROUP_BYTES + 1);
        let chunk = v1::ReadChunk { compressed: Some(Default::default()), ..chunk(0, 16 * block - 3) };
        for (next, most, length) in [
            (0, 4 * group, 4 * group),
            (4 * group, 4 * group, group + 1),
            (block, 12 * group, 2 * block),
            (14 * block, 2 * block - 3, 2 * block - 3),
            (7, u64::MAX, 16 * block - 10),
        ] {
            assert_eq!(cut(chunk.clone(), 0, next, u64::MAX, most).unwrap().length, length, "{next} {most}");
        }
    }

    #[test]
    fn parts_end_with_a_group() {
        let group = GROUP_BYTES;
        for (next, most, length) in [
            (0, 4 * group, 4 * group),
            (0, 4 * group + 9, 4 * group),
            (5, 4 * group, 4 * group - 5),
            (group - 1, group, 1),
            (group, 1, group),
            (9 * group + 7, 4 * group, 3),
        ] {
            let part = cut(chunk(100, 9 * group + 10), 0, 100 + next, u64::MAX, most).unwrap();
            assert_eq!((part.offset, part.length), (next, length), "{next} {most}");
        }
    }
}
