//! Reads files that others have cut into blocks, in any way. Each block was checked against its CID when it came, and each
//! says how much of the file is in it and below it. If that is not true, the read ends there.

use std::ops::Range;

use bytes::Bytes;
use dfs_types::limits::MIB;
use futures::stream::{self, BoxStream, StreamExt as _};
use ipfs_format::{Cid, FilePart, Node};

use crate::ahead::Ahead;
use crate::blocks::{damaged, open, read};
use crate::reading::cut;
use crate::{Blocks, DfsError, ErrorCode, Result};

/// Blocks above one another. Honest files have less than ten.
const MOST_LEVELS: u32 = 64;
/// How many bytes of blocks may be fetched for each byte of the file, beside [`FREE_BYTES`]. Honest files seldom need two.
const MOST_BYTES_FOR_ONE: u64 = 8;
const FREE_BYTES: u64 = 16 * MIB;
/// A block without content counts as so many bytes more, because it is work to fetch it.
const BLOCK_WORK: u64 = 4096;

/// What a CID stands for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Item {
    File {
        size: u64,
    },
    Folder,
    /// A symbolic link, with the path to which it leads.
    Symlink(String),
    /// Not a part of a file or folder.
    Other,
}

/// Looks what a CID stands for. It fetches one block.
///
/// # Errors
/// `not_found` if nobody gives it.
pub async fn look(blocks: &impl Blocks, cid: &Cid) -> Result<Item> {
    Ok(match open(blocks, cid).await? {
        Node::Raw(content) => Item::File { size: content.len() as u64 },
        Node::File { size, .. } => Item::File { size },
        Node::Folder(_) | Node::Shard(_) => Item::Folder,
        Node::Symlink(path) => Item::Symlink(path),
        Node::Other => Item::Other,
    })
}

/// The bytes of a file in this range, which is cut to what is there. Blocks are fetched before they are needed, and only
/// those that the range needs.
pub fn read_file<B: Blocks>(blocks: B, cid: Cid, range: Range<u64>) -> BoxStream<'static, Result<Bytes>> {
    let parts = Ahead::new(blocks, cid, Part { start: 0, size: None, level: 0 });
    let next = |mut file: File<B>| async move {
        let bytes = file.next().await?;
        Ok::<_, DfsError>(bytes.map(|bytes| (bytes, file)))
    };
    stream::try_unfold(File { parts, range, work: 0, given: 0 }, next).boxed()
}

struct File<B> {
    parts: Ahead<B, Part>,
    range: Range<u64>,
    /// The bytes of blocks that were fetched, and in `given` the bytes of the file that the caller got from them.
    work: u64,
    given: u64,
}

/// What the block above a part says of it.
struct Part {
    /// Where in the file it begins.
    start: u64,
    /// How much of the file it has. None: there is no block above.
    size: Option<u64>,
    level: u32,
}

impl<B: Blocks> File<B> {
    async fn next(&mut self) -> Result<Option<Bytes>> {
        while let Some((cid, part, block)) = self.parts.next().await? {
            let bytes = block.len() as u64;
            let (content, parts, size) = match read(&cid, block)? {
                Node::Raw(content) => (content, Vec::new(), bytes),
                Node::File { data, parts, size } => (data, parts, size),
                _ => return Err(DfsError::new(ErrorCode::NotFound, format!("{cid} is not a file"))),
            };
            if part.size.is_some_and(|expected| expected != size) {
                return Err(damaged(&cid, "it has another size than the block above says"));
            }
            if part.level >= MOST_LEVELS {
                return Err(damaged(&cid, "it is below too many others"));
            }
            let below = wanted(&part, content.len() as u64, &parts, &self.range);
            self.parts.need_next(&cid, below)?;
            let content = cut(part.start, content, &self.range);
            self.work += bytes + if content.is_empty() { BLOCK_WORK } else { 0 };
            self.given += content.len() as u64;
            if self.work > FREE_BYTES + MOST_BYTES_FOR_ONE * self.given {
                return Err(damaged(&cid, "the file has too many blocks for its content"));
            }
            if !content.is_empty() {
                return Ok(Some(content));
            }
        }
        Ok(None)
    }
}

