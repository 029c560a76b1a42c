//! All blocks of a file or folder, each before those to which it links. CAR files have this order. So a reader can check
//! each block when it comes, because an earlier one has named it.

use std::collections::HashSet;
use std::ops::Range;

use bytes::Bytes;
use dfs_client::Memory;
use futures::stream::{self, BoxStream, StreamExt as _};
use ipfs_format::{Child, Cid, MAX_BLOCK_BYTES, Node, inline_block, links};
use tokio::sync::OwnedSemaphorePermit;

use crate::ahead::Ahead;
use crate::blocks::{damaged, read};
use crate::checked::sha256;
use crate::{Blocks, DfsError, ErrorCode, Result};

/// The memory for CIDs of blocks that were given out, if the source has none that all reads share.
const SEEN_BYTES: u64 = 16 * 1024 * 1024;
/// Memory is taken for so many CIDs at once. A hash table has room for twice as many as are in it, and once more while it
/// grows.
const AT_ONCE: usize = 4096;
/// The first CIDs need none of this memory.
const FREE: usize = 1024;
const BYTES_AT_ONCE: u64 = AT_ONCE as u64 * 4 * size_of::<u128>() as u64;
/// How large the blocks of folders are expected to be.
const FOLDER_BYTES: u64 = 64 * 1024;
/// Codecs without links, beside that of plain bytes: JSON and CBOR.
const WITHOUT_LINKS: [u64; 2] = [0x0200, 0x51];

/// Which blocks are wanted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Extent {
    /// Only the first one.
    Block,
    /// Those that are needed to read this part of a file, or the names in a folder.
    Entity(Range<u64>),
    All,
}

/// The blocks from `first` on. With `duplicates`, a block comes as often as others link to it.
pub fn walk<B: Blocks>(
    blocks: B,
    first: Cid,
    extent: Extent,
    duplicates: bool,
) -> BoxStream<'static, Result<(Cid, Bytes)>> {
    let seen = (!duplicates).then(|| Seen {
        blocks: HashSet::new(),
        partly: HashSet::new(),
        memory: blocks.memory().cloned().unwrap_or_else(|| Memory::new(SEEN_BYTES)),
        permits: Vec::new(),
    });
    let all = Wanted { start: 0, size: None, whole: true };
    let walk = Walk { blocks: Ahead::new(blocks, first, all), extent, seen };
    let next = |mut walk: Walk<B>| async move {
        let block = walk.next().await?;
        Ok::<_, DfsError>(block.map(|block| (block, walk)))
    };
    stream::try_unfold(walk, next).boxed()
}

struct Walk<B> {
    blocks: Ahead<B, Wanted>,
    extent: Extent,
    seen: Option<Seen>,
}

/// What is wanted of a block.
#[derive(Clone, Copy)]
struct Wanted {
    /// Where in its file it begins.
    start: u64,
    /// How much of the file it has, if only a part of the file is wanted. Then that must be true.
    size: Option<u64>,
    /// Everything below it is wanted too.
    whole: bool,
}

/// A block below another one, with how much content it may have.
type Below = (Cid, u64, Wanted);

impl<B: Blocks> Walk<B> {
    async fn next(&mut self) -> Result<Option<(Cid, Bytes)>> {
        loop {
            if let Some(seen) = &self.seen {
                self.blocks.leave_out(|cid| seen.has_all(cid));
            }
            let Some((cid, wanted, block)) = self.blocks.next().await? else { return Ok(None) };
            let mut below = self.below(&cid, wanted, &block)?;
            let mut is_new = true;
            if let Some(seen) = &mut self.seen {
                // Somebody can link to the same block thousands of times.
                let mut named = HashSet::new();
                below.retain(|(cid, _, wanted)| {
                    !seen.has_all(cid) && (!wanted.whole || named.insert(short(cid)))
                });
                is_new = seen.add(&cid, wanted.whole)?;
            }
            self.blocks.need_next(&cid, below)?;
            if is_new {
                return Ok(Some((cid, block)));
            }
        }
    }

