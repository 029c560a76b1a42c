//! Reads content of a published file, and gives out no byte before the leaf that it is in was checked.
//!
//! A leaf has up to 1 MiB, and a client can take it as slowly as it likes. So the memory for it comes from an amount that
//! all reads share. If there is no memory for a leaf, it is read twice: first only to check it, and then in small parts to
//! give it out.

use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use admission::holding;
use bytes::{Bytes, BytesMut};
use dfs_client::ReadStream;
use futures::{Stream, StreamExt as _};
use ipfs_format::Place;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument as _;

use crate::checked::{LeafHash, Node, other_content};
use crate::file::not_to_be_had;
use crate::published::MOST_TRIES;
use crate::{DfsError, ErrorCode, PublishedFile, Result};

/// How often a read looks whether the file is still published.
const LOOK: Duration = Duration::from_secs(2);

/// Checked bytes, in order. Ends after the first error. Dropping it stops the reading.
pub struct Content {
    parts: mpsc::Receiver<Result<Bytes>>,
    _reader: AbortOnDropHandle<()>,
}

impl Stream for Content {
    type Item = Result<Bytes>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.parts.poll_recv(context)
    }
}

/// Begins to read the bytes from `at` to `end` of the file. They are hashed in a task of their own, while others are on
/// their way to the caller.
pub(crate) async fn start(file: PublishedFile, at: u64, end: u64) -> Result<Content> {
    let (send, parts) = mpsc::channel(1);
    let mut reader = Reader { file, at, end, send, pieces: None, node: None };
    if at < end {
        let pieces = match reader.open().await {
            Ok(pieces) => pieces,
            Err(error) => {
                reader.switch(error).await?;
                reader.open().await?
            }
        };
        reader.pieces = Some(pieces);
    }
    let reading = AbortOnDropHandle::new(tokio::spawn(reader.read().in_current_span()));
    Ok(Content { parts, _reader: reading })
}

struct Reader {
    file: PublishedFile,
    /// The next byte that the caller gets.
    at: u64,
    end: u64,
    send: mpsc::Sender<Result<Bytes>>,
    /// From the leaf on that has the next byte.
    pieces: Option<Pieces>,
    /// The digests of the leaves around the last one.
    node: Option<Arc<Node>>,
}

impl Reader {
    async fn read(mut self) {
        let mut failures = 0;
        while self.at < self.end {
            let (file, before) = (self.file.clone(), self.at);
            let error = tokio::select! {
                biased;
                error = unpublished(file) => error,
                read = self.leaves() => match read {
                    Ok(()) => return,
                    Err(error) => error,
                },
            };
            if self.send.is_closed() {
                // The caller is gone, and nothing is wrong with the file.
                return;
            }
            // A long read can last longer than many publications.
            failures = if self.at > before { 1 } else { failures + 1 };
            let failed = if failures < MOST_TRIES { self.switch(error).await } else { Err(error) };
            if let Err(error) = failed {
                // The caller may be gone now; then nobody needs to know.
                let _ = self.send.send(Err(error)).await;
                return;
            }
        }
    }

    async fn leaves(&mut self) -> Result<()> {
        while self.at < self.end {
            self.leaf().await?;
        }
        Ok(())
    }

    /// Goes on with another publication of the same content.
    async fn switch(&mut self, error: DfsError) -> Result<()> {
        let other = self.file.instead(error).await?;
        // It may be in the middle of another file.
        let (before, now) = (self.file.content().start, other.content().start);
        (self.at, self.end) = (self.at - before + now, self.end - before + now);
        (self.file, self.pieces, self.node) = (other, None, None);
        Ok(())
    }

    /// Checks the leaf that has the next byte, and gives out what is wanted of it.
    async fn leaf(&mut self) -> Result<()> {
        let layout = Arc::clone(self.file.shape());
        let leaf = self.at / layout.profile().leaf_bytes();
        let node = self.node(leaf).await?;
        let digest = node.digest(leaf).ok_or_else(other_content)?;
        let content = layout.content(Place { level: 0, number: leaf });
        let mut pieces = match self.pieces.take() {
            Some(pieces) => pieces,
            None => self.open().await?,
        };
        if node.is_known(leaf) {
            self.pass_on(&mut pieces, content).await?;
            self.pieces = Some(pieces);
            return Ok(());
        }

        let length = content.end - content.start;
        let mut hash = LeafHash::new(&layout, leaf);
        let first = pieces.next(length).await?;
        hash.update(&first);
        let mut left = length - first.len() as u64;
        let permit = if left > 0 { self.file.published().shared_memory().try_take(length) } else { None };
        // From here on no piece is kept while the next one is awaited, because it may have the memory that the next one
        // needs.
        let checked = match permit {
            None if left == 0 => Some(first),
            None => {
                drop(first);
                while left > 0 {
                    let piece = pieces.next(left).await?;
                    hash.update(&piece);
                    left -= piece.len() as u64;
                }
                None
            }
            Some(permit) => {
                let mut bytes = BytesMut::with_capacity(length as usize);
                bytes.extend_from_slice(&first);
                drop(first);
                while left > 0 {
                    let piece = pieces.next(left).await?;
                    hash.update(&piece);
                    bytes.extend_from_slice(&piece);
                    left -= piece.len() as u64;
                }
                Some(holding(bytes, permit))
            }
        };
        hash.must_be(digest)?;
        node.know(leaf);
        match checked {
            Some(bytes) => self.give(content.start, bytes).await?,
            None => {
                let wanted = self.at..self.end.min(content.end);
                let mut again = Pieces::open(&self.file, &wanted).await?;
                self.pass_on(&mut again, wanted).await?;
            }
        }
        self.pieces = Some(pieces);
        Ok(())
    }

