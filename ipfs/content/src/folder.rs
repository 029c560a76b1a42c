//! Paths through folders, ours and those of strangers. Large folders are spread over many blocks, their shards.

use std::collections::VecDeque;

use futures::stream::{self, BoxStream, StreamExt as _};
use ipfs_format::uri::IpfsPath;
use ipfs_format::{Child, Cid, Entry, HashStart, Node, Step};

use crate::ahead::Ahead;
use crate::blocks::{damaged, open, read};
use crate::{Blocks, DfsError, ErrorCode, Reserved, Result};

/// Folders that one path may lead through.
const MOST_NAMES: usize = 256;
/// Blocks of a folder in a row that have no entry. An honest folder has at most one for each three bits of a hash.
const MOST_WITHOUT_ENTRIES: u32 = 22;
/// How large a shard is expected to be.
const SHARD_BYTES: u64 = 64 * 1024;

/// Where a path leads.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Resolved {
    /// The CID with which the path begins, and one for each name in it. Never empty.
    pub roots: Vec<Cid>,
}

impl Resolved {
    /// Of the file or folder to which the path leads.
    pub fn cid(&self) -> &Cid {
        &self.roots[self.roots.len() - 1]
    }
}

/// Follows a path. The block at its end is not fetched.
///
/// # Errors
/// `not_found` if a folder has no such entry, or nobody gives one of its blocks.
pub async fn resolve(blocks: &impl Blocks, path: &IpfsPath) -> Result<Resolved> {
    if path.path.len() > MOST_NAMES {
        return Err(DfsError::new(ErrorCode::LimitExceeded, "the path leads through too many folders"));
    }
    let mut roots = vec![path.cid];
    let mut folder = path.cid;
    for name in &path.path {
        folder = find(blocks, folder, name).await?;
        roots.push(folder);
    }
    Ok(Resolved { roots })
}

/// The entry of a folder with this name.
async fn find(blocks: &impl Blocks, folder: Cid, name: &str) -> Result<Cid> {
    let missing = || DfsError::new(ErrorCode::NotFound, format!("{folder} has no entry {name:?}"));
    let (mut block, mut depth) = (folder, 0);
    // This loop has an end: at some depth all bits of the name's hash are used, and then there is no further step.
    loop {
        let step = match open(blocks, &block).await? {
            Node::Folder(entries) if depth == 0 => {
                entries.into_iter().find(|entry| entry.name == name).map_or(Step::Missing, Step::Entry)
            }
            Node::Shard(shard) => shard.step(name, depth),
            _ => Step::Missing,
        };
        match step {
            Step::Entry(entry) => return Ok(entry.cid),
            Step::Shard(next) => block = next,
            Step::Missing => return Err(missing()),
        }
        depth += 1;
    }
}

/// All entries of a folder, in no certain order.
pub fn entries<B: Blocks>(blocks: B, folder: Cid) -> BoxStream<'static, Result<Entry>> {
    let for_found = Reserved::of(&blocks);
    let shards = Ahead::new(blocks, folder, HashStart::default());
    let listing = Listing { shards, found: VecDeque::new(), for_found, without: 0 };
    let next = |mut listing: Listing<B>| async move {
        let entry = listing.next().await?;
        Ok::<_, DfsError>(entry.map(|entry| (entry, listing)))
    };
    stream::try_unfold(listing, next).boxed()
}

struct Listing<B> {
    shards: Ahead<B, HashStart>,
    /// Of the last block.
    found: VecDeque<Entry>,
    for_found: Reserved,
    /// How many blocks without an entry have come since the last entry. So a folder that leads nowhere does not cost much
    /// work.
    without: u32,
}

