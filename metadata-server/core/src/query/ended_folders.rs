//! Which files end with a published folder: those that its blocks name, unless they are standalone or another folder holds them.
//!
//! The files end first and the folder last, so that an interrupted call can be repeated. One command ends few publications, so the
//! walk over a folder's links goes on from a cursor.

use std::collections::{BTreeMap, BTreeSet};

use dfs_proto::v1;
use dfs_types::limits::{MAX_LIST_ROWS_EXAMINED, MAX_PUBLISHED_BYTES_OF_OWNER, PUBLISHED_PAGE_BYTES};
use dfs_types::{BucketId, DfsError};
use ipfs_format::{Digest, MAX_LINKS};

use super::folder_blocks::{BlockLinks, PublishedFolder, holds, renamed_position};
use super::published::{Numbered, may_unpublish};
use crate::authz::Viewer;
use crate::kv::KvRead;
use crate::rows::published::{Publications, PublicationsByKey, PublishedPages, listed};
use crate::rows::{self, RowError, Tail};
use crate::rules::published::{bucket_of, is_complete};
use crate::rules::published_data::published_data;

/// Rows that one call reads to find the files of folders.
const MAX_LOOKS: usize = 8192;
/// Rows of the list of a bucket's publications that are read at once.
const KEYS_PER_SCAN: usize = 1024;
/// Publications that a response names because files stay published.
const MAX_REMAINING: usize = 16;

/// Where a walk over the links of a folder goes on. It travels in the number that is otherwise a version in the queue, and no version
/// has the highest bit. Then follow 15 bits of the publication, 32 of the block's offset, and 16 of the link's index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LinkCursor(u64);

const _: () = assert!(MAX_PUBLISHED_BYTES_OF_OWNER <= 1 << 32 && MAX_LINKS <= 1 << 16);

impl LinkCursor {
    pub fn from_number(number: u64) -> Option<Self> {
        (number >> 63 == 1).then_some(Self(number))
    }

    pub fn number(self) -> u64 {
        self.0
    }

    fn new(publication: u64, (offset, index): LinkPlace) -> Self {
        // A prime, because the last bits of most positions are 0.
        Self((1 << 63) | ((publication % 32_749) << 48) | (offset << 16) | index as u64)
    }

    /// The beginning, if the cursor is of another folder.
    fn place_in(self, publication: u64) -> LinkPlace {
        let place = ((self.0 >> 16) & u64::from(u32::MAX), usize::from(self.0 as u16));
        if Self::new(publication, place) == self { place } else { LinkPlace::default() }
    }
}

/// The offset of a block in a folder's data, and the index of a link in it.
type LinkPlace = (u64, usize);
/// The index of a folder among those that end, and a link of it.
type FolderLink = (usize, LinkPlace);
/// A file, and the link that names it.
type NamedFile = (FolderLink, Numbered);

/// What one command ends.
#[derive(Debug, Default)]
pub struct Ending {
    pub publications: Vec<u64>,
    /// Not all that was named is among them. The cursor is for the next call.
    pub next: Option<LinkCursor>,
    /// Some of the publications because of which files stay published.
    pub remaining: Vec<Numbered>,
}

/// Adds to the publications that a caller has `named` the files that end with the folders among them. The result has at most `most`
/// publications. All files whose keys begin with `ending_prefix` are named in this call or a later one.
pub fn with_files_of_folders(
    kv: &dyn KvRead,
    viewer: &Viewer,
    named: Vec<Numbered>,
    ending_prefix: Option<&str>,
    after: Option<LinkCursor>,
    most: usize,
) -> Result<Ending, DfsError> {
    let (folders, files): (Vec<_>, Vec<_>) = named.into_iter().partition(|(_, row)| row.folder);
    let (mut found, mut stop) = named_files(kv, &folders, ending_prefix, after)?;
    let mut remaining: BTreeMap<_, _> = spare_held(kv, &folders, &mut found)?.into_iter().collect();
    let mut ended = BTreeSet::new();
    for (link, (publication, row)) in found {
        if row.standalone || !may_unpublish(kv, viewer, &row)? {
            remaining.insert(publication, row);
        } else if ended.len() < most {
            ended.insert(publication);
        } else {
            stop = Some(link);
            break;
        }
    }
    let mut publications: Vec<u64> = ended.iter().copied().collect();
    let finished = stop.map_or(folders.len(), |(folder, _)| folder);
    let rest = folders[..finished].iter().chain(&files).map(|(publication, _)| *publication);
    publications.extend(rest.filter(|publication| !ended.contains(publication)));
    let mut next = stop.map(|(folder, place)| LinkCursor::new(folders[folder].0, place));
    if publications.len() > most {
        publications.truncate(most);
        next = next.or(Some(LinkCursor::new(0, LinkPlace::default())));
    }
    Ok(Ending { publications, next, remaining: remaining.into_iter().take(MAX_REMAINING).collect() })
}