/// The parts below a block that have something of the range. `content` bytes of the file are in the block itself.
///
/// Parts without content are left out. So each block that is fetched leads to a byte for the caller.
fn wanted(above: &Part, content: u64, parts: &[FilePart], range: &Range<u64>) -> Vec<(Cid, u64, Part)> {
    let mut start = above.start + content;
    let mut wanted = Vec::new();
    for part in parts {
        let end = start + part.size;
        if start.max(range.start) < end.min(range.end) {
            let below = Part { start, size: Some(part.size), level: above.level + 1 };
            wanted.push((part.cid, part.size, below));
        }
        start = end;
    }
    wanted
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt as _;
    use ipfs_format::{Profile, RAW, sha256};

    use super::*;
    use crate::in_memory::InMemory;

    async fn bytes(blocks: &InMemory, cid: Cid, range: Range<u64>) -> Result<Vec<u8>> {
        let pieces: Vec<Bytes> = read_file(blocks.clone(), cid, range).try_collect().await?;
        Ok(pieces.concat())
    }

    #[tokio::test]
    async fn any_part_of_a_file_can_be_read() {
        // A file of three levels in two profiles.
        let content = (0..262_151u32).map(|at| (at ^ (at >> 11)) as u8).collect::<Vec<_>>().repeat(175);
        let size = content.len() as u64;
        for profile in Profile::ALL {
            let blocks = InMemory::default();
            let cid = blocks.put_file(profile, &content).cid();
            assert_eq!(look(&blocks, &cid).await, Ok(Item::File { size }));
            for range in [0..0, 0..1, 262_143..262_145, size - 6..size + 100, size..size + 1, 0..u64::MAX] {
                let (start, end) = (range.start as usize, range.end.min(size) as usize);
                let found = bytes(&blocks, cid, range).await.unwrap();
                assert!(found == content[start..end], "{profile:?} {start}");
            }
        }
    }

    #[tokio::test]
    async fn only_blocks_that_are_needed_are_fetched() {
        let blocks = InMemory::default();
        let content = vec![7; 300_000];
        let profile = Profile::V1Raw256K174;
        let file = blocks.put_file(profile, &content);
        blocks.remove(&profile.cid(RAW, &sha256(&content[262_144..])));
        assert_eq!(bytes(&blocks, file.cid(), 0..262_144).await.unwrap().len(), 262_144);
        let error = bytes(&blocks, file.cid(), 0..262_145).await.unwrap_err();
        assert_eq!(error.code, ErrorCode::NotFound);
    }

    #[tokio::test]
    async fn a_file_that_lies_about_its_parts_ends_there() {
        let blocks = InMemory::default();
        let leaf = blocks.put_file(Profile::V1Raw256K174, b"hello").cid();
        // UnixFS: a file with parts of 5 and 6 bytes. The second one has 5.
        let file = blocks.put_links(&[(leaf, "", 5), (leaf, "", 5)], &[8, 2, 0x18, 11, 0x20, 5, 0x20, 6]);
        assert_eq!(bytes(&blocks, file, 0..5).await.unwrap(), b"hello");
        assert_eq!(bytes(&blocks, file, 0..6).await.unwrap_err().code, ErrorCode::Integrity);
    }

    /// Each byte can be below sixty blocks of two megabytes, and the caller would wait for it as long as it takes.
    #[tokio::test]
    async fn a_file_of_blocks_with_little_content_ends_soon() {
        let blocks = InMemory::default();
        let mut part = blocks.put_raw("a");
        for _ in 0..60 {
            // UnixFS: a file with one part of one byte.
            part = blocks.put_links(&[(part, "", 1)], &[8, 2, 0x18, 1, 0x20, 1]);
        }
        let sizes = [0x20, 1].repeat(100);
        let file = blocks.put_links(&[(part, "", 1); 100], &[&[8, 2, 0x18, 100][..], &sizes].concat());
        assert_eq!(bytes(&blocks, file, 0..10).await.unwrap(), b"aaaaaaaaaa");
        assert_eq!(bytes(&blocks, file, 0..100).await.unwrap_err().code, ErrorCode::Integrity);
    }
}
