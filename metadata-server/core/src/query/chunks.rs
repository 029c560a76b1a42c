//! Chunks with their copies.

use dfs_proto::v1;
use dfs_types::{ChunkId, DfsError, ErasureCode, RealmId};

use super::cluster::cluster;
use super::read::{manifest_id, page_entries};
use super::stripes::{self, StripeView};
use crate::authz::{Authorized, Viewer};
use crate::kv::KvRead;
use crate::rows::chunks::Chunks;
use crate::rows::pages::Pages;
use crate::rows::{self, ChunkKey, RowError};
use crate::rules::roster::{Holder, Roster};
use crate::rules::stripes::wanted_code;

/// A chunk, and the nodes that have it.
#[derive(Clone, Debug, PartialEq)]
pub struct ChunkView {
    pub key: ChunkKey,
    pub sealed_length: u64,
    /// How many copies it should have: the most that a file with this chunk wants. 0 in trash.
    pub wanted: u32,
    /// Copies that count: those that are not doubted, on nodes that are up or suspect. For a coded chunk it is the number
    /// of nodes that must fail to lose it. Replicas and shards are never added up.
    pub present: u32,
    /// The position at which it got into trash. 0: a file refers to it.
    pub trash_since: u64,
    /// Its replicas.
    pub copies: Vec<CopyView>,
    /// The code with which it should be kept. None: as replicas.
    pub erasure: Option<ErasureCode>,
    /// Its shards. If it is a shard itself: the stripe of which it is a part.
    pub stripe: Option<Box<StripeView>>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct CopyView {
    pub holder: Holder,
    pub epoch: u64,
    pub doubted: bool,
}

impl CopyView {
    pub fn counts(&self) -> bool {
        !self.doubted && self.holder.counts()
    }

