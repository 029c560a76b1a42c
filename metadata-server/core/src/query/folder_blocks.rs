//! What the blocks of a published folder name. A folder's publication has only its listings, and each file has a publication of its
//! own. The blocks say which these are, so renames do not matter, and no row has to be kept in step.
//!
//! A listing is served only while a file below it is. So the names of deleted files do not stay public.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::PrincipalId;
use dfs_types::limits::MAX_KEY_BYTES;
use ipfs_format::{Child, Digest, HashStart, Node, Profile, decode, digest_of, sha256};

use super::published::{Numbered, next_block};
use crate::kv::KvRead;
use crate::rows::published::{
    Publications, PublishedBlocks, fingerprint, listed_by, listed_by_any, publisher_number,
};
use crate::rows::versions::Versions;
use crate::rows::{self, RowError};
use crate::rules::published::{is_complete, named_file_of};
use crate::rules::published_data::published_data;
use crate::rules::publishing::is_there;

/// Rows that the search for a served file reads. Anonymous callers cause it, so a large folder is judged by a sample.
pub(super) const MAX_WITNESS_LOOKS: usize = 2048;
/// Reading so much of a block is as much work as a look at a publication.
pub(super) const BYTES_OF_LOOK: usize = 16 * 1024;
/// The newest versions of a file that are searched for a rename from below feature level 12.
const SEARCHED_VERSIONS: usize = 16;
/// Files by which a folder is located, and the rows that are read for each.
const LOCATING_FILES: usize = 16;
const LOOKS_PER_LOCATING_FILE: usize = 64;

/// The links of a block.
#[derive(Default)]
pub(super) struct BlockLinks {
    /// Sorted. That is a random order, so a part of them is a fair sample.
    pub digests: Vec<Digest>,
    /// The block is an inner part of a large folder, whose listing needs all its parts.
    is_inner_shard: bool,
}

impl BlockLinks {
    /// A block that is no part of a folder has none.
    pub fn of(block: Bytes) -> Self {
        let (children, is_inner_shard) = children(block);
        let digests: BTreeSet<Digest> = children.iter().filter_map(digest_of_child).collect();
        Self { digests: digests.into_iter().collect(), is_inner_shard }
    }
}

/// Also returns whether the block is an inner shard.
fn children(block: Bytes) -> (Vec<Child>, bool) {
    match decode(&Profile::default().folder_cid(&Digest::default()), block) {
        Ok(Node::Folder(entries)) => (entries.into_iter().map(Child::Entry).collect(), false),
        Ok(Node::Shard(shard)) => (shard.children().to_vec(), shard.parts(HashStart::default()).is_err()),
        _ => (Vec::new(), false),
    }
}

fn digest_of_child(child: &Child) -> Option<Digest> {
    match child {
        Child::Entry(entry) => digest_of(&entry.cid),
        Child::Shard(cid) => digest_of(cid),
    }
}

/// A published folder, and the work that reading it has taken.
pub(super) struct PublishedFolder<'a> {
    kv: &'a dyn KvRead,
    publication: u64,
    row: &'a v1::PublicationRow,
    pub looks: usize,
}

impl<'a> PublishedFolder<'a> {
    pub fn new(kv: &'a dyn KvRead, publication: u64, row: &'a v1::PublicationRow) -> Self {
        Self { kv, publication, row, looks: 0 }
    }

    /// Whether its root is served. A folder that names no file always is.
    pub fn is_served(&mut self) -> Result<bool, RowError> {
        let Ok(root) = Digest::try_from(self.row.root.as_ref()) else { return Ok(true) };
        let links = self.own_block(&root)?.map(BlockLinks::of).unwrap_or_default();
        Ok(self.has_served_file(links.digests)?.unwrap_or(true))
    }

    /// The same for one of its blocks. One that says nothing by itself goes with the root.
    pub fn serves(&mut self, block: Bytes) -> Result<bool, RowError> {
        let links = BlockLinks::of(block);
        let digests = if links.is_inner_shard { Vec::new() } else { links.digests };
        self.has_served_file(digests)?.map_or_else(|| self.is_served(), Ok)
    }

    /// None: there is no file below these links. Subfolders take turns, so that a deleted one does not use up all looks.
    fn has_served_file(&mut self, links: Vec<Digest>) -> Result<Option<bool>, RowError> {
        let end = self.looks + MAX_WITNESS_LOOKS;
        let (mut turns, mut seen, mut has_files) = (VecDeque::from([links]), BTreeSet::new(), false);
        while self.looks < end
            && let Some(mut links) = turns.pop_front()
        {
            let Some(digest) = links.pop() else { continue };
            turns.push_back(links);
            if !seen.insert(digest) {
                continue;
            }
            if let Some(block) = self.own_block(&digest)? {
                turns.push_back(BlockLinks::of(block).digests);
                continue;
            }
            has_files = true;
            let (kv, folder) = (self.kv, (self.publication, self.row));
            let is_witness = |file: &Numbered| {
                Ok(is_complete(&file.1) && holds(kv, folder, file)? && is_there(kv, file.0, &file.1)?)
            };
            // Content that is published very often leaves looks for the other links.
            if self.any_file(&digest, MAX_WITNESS_LOOKS / 2, is_witness)? {
                return Ok(Some(true));
            }
        }
        Ok(has_files.then_some(false))
    }

