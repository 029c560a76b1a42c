//! What buckets and their owners have, and their quotas.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_types::limits::{MAX_CHUNKS_PER_BACKGROUND_COMMAND, MAX_LIST_ROWS_EXAMINED};
use dfs_types::{BucketId, DfsError, ErrorCode, FileId, PrincipalId, Step};

use crate::authz::Authorized;
use crate::kv::KvRead;
use crate::rows::buckets::{Buckets, DeletedBuckets};
use crate::rows::meta::{ClusterMeta, Field};
use crate::rows::usage::{BucketUsage, KeptVersions, OwnerUsage, TooMuchKept};
use crate::rows::{self, Kind, Row, RowError};
use crate::rules::features::{self, RELEASE_0_3, RELEASE_0_5};

/// None below feature level 3, because nothing is counted there.
pub fn bucket_usage(kv: &dyn KvRead, bucket: Authorized<BucketId>) -> Result<Option<v1::Usage>, DfsError> {
    usage(kv, rows::get::<BucketUsage>(kv, &bucket)?)
}

pub(super) fn trash_of(kv: &dyn KvRead, bucket: BucketId) -> Result<Option<v1::Amount>, DfsError> {
    Ok(usage(kv, rows::get::<BucketUsage>(kv, &bucket)?)?.and_then(|usage| usage.kept))
}

/// All buckets of this user together. None below feature level 3.
pub fn owner_usage(kv: &dyn KvRead, owner: PrincipalId) -> Result<Option<v1::Usage>, DfsError> {
    usage(kv, rows::get::<OwnerUsage>(kv, &owner)?)
}

/// Plaintext bytes of the older versions and deleted files that all buckets keep for a while. None below feature level 3, and
/// if there are too many owners to add up.
pub fn kept_bytes(kv: &dyn KvRead) -> Result<Option<u64>, DfsError> {
    let most = MAX_LIST_ROWS_EXAMINED as usize;
    let owners = rows::scan_each::<OwnerUsage>(kv, &(), None, most + 1)?;
    if owners.len() > most || features::level(kv)? < RELEASE_0_3 {
        return Ok(None);
    }
    let amounts =
        owners.into_iter().filter_map(|(_, row)| row.ok()).flat_map(|row| [row.kept, row.protected]);
    Ok(Some(amounts.flatten().fold(0, |sum: u64, amount| sum.saturating_add(amount.bytes))))
}

/// Refuses one more multipart upload if the caller has begun so many that are still open, in buckets of anybody. So somebody
/// with whom a bucket is shared cannot use up what its owner may have. Below feature level 5 only those in all buckets of an
/// owner are counted. Only the leader asks this, before it proposes. So requests that come at the same time can go a little
/// above it. A quota is exact.
///
/// # Errors
/// `quota_exceeded`.
pub fn may_begin_multipart(
    kv: &dyn KvRead,
    bucket: &v1::BucketRow,
    caller: PrincipalId,
    most: u64,
) -> Result<(), DfsError> {
    let usage =
        |user: PrincipalId| Ok::<_, DfsError>(rows::get::<OwnerUsage>(kv, &user)?.unwrap_or_default());
    let (has, whose) = if features::level(kv)? >= RELEASE_0_5 {
        (usage(caller)?.begun_multiparts, "you have begun so many".to_owned())
    } else {
        let owner = PrincipalId::from_slice(&bucket.owner)?;
        let whose = format!("those of the user to whom {:?} belongs have so many", bucket.name);
        (usage(owner)?.multiparts.unwrap_or_default().files, whose)
    };
    if has < most {
        return Ok(());
    }
    let message = format!("a user can have {most} open multipart uploads, and {whose}");
    let remedy = ": complete or end some (`dfsctl upload ls` lists them)";
    let error = DfsError::new(ErrorCode::QuotaExceeded, message).with_reason("too_many_uploads");
    Err(error.with_remedy(remedy, [Step::new("end_uploads", &[])]))
}