    /// It counts, or would if its node did not drain.
    pub fn is_usable(&self) -> bool {
        !self.doubted && self.holder.is_read()
    }
}

/// None: no such chunk.
pub fn chunk(kv: &dyn KvRead, key: ChunkKey) -> Result<Option<ChunkView>, DfsError> {
    match rows::get::<Chunks>(kv, &key)? {
        Some(row) => Ok(Some(view(kv, &mut Roster::default(), key, &row)?)),
        None => Ok(None),
    }
}

/// The chunk with this id that the viewer may ask for without naming a file that has it: a chunk of the viewer's own
/// realm. Only administrators learn so that the shared realm has a chunk, because that says what others have stored.
/// For the same reason, restricted credentials learn nothing.
pub fn own_chunk(kv: &dyn KvRead, viewer: &Viewer, id: ChunkId) -> Result<Option<ChunkView>, DfsError> {
    if viewer.is_restricted() {
        return Ok(None);
    }
    let shared = cluster(kv)?.filter(|_| viewer.is_admin()).map(|row| row.shared_realm_id);
    for realm in [Some(viewer.row().realm_id.clone()), shared].into_iter().flatten() {
        let found = chunk(kv, ChunkKey { realm: RealmId::from_slice(&realm)?, chunk: id })?;
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

pub(super) fn view_chunk(kv: &dyn KvRead, roster: &mut Roster, key: ChunkKey) -> Result<ChunkView, RowError> {
    let row = rows::must_get::<Chunks>(kv, &key)?;
    view(kv, roster, key, &row)
}

pub(crate) fn view(
    kv: &dyn KvRead,
    roster: &mut Roster,
    key: ChunkKey,
    row: &v1::ChunkRow,
) -> Result<ChunkView, RowError> {
    let mut chunk = ChunkView {
        key,
        sealed_length: row.sealed_length,
        wanted: crate::rules::chunks::wanted(row),
        present: 0,
        trash_since: row.trash_since,
        copies: copies(kv, roster, row)?,
        erasure: wanted_code(row),
        stripe: stripes::view(kv, roster, key, row)?.map(Box::new),
    };
    chunk.present = chunk.copies_where(|_, copy| copy.counts());
    Ok(chunk)
}

pub(super) fn copies(
    kv: &dyn KvRead,
    roster: &mut Roster,
    row: &v1::ChunkRow,
) -> Result<Vec<CopyView>, RowError> {
    let mut copies = Vec::with_capacity(row.locations.len());
    for location in &row.locations {
        let holder = roster.holder(kv, location.incarnation_number)?.clone();
        copies.push(CopyView { holder, epoch: location.epoch, doubted: location.doubted });
    }
    Ok(copies)
}

/// The first place at which a version lists this chunk, and the chunk's copies. It reads the pages one after
/// another, and there are at most 4,096.
pub fn chunk_of_version(
    kv: &dyn KvRead,
    version: &Authorized<v1::VersionRow>,
    chunk: ChunkId,
) -> Result<Option<(u32, ChunkView)>, DfsError> {
    let mut first = 0;
    while !version.inline && first < version.chunks {
        let page = rows::must_get::<Pages>(kv, &(manifest_id(version)?, first))?;
        let entries = page_entries(&page)?;
        if let Some(place) = entries.iter().position(|entry| entry.chunk == chunk) {
            let key = ChunkKey { realm: RealmId::from_slice(&version.realm_id)?, chunk };
            let view = view_chunk(kv, &mut Roster::default(), key)?;
            return Ok(Some((first + place as u32, view)));
        }
        first += entries.len().max(1) as u32;
    }
    Ok(None)
}

/// The chunk with the fewest copies that count, among those looked at.
#[derive(Clone, Debug, PartialEq)]
pub struct WorstChunk {
    /// None: the version has no chunks, or none was looked at yet.
    pub worst: Option<(u32, ChunkView)>,
    /// The index of the chunk at which to go on. None: all were looked at.
    pub next_index: Option<u32>,
}

/// Whether a page of this version begins with this chunk.
pub fn begins_page(
    kv: &dyn KvRead,
    version: &Authorized<v1::VersionRow>,
    index: u32,
) -> Result<bool, DfsError> {
    Ok(!version.inline && rows::exists::<Pages>(kv, &(manifest_id(version)?, index))?)
}

/// Looks at the chunks of one page, which begins at `first_index`: 0, or `next_index` of the call before. The
/// caller keeps the worst of all pages. `each` sees every chunk.
pub fn worst_chunk(
    kv: &dyn KvRead,
    version: &Authorized<v1::VersionRow>,
    first_index: u32,
    each: &mut dyn FnMut(&ChunkView),
) -> Result<WorstChunk, DfsError> {
    let mut worst: Option<(u32, ChunkView)> = None;
    let next_index = look_at_page(kv, version, first_index, |index, view| {
        each(&view);
        if worst.as_ref().is_none_or(|(_, least)| view.present < least.present) {
            worst = Some((index, view));
        }
    })?;
    Ok(WorstChunk { worst, next_index })
}

/// Looks at one page like [`worst_chunk`]. Returns the first chunk that has no usable copy, and the index
/// of the chunk at which to go on.
pub fn lost_chunk(
    kv: &dyn KvRead,
    version: &Authorized<v1::VersionRow>,
    first_index: u32,
) -> Result<(Option<u32>, Option<u32>), DfsError> {
    let mut lost = None;
    let next_index = look_at_page(kv, version, first_index, |index, view| {
        if lost.is_none() && view.copies_where(|_, copy| copy.is_usable()) == 0 {
            lost = Some(index);
        }
    })?;
    Ok((lost, next_index))
}

/// Shows `look` each chunk of the page that begins with this one. Returns where the next page begins.
fn look_at_page(
    kv: &dyn KvRead,
    version: &v1::VersionRow,
    first_index: u32,
    mut look: impl FnMut(u32, ChunkView),
) -> Result<Option<u32>, DfsError> {
    if version.inline || first_index >= version.chunks {
        return Ok(None);
    }
    let page = rows::must_get::<Pages>(kv, &(manifest_id(version)?, first_index))?;
    let realm = RealmId::from_slice(&version.realm_id)?;
    let mut roster = Roster::default();
    let entries = page_entries(&page)?;
    for (place, entry) in entries.iter().enumerate() {
        let view = view_chunk(kv, &mut roster, ChunkKey { realm, chunk: entry.chunk })?;
        look(first_index + place as u32, view);
    }
    let next = first_index + entries.len() as u32;
    Ok((next < version.chunks && !entries.is_empty()).then_some(next))
}
