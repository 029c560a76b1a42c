//! What must hold after every entry. Tests check it after every step, and the chaos scenarios check the states
//! of stopped servers. It reads the whole state, so a server at work must not call it.

mod compression;
mod feed;
mod file_locks;
mod folder_grants;
mod folder_moves;
mod iam_policies;
mod identities;
mod name_index;
mod published;
mod shared_bytes;
mod shares;
mod stripes;

use std::collections::{BTreeMap, BTreeSet};

use dfs_proto::v1;
use dfs_proto::v1::CredentialKind;
use dfs_types::limits::MAX_REVOKED_CERTIFICATES;
use dfs_types::{BucketId, FileId, NULL_VERSION, PrincipalId, RealmId, UploadId};

use crate::audit::Check;
use crate::authz::ALL_USERS;
use crate::kv::KvRead;
use crate::policy::reference_target;
use crate::query;
use crate::rows::bucket_access::{BucketAccess, FilesOfStrangers};
use crate::rows::bucket_tags::BucketTags;
use crate::rows::buckets::{Buckets, BucketsByName};
use crate::rows::changes::Changes;
use crate::rows::chunks::Chunks;
use crate::rows::conversions::ManifestConversions;
use crate::rows::cors::Cors;
use crate::rows::credentials::{Credentials, CredentialsByPrincipal, ImportedAccessKeys};
use crate::rows::deficits::Deficits;
use crate::rows::dropping::Dropping;
use crate::rows::expiry::Expiries;
use crate::rows::files::Files;
use crate::rows::heads::Heads;
use crate::rows::incarnations::{IncarnationNumbers, Incarnations};
use crate::rows::inconsistencies::Inconsistencies;
use crate::rows::inline::Inlines;
use crate::rows::lifecycles::Lifecycles;
use crate::rows::links::{LinkTombstones, Links, LinksByOwner};
use crate::rows::manifests::Manifests;
use crate::rows::master_key::MasterKeys;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rows::node_chunks::{self, NodeChunks};
use crate::rows::nodes::Nodes;
use crate::rows::pages::{self, PageStarts, Pages};
use crate::rows::parts::{Multiparts, Parts, listed_as};
use crate::rows::past::PastVersions;
use crate::rows::permissions::{Permissions, PermissionsBySubject};
use crate::rows::principals::{Principals, PrincipalsByKey, PrincipalsByName};
use crate::rows::published::Publications;
use crate::rows::purged::{PendingPurges, Purged, PurgedByPosition};
use crate::rows::requests::{Requests, RequestsByPosition};
use crate::rows::trash::Trash;
use crate::rows::uploads::{UploadTombstones, Uploads, UploadsByActivity};
use crate::rows::usage::{BucketUsage, KeptVersions, OrphanedUploads, OwnerUsage, TooMuchKept};
use crate::rows::versions::{Newest, Versions};
use crate::rows::websites::Websites;
use crate::rows::{self, ChunkKey, Pair, Row, Tail};
use crate::rules::chunks::{deficit_mark, is_shard, pieces_wanted, wanted};
use crate::rules::features::{RELEASE_0_3, RELEASE_0_9};
use crate::rules::manifests::{page_target, wanted as wanted_copies, written_target};
use crate::rules::roster::Roster;
use crate::rules::shared_bytes::counted;
use crate::rules::uploads::NEVER_IDLE;
use crate::rules::usage::{Account, Part, keeps_too_much};
use crate::rules::versioning::has_versions;
use crate::rules::versions::{bucket_of, part_of};

type Found = Result<(), String>;

/// Checks every invariant. The error names the first one that does not hold.
pub fn check_invariants(kv: &dyn KvRead) -> Result<(), String> {
    let counters = query::counters(kv).map_err(|error| error.to_string())?;
    identities(kv, &counters)?;
    folder_grants::check(kv)?;
    folder_moves::check(kv)?;
    file_locks::check(kv)?;
    shares::check(kv)?;
    shared_bytes::check(kv)?;
    compression::check(kv)?;
    default_copies(kv)?;
    names(kv, &counters)?;
    name_index::check(kv)?;
    published::published(kv)?;
    references(kv, &counters)?;
    parts(kv)?;
    copies(kv, &counters)?;
    stripes::stripes(kv, &counters)?;
    purges(kv, &counters)?;
    usage(kv)?;
    let noted = rows::scan::<Inconsistencies>(kv, &Field::<1>, None, usize::MAX);
    let count = query::inconsistency_count(kv).map_err(|error| error.to_string())?;
    same("inconsistent rows", count.rows, noted.map_err(|error| error.to_string())?.len())?;
    wrapped_keys(kv)?;
    changes(kv)?;
    feed::feeds(kv)?;
    indices(kv, &counters)
}