    /// The blocks that are wanted below this one.
    fn below(&self, cid: &Cid, wanted: Wanted, block: &Bytes) -> Result<Vec<Below>> {
        let (all, range) = match &self.extent {
            Extent::Block => return Ok(Vec::new()),
            Extent::Entity(range) => (false, range.clone()),
            Extent::All => (true, 0..u64::MAX),
        };
        let all_of = |cid: Cid, bytes: u64| (cid, bytes, Wanted { start: 0, size: None, whole: true });
        let node = read(cid, block.clone())?;
        let size = match &node {
            Node::Raw(content) => content.len() as u64,
            Node::File { size, .. } => *size,
            _ => 0,
        };
        if wanted.size.is_some_and(|expected| expected != size) {
            return Err(damaged(cid, "it has another size than the block above says"));
        }
        Ok(match node {
            Node::Raw(_) | Node::Symlink(_) => Vec::new(),
            Node::File { parts, .. } if all => {
                parts.into_iter().map(|part| all_of(part.cid, part.size)).collect()
            }
            Node::File { data, parts, .. } => {
                let mut start = wanted.start.saturating_add(data.len() as u64);
                let mut below = Vec::new();
                for part in parts {
                    let end = start.saturating_add(part.size);
                    if start.max(range.start) < end.min(range.end) {
                        let whole = range.start <= start && end <= range.end;
                        below.push((part.cid, part.size, Wanted { start, size: Some(part.size), whole }));
                    }
                    start = end;
                }
                below
            }
            Node::Folder(entries) if all => {
                entries.into_iter().map(|entry| all_of(entry.cid, entry.dag_size)).collect()
            }
            Node::Folder(_) => Vec::new(),
            Node::Shard(shard) => {
                let below = shard.children().iter().filter_map(|child| match child {
                    Child::Shard(cid) => Some(all_of(*cid, FOLDER_BYTES)),
                    Child::Entry(entry) => all.then(|| all_of(entry.cid, entry.dag_size)),
                });
                below.collect()
            }
            Node::Other if all && !WITHOUT_LINKS.contains(&cid.codec()) => {
                let links = links(cid, block).map_err(|error| damaged(cid, &error.to_string()))?;
                links.into_iter().map(|link| all_of(link, MAX_BLOCK_BYTES as u64)).collect()
            }
            Node::Other => Vec::new(),
        })
    }
}

/// Blocks that were given out.
struct Seen {
    blocks: HashSet<u128>,
    /// Those of which only a part was wanted. There are a few where the wanted part of a file begins and ends.
    partly: HashSet<u128>,
    memory: Memory,
    permits: Vec<OwnedSemaphorePermit>,
}

impl Seen {
    /// Whether the block and everything below it need not come again.
    fn has_all(&self, cid: &Cid) -> bool {
        let block = short(cid);
        self.blocks.contains(&block) && !self.partly.contains(&block)
    }

    /// Notes a block. Returns false if it was there before.
    fn add(&mut self, cid: &Cid, whole: bool) -> Result<bool> {
        if self.blocks.len() + self.partly.len() >= FREE + self.permits.len() * AT_ONCE {
            let none =
                "no memory to track which blocks were sent: ask for them with duplicates, or retry later";
            let permit = self.memory.try_take(BYTES_AT_ONCE);
            self.permits.push(permit.ok_or_else(|| DfsError::new(ErrorCode::Overloaded, none))?);
        }
        let block = short(cid);
        if whole {
            self.partly.remove(&block);
        } else {
            self.partly.insert(block);
        }
        Ok(self.blocks.insert(block))
    }
}

