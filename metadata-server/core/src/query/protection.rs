//! What becomes of the files that one caller writes into a bucket, and replaces or deletes there. A mirror relies on it.

use dfs_proto::v1::{self, Versioning};
use dfs_types::{BucketId, DfsError, PrincipalId};

use super::public_files::anonymous_access;
use crate::authz::{AccessRequest, Target, Viewer, authorize};
use crate::kv::KvRead;
use crate::rows;
use crate::rows::lifecycles::Lifecycles;
use crate::rows::usage::{BucketUsage, OwnerUsage};
use crate::rules::lifecycle::lifecycle_day_ms;

/// `bucket` is one that the viewer sees. The result names no rule, prefix or quota, so it needs no further right.
pub fn protection(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &v1::BucketRow,
) -> Result<v1::BucketProtection, DfsError> {
    let (id, owner) = (BucketId::from_slice(&bucket.bucket_id)?, PrincipalId::from_slice(&bucket.owner)?);
    let rules = rows::get::<Lifecycles>(kv, &id)?.map_or_else(Vec::new, |row| row.rules);
    let usages = [rows::get::<BucketUsage>(kv, &id)?, rows::get::<OwnerUsage>(kv, &owner)?];
    // As `rules::versions::protects`: a quota evicts only what the caller could have purged.
    let quota_evicts = bucket.versioning() != Versioning::On
        && usages.iter().flatten().any(|usage| usage.quota.is_some())
        && authorize(kv, viewer, AccessRequest::ChangeHistory(Target::of(bucket), None))?.is_allowed();
    Ok(v1::BucketProtection {
        retention_ms: retention_ms(bucket, &rules, lifecycle_day_ms(kv)?),
        quota_evicts,
        public: anonymous_access(kv, bucket)?.gives_access(),
    })
}

/// None: for ever.
fn retention_ms(bucket: &v1::BucketRow, rules: &[v1::LifecycleRule], day_ms: u64) -> Option<u64> {
    let expiring = rules.iter().filter(|rule| !rule.disabled && rule.past_days > 0);
    let past_ms = expiring.map(|rule| u64::from(rule.past_days).saturating_mul(day_ms)).min();
    match bucket.versioning() {
        Versioning::On => past_ms,
        Versioning::Suspended => Some(past_ms.map_or(bucket.keep_ms, |ms| ms.min(bucket.keep_ms))),
        Versioning::Off | Versioning::Unspecified => Some(bucket.keep_ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortest_way_out_of_the_history_counts() {
        let rule = |past_days, disabled| v1::LifecycleRule { past_days, disabled, ..Default::default() };
        let rules = [rule(0, false), rule(1, true), rule(9, false), rule(5, false)];
        let kept = |versioning: Versioning, keep_ms, rules: &[v1::LifecycleRule]| {
            retention_ms(
                &v1::BucketRow { versioning: versioning.into(), keep_ms, ..Default::default() },
                rules,
                10,
            )
        };
        assert_eq!([kept(Versioning::On, 7, &rules[..2]), kept(Versioning::On, 7, &rules)], [None, Some(50)]);
        assert_eq!(kept(Versioning::Off, 70, &rules), Some(70));
        assert_eq!([7, 70].map(|keep_ms| kept(Versioning::Suspended, keep_ms, &rules)), [Some(7), Some(50)]);
    }
}
