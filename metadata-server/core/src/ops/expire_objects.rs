//! ExpireObjects: deletes what the lifecycle rules of a bucket delete now. The leader has found these versions and uploads.
//! Apply checks for each whether it is really due.

use dfs_proto::v1;
use dfs_types::limits::{MAX_EXPIRED_AT_ONCE, MAX_LIFECYCLE_RULES};
use dfs_types::{BucketId, UploadId};

use super::ctx::{Ctx, Fault, OpResult};
use crate::authz::name_of_tags;
use crate::rights::Operation;
use crate::rows;
use crate::rows::buckets::Buckets;
use crate::rows::lifecycles::Lifecycles;
use crate::rows::past::PastVersions;
use crate::rows::uploads::Uploads;
use crate::rows::versions::{Newest, Versions};
use crate::rules::features::RELEASE_0_13;
use crate::rules::forms::{self, Check, invalid};
use crate::rules::lifecycle::{Due, lifecycle_day_ms, spared_from};
use crate::rules::versions::{file_of, head};
use crate::rules::{locks, uploads, versioning};

pub(super) fn check(c: &v1::ExpireObjects) -> Check {
    forms::id(&c.bucket_id, "bucket id")?;
    if c.versions.len().max(c.upload_ids.len()) > MAX_EXPIRED_AT_ONCE {
        return Err(invalid(format!("at most {MAX_EXPIRED_AT_ONCE} versions and uploads expire at once")));
    }
    c.versions.iter().try_for_each(|due| forms::key(&due.key))?;
    if c.versions.iter().any(|due| due.by_tags.len() > MAX_LIFECYCLE_RULES) {
        return Err(invalid(format!("a bucket has at most {MAX_LIFECYCLE_RULES} lifecycle rules")));
    }
    c.upload_ids.iter().try_for_each(|id| forms::id(id, "upload id"))
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::ExpireObjects) -> OpResult {
    ctx.require(Operation::Background)?;
    let id = BucketId::from_slice(&c.bucket_id)?;
    // Both can be gone since the leader looked.
    let (Some(bucket), Some(rules)) = (ctx.get::<Buckets>(&id)?, ctx.get::<Lifecycles>(&id)?) else {
        return Ok(v1::CommandResult::default());
    };
    if bucket.open_import().is_some() {
        return Ok(v1::CommandResult::default());
    }
    let due = Due::new(&rules, ctx.clock, lifecycle_day_ms(ctx.kv())?);
    let same_rules = rules.position == c.rules_position;
    let mut count = 0;
    for named in &c.versions {
        count += u64::from(expire(ctx, (id, &bucket), &due, named, same_rules)?);
    }
    for upload_id in &c.upload_ids {
        let upload_id = UploadId::from_slice(upload_id)?;
        let is_open = |row: &v1::UploadRow| row.multipart && row.state() == v1::UploadState::Open;
        let row = ctx.get::<Uploads>(&upload_id)?.filter(is_open);
        if let Some(row) = row.filter(|row| row.bucket_id == c.bucket_id && due.aborts(row)) {
            uploads::end(ctx, upload_id, &row)?;
            count += 1;
        }
    }
    Ok(v1::CommandResult { count, ..Default::default() })
}

/// Deletes one version if it is due. The current version is deleted as if a user had deleted the file, and others go for good.
/// `same_rules`: the leader has compared the tags with the rules that the bucket still has.
fn expire(
    ctx: &mut Ctx<'_>,
    (bucket_id, bucket): (BucketId, &v1::BucketRow),
    due: &Due<'_>,
    named: &v1::DueVersion,
    same_rules: bool,
) -> Result<bool, Fault> {
    let (key, version) = (named.key.as_str(), named.version);
    let Some(head) = head(ctx, bucket_id, key)? else { return Ok(false) };
    let file_id = file_of(&head)?;
    let Some(row) = ctx.get::<Versions>(&(file_id, Newest(version)))? else { return Ok(false) };
    let compared = same_rules && named.compared_tags == name_of_tags(&row.sealed_tags);
    let by_tags = if compared { &named.by_tags[..] } else { &[] };
    let is_current = head.version == version && (!head.deleted || head.marker);
    if is_current && !row.marker {
        if !due.expires(key, &row, by_tags) {
            return Ok(false);
        }
        versioning::delete(ctx, bucket_id, bucket, key, Some(&head))?;
        return Ok(true);
    }
    let goes = if is_current {
        rows::first::<PastVersions>(ctx.kv(), &file_id)?.is_none() && due.expires_delete_marker(key, &row)
    } else {
        match due.spares(key, &row, by_tags) {
            Some(spared) => {
                let markers_count = row.marker || ctx.feature_level()? < RELEASE_0_13;
                version < spared_from(ctx.kv(), file_id, spared, markers_count)?
            }
            None => false,
        }
    };
    if !goes || locks::holds(&row, &ctx.clock) {
        return Ok(false);
    }
    versioning::drop_one(ctx, bucket_id, key, &head, version)?;
    Ok(true)
}
