//! An IAM policy reaches the buckets of its owner. So a new owner can open a bucket to users whom the request does not name, and
//! the leader refuses that without the caller's consent.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, Step};
use metadata_core::authz::iam::AttachedPolicy;
use metadata_core::kv::KvRead;
use metadata_core::query;

const POLICIES_PER_PAGE: usize = 50;
/// A policy with more holders is taken to open the bucket to one of them.
const MAX_HOLDERS: usize = 1000;
const MAX_NAMED: usize = 10;

/// Fails if a policy of `owner` would open the bucket to anybody but the two owners and administrators.
pub(super) fn refuse_new_readers(
    kv: &dyn KvRead,
    bucket: &v1::BucketRow,
    owner: &Bytes,
) -> Result<(), DfsError> {
    // An open import only delays the policies.
    let given = v1::BucketRow { owner: owner.clone(), import: None, ..bucket.clone() };
    let (mut gainers, mut after) = (BTreeSet::new(), None::<String>);
    while gainers.len() <= MAX_NAMED {
        let page = query::iam_policies(kv, after.as_deref(), POLICIES_PER_PAGE)?;
        let Some(last) = page.last() else { break };
        after = Some(last.name.clone());
        for policy in
            page.into_iter().filter(|policy| policy.owner == *owner && may_allow(policy, &bucket.name))
        {
            gainers.extend(gainers_by(kv, Arc::new(policy), &given, &bucket.owner)?);
        }
    }
    if gainers.is_empty() {
        return Ok(());
    }
    let more = if gainers.len() > MAX_NAMED { " and more" } else { "" };
    let named = gainers.into_iter().take(MAX_NAMED).collect::<Vec<_>>().join(", ");
    let message = format!("the policies of the new owner would open {} to {named}{more}", bucket.name);
    let remedy =
        ": choose another owner, or narrow those policies. If the bucket is to be shared, add --allow-shared";
    let error = DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("new_readers");
    Err(error.with_remedy(remedy, [Step::new("manual", &[])]))
}

fn gainers_by(
    kv: &dyn KvRead,
    policy: Arc<v1::IamPolicyRow>,
    given: &v1::BucketRow,
    former_owner: &Bytes,
) -> Result<Vec<String>, DfsError> {
    let holders = query::policy_holders(kv, &policy, MAX_HOLDERS + 1)?;
    if holders.len() > MAX_HOLDERS {
        return Ok(vec![format!("the holders of the policy {}", policy.name)]);
    }
    let reaches = |attachment_position| {
        AttachedPolicy { row: Arc::clone(&policy), position: attachment_position, group: None }.reaches(given)
    };
    let gains = |holder: &&v1::PrincipalRow| {
        holder.role() != v1::Role::Admin
            && ![&given.owner, former_owner].contains(&&holder.principal_id)
            && holder.attachments.iter().any(|one| one.name == policy.name && reaches(one.position))
    };
    Ok(holders
        .iter()
        .filter(gains)
        .map(|holder| format!("{} (policy {})", holder.name, policy.name))
        .collect())
}

/// Whatever the conditions say, and whoever holds the policy.
fn may_allow(policy: &v1::IamPolicyRow, bucket: &str) -> bool {
    let statements = policy.content.iter().flat_map(|content| &content.statements);
    statements
        .filter(|one| !one.denies && one.actions.iter().any(|action| action != "s3:listallmybuckets"))
        .any(|one| one.resources.iter().any(|pattern| may_name(pattern, bucket)))
}

/// Whether the pattern can match the bucket or a key in it. A `*` also matches slashes, and a variable counts as one.
fn may_name(pattern: &str, bucket: &str) -> bool {
    let files = format!("{bucket}/");
    match pattern.split_once(['*', '$']) {
        Some((start, _)) => start.starts_with(&files) || files.starts_with(start),
        None => pattern == bucket || pattern.starts_with(&files),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_names_the_buckets_in_which_it_can_match() {
        for pattern in ["*", "hr", "hr/*", "hr/a", "h*", "*/pay/*", "${aws:username}/*", "hr/${aws:userid}/*"]
        {
            assert!(may_name(pattern, "hr"), "{pattern}");
        }
        for pattern in ["h", "hr2", "hr2/*", "hr-*", "app/*", "home-${aws:username}/*"] {
            assert!(!may_name(pattern, "hr"), "{pattern}");
        }
    }
}
