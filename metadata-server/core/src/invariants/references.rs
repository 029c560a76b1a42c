//! Each chunk has exactly the references that the pages of manifests and uploads give it.

use std::collections::BTreeMap;

use dfs_proto::v1;
use dfs_types::{RealmId, UploadId};

use super::{Found, all, hold, one, same};
use crate::kv::KvRead;
use crate::policy::reference_target;
use crate::rows::chunks::Chunks;
use crate::rows::conversions::ManifestConversions;
use crate::rows::dropping::Dropping;
use crate::rows::inline::Inlines;
use crate::rows::manifests::Manifests;
use crate::rows::pages::{self, PageStarts, Pages};
use crate::rows::uploads::{UploadTombstones, Uploads, UploadsByActivity};
use crate::rows::versions::{Newest, Versions};
use crate::rows::{ChunkKey, Pair};
use crate::rules::chunks::is_shard;
use crate::rules::manifests::{page_target, wanted as wanted_copies, written_target};

/// Manifests, uploads, pages, and the references that chunks have through them.
pub(super) fn check(kv: &dyn KvRead, counters: &v1::CountersRow) -> Found {
    let manifests = all::<Manifests>(kv)?;
    same("manifests", counters.manifests, manifests.len())?;
    check_manifests(kv, &manifests)?;
    let owners = page_owners(kv, counters, &manifests)?;
    let manifests: BTreeMap<UploadId, v1::ManifestRow> = manifests.into_iter().collect();
    let mut expected = page_references(kv, &owners, &manifests)?;
    for (key, row) in all::<Chunks>(kv)?.into_iter().filter(|(_, row)| !is_shard(row)) {
        let found: BTreeMap<u32, u64> = row.refs.iter().map(|refs| (refs.target, refs.count)).collect();
        let should = expected.remove(&key).unwrap_or_default();
        hold(found == should, || {
            format!("chunk {} has references {found:?}, should have {should:?}", key.chunk)
        })?;
    }
    hold(expected.is_empty(), || format!("manifests list chunks that are gone: {:?}", expected.keys().next()))
}

/// Each manifest says how many versions it has and how many copies they want, and has its inline content.
fn check_manifests(kv: &dyn KvRead, manifests: &[Pair<Manifests>]) -> Found {
    let mut wanted_by_versions: BTreeMap<UploadId, BTreeMap<u32, u64>> = BTreeMap::new();
    for (_, version) in all::<Versions>(kv)? {
        if let Ok(id) = UploadId::from_slice(&version.manifest_id) {
            let target = reference_target(version.policy);
            *wanted_by_versions.entry(id).or_default().entry(target).or_default() += 1;
        }
    }
    for (id, row) in manifests {
        let found = wanted_by_versions.remove(id).unwrap_or_default();
        let count: u64 = found.values().sum();
        hold(count == row.refs && count > 0, || {
            format!("manifest {id} says {} versions, has {count}", row.refs)
        })?;
        let said: BTreeMap<u32, u64> = match row.wanted.as_slice() {
            [] => BTreeMap::from([(written_target(row), row.refs)]),
            wanted => wanted.iter().map(|refs| (refs.target, refs.count)).collect(),
        };
        hold(said == found, || {
            format!("manifest {id} says its versions want copies {said:?}, they want {found:?}")
        })?;
        hold(!row.inline || one::<Inlines>(kv, id)?.is_some(), || format!("manifest {id} lost its content"))?;
    }
    hold(wanted_by_versions.is_empty(), || format!("versions without manifest: {wanted_by_versions:?}"))?;
    let inline = manifests.iter().filter(|(_, row)| row.inline).count();
    hold(all::<Inlines>(kv)?.len() == inline, || "inline content of no manifest".into())
}

/// Who owns a set of pages: a manifest, an open upload, or a row of the queue that takes pages apart.
struct PageOwner {
    realm_id: bytes::Bytes,
    target: u32,
    /// The first chunk that is still referenced.
    next: u32,
}