    /// Opens the file at the leaf that has the next byte. Leaves are checked as a whole.
    async fn open(&self) -> Result<Pieces> {
        let layout = self.file.layout();
        let leaf_bytes = layout.profile().leaf_bytes();
        let end = self.end.div_ceil(leaf_bytes).saturating_mul(leaf_bytes).min(layout.size());
        Pieces::open(&self.file, &(self.at / leaf_bytes * leaf_bytes..end)).await
    }

    /// The digests above a leaf.
    async fn node(&mut self, leaf: u64) -> Result<Arc<Node>> {
        if let Some(node) = self.node.as_ref().filter(|node| node.digest(leaf).is_some()) {
            return Ok(Arc::clone(node));
        }
        let node = self.file.above(leaf).await?;
        self.node = Some(Arc::clone(&node));
        Ok(node)
    }

    /// Gives out content that is known to be right. `range` is where `pieces` are now.
    async fn pass_on(&mut self, pieces: &mut Pieces, range: Range<u64>) -> Result<()> {
        let mut start = range.start;
        while start < range.end {
            let piece = pieces.next(range.end - start).await?;
            let length = piece.len() as u64;
            self.give(start, piece).await?;
            start += length;
        }
        Ok(())
    }

    /// Gives out what the caller wants of these bytes, which begin at `start` in the file.
    async fn give(&mut self, start: u64, bytes: Bytes) -> Result<()> {
        let bytes = cut(start, bytes, &(self.at..self.end));
        if bytes.is_empty() {
            return Ok(());
        }
        let length = bytes.len() as u64;
        let gone = |_| DfsError::new(ErrorCode::Unavailable, "the caller stopped reading the content");
        self.send.send(Ok(bytes)).await.map_err(gone)?;
        self.at += length;
        Ok(())
    }
}

/// Ends when the file is not published any more. It runs beside the reading, which never waits for the answer.
async fn unpublished(file: PublishedFile) -> DfsError {
    loop {
        sleep(LOOK).await;
        match file.is_published().await {
            Ok(true) => {}
            Ok(false) => return DfsError::new(ErrorCode::NotFound, "the content is not published any more"),
            // Nobody can say so now. A read by name goes on then too, until it has to ask for more chunks.
            Err(error) if error.is_retryable() => {}
            Err(error) => return error,
        }
    }
}

/// The part of some bytes that is in a range of the file.
pub(crate) fn cut(start: u64, mut bytes: Bytes, wanted: &Range<u64>) -> Bytes {
    let end = start + bytes.len() as u64;
    let (from, to) = (wanted.start.clamp(start, end), wanted.end.clamp(start, end));
    if from >= to {
        return Bytes::new();
    }
    bytes.truncate((to - start) as usize);
    bytes.split_off((from - start) as usize)
}

/// The content of a file from some byte on, in pieces of any length.
struct Pieces {
    stream: ReadStream,
    rest: Bytes,
}

impl Pieces {
    async fn open(file: &PublishedFile, range: &Range<u64>) -> Result<Self> {
        Ok(Self { stream: file.open(range).await?, rest: Bytes::new() })
    }

    /// At least one byte, and at most `most`.
    async fn next(&mut self, most: u64) -> Result<Bytes> {
        while self.rest.is_empty() {
            let short = || DfsError::new(ErrorCode::Integrity, "a published file is shorter than it was");
            self.rest = self.stream.next().await.ok_or_else(short)?.map_err(not_to_be_had)?;
        }
        let length = usize::try_from(most).unwrap_or(usize::MAX).min(self.rest.len());
        Ok(self.rest.split_to(length))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_wanted_bytes_are_given_out() {
        let bytes = Bytes::from_static(b"0123456789");
        for (wanted, expected) in [
            (0..1000, "0123456789"),
            (100..110, "0123456789"),
            (103..1000, "3456789"),
            (0..103, "012"),
            (104..105, "4"),
            (0..100, ""),
            (110..200, ""),
            (105..105, ""),
        ] {
            assert_eq!(cut(100, bytes.clone(), &wanted), expected, "{wanted:?}");
        }
    }
}