/// Half of a hash is enough to tell blocks apart.
fn short(cid: &Cid) -> u128 {
    // Small blocks can be in their CIDs, and many of them begin in the same way.
    let hashed = inline_block(cid).map(|block| sha256(&[&block]));
    let digest = hashed.as_ref().map_or(cid.hash().digest(), |hash| &hash[..]);
    let mut half = [0; 16];
    let length = digest.len().min(half.len());
    half[..length].copy_from_slice(&digest[..length]);
    u128::from_be_bytes(half) ^ u128::from(cid.codec())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    use futures::TryStreamExt as _;
    use ipfs_format::Profile;

    use super::*;
    use crate::in_memory::{InMemory, cid_of};

    async fn cids(blocks: &InMemory, first: Cid, extent: Extent, duplicates: bool) -> Vec<Cid> {
        let all: Vec<_> = walk(blocks.clone(), first, extent, duplicates).try_collect().await.unwrap();
        all.into_iter().map(|(cid, _)| cid).collect()
    }

    #[tokio::test]
    async fn a_file_comes_with_the_blocks_that_a_part_of_it_needs() {
        let (blocks, profile) = (InMemory::default(), Profile::V1Raw256K174);
        let leaf = profile.leaf_bytes();
        // The first two pieces are equal.
        let content: Vec<u8> = (0..3 * leaf).map(|at| u8::from(at >= 2 * leaf)).collect();
        let root = blocks.put_file(profile, &content).cid();
        let all = cids(&blocks, root, Extent::All, true).await;
        assert_eq!((all.len(), all[0], all[1] == all[2], all[2] == all[3]), (4, root, true, false));
        assert_eq!(cids(&blocks, root, Extent::All, false).await, [root, all[1], all[3]]);
        assert_eq!(cids(&blocks, root, Extent::Block, true).await, [root]);
        for (range, want) in [
            (0..1, vec![root, all[1]]),
            (leaf - 1..leaf + 1, vec![root, all[1], all[2]]),
            (3 * leaf - 1..9 * leaf, vec![root, all[3]]),
            (9 * leaf..9 * leaf, vec![root]),
        ] {
            assert_eq!(cids(&blocks, root, Extent::Entity(range.clone()), true).await, want, "{range:?}");
        }
    }

    #[tokio::test]
    async fn a_folder_comes_with_its_names_or_with_everything() {
        for count in [2, 3000] {
            let blocks = InMemory::default();
            let names = || (0..count).map(|number| format!("{number:0100}"));
            let root = blocks.put_folder(Profile::UnixfsV1_2025, names());
            let own = cids(&blocks, root, Extent::Entity(0..u64::MAX), false).await;
            let all = cids(&blocks, root, Extent::All, false).await;
            assert_eq!((own[0], own.len() > 1, all.len()), (root, count > 2, own.len() + count));
            assert!(names().all(|name| all.contains(&cid_of(&name)) && !own.contains(&cid_of(&name))));
            // A block that is missing must not look like the end.
            blocks.remove(&cid_of(&names().next().unwrap()));
            let cut: Result<Vec<_>> = walk(blocks, root, Extent::All, false).try_collect().await;
            assert_eq!(cut.unwrap_err().code, ErrorCode::NotFound);
        }
    }

    /// What a client asks for can begin and end in two equal parts of a file. It needs another piece of each.
    #[tokio::test]
    async fn equal_parts_come_with_all_that_is_wanted_of_them() {
        let blocks = InMemory::default();
        let (a, b) = (blocks.put_raw("a"), blocks.put_raw("b"));
        // UnixFS: files with the sizes of their parts.
        let part = blocks.put_links(&[(a, "", 1), (b, "", 1)], &[8, 2, 0x18, 2, 0x20, 1, 0x20, 1]);
        let root = blocks.put_links(&[(part, "", 2), (part, "", 2)], &[8, 2, 0x18, 4, 0x20, 2, 0x20, 2]);
        for (range, want) in
            [(0..4, [root, part, a, b]), (1..3, [root, part, b, a]), (1..4, [root, part, b, a])]
        {
            assert_eq!(cids(&blocks, root, Extent::Entity(range.clone()), false).await, want, "{range:?}");
        }
    }

    #[derive(Clone)]
    struct Counted(InMemory, Arc<AtomicU32>);

    impl Blocks for Counted {
        async fn block(&self, cid: &Cid) -> Result<Option<Bytes>> {
            self.1.fetch_add(1, Ordering::Relaxed);
            self.0.block(cid).await
        }
    }

    /// A link has forty bytes, and the block to which it leads can have two million.
    #[tokio::test]
    async fn a_block_with_thousands_of_links_to_it_is_fetched_once() {
        let blocks = InMemory::default();
        let leaf = blocks.put_raw("a");
        let root = blocks.put_links(&vec![(leaf, "", 1); 10_000], &[8, 2]);
        let counted = Counted(blocks, Arc::default());
        let all: Vec<_> = walk(counted.clone(), root, Extent::All, false).try_collect().await.unwrap();
        assert_eq!((all.len(), counted.1.load(Ordering::Relaxed)), (2, 2));
    }
}