/// The files of these folders in the order of their links, and the link at which the search has stopped.
fn named_files(
    kv: &dyn KvRead,
    folders: &[Numbered],
    ending_prefix: Option<&str>,
    after: Option<LinkCursor>,
) -> Result<(Vec<NamedFile>, Option<FolderLink>), RowError> {
    let (mut found, mut looks) = (Vec::new(), 0);
    for (index, (publication, row)) in folders.iter().enumerate() {
        let from = after.filter(|_| index == 0).map(|after| after.place_in(*publication)).unwrap_or_default();
        let mut folder = PublishedFolder::new(kv, *publication, row);
        let stop = walk_links(kv, *publication, from, |place, digest| {
            if looks + folder.looks >= MAX_LOOKS {
                return Ok(false);
            }
            folder.looks += 1;
            folder.any_file(digest, MAX_LIST_ROWS_EXAMINED as usize, |file| {
                let ends_anyway = ending_prefix.is_some_and(|prefix| file.1.key.starts_with(prefix));
                // Wider than `holds`, because a file in doubt must not stay public.
                if !ends_anyway && (file.1.key.starts_with(&row.key) || renamed_position(kv, file)? != 0) {
                    found.push(((index, place), file.clone()));
                }
                Ok(false)
            })?;
            Ok(true)
        })?;
        if let Some(place) = stop {
            return Ok((found, Some((index, place))));
        }
        looks += folder.looks;
    }
    Ok((found, None))
}

/// Shows `visit` the links of all blocks of a folder until it says no, and returns the place of that link.
fn walk_links(
    kv: &dyn KvRead,
    publication: u64,
    from: LinkPlace,
    mut visit: impl FnMut(LinkPlace, &Digest) -> Result<bool, RowError>,
) -> Result<Option<LinkPlace>, RowError> {
    let mut number = (from.0 / PUBLISHED_PAGE_BYTES as u64) as u32;
    while let Some(page) = rows::get::<PublishedPages>(kv, &(publication, number))? {
        let start = u64::from(number) * PUBLISHED_PAGE_BYTES as u64;
        for block in page.blocks.iter().filter(|block| block.offset >= from.0) {
            let bytes = match block.offset.checked_sub(start).map(|at| at as usize) {
                Some(at) => page.data.slice(at..at + block.length as usize),
                None => published_data(kv, publication, block.offset, block.length as usize)?,
            };
            for (index, digest) in BlockLinks::of(bytes).digests.iter().enumerate() {
                if (block.offset, index) >= from && !visit((block.offset, index), digest)? {
                    return Ok(Some((block.offset, index)));
                }
            }
        }
        number += 1;
    }
    Ok(None)
}

/// Takes the files out of `found` that a folder holds which is not among the `ending` ones, and returns those folders.
fn spare_held(
    kv: &dyn KvRead,
    ending: &[Numbered],
    found: &mut Vec<NamedFile>,
) -> Result<Vec<Numbered>, RowError> {
    let mut holders = Vec::new();
    for (publication, row) in folders_around(kv, found)? {
        if ending.iter().any(|(other, _)| *other == publication) {
            continue;
        }
        let mut unnamed: BTreeMap<&[u8], Vec<u64>> = BTreeMap::new();
        for (_, file) in found.iter().filter(|(_, file)| file.1.bucket_id == row.bucket_id) {
            if holds(kv, (publication, &row), file)? {
                unnamed.entry(&file.1.root).or_default().push(file.0);
            }
        }
        if unnamed.is_empty() {
            continue;
        }
        let mut held = BTreeSet::new();
        walk_links(kv, publication, LinkPlace::default(), |_, digest| {
            held.extend(unnamed.remove(&digest[..]).unwrap_or_default());
            Ok(!unnamed.is_empty())
        })?;
        if !held.is_empty() {
            found.retain(|(_, (file, _))| !held.contains(file));
            holders.push((publication, row));
        }
    }
    Ok(holders)
}

/// The complete folders that may hold one of these files, the newest first: those above it, or all of its bucket if it was renamed.
fn folders_around(kv: &dyn KvRead, files: &[NamedFile]) -> Result<Vec<Numbered>, RowError> {
    let mut prefixes = BTreeSet::new();
    for (_, file) in files {
        let (bucket, key) = (bucket_of(&file.1)?, &file.1.key);
        if renamed_position(kv, file)? != 0 {
            prefixes.insert((bucket, String::new()));
        }
        let ends = key.match_indices('/').map(|(slash, _)| slash + 1).chain([0]);
        prefixes.extend(ends.map(|end| (bucket, format!("{}\0", &key[..end]))));
    }
    let mut folders = BTreeMap::<u64, v1::PublicationRow>::new();
    for (bucket, prefix) in prefixes {
        folders.extend(folders_below(kv, bucket, prefix, usize::MAX)?.unwrap_or_default());
    }
    Ok(folders.into_iter().rev().collect())
}

/// The complete folders whose entries in the index by key begin with `prefix`. None: there are more than `most_entries` such entries.
pub(super) fn folders_below(
    kv: &dyn KvRead,
    bucket: BucketId,
    prefix: String,
    most_entries: usize,
) -> Result<Option<Vec<Numbered>>, RowError> {
    let (prefix, mut after, mut folders) = ((bucket, Tail(prefix)), None, Vec::new());
    for _ in 0..=most_entries / KEYS_PER_SCAN {
        let page = rows::scan::<PublicationsByKey>(kv, &prefix, after.as_ref(), KEYS_PER_SCAN)?;
        for (key, publication) in page.iter().filter_map(|((_, tail), ())| listed(tail)) {
            if key.is_empty() || key.ends_with('/') {
                let row = rows::must_get::<Publications>(kv, &publication)?;
                folders.extend((row.folder && is_complete(&row)).then_some((publication, row)));
            }
        }
        after = page.get(KEYS_PER_SCAN - 1).map(|(name, ())| name.clone());
        if after.is_none() {
            return Ok(Some(folders));
        }
    }
    Ok(None)
}
