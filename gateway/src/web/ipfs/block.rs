//! One block as an answer, for clients that check it themselves.

use admission::holding;
use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use dfs_client::{DfsError, ErrorCode, Memory};
use dfs_types::limits::KIB;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, future};
use http::Method;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use ipfs_content::{Found, PublishedFile};
use ipfs_format::Cid;

use super::part::{Part, put, sent};
use super::source::Source;
use crate::telemetry;

/// So much of a block is held for each client without asking. Content of files is read in such pieces if there is no memory.
const FREE_BYTES: usize = 64 * KIB as usize;

/// # Errors
/// `not_found` if nobody has the block.
pub async fn answer(head: &Parts, source: &Source, cid: &Cid) -> Result<Response, DfsError> {
    let block = Block::open(source, cid).await?;
    let etag = format!("\"{cid}.raw\"");
    let part = Part::of(&head.headers, &etag, block.size());
    let range = part.range();
    let body = if head.method == Method::HEAD || range.is_empty() {
        Body::empty()
    } else {
        sent(block.read(range.start, range.end).await?)
    };
    let mut response = part.respond(&etag, body);
    put(response.headers_mut(), CONTENT_TYPE, "application/vnd.ipld.raw");
    Ok(response)
}

pub enum Block {
    /// A piece of a published file, with what stands before and after the content. It can have a megabyte, so it is sent as the
    /// file is.
    Leaf { before: Bytes, file: PublishedFile, after: Bytes },
    /// Any other one.
    Whole { bytes: Bytes, source: Source },
}

impl Block {
    /// # Errors
    /// `not_found` if nobody has it.
    pub async fn open(source: &Source, cid: &Cid) -> Result<Self, DfsError> {
        let anywhere = &source.anywhere;
        if let Some(Found::File(file)) = anywhere.published.find(cid, anywhere.from.clone()).await?
            && file.place().level == 0
        {
            let (before, after) = file.layout().leaf_frame(file.place().number);
            return Ok(Self::Leaf { before: before.into(), file, after: after.into() });
        }
        Ok(Self::Whole { bytes: source.needed(cid).await?, source: source.clone() })
    }

    fn size(&self) -> u64 {
        match self {
            Self::Leaf { before, file, after } => before.len() as u64 + file.size() + after.len() as u64,
            Self::Whole { bytes, .. } => bytes.len() as u64,
        }
    }

    /// The bytes between these places.
    ///
    /// # Errors
    /// `overloaded` if the block has to be in memory as a whole, and there is none.
    pub async fn read(
        self,
        from: u64,
        to: u64,
    ) -> Result<BoxStream<'static, Result<Bytes, DfsError>>, DfsError> {
        match self {
            Self::Leaf { before, file, after } => {
                let begin = before.len() as u64;
                let end = begin + file.size();
                let wanted = from.clamp(begin, end) - begin..to.clamp(begin, end) - begin;
                let content = if wanted.is_empty() {
                    stream::empty().boxed()
                } else {
                    file.read(wanted).await?.boxed()
                };
                let frame = |bytes| stream::iter([Ok(bytes)]);
                let all =
                    frame(cut(before, 0, from, to)).chain(content).chain(frame(cut(after, end, from, to)));
                Ok(all.filter(|part| future::ready(!matches!(part, Ok(bytes) if bytes.is_empty()))).boxed())
            }
            Self::Whole { bytes, source } => {
                let bytes = counted(&source.memory, bytes).ok_or_else(no_memory)?;
                Ok(stream::iter([Ok(cut(bytes, 0, from, to))]).boxed())
            }
        }
    }
}

/// Bytes for a client, which can take them as slowly as it likes. Long ones have a part of the memory that all strangers share.
/// None: there is not enough of it.
pub fn counted(memory: &Memory, bytes: Bytes) -> Option<Bytes> {
    if bytes.len() <= FREE_BYTES {
        return Some(bytes);
    }
    let permit = memory.try_take(bytes.len() as u64)?;
    Some(holding(bytes, permit))
}

/// The error for bytes that could not be [`counted`].
pub fn no_memory() -> DfsError {
    telemetry::refused("memory");
    DfsError::new(ErrorCode::Overloaded, "no memory for this block: retry later")
}

/// What these bytes have of a range. They begin at `at`.
fn cut(bytes: Bytes, at: u64, from: u64, to: u64) -> Bytes {
    let place = |wanted: u64| wanted.saturating_sub(at).min(bytes.len() as u64) as usize;
    let (from, to) = (place(from), place(to));
    bytes.slice(from.min(to)..to)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Strangers could ask for many long blocks, and take none of them.
    #[test]
    fn long_blocks_share_the_memory_of_strangers() {
        let (memory, long) = (Memory::new(3 * FREE_BYTES as u64), Bytes::from(vec![7; 2 * FREE_BYTES]));
        let held = counted(&memory, long.clone()).unwrap();
        assert!(held == long && counted(&memory, long.clone()).is_none());
        assert!(counted(&memory, long.slice(..FREE_BYTES)).is_some(), "each client may have so much");
        drop(held);
        assert!(counted(&memory, long).is_some());
    }

    #[test]
    fn a_range_can_begin_and_end_in_the_frame() {
        let bytes = Bytes::from_static(b"0123456789");
        for (from, to, want) in [
            (0, 200, "0123456789"),
            (103, 105, "34"),
            (0, 101, "0"),
            (109, 300, "9"),
            (0, 50, ""),
            (110, 120, ""),
        ] {
            assert_eq!(cut(bytes.clone(), 100, from, to), want, "{from}..{to}");
        }
    }
}
