//! The default number of copies: one for each node that the cluster has had at once, up to three. It never falls.
//!
//! A bucket that names no policy stores the present default like any other policy, so only this file knows of the cap. A rise
//! goes through those buckets, whose files are converted as after SetBucket, and then through the open uploads. It ends when
//! repair has made the copies, and until then it is a finding.
//!
//! A default that was chosen (`ops/set_default_redundancy.rs`) takes the place of this one for new buckets. They store it as if
//! they had named it, so no rise reaches them.

use dfs_proto::v1;
use dfs_types::limits::{MAX_CHUNKS_PER_BACKGROUND_COMMAND, MAX_NODES};
use dfs_types::{BucketId, UploadId};

use super::features::RELEASE_0_11;
use crate::kv::KvRead;
use crate::ops::ctx::Ctx;
use crate::policy::{DEFAULT, default_for};
use crate::query::{DefaultRedundancy, default_redundancy};
use crate::rows::buckets::Buckets;
use crate::rows::conversions::{Conversions, ManifestConversions};
use crate::rows::deficits::Deficits;
use crate::rows::meta::{ClusterMeta, Counters, Field};
use crate::rows::nodes::Nodes;
use crate::rows::uploads::{Uploads, UploadsByActivity};
use crate::rows::{self, RowError};

/// Buckets, and uploads, that one command looks at.
pub(crate) const ROWS_PER_STEP: usize = MAX_CHUNKS_PER_BACKGROUND_COMMAND;

/// What a new bucket gets if it names no policy. None below feature level 11.
pub(crate) fn of_new_bucket(ctx: &Ctx<'_>) -> Result<Option<DefaultRedundancy>, RowError> {
    Ok(cluster(ctx)?.as_ref().map(default_redundancy))
}

/// What the buckets that follow the default have. None below feature level 11.
pub(crate) fn of_followers(ctx: &Ctx<'_>) -> Result<Option<v1::Policy>, RowError> {
    Ok(cluster(ctx)?.filter(|row| row.default_copies > 0).map(|row| default_for(row.default_copies)))
}

fn cluster(ctx: &Ctx<'_>) -> Result<Option<v1::ClusterRow>, RowError> {
    Ok(ctx.get::<ClusterMeta>(&Field)?.filter(|cluster| cluster.feature_level >= RELEASE_0_11))
}

/// The default that the present nodes allow. Those that are down count.
pub(crate) fn of_nodes(kv: &dyn KvRead) -> Result<u32, RowError> {
    let nodes = rows::scan_each::<Nodes>(kv, &(), None, MAX_NODES)?;
    let is_removed = |node: &v1::NodeRow| node.state() == v1::NodeState::Removed;
    let count = nodes.iter().filter(|(_, node)| !node.as_ref().is_ok_and(is_removed)).count();
    Ok(DEFAULT.target.min(count as u32))
}

/// Begins a rise if the new node allows one. Its first step is taken at once, so that the next put has the new policy.
pub(crate) fn node_joined(ctx: &mut Ctx<'_>) -> Result<(), RowError> {
    let Some(mut cluster) = cluster(ctx)?.filter(|cluster| cluster.default_copies < DEFAULT.target) else {
        return Ok(());
    };
    let copies = of_nodes(ctx.kv())?;
    if copies <= cluster.default_copies {
        return Ok(());
    }
    cluster.default_copies = copies;
    cluster.copies_rise = Some(v1::CopiesRise::default());
    ctx.put::<ClusterMeta>(&Field, &cluster);
    step(ctx)
}

/// One bounded step of the rise, if there is one.
pub(crate) fn step(ctx: &mut Ctx<'_>) -> Result<(), RowError> {
    let Some(mut cluster) = cluster(ctx)? else { return Ok(()) };
    let Some(mut rise) = cluster.copies_rise.take() else { return Ok(()) };
    if !rise.buckets_done {
        raise_buckets(ctx, &mut rise, default_for(cluster.default_copies))?;
    }
    if rise.buckets_done && !rise.uploads_done {
        raise_uploads(ctx, &mut rise)?;
    }
    if !rise.uploads_done || !are_copies_made(ctx.kv(), cluster.default_copies)? {
        cluster.copies_rise = Some(rise);
    }
    ctx.put::<ClusterMeta>(&Field, &cluster);
    Ok(())
}