/// A rise writes copies over the policy of the buckets that follow it, so none of them may have a code.
fn default_copies(kv: &dyn KvRead) -> Found {
    all::<Buckets>(kv)?.iter().try_for_each(|(_, bucket)| {
        let is_coded = bucket.policy.is_some_and(|policy| policy.erasure().is_some());
        hold(!(is_coded && bucket.default_policy), || format!("the coded bucket {} would rise", bucket.name))
    })
}

/// The audit log of changes has no gap, its hashes fit, and it ends where the state says.
fn changes(kv: &dyn KvRead) -> Found {
    let (end, last_row) = query::changes_end(kv).map_err(|error| error.to_string())?;
    let rows = all::<Changes>(kv)?;
    let mut check = Check::new(None, (last_row > 0).then_some(end));
    rows.iter().filter_map(|(_, row)| row.block.as_ref()).for_each(|block| check.block(block));
    check.ended();
    let faults = check.faults();
    hold(faults.is_empty(), || format!("the audit log of changes: {faults:?}"))?;
    let ends_there = rows.last().map_or(0, |(number, _)| *number) == last_row;
    hold(ends_there, || format!("the last row of changes is not {last_row}"))
}

fn all<R: Row>(kv: &dyn KvRead) -> Result<Vec<Pair<R>>, String> {
    rows::scan::<R>(kv, &(), None, usize::MAX).map_err(|error| error.to_string())
}

fn one<R: Row>(kv: &dyn KvRead, key: &R::Key) -> Result<Option<R::Value>, String> {
    rows::get::<R>(kv, key).map_err(|error| error.to_string())
}

fn hold(condition: bool, what: impl FnOnce() -> String) -> Found {
    if condition { Ok(()) } else { Err(what()) }
}

fn same(what: &str, counter: u64, found: usize) -> Found {
    hold(counter == found as u64, || format!("counter {what} says {counter}, there are {found}"))
}

/// After a rotation of the master key nothing is wrapped by an older one.
fn wrapped_keys(kv: &dyn KvRead) -> Found {
    let Some(row) = one::<MasterKeys>(kv, &Field)?.filter(|row| row.done_position > 0) else { return Ok(()) };
    let (mut place, mut after) = (0, Vec::new());
    loop {
        let found = query::old_keys(kv, place, &after, row.generation, 1 << 20);
        let found = found.map_err(|error| error.to_string())?;
        hold(found.keys.is_empty(), || format!("wrapped by an old master key: {:?}", found.keys[0]))?;
        if found.done {
            return Ok(());
        }
        (place, after) = (found.place, found.after);
    }
}

