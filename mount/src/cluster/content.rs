//! Reads a pinned version. The kernel asks for 128 KiB at a time, so reads that follow each other share one stream, which
//! fetches ahead. Any other read fetches only its range.

use std::sync::{Mutex, PoisonError};

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use dfs_client::{DfsError, ErrorCode, PinnedFile, ReadRange, ReadStream, StoredChunk};
use dfs_types::limits::{KIB, MIB};
use futures::TryStreamExt as _;

use super::Cluster;
use super::upload::ClusterUpload;
use crate::store::{Content, Edit, StoreResult};

/// The kernel's read-ahead calls arrive out of order by about so much.
const SLACK: u64 = 256 * KIB;
/// Longer reads are those of a commit.
const LONGEST_STREAMED: u64 = MIB;

pub(super) struct ClusterContent {
    cluster: Cluster,
    file: PinnedFile,
    /// Where the last read ended.
    last_end: Mutex<u64>,
    cursor: tokio::sync::Mutex<Option<Cursor>>,
}

/// A stream, and the bytes that it gave last: `behind` from `start` on, then `current`.
struct Cursor {
    stream: ReadStream,
    start: u64,
    /// A copy, because a stream that is short of memory waits until its bytes are dropped.
    behind: Vec<u8>,
    current: Bytes,
}

impl Cursor {
    fn middle(&self) -> u64 {
        self.start + self.behind.len() as u64
    }

    fn end(&self) -> u64 {
        self.middle() + self.current.len() as u64
    }

    fn reaches(&self, offset: u64) -> bool {
        (self.start..=self.end() + SLACK).contains(&offset)
    }

    async fn read(&mut self, offset: u64, length: u64) -> StoreResult<Bytes> {
        while self.end() < offset + length {
            let from = offset.saturating_sub(SLACK).clamp(self.start, self.end());
            (self.behind, self.start) = (self.copy(from, self.end()), from);
            self.current = Bytes::new();
            self.current = self.stream.try_next().await?.ok_or_else(too_short)?;
        }
        Ok(match offset.checked_sub(self.middle()) {
            Some(at) => self.current.slice(at as usize..(at + length) as usize),
            None => self.copy(offset, offset + length).into(),
        })
    }

    fn copy(&self, from: u64, to: u64) -> Vec<u8> {
        let middle = self.middle();
        let first = (from.min(middle) - self.start) as usize..(to.min(middle) - self.start) as usize;
        let second = from.saturating_sub(middle) as usize..to.saturating_sub(middle) as usize;
        [&self.behind[first], &self.current[second]].concat()
    }
}

impl ClusterContent {
    pub fn new(cluster: Cluster, file: PinnedFile) -> Self {
        Self { cluster, file, last_end: Mutex::new(0), cursor: tokio::sync::Mutex::new(None) }
    }

    /// None if the read is not in sequence.
    async fn read_streamed(&self, offset: u64, length: u64) -> StoreResult<Option<Bytes>> {
        let last_end = std::mem::replace(
            &mut *self.last_end.lock().unwrap_or_else(PoisonError::into_inner),
            offset + length,
        );
        let mut slot = self.cursor.lock().await;
        // It is out of its slot while it is used, so an error or a timeout ends it.
        let mut cursor = match slot.take_if(|cursor| cursor.reaches(offset)) {
            Some(cursor) => cursor,
            None if offset == last_end => {
                *slot = None;
                let stream = self.file.read(ReadRange { offset, length: None }).await?;
                Cursor { stream, start: offset, behind: Vec::new(), current: Bytes::new() }
            }
            None => return Ok(None),
        };
        let bytes = cursor.read(offset, length).await?;
        *slot = Some(cursor);
        Ok(Some(bytes))
    }
}

#[async_trait]
impl Content for ClusterContent {
    async fn read(&self, offset: u64, length: u64) -> StoreResult<Bytes> {
        if length <= LONGEST_STREAMED
            && let Some(bytes) = self.read_streamed(offset, length).await?
        {
            return Ok(bytes);
        }
        let mut stream = self.file.read(ReadRange::new(offset, length)).await?;
        let mut all = BytesMut::with_capacity(length as usize);
        while let Some(bytes) = stream.try_next().await? {
            all.extend_from_slice(&bytes);
        }
        if all.len() as u64 == length { Ok(all.freeze()) } else { Err(too_short()) }
    }

    async fn edit(&self, key: &str, expected: u64) -> StoreResult<Option<Edit>> {
        let (writer, old) = self.file.edit(&self.cluster.path(key), expected).await?;
        let chunks = old.iter().map(StoredChunk::size).collect();
        let upload = Box::new(ClusterUpload::new(self.cluster.clone(), key, writer, old));
        Ok(Some(Edit { upload, chunks }))
    }
}

fn too_short() -> DfsError {
    DfsError::new(ErrorCode::Integrity, "the content is shorter than its version says")
}
