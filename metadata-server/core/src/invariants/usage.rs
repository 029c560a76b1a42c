//! The usage rows of buckets and users equal a recount.

use std::collections::BTreeMap;

use dfs_proto::v1;
use dfs_types::{BucketId, PrincipalId};

use super::{Found, all, any_bucket, hold, one, same};
use crate::kv::KvRead;
use crate::rows::buckets::{Buckets, DeletedBuckets};
use crate::rows::files::Files;
use crate::rows::links::LinkTombstones;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rows::published::Publications;
use crate::rows::uploads::Uploads;
use crate::rows::usage::{BucketUsage, KeptVersions, OrphanedUploads, OwnerUsage, TooMuchKept};
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, Row};
use crate::rules::features::{RELEASE_0_3, RELEASE_0_9};
use crate::rules::shared_bytes::counted;
use crate::rules::usage::{Account, Part, keeps_too_much};
use crate::rules::versions::{bucket_of, part_of};

type Sums = [v1::Amount; Part::ALL.len()];

/// Counts everything again: what each bucket has, and what the buckets of each user have together.
pub(super) fn check(kv: &dyn KvRead) -> Found {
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
        let right = has.files > 0 && row.uploads == Some(has) && any_bucket(kv, &id)?.is_none();
        hold(right, || format!("deleted bucket {id} says it has uploads {:?}, has {has:?}", row.uploads))?;
        let owner = PrincipalId::from_slice(&row.owner).map_err(|error| error.to_string())?;
        let sum = &mut of_owners.entry(owner).or_default()[Part::Uploads as usize];
        *sum = v1::Amount { bytes: sum.bytes + has.bytes, files: sum.files + has.files };
    }
    let parts = |row: &v1::UsageRow| Part::ALL.map(|part| part.of(row));
    let deleted = all::<DeletedBuckets>(kv)?;
    for (id, _) in &deleted {
        let has = sums.get(id).copied().unwrap_or_default();
        let trash = has[Part::Kept as usize].files + has[Part::Protected as usize].files;
        hold(trash > 0, || format!("the deleted bucket {id} has outlasted its trash"))?;
    }
    for (id, bucket) in all::<Buckets>(kv)?.into_iter().chain(deleted) {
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
        let right = row != v1::UsageRow::default() && any_bucket(kv, &id)?.is_some();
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