/// Principals, buckets, nodes and their indices.
fn identities(kv: &dyn KvRead, counters: &v1::CountersRow) -> Found {
    let principals = all::<Principals>(kv)?;
    let here: Vec<_> = principals.iter().filter(|(_, row)| !row.removed).collect();
    same("principals", counters.principals, here.len())?;
    same("principals", counters.principals, all::<PrincipalsByName>(kv)?.len())?;
    let with_key = here.iter().filter(|(_, row)| !row.key_hash.is_empty()).count();
    hold(all::<PrincipalsByKey>(kv)?.len() == with_key, || "first keys of principals".into())?;
    credentials(kv)?;
    for (id, row) in here {
        let index = one::<PrincipalsByName>(kv, &Tail(row.name.clone()))?;
        hold(index.is_some_and(|index| index.id.as_ref() == id.as_bytes()), || format!("name of {id}"))?;
    }
    let buckets = all::<Buckets>(kv)?;
    same("buckets", counters.buckets, buckets.len())?;
    same("buckets", counters.buckets, all::<BucketsByName>(kv)?.len())?;
    let with_access_row = buckets.iter().filter(|(_, row)| row.has_access_row).map(|(id, _)| *id);
    let access_rows = all::<BucketAccess>(kv)?.into_iter().map(|(id, _)| id);
    hold(with_access_row.eq(access_rows), || "rows that say who else may use a bucket".into())?;
    for (id, _) in all::<FilesOfStrangers>(kv)? {
        let is_there = buckets.iter().any(|(bucket, _)| *bucket == id);
        hold(is_there, || format!("strangers put files into {id}, which is gone"))?;
    }
    let with_tags = all::<BucketTags>(kv)?.into_iter().map(|(bucket, _)| bucket);
    let with_cors = all::<Cors>(kv)?.into_iter().map(|(bucket, _)| bucket);
    let with_website = all::<Websites>(kv)?.into_iter().map(|(bucket, _)| bucket);
    for bucket in with_tags.chain(with_cors).chain(with_website) {
        hold(one::<Buckets>(kv, &bucket)?.is_some(), || format!("settings of {bucket}, which is gone"))?;
    }
    let incarnations = all::<Incarnations>(kv)?;
    hold(incarnations.len() == all::<IncarnationNumbers>(kv)?.len(), || "numbers of incarnations".into())?;
    for (_, node) in all::<Nodes>(kv)? {
        let incarnation = one::<Incarnations>(kv, &node.incarnation_number)?;
        let right = match node.state() {
            v1::NodeState::Removed => incarnation.is_none_or(|incarnation| incarnation.retired),
            _ => incarnation
                .is_some_and(|incarnation| !incarnation.retired && incarnation.id == node.incarnation),
        };
        hold(right, || format!("incarnation of node {}", node.node_id))?;
    }
    let revoked = query::revoked_certificates(kv).map_err(|error| error.to_string())?.certificates;
    let fingerprints: BTreeSet<_> =
        revoked.iter().filter_map(|row| Some(&row.certificate.as_ref()?.fingerprint)).collect();
    let right = fingerprints.len() == revoked.len() && revoked.len() <= MAX_REVOKED_CERTIFICATES;
    hold(right, || "revoked certificates".into())
}

/// Credentials and permissions belong to somebody who is there, and have their indices.
fn credentials(kv: &dyn KvRead) -> Found {
    let here = |id: &PrincipalId| one::<Principals>(kv, id).map(|row| row.is_some_and(|row| !row.removed));
    let all_credentials = all::<Credentials>(kv)?;
    hold(all::<CredentialsByPrincipal>(kv)?.len() == all_credentials.len(), || {
        "credentials of users".into()
    })?;
    for (id, row) in all_credentials {
        let owner = PrincipalId::from_slice(&row.principal_id).map_err(|error| error.to_string())?;
        let index = one::<CredentialsByPrincipal>(kv, &(owner, id))?;
        hold(index.is_some() && here(&owner)?, || format!("credential {id} belongs to nobody"))?;
        let is_recorded = one::<ImportedAccessKeys>(kv, &id)?.is_some();
        hold(is_recorded == row.imported.is_some(), || format!("the record of imported key {id}"))?;
    }
    identities::check(kv)?;
    iam_policies::check(kv)?;
    let links = all::<Links>(kv)?;
    hold(all::<LinksByOwner>(kv)?.len() == links.len(), || "links of users".into())?;
    for (id, row) in links {
        let owner = PrincipalId::from_slice(&row.principal_id).map_err(|error| error.to_string())?;
        let index = one::<LinksByOwner>(kv, &(owner, id))?;
        hold(index.is_some() && here(&owner)?, || format!("link {id} belongs to nobody"))?;
        hold(one::<LinkTombstones>(kv, &id)?.is_none(), || format!("link {id} was deleted before"))?;
    }
    let passwords =
        all::<Credentials>(kv)?.into_iter().filter(|(_, row)| row.kind() == CredentialKind::Password);
    let mut with_password = BTreeSet::new();
    for (id, row) in passwords {
        hold(with_password.insert(row.principal_id) && row.password.is_some(), || format!("password {id}"))?;
    }
    let permissions = all::<Permissions>(kv)?;
    hold(all::<PermissionsBySubject>(kv)?.len() == permissions.len(), || "permissions by subject".into())?;
    for ((bucket, subject), row) in permissions {
        let right = one::<Buckets>(kv, &bucket)?.is_some() && (subject == ALL_USERS || here(&subject)?);
        let index = one::<PermissionsBySubject>(kv, &(subject, bucket))?;
        hold(right && row.actions != 0 && index.is_some(), || format!("a permission in {bucket}"))?;
    }
    Ok(())
}

