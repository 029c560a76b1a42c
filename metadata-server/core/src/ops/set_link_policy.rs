//! SetLinkPolicy: says what new links must be like in a bucket, or in the whole cluster (`rules/link_policy.rs`).

use dfs_proto::v1;
use dfs_types::limits::MAX_CREDENTIAL_LIFETIME_MS;
use dfs_types::{Action, ErrorCode};

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::buckets::Buckets;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rules::buckets;
use crate::rules::forms::{self, Check, invalid};

pub(super) fn check(c: &v1::SetLinkPolicy) -> Check {
    let policy = c.policy.unwrap_or_default();
    v1::LinkMakers::try_from(policy.makers).map_err(|_| invalid("there is no such kind of link makers"))?;
    if policy.max_lifetime_ms > MAX_CREDENTIAL_LIFETIME_MS {
        return Err(invalid("no link can last that long: without a time, links need not expire"));
    }
    if c.bucket.is_empty() { Ok(()) } else { forms::bucket_name(&c.bucket) }
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetLinkPolicy) -> OpResult {
    ctx.require(Operation::SetLinkPolicy)?;
    let link_policy = c.policy.filter(|policy| *policy != v1::LinkPolicy::default());
    if c.bucket.is_empty() {
        // The same right as for the cluster's other rule about visitors.
        ctx.require(Operation::ForbidStrangers)?;
        let cluster = ctx.must_get::<ClusterMeta>(&Field)?;
        ctx.put::<ClusterMeta>(&Field, &v1::ClusterRow { link_policy, ..cluster });
        return Ok(v1::CommandResult::default());
    }
    let (id, bucket) = buckets::by_name(ctx, &c.bucket, Action::Manage)?;
    let makers = |policy: Option<v1::LinkPolicy>| policy.unwrap_or_default().makers();
    let is_owner = ctx.is_admin() || bucket.owner.as_ref() == ctx.caller.as_bytes();
    let (was, wanted) = (makers(bucket.link_policy), makers(link_policy));
    // Otherwise `owner` would mean the same as `managers`.
    if !is_owner && was > v1::LinkMakers::Managers && wanted < was {
        let message =
            format!("only the owner of bucket {:?} can let more users make links there", bucket.name);
        return refuse(ErrorCode::PermissionDenied, message);
    }
    ctx.put::<Buckets>(&id, &v1::BucketRow { link_policy, position: ctx.position, ..bucket });
    Ok(v1::CommandResult::default())
}
