//! Heads, files and versions name each other, and each version is current, past or expiring.

use std::collections::{BTreeMap, BTreeSet};

use dfs_proto::v1;
use dfs_types::{BucketId, FileId, NULL_VERSION};

use super::{Found, all, any_bucket, hold, one, same};
use crate::kv::KvRead;
use crate::rows::Tail;
use crate::rows::buckets::{Buckets, DeletedBuckets};
use crate::rows::dropping::Dropping;
use crate::rows::expiry::Expiries;
use crate::rows::files::Files;
use crate::rows::heads::Heads;
use crate::rows::lifecycles::Lifecycles;
use crate::rows::past::PastVersions;
use crate::rows::versions::{Newest, Versions};
use crate::rules::versioning::has_versions;
use crate::rules::versions::bucket_of;

/// Heads, files, versions, expiry.
pub(super) fn check(kv: &dyn KvRead, counters: &v1::CountersRow) -> Found {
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
        hold(any_bucket(kv, bucket)?.is_some() != is_queued, || {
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
    for (id, _) in all::<DeletedBuckets>(kv)? {
        let mut names = heads.iter().filter(|((bucket, _), _)| *bucket == id);
        let right = one::<Buckets>(kv, &id)?.is_none() && names.all(|(_, head)| head.deleted && !head.marker);
        hold(right, || format!("the deleted bucket {id} has more than a trash"))?;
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
    let bucket = any_bucket(kv, &bucket_of(file).map_err(|error| error.to_string())?)?;
    hold(bucket.is_some_and(|bucket| has_versions(&bucket)), || "is in a bucket without versioning".into())
}