/// Heads, files, versions, expiry.
fn names(kv: &dyn KvRead, counters: &v1::CountersRow) -> Found {
    let heads = all::<Heads>(kv)?;
    same("files", counters.files, heads.iter().filter(|(_, head)| !head.deleted).count())?;
    let dropping = all::<Dropping>(kv)?;
    let mut named = BTreeSet::new();
    for ((bucket, Tail(key)), head) in &heads {
        let file_id = FileId::from_slice(&head.file_id).map_err(|error| error.to_string())?;
        let will_reach = |row: &v1::DroppingRow| {
            row.kind() == v1::DroppingKind::Trash
                && row.id.as_ref() == bucket.as_bytes()
                && row.after_key < *key
        };
        let is_queued = head.deleted && !head.marker && dropping.iter().any(|(_, row)| will_reach(row));
        hold(one::<Buckets>(kv, bucket)?.is_some() != is_queued, || {
            format!("head {key:?} must be either in a bucket or queued for purging")
        })?;
        let file = one::<Files>(kv, &file_id)?.ok_or_else(|| format!("head {key:?} names no file"))?;
        let right = file.bucket_id.as_ref() == bucket.as_bytes() && file.key == *key;
        hold(right && !file.detached && !file.purged, || format!("file {file_id} is not at {key:?}"))?;
        named.insert(file_id);
        if !head.deleted || head.marker {
            let row = one::<Versions>(kv, &(file_id, Newest(head.version)))?;
            let row = row.ok_or_else(|| format!("head {key:?} names no version"))?;
            let expected = crate::rules::versions::head_for(file_id, &file, head.version, &row);
            hold(expected == *head && row.expires_ms == 0 && row.past_since.is_none(), || {
                format!("head {key:?} and its version differ")
            })?;
            hold(head.own_id || file.null_version == 0, || format!("{key:?} has two versions `null`"))?;
        }
    }
    for (bucket, row) in all::<Lifecycles>(kv)? {
        let right = one::<Buckets>(kv, &bucket)?.is_some() && !row.rules.is_empty();
        hold(right, || format!("lifecycle rules of {bucket}"))?;
    }
    let mut versions: BTreeMap<FileId, u64> = BTreeMap::new();
    let (mut expiring, mut past) = (0, 0);
    let rows = all::<Versions>(kv)?;
    same("versions", counters.versions, rows.len())?;
    for ((file_id, Newest(version)), row) in &rows {
        *versions.entry(*file_id).or_default() += 1;
        let file = one::<Files>(kv, file_id)?.ok_or_else(|| format!("version of no file {file_id}"))?;
        if row.lock.is_some() && !file.purged {
            let bucket = BucketId::from_slice(&file.bucket_id).map_err(|error| error.to_string())?;
            let bucket = one::<Buckets>(kv, &bucket)?.unwrap_or_default();
            let right = bucket.object_lock.is_some() && bucket.versioning() == v1::Versioning::On;
            hold(right && row.expires_ms == 0, || format!("version {version} of {file_id} is locked"))?;
        }
        only_with_versioning(kv, &file, row)
            .map_err(|what| format!("version {version} of {file_id} {what}"))?;
        if row.expires_ms != 0 {
            expiring += 1;
            let index = one::<Expiries>(kv, &(row.expires_ms, *file_id, *version))?;
            let right = index.is_some() && row.past_since.is_none();
            hold(right, || format!("version {version} of {file_id} would never expire"))?;
        } else if row.past_since.is_some() {
            past += 1;
            let listed = one::<PastVersions>(kv, &(*file_id, Newest(*version)))?.is_some();
            // Lists show past versions behind a current one.
            let shown = file.purged || shown_version(kv, &file)?.is_some_and(|current| current > *version);
            hold(listed && shown && (row.own_id || file.null_version == *version), || {
                format!("nobody finds the past version {version} of {file_id}")
            })?;
        } else if !file.purged {
            hold(shown_version(kv, &file)? == Some(*version), || {
                format!("version {version} of {file_id} is neither current nor past nor expiring")
            })?;
        }
    }
    hold(all::<Expiries>(kv)?.len() == expiring, || "expiry rows of no version".into())?;
    hold(all::<PastVersions>(kv)?.len() == past, || "past versions that are none".into())?;
    for (file_id, file) in all::<Files>(kv)? {
        let count = versions.get(&file_id).copied().unwrap_or(0);
        hold(count == file.versions && count > 0, || {
            format!("file {file_id} says {} versions, has {count}", file.versions)
        })?;
        if file.null_version != NULL_VERSION {
            let null = one::<Versions>(kv, &(file_id, Newest(file.null_version)))?;
            let right = null.is_some_and(|row| row.past_since.is_some() && !row.own_id);
            hold(right, || format!("file {file_id} has no past version `null`"))?;
        }
        if file.purged {
            let queued = dropping.iter().any(|(_, row)| row.id.as_ref() == file_id.as_bytes());
            hold(queued, || format!("purged file {file_id} is not queued"))?;
        } else {
            hold(file.detached != named.contains(&file_id), || format!("file {file_id} has no name"))?;
        }
    }
    Ok(())
}