fn page_owners(
    kv: &dyn KvRead,
    counters: &v1::CountersRow,
    manifests: &[Pair<Manifests>],
) -> Result<BTreeMap<UploadId, PageOwner>, String> {
    let mut owners = BTreeMap::new();
    for (id, row) in manifests.iter().filter(|(_, row)| !row.inline) {
        let owner = PageOwner { realm_id: row.realm_id.clone(), target: written_target(row), next: 0 };
        owners.insert(*id, owner);
    }

    let uploads = all::<Uploads>(kv)?;
    let open: Vec<_> = uploads.iter().filter(|(_, row)| row.state() == v1::UploadState::Open).collect();
    same("uploads", counters.uploads, open.len())?;
    hold(all::<UploadsByActivity>(kv)?.len() == open.len(), || "uploads by activity".into())?;
    hold(all::<UploadTombstones>(kv)?.len() == uploads.len() - open.len(), || "upload tombstones".into())?;
    for (id, row) in open {
        let index = one::<UploadsByActivity>(kv, &(row.active_ms, *id))?;
        hold(index.is_some(), || format!("upload {id} would never expire"))?;
        let target = reference_target(row.policy);
        let owner = PageOwner { realm_id: row.realm_id.clone(), target, next: 0 };
        hold(owners.insert(*id, owner).is_none(), || format!("two owners of {id}"))?;
    }

    let dropping = all::<Dropping>(kv)?;
    same("dropping", counters.dropping, dropping.len())?;
    for (_, row) in dropping.into_iter().filter(|(_, row)| row.kind() == v1::DroppingKind::Manifest) {
        let id = UploadId::from_slice(&row.id).map_err(|error| error.to_string())?;
        let owner = PageOwner { realm_id: row.realm_id, target: row.target, next: row.next };
        hold(owners.insert(id, owner).is_none(), || format!("manifest {id} is dropped while owned"))?;
    }
    Ok(owners)
}

/// The references that chunks should have: how many at which number of copies.
fn page_references(
    kv: &dyn KvRead,
    owners: &BTreeMap<UploadId, PageOwner>,
    manifests: &BTreeMap<UploadId, v1::ManifestRow>,
) -> Result<BTreeMap<ChunkKey, BTreeMap<u32, u64>>, String> {
    let mut expected: BTreeMap<ChunkKey, BTreeMap<u32, u64>> = BTreeMap::new();
    let pages = all::<Pages>(kv)?;
    hold(all::<PageStarts>(kv)?.len() == pages.len(), || "page starts".into())?;
    for ((id, first), page) in &pages {
        let owner = owners.get(id).ok_or_else(|| format!("pages of {id} have no owner"))?;
        let target = page_target(page, owner.target);
        if let Some(manifest) = manifests.get(id).filter(|manifest| wanted_copies(manifest) != target) {
            let queued = one::<ManifestConversions>(kv, id)?.is_some_and(|row| row.next <= *first);
            hold(queued, || {
                format!("page {first} of {id} stays at {target} copies, not {}", wanted_copies(manifest))
            })?;
        }
        let start = one::<PageStarts>(kv, &(*id, Newest(page.offset)))?;
        let right = start.is_some_and(|start| start.position == u64::from(*first));
        hold(right, || format!("page {first} of {id} is not found by offset"))?;
        let realm = RealmId::from_slice(&owner.realm_id).map_err(|error| error.to_string())?;
        let entries = pages::entries(&page.clear).ok_or("clear list")?;
        let size: u64 = entries.iter().map(pages::Entry::content_size).sum();
        hold(size == page.size, || format!("size of page {first} of {id}"))?;
        for (_, entry) in (*first..).zip(&entries).filter(|(index, _)| *index >= owner.next) {
            let key = ChunkKey { realm, chunk: entry.chunk };
            *expected.entry(key).or_default().entry(target).or_default() += 1;
        }
    }
    Ok(expected)
}
