//! What a bucket and the cluster demand of new links. Links that exist stay, and who manages the bucket can remove them.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode};

use crate::authz::link_makers;
use crate::kv::KvRead;
use crate::ops::ctx::{Ctx, Fault};
use crate::rows::meta::{ClusterMeta, Field};
use crate::rows::{self, RowError};

const HOUR_MS: u64 = 3_600_000;

/// The cluster's policy, or with a bucket the stricter of both in each respect.
pub fn link_policy(kv: &dyn KvRead, bucket: Option<&v1::BucketRow>) -> Result<v1::LinkPolicy, RowError> {
    let cluster = rows::get::<ClusterMeta>(kv, &Field)?.and_then(|row| row.link_policy).unwrap_or_default();
    let own = bucket.and_then(|bucket| bucket.link_policy).unwrap_or_default();
    let lifetimes = [cluster.max_lifetime_ms, own.max_lifetime_ms];
    Ok(v1::LinkPolicy {
        makers: cluster.makers.max(own.makers),
        max_lifetime_ms: lifetimes.into_iter().filter(|ms| *ms != 0).min().unwrap_or(0),
        needs_password: cluster.needs_password || own.needs_password,
    })
}

/// Refused unless the caller may have a link to this key with this lifetime from now on.
pub(crate) fn permit(
    ctx: &Ctx<'_>,
    bucket: &v1::BucketRow,
    key: &str,
    lifetime_ms: u64,
    has_password: bool,
) -> Result<(), Fault> {
    let policy = link_policy(ctx.kv(), Some(bucket))?;
    let refuse = |code, reason, rule: String| {
        Err(DfsError::new(code, format!("in bucket {:?} {rule}", bucket.name)).with_reason(reason).into())
    };
    let acts_as_owner = ctx.is_admin() || bucket.owner.as_ref() == ctx.caller.as_bytes();
    if !link_makers::includes(policy.makers(), |request| ctx.authorize(request), acts_as_owner, bucket, key)?
    {
        let rule = match policy.makers() {
            v1::LinkMakers::Nobody => "no links can be made: share with users or groups instead".to_owned(),
            v1::LinkMakers::Owner => "only the owner may make links: ask the owner for one".to_owned(),
            makers => format!("only {} may make links: ask the owner for one", makers.word()),
        };
        return refuse(ErrorCode::PermissionDenied, "links_not_allowed", rule);
    }
    let most = policy.max_lifetime_ms;
    if most != 0 && !(1..=most).contains(&lifetime_ms) {
        let rule = format!("a link must expire within {}: give it such a lifetime", span(most));
        return refuse(ErrorCode::InvalidArgument, "link_needs_expiry", rule);
    }
    if policy.needs_password && !has_password {
        let rule = "a link needs a password: make one that has a password".to_owned();
        return refuse(ErrorCode::InvalidArgument, "link_needs_password", rule);
    }
    Ok(())
}

/// In the largest unit that divides it.
fn span(ms: u64) -> String {
    let units = [(24 * HOUR_MS, "d"), (HOUR_MS, "h"), (60_000, "m"), (1000, "s")];
    let (unit_ms, unit) =
        units.into_iter().find(|(unit_ms, _)| ms.is_multiple_of(*unit_ms)).unwrap_or((1, "ms"));
    format!("{}{unit}", ms / unit_ms)
}