/// The current version of a file, which can be a delete marker. None: its name has none, or belongs to another file.
fn shown_version(kv: &dyn KvRead, file: &v1::FileRow) -> Result<Option<u64>, String> {
    if file.detached {
        return Ok(None);
    }
    let bucket = bucket_of(file).map_err(|error| error.to_string())?;
    let head = one::<Heads>(kv, &(bucket, Tail(file.key.clone())))?;
    Ok(head.filter(|head| !head.deleted || head.marker).map(|head| head.version))
}

/// Delete markers have no content. Only buckets with versioning have delete markers that are versions, past versions, and
/// versions with an id of their own.
fn only_with_versioning(kv: &dyn KvRead, file: &v1::FileRow, row: &v1::VersionRow) -> Found {
    let is_empty = row.manifest_id.is_empty() && row.size == 0 && row.lock.is_none() && row.expires_ms == 0;
    hold(!row.marker || is_empty, || "is a delete marker and has something".into())?;
    if file.purged || !(row.marker || row.own_id || row.past_since.is_some()) {
        return Ok(());
    }
    let bucket = one::<Buckets>(kv, &bucket_of(file).map_err(|error| error.to_string())?)?;
    hold(bucket.is_some_and(|bucket| has_versions(&bucket)), || "is in a bucket without versioning".into())
}