/// Whether nothing waits for a conversion, and no chunk with fewer than `copies` for repair.
pub(crate) fn are_copies_made(kv: &dyn KvRead, copies: u32) -> Result<bool, RowError> {
    let neediest = rows::scan_each::<Deficits>(kv, &(), None, 1)?;
    Ok(neediest.iter().all(|((left, _), _)| u32::from(*left) >= copies)
        && rows::scan_each::<Conversions>(kv, &(), None, 1)?.is_empty()
        && rows::scan_each::<ManifestConversions>(kv, &(), None, 1)?.is_empty())
}

fn raise_buckets(ctx: &mut Ctx<'_>, rise: &mut v1::CopiesRise, policy: v1::Policy) -> Result<(), RowError> {
    let after = BucketId::from_slice(&rise.after_bucket).ok();
    let page = rows::scan_each::<Buckets>(ctx.kv(), &(), after.as_ref(), ROWS_PER_STEP)?;
    rise.buckets_done = page.len() < ROWS_PER_STEP;
    let has_versions = ctx.get::<Counters>(&Field)?.is_some_and(|counters| counters.versions > 0);
    for (id, bucket) in page {
        rise.after_bucket = id.to_vec().into();
        let Ok(bucket) = bucket else { continue };
        if bucket.default_policy && bucket.policy != Some(policy) {
            let position = ctx.position;
            ctx.put::<Buckets>(&id, &v1::BucketRow { policy: Some(policy), position, ..bucket });
            if has_versions {
                ctx.put::<Conversions>(&id, &v1::ConversionRow { position, ..Default::default() });
            }
        }
    }
    Ok(())
}

/// An upload that this walk misses has had a page since, and AppendPage has raised it.
fn raise_uploads(ctx: &mut Ctx<'_>, rise: &mut v1::CopiesRise) -> Result<(), RowError> {
    let after = UploadId::from_slice(&rise.after_upload).ok().map(|id| (rise.after_active_ms, id));
    let page = rows::scan_each::<UploadsByActivity>(ctx.kv(), &(), after.as_ref(), ROWS_PER_STEP)?;
    rise.uploads_done = page.len() < ROWS_PER_STEP;
    for ((active_ms, id), _) in page {
        (rise.after_active_ms, rise.after_upload) = (active_ms, id.to_vec().into());
        let Some(mut upload) = if_consistent(ctx.get::<Uploads>(&id))? else { continue };
        let Ok(bucket) = BucketId::from_slice(&upload.bucket_id) else { continue };
        if let Some(bucket) = if_consistent(ctx.get::<Buckets>(&bucket))?
            && raise_upload(ctx, id, &mut upload, &bucket)
        {
            ctx.put::<Uploads>(&id, &upload);
        }
    }
    Ok(())
}

/// One inconsistent row must not keep a node from joining, nor the other files from their copies.
fn if_consistent<T>(row: Result<Option<T>, RowError>) -> Result<Option<T>, RowError> {
    match row {
        Err(RowError::Inconsistent { .. }) => Ok(None),
        row => row,
    }
}

/// Gives the pages of an open upload the default of its bucket, if that has risen. Its policy stays, because its client writes
/// by it. True: the caller must write the row.
pub(crate) fn raise_upload(
    ctx: &mut Ctx<'_>,
    id: UploadId,
    upload: &mut v1::UploadRow,
    bucket: &v1::BucketRow,
) -> bool {
    let target = bucket.policy.unwrap_or_default().target;
    let present = upload.policy.unwrap_or_default().target.max(upload.raised_target);
    if !bucket.default_policy || upload.own_policy || target <= present {
        return false;
    }
    upload.raised_target = target;
    if upload.chunks > 0 {
        ctx.put::<ManifestConversions>(&id, &v1::ManifestConversionRow { next: 0 });
    }
    true
}