/// Whether versions from before feature level 3, or buckets from before level 9, are still to be counted.
pub fn usage_to_count(kv: &dyn KvRead) -> Result<bool, DfsError> {
    let cluster = rows::get::<ClusterMeta>(kv, &Field)?.unwrap_or_default();
    Ok(!cluster.counted_to.is_empty() || !cluster.buckets_counted_to.is_empty())
}

/// How many buckets and users are looked at together for what has to go.
const ACCOUNTS: usize = 8;
const VERSIONS_OF_EACH: usize = MAX_CHUNKS_PER_BACKGROUND_COMMAND / ACCOUNTS;

/// Versions that are kept for a while and for which a quota has no room: the oldest of some buckets and users.
/// PurgeVersions takes them, and drops no more than it must.
pub fn versions_without_room(kv: &dyn KvRead) -> Result<Vec<v1::VersionRef>, DfsError> {
    if rows::get::<ClusterMeta>(kv, &Field)?.is_some_and(|cluster| !cluster.counted_to.is_empty()) {
        return Ok(Vec::new());
    }
    let mut found = BTreeSet::new();
    for ((kind, id), ()) in rows::scan::<TooMuchKept>(kv, &(), None, ACCOUNTS)? {
        let buckets = if kind == Kind::BucketUsage as u8 {
            vec![BucketId(id)]
        } else {
            let owner = PrincipalId(id);
            [buckets_of::<Buckets>(kv, owner)?, buckets_of::<DeletedBuckets>(kv, owner)?].concat()
        };
        let mut oldest = Vec::new();
        for bucket in buckets {
            let kept = rows::scan::<KeptVersions>(kv, &bucket, None, VERSIONS_OF_EACH)?;
            oldest.extend(kept.into_iter().map(|((_, expiry), ())| expiry));
            oldest.sort_unstable();
            oldest.truncate(VERSIONS_OF_EACH);
        }
        found.extend(oldest);
    }
    let named =
        |(_, file, version): (u64, FileId, u64)| v1::VersionRef { file_id: file.to_vec().into(), version };
    Ok(found.into_iter().map(named).collect())
}

fn buckets_of<R: Row<Key = BucketId, Value = v1::BucketRow>>(
    kv: &dyn KvRead,
    owner: PrincipalId,
) -> Result<Vec<BucketId>, RowError> {
    let most = MAX_LIST_ROWS_EXAMINED as usize;
    let (mut found, mut after) = (Vec::new(), None);
    loop {
        let page = rows::scan_each::<R>(kv, &(), after.as_ref(), most)?;
        let is_theirs = |row: &Result<v1::BucketRow, RowError>| {
            row.as_ref().is_ok_and(|row| row.owner.as_ref() == owner.as_bytes())
        };
        found.extend(page.iter().filter(|(_, row)| is_theirs(row)).map(|(id, _)| *id));
        after = page.last().map(|(id, _)| *id);
        if page.len() < most {
            return Ok(found);
        }
    }
}

fn usage(kv: &dyn KvRead, row: Option<v1::UsageRow>) -> Result<Option<v1::Usage>, DfsError> {
    let cluster = rows::get::<ClusterMeta>(kv, &Field)?.unwrap_or_default();
    if cluster.feature_level < RELEASE_0_3 {
        return Ok(None);
    }
    let row = row.unwrap_or_default();
    let (kept, protected) = (row.kept.unwrap_or_default(), row.protected.unwrap_or_default());
    Ok(Some(v1::Usage {
        stored: Some(row.stored.unwrap_or_default()),
        kept: Some(v1::Amount {
            bytes: kept.bytes.saturating_add(protected.bytes),
            files: kept.files + protected.files,
        }),
        uploads: Some(row.uploads.unwrap_or_default()),
        quota: row.quota,
        counting: !cluster.counted_to.is_empty(),
        published: row.published,
        saved_bytes: row.saved_bytes,
    }))
}