/// Manifests, uploads, pages, and the references that chunks have through them.
fn references(kv: &dyn KvRead, counters: &v1::CountersRow) -> Found {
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

/// Multipart uploads and their parts know each other, and only they never expire.
fn parts(kv: &dyn KvRead) -> Found {
    let uploads: BTreeMap<UploadId, v1::UploadRow> = all::<Uploads>(kv)?.into_iter().collect();
    let open = uploads.iter().filter(|(_, row)| row.state() == v1::UploadState::Open);
    let (mut multiparts, mut kept) = (0, 0);
    for (id, row) in open {
        let bucket = BucketId::from_slice(&row.bucket_id).map_err(|error| error.to_string())?;
        if row.multipart {
            multiparts += 1;
            let listed = one::<Multiparts>(kv, &(bucket, listed_as(&row.key, *id)))?;
            hold(listed.is_some(), || format!("multipart upload {id} is not listed"))?;
        }
        if row.part != 0 {
            kept += 1;
            let whole = UploadId::from_slice(&row.part_of).map_err(|error| error.to_string())?;
            let part = one::<Parts>(kv, &(whole, row.part))?;
            let right = part.is_some_and(|part| part.upload_id.as_ref() == id.as_bytes());
            hold(right, || format!("upload {id} is no part of {whole}"))?;
        }
        let stays = row.multipart || row.part != 0;
        hold(stays == (row.active_ms == NEVER_IDLE), || format!("when does upload {id} expire?"))?;
    }
    hold(all::<Multiparts>(kv)?.len() == multiparts, || "a multipart upload is listed that is over".into())?;
    let parts = all::<Parts>(kv)?;
    hold(parts.len() == kept, || "a part has no upload".into())?;
    let dropping = all::<Dropping>(kv)?;
    for ((whole, number), _) in parts {
        let is_open = uploads.get(&whole).is_some_and(|row| row.state() == v1::UploadState::Open);
        let queued = dropping.iter().any(|(_, row)| row.id.as_ref() == whole.as_bytes());
        hold(is_open || queued, || format!("part {number} of {whole} would stay for ever"))?;
    }
    Ok(())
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

/// What the chunks say of one incarnation: copies, their bytes, and how many of them are in trash.
type Totals = (u64, u64, u64);

/// Locations, deficits, trash.
fn copies(kv: &dyn KvRead, counters: &v1::CountersRow) -> Found {
    let mut roster = Roster::default();
    let mut totals: BTreeMap<u32, Totals> = BTreeMap::new();
    let chunks = all::<Chunks>(kv)?;
    same("chunks", counters.chunks, chunks.iter().filter(|(_, row)| !is_shard(row)).count())?;
    let wanted_copies: u64 = chunks.iter().map(|(_, row)| u64::from(pieces_wanted(row))).sum();
    same("wanted copies", counters.wanted_copies, wanted_copies as usize)?;
    for (key, row) in &chunks {
        check_locations(kv, &mut roster, &mut totals, *key, row)?;
    }

    let deficits = chunks.iter().filter(|(_, row)| row.deficit != 0).count();
    same("deficits", counters.deficits, deficits)?;
    hold(all::<Deficits>(kv)?.len() == deficits, || "deficit rows of no chunk".into())?;
    let trashed: Vec<_> = chunks.iter().filter(|(_, row)| row.trash_since != 0 && !is_shard(row)).collect();
    same("trash_chunks", counters.trash_chunks, trashed.len())?;
    let trash_bytes: u64 = trashed.iter().map(|(_, row)| row.sealed_length).sum();
    hold(counters.trash_bytes == trash_bytes, || {
        format!("trash_bytes is {}, the chunks in trash have {trash_bytes}", counters.trash_bytes)
    })?;
    hold(all::<Trash>(kv)?.len() == trashed.len(), || "trash rows of no chunk".into())?;
    let locations: usize = chunks.iter().map(|(_, row)| row.locations.len()).sum();
    hold(all::<NodeChunks>(kv)?.len() == locations, || "chunks of a node without location".into())?;
    for (number, incarnation) in all::<Incarnations>(kv)? {
        let found = totals.remove(&number).unwrap_or_default();
        let said = (incarnation.chunks, incarnation.bytes, incarnation.trash_chunks);
        hold(found == said, || {
            format!("incarnation {number} says chunks, bytes and chunks in trash {said:?}, has {found:?}")
        })?;
    }
    Ok(())
}

/// One chunk: where it is, what it lacks, and whether it is in trash.
fn check_locations(
    kv: &dyn KvRead,
    roster: &mut Roster,
    totals: &mut BTreeMap<u32, Totals>,
    key: ChunkKey,
    row: &v1::ChunkRow,
) -> Found {
    let (mut counting, mut leaving) = (0, 0);
    let mut exact = true;
    for location in &row.locations {
        let entry = totals.entry(location.incarnation_number).or_default();
        let in_trash = u64::from(row.trash_since != 0);
        *entry = (entry.0 + 1, entry.1 + row.sealed_length, entry.2 + in_trash);
        let index = one::<NodeChunks>(kv, &(location.incarnation_number, key))?;
        hold(index.is_some(), || {
            format!("chunk {} is not listed at incarnation {}", key.chunk, location.incarnation_number)
        })?;
        let allowed = [v1::NodeChunkRow::default(), node_chunks::row_of(location)];
        hold(index.is_some_and(|index| allowed.contains(&index)), || {
            format!(
                "the list of incarnation {} is outdated for chunk {}",
                location.incarnation_number, key.chunk
            )
        })?;
        let incarnation = one::<Incarnations>(kv, &location.incarnation_number)?
            .ok_or_else(|| format!("no incarnation {}", location.incarnation_number))?;
        exact &= !incarnation.recheck;
        let holder = roster.holder(kv, location.incarnation_number).map_err(|error| error.to_string())?;
        counting += u32::from(holder.counts() && !location.doubted);
        leaving += u32::from(holder.leaves() && !location.doubted);
    }
    let ordered =
        row.locations.windows(2).all(|pair| pair[0].incarnation_number < pair[1].incarnation_number);
    hold(ordered, || format!("locations of chunk {} are out of order", key.chunk))?;
    if row.stripe.is_some() {
        let chunk = query::chunk(kv, key).map_err(|error| error.to_string())?.ok_or("no chunk")?;
        (counting, leaving) = (chunk.present, chunk.leaving());
        for (_, copy) in chunk.pieces() {
            exact &= one::<Incarnations>(kv, &copy.holder.number)?.is_some_and(|row| !row.recheck);
        }
    }
    let should = if is_shard(row) { 0 } else { deficit_mark(counting, leaving, wanted(row)) };
    hold(!exact || row.deficit == should, || {
        format!("chunk {} has deficit mark {}, should have {should}", key.chunk, row.deficit)
    })?;
    if row.deficit != 0 {
        let queued = one::<Deficits>(kv, &((row.deficit - 1) as u8, key))?;
        hold(queued.is_some(), || format!("deficit of chunk {} is not queued", key.chunk))?;
    }
    hold((row.trash_since != 0) == row.refs.is_empty(), || format!("trash mark of chunk {}", key.chunk))?;
    if row.trash_since != 0 && !is_shard(row) {
        let queued = one::<Trash>(kv, &(row.trash_since, key))?;
        hold(queued.is_some(), || format!("chunk {} is not in trash", key.chunk))?;
    }
    Ok(())
}

type Sums = [v1::Amount; Part::ALL.len()];

/// Counts everything again: what each bucket has, and what the buckets of each user have together.
fn usage(kv: &dyn KvRead) -> Found {
    let cluster = one::<ClusterMeta>(kv, &Field)?.unwrap_or_default();
    let is_counted = |key: &<Versions as Row>::Key| {
        cluster.feature_level >= RELEASE_0_3
            && (cluster.counted_to.is_empty() || rows::key_bytes::<Versions>(key) <= cluster.counted_to)
    };
    let mut sums: BTreeMap<BucketId, Sums> = BTreeMap::new();
    let mut add = |bucket: BucketId, part: Part, bytes: u64| {
        let sum = &mut sums.entry(bucket).or_default()[part as usize];
        *sum = v1::Amount { bytes: sum.bytes + bytes, files: sum.files + 1 };
    };
    for (key, row) in all::<Versions>(kv)?.iter().filter(|(key, _)| is_counted(key)) {
        let file = one::<Files>(kv, &key.0)?.unwrap_or_default();
        let bucket = bucket_of(&file).map_err(|error| error.to_string())?;
        let Some(part) = part_of(&file, row) else { continue };
        add(bucket, part, counted(row));
        if part == Part::Kept {
            let expiry = (row.expires_ms, key.0, key.1.0);
            let listed = one::<KeptVersions>(kv, &(bucket, expiry))?.is_some();
            hold(listed, || format!("version {} of {} is not listed as kept", key.1.0, key.0))?;
        }
    }
    let mut begun: BTreeMap<Vec<u8>, u64> = BTreeMap::new();
    for (_, upload) in all::<Uploads>(kv)?.iter().filter(|(_, row)| row.state() == v1::UploadState::Open) {
        let bucket = BucketId::from_slice(&upload.bucket_id).map_err(|error| error.to_string())?;
        if let Some(bytes) = upload.reserved {
            hold(bytes == upload.bytes, || {
                format!("an upload has {} bytes, {bytes} are counted", upload.bytes)
            })?;
            add(bucket, Part::Uploads, bytes);
        }
        if upload.multipart {
            add(bucket, Part::Multiparts, 0);
        }
        if upload.counted_for_owner {
            *begun.entry(upload.owner.to_vec()).or_default() += 1;
        }
    }

    for (_, row) in all::<Publications>(kv)? {
        let bucket = BucketId::from_slice(&row.bucket_id).map_err(|error| error.to_string())?;
        add(bucket, Part::Published, row.data_bytes);
    }

    for (id, _) in all::<Buckets>(kv)? {
        let to = &cluster.buckets_counted_to;
        let is_passed = to.is_empty() || rows::key_bytes::<Buckets>(&id) <= *to;
        // One that was made since the level rose is counted before the counting reaches it.
        let is_new = one::<BucketUsage>(kv, &id)?.is_some_and(|row| row.buckets.is_some());
        if cluster.feature_level >= RELEASE_0_9 && (is_passed || is_new) {
            add(id, Part::Buckets, 0);
        }
    }

    let mut of_owners: BTreeMap<PrincipalId, Sums> = BTreeMap::new();
    for (id, row) in all::<OrphanedUploads>(kv)? {
        let has = sums.get(&id).copied().unwrap_or_default()[Part::Uploads as usize];
        let right = has.files > 0 && row.uploads == Some(has) && one::<Buckets>(kv, &id)?.is_none();
        hold(right, || format!("deleted bucket {id} says it has uploads {:?}, has {has:?}", row.uploads))?;
        let owner = PrincipalId::from_slice(&row.owner).map_err(|error| error.to_string())?;
        let sum = &mut of_owners.entry(owner).or_default()[Part::Uploads as usize];
        *sum = v1::Amount { bytes: sum.bytes + has.bytes, files: sum.files + has.files };
    }
    let parts = |row: &v1::UsageRow| Part::ALL.map(|part| part.of(row));
    for (id, bucket) in all::<Buckets>(kv)? {
        let has = sums.get(&id).copied().unwrap_or_default();
        let said = parts(&one::<BucketUsage>(kv, &id)?.unwrap_or_default());
        hold(said == has, || format!("bucket {} says it has {said:?}, has {has:?}", bucket.name))?;
        let owner = PrincipalId::from_slice(&bucket.owner).map_err(|error| error.to_string())?;
        let sum = of_owners.entry(owner).or_default();
        for (sum, has) in sum.iter_mut().zip(has) {
            *sum = v1::Amount { bytes: sum.bytes + has.bytes, files: sum.files + has.files };
        }
    }
    for ((bucket, (expires_ms, file, version)), ()) in all::<KeptVersions>(kv)? {
        let row = one::<Versions>(kv, &(file, Newest(version)))?;
        let of_file = one::<Files>(kv, &file)?.unwrap_or_default();
        let right =
            row.is_some_and(|row| row.expires_ms == expires_ms) && of_file.bucket_id == bucket.as_bytes()[..];
        hold(right, || format!("version {version} of {file} is listed as kept"))?;
    }
    let mut too_much = Vec::new();
    let keeps_too_much = |row: &v1::UsageRow| keeps_too_much(row, cluster.feature_level);
    for (id, row) in all::<BucketUsage>(kv)? {
        let right = row != v1::UsageRow::default() && one::<Buckets>(kv, &id)?.is_some();
        hold(right, || format!("usage of bucket {id}, which has none or is gone"))?;
        too_much.extend(keeps_too_much(&row).then_some(Account::Bucket(id).key()));
    }
    let mut said = all::<OwnerUsage>(kv)?.into_iter().collect::<BTreeMap<_, _>>();
    too_much
        .extend(said.iter().filter(|(_, row)| keeps_too_much(row)).map(|(id, _)| Account::Owner(*id).key()));
    for (key, ()) in all::<TooMuchKept>(kv)? {
        hold(too_much.contains(&key), || format!("{key:?} does not keep too much"))?;
    }
    hold(said.values().all(|row| *row != v1::UsageRow::default()), || "usage of a user who has none".into())?;
    let tombstones = said.values().map(|row| row.link_tombstones).sum();
    same("link tombstones", tombstones, all::<LinkTombstones>(kv)?.len())?;
    let counted = said.iter().filter(|(_, row)| row.begun_multiparts > 0);
    let counted: BTreeMap<_, _> = counted.map(|(id, row)| (id.to_vec(), row.begun_multiparts)).collect();
    hold(counted == begun, || format!("users are said to have begun {counted:?}, have begun {begun:?}"))?;
    for (id, has) in of_owners {
        let said = parts(&said.remove(&id).unwrap_or_default());
        hold(said == has, || format!("user {id} is said to have {said:?}, has {has:?}"))?;
    }
    let rest = said.iter().find(|(_, row)| parts(row) != Sums::default());
    hold(rest.is_none(), || format!("usage of a user without buckets: {rest:?}"))
}

fn purges(kv: &dyn KvRead, counters: &v1::CountersRow) -> Found {
    let pending = all::<PendingPurges>(kv)?;
    same("pending_purges", counters.pending_purges, pending.len())?;
    for (number, incarnation) in all::<Incarnations>(kv)? {
        let found = pending.iter().filter(|((at, _), _)| *at == number).count();
        same("purges of an incarnation", incarnation.purges, found)?;
    }
    let facts = all::<Purged>(kv)?;
    hold(all::<PurgedByPosition>(kv)?.len() == facts.len(), || "purge facts by position".into())?;
    for ((key, number), row) in &facts {
        let index = one::<PurgedByPosition>(kv, &(row.position, *key, *number))?;
        hold(index.is_some(), || format!("the fact about chunk {} would stay for ever", key.chunk))?;
    }
    Ok(())
}

fn indices(kv: &dyn KvRead, _: &v1::CountersRow) -> Found {
    let requests = all::<Requests>(kv)?;
    hold(all::<RequestsByPosition>(kv)?.len() == requests.len(), || "requests by position".into())?;
    for ((principal, request), row) in &requests {
        let index = one::<RequestsByPosition>(kv, &(row.position, *principal, *request))?;
        hold(index.is_some(), || format!("request {request} would stay for ever"))?;
    }
    Ok(())
}