    /// The key to which the folder's files have moved, by a sample. None: one is still in the folder, or they went different ways.
    pub fn moved_key(&mut self) -> Result<Option<String>, RowError> {
        let Ok(root) = Digest::try_from(self.row.root.as_ref()) else { return Ok(None) };
        let (kv, folder) = (self.kv, (self.publication, self.row));
        let (mut waiting, end) = (vec![(String::new(), root)], self.looks + MAX_WITNESS_LOOKS);
        let mut samples: Vec<BTreeSet<String>> = Vec::new();
        while self.looks < end
            && samples.len() < LOCATING_FILES
            && let Some((path, digest)) = waiting.pop()
        {
            if let Some(block) = self.own_block(&digest)? {
                let below = children(block).0.into_iter().take(MAX_WITNESS_LOOKS).filter_map(|child| {
                    let path = match &child {
                        Child::Entry(entry) => format!("{path}/{}", entry.name),
                        Child::Shard(_) => path.clone(),
                    };
                    Some((path, digest_of_child(&child)?))
                });
                waiting.extend(below.filter(|(path, _)| path.len() <= MAX_KEY_BYTES));
                continue;
            }
            // Files with the same content can suggest several keys.
            let mut keys = BTreeSet::new();
            let stays = self.any_file(&digest, LOOKS_PER_LOCATING_FILE, |file| {
                if !(holds(kv, folder, file)? && is_there(kv, file.0, &file.1)?) {
                    return Ok(false);
                }
                let key = &file.1.key;
                let above = path.strip_prefix('/').and_then(|name| key.strip_suffix(name));
                keys.extend(above.filter(|key| key.is_empty() || key.ends_with('/')).map(str::to_owned));
                Ok(key.starts_with(&folder.1.key))
            })?;
            if stays {
                return Ok(None);
            }
            samples.extend((!keys.is_empty()).then_some(keys));
        }
        Ok(samples.into_iter().reduce(|common, keys| &common & &keys).and_then(|mut keys| keys.pop_first()))
    }

    /// The two numbers with which the index can begin for what the folder's publisher has sent.
    fn index_numbers(&self, digest: &Digest) -> [u64; 2] {
        let publisher = PrincipalId::from_slice(&self.row.principal_id).map_or(0, publisher_number);
        [publisher, 0].map(|publisher| listed_by(fingerprint(digest), publisher))
    }

    fn own_block(&mut self, digest: &Digest) -> Result<Option<Bytes>, RowError> {
        self.looks += 1;
        for number in self.index_numbers(digest) {
            let found = rows::first::<PublishedBlocks>(self.kv, &(number, self.publication))?;
            let Some(((_, _, offset), place)) = found else { continue };
            let block = published_data(self.kv, self.publication, offset, place.length as usize)?;
            self.looks += 1 + block.len() / BYTES_OF_LOOK;
            if sha256(&block) == *digest {
                return Ok(Some(block));
            }
        }
        Ok(None)
    }

    /// Shows `is_wanted` the files of the folder's bucket that have this root, until it says yes or `most` rows of the index are
    /// read. Those of the folder's publisher come first, so that other users cannot crowd them out.
    pub fn any_file(
        &mut self,
        root: &Digest,
        most: usize,
        mut is_wanted: impl FnMut(&Numbered) -> Result<bool, RowError>,
    ) -> Result<bool, RowError> {
        let ([own, _], all, last_look) = (self.index_numbers(root), listed_by_any(root), self.looks + most);
        for numbers in [own..=*all.end(), *all.start()..=own.saturating_sub(1)] {
            let (_, end) = rows::prefix_range::<PublishedBlocks>(numbers.end());
            let mut from = (*numbers.start(), 0, 0);
            while self.looks < last_look
                && !numbers.is_empty()
                && let Some(((number, publication, _), _)) = next_block(self.kv, from, &end)?
            {
                self.looks += 1;
                from = (number, publication.saturating_add(1), 0);
                let file = rows::get::<Publications>(self.kv, &publication)?.filter(|file| {
                    !file.folder && file.root[..] == root[..] && file.bucket_id == self.row.bucket_id
                });
                if let Some(file) = file
                    && is_wanted(&(publication, file))?
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

/// Whether a file that a folder names was in the folder when that was published. Another one may only have the same content, such
/// as a licence, and must not keep the folder's names public.
pub(super) fn holds(
    kv: &dyn KvRead,
    (publication, folder): (u64, &v1::PublicationRow),
    file: &Numbered,
) -> Result<bool, RowError> {
    let is_later = folder.renewed_position != 0 && file.0 > folder.renewed_position;
    Ok(!is_later && (file.1.key.starts_with(&folder.key) || renamed_position(kv, file)? > publication))
}

/// When a file last got another name. 0: it has the one under which it was published.
pub(super) fn renamed_position(kv: &dyn KvRead, (publication, file): &Numbered) -> Result<u64, RowError> {
    let Some(named) = named_file_of(file)?.filter(|_| file.renamed_position == 0) else {
        return Ok(file.renamed_position);
    };
    // Below feature level 12 only the versions show it. A rename that writes over a name gives its position as the number.
    let versions = rows::scan::<Versions>(kv, &named, None, SEARCHED_VERSIONS)?;
    let arrivals = versions.iter().map(|(_, version)| version.arrived_position).chain([file.version]);
    Ok(arrivals.filter(|position| position > publication).max().unwrap_or(0))
}