impl<B: Blocks> Listing<B> {
    async fn next(&mut self) -> Result<Option<Entry>> {
        loop {
            if let Some(entry) = self.found.pop_front() {
                self.without = 0;
                return Ok(Some(entry));
            }
            let Some((cid, start, block)) = self.shards.next().await? else { return Ok(None) };
            self.without += 1;
            if self.without > MOST_WITHOUT_ENTRIES {
                return Err(damaged(&cid, "a folder has parts without any entry"));
            }
            match read(&cid, block)? {
                Node::Folder(entries) if start == HashStart::default() => self.found = entries.into(),
                Node::Shard(shard) => {
                    let below = shard.parts(start).map_err(|error| damaged(&cid, &error.to_string()))?;
                    let below = below.into_iter().map(|(cid, start)| (cid, SHARD_BYTES, start)).collect();
                    self.shards.need_next(&cid, below)?;
                    self.found.extend(shard.children().iter().filter_map(|child| match child {
                        Child::Entry(entry) => Some(entry.clone()),
                        Child::Shard(_) => None,
                    }));
                }
                _ if start != HashStart::default() => {
                    return Err(damaged(&cid, "it should be a part of a folder"));
                }
                _ => return Err(DfsError::new(ErrorCode::NotFound, format!("{cid} is not a folder"))),
            }
            self.found.shrink_to_fit();
            let bytes = self.found.iter().map(|entry| size_of::<Entry>() + entry.name.len());
            self.for_found.resize(bytes.sum::<usize>() as u64)?;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt as _;
    use ipfs_format::Profile;

    use super::*;
    use crate::in_memory::{InMemory, cid_of};

    fn names(count: u32) -> impl Iterator<Item = String> {
        (0..count).map(|number| format!("{number}.json"))
    }

    fn path(cid: Cid, names: &[&str]) -> IpfsPath {
        IpfsPath { cid, path: names.iter().map(|name| (*name).to_owned()).collect() }
    }

    #[tokio::test]
    async fn paths_lead_through_small_and_large_folders() {
        for profile in Profile::ALL {
            let blocks = InMemory::default();
            let large = blocks.put_folder(profile, names(10_000));
            // UnixFS: a folder.
            let root = blocks.put_links(&[(large, "all", 1), (cid_of("7.json"), "seven", 1)], &[8, 1]);
            for (names, end) in [
                (&[][..], root),
                (&["all"][..], large),
                (&["all", "0.json"][..], cid_of("0.json")),
                (&["all", "9999.json"][..], cid_of("9999.json")),
                (&["seven"][..], cid_of("7.json")),
            ] {
                let found = resolve(&blocks, &path(root, names)).await.unwrap();
                assert_eq!(
                    (found.cid(), found.roots.len()),
                    (&end, names.len() + 1),
                    "{profile:?} {names:?}"
                );
            }
            for names in [&["al"][..], &["all", "10000.json"], &["seven", "of"], &["all", "0.json", "x"]] {
                let error = resolve(&blocks, &path(root, names)).await.unwrap_err();
                assert_eq!(error.code, ErrorCode::NotFound, "{profile:?} {names:?}");
            }
            // The end of a path need not be there.
            blocks.remove(&cid_of("7.json"));
            assert!(resolve(&blocks, &path(root, &["seven"])).await.is_ok());
        }
    }

    #[tokio::test]
    async fn a_folder_gives_all_its_entries_once() {
        for (profile, count) in
            [(Profile::UnixfsV0_2015, 0), (Profile::UnixfsV1_2025, 3), (Profile::UnixfsV1_2025, 10_000)]
        {
            let blocks = InMemory::default();
            let folder = blocks.put_folder(profile, names(count));
            let found: Vec<Entry> = entries(blocks, folder).try_collect().await.unwrap();
            let mut found: Vec<_> = found.into_iter().map(|entry| entry.name).collect();
            let mut expected: Vec<_> = names(count).collect();
            found.sort();
            expected.sort();
            assert_eq!(found, expected);
        }
    }

    /// Each block is small and has a good digest. Together they could keep a server busy for ever.
    #[tokio::test]
    async fn folders_without_entries_end_soon() {
        let blocks = InMemory::default();
        // UnixFS: a shard with 256 slots.
        let shard = [8, 5, 0x28, 0x22, 0x30, 0x80, 2];
        let mut folder = blocks.put_links(&[], &shard);
        for _ in 0..40 {
            folder = blocks.put_links(&[(folder, "00", 1), (folder, "01", 1)], &shard);
        }
        let error = entries(blocks, folder).try_next().await.unwrap_err();
        assert_eq!(error.code, ErrorCode::Integrity);
    }

    /// A few blocks that lead to one another could seem to have more names than there is room for anywhere.
    #[tokio::test]
    async fn a_part_of_a_folder_is_in_one_place() {
        let blocks = InMemory::default();
        let folder = blocks.put_folder(Profile::UnixfsV1_2025, names(10_000));
        let Node::Shard(root) = open(&blocks, &folder).await.unwrap() else { panic!("it is a large folder") };
        let parts: Vec<_> = root.parts(HashStart::default()).unwrap();
        let part = parts[0].0;
        // UnixFS: a shard with 256 slots.
        let twice = blocks.put_links(&[(part, "00", 1), (part, "01", 1)], &[8, 5, 0x28, 0x22, 0x30, 0x80, 2]);
        let error = entries(blocks, twice).try_collect::<Vec<_>>().await.unwrap_err();
        assert_eq!(error.code, ErrorCode::Integrity);
    }
}
