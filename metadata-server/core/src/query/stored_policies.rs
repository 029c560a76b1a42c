//! Every stored policy: those of buckets, the IAM policies, and those of S3 keys.

use dfs_proto::v1;
use dfs_types::DfsError;

use crate::kv::KvRead;
use crate::rows::bucket_access::BucketAccess;
use crate::rows::buckets::Buckets;
use crate::rows::credentials::Credentials;
use crate::rows::iam_policies::IamPolicies;
use crate::rows::principals::Principals;
use crate::rows::{self, Row};

const PAGE: usize = 200;

type PolicyCheck<'a> = dyn Fn(&[v1::PolicyStatement], Option<&str>) -> Option<String> + 'a;

/// Up to `limit` sentences, one for each policy in which `find` finds something. It gets the statements, and the name of the bucket
/// for a bucket's policy. This reads every credential, so it is not for each request.
pub fn search_policies(
    kv: &dyn KvRead,
    limit: usize,
    find: &PolicyCheck<'_>,
) -> Result<Vec<String>, DfsError> {
    let mut found = Vec::new();
    each::<BucketAccess>(kv, &mut |id, row| {
        if let Some(policy) = &row.policy
            && let Some(bucket) = rows::get::<Buckets>(kv, id)?
            && let Some(what) = find(&policy.statements, Some(&bucket.name))
        {
            found.push(format!("the policy of bucket {}: {what}", bucket.name));
        }
        Ok(found.len() < limit)
    })?;
    each::<IamPolicies>(kv, &mut |_, row| {
        let what = row.content.as_ref().and_then(|content| find(&content.statements, None));
        found.extend(what.map(|what| format!("the IAM policy {:?}: {what}", row.name)));
        Ok(found.len() < limit)
    })?;
    each::<Credentials>(kv, &mut |_, row| {
        let policy = row.restriction.as_ref().and_then(|only| only.iam_policy.as_deref());
        if let Some(what) = policy.and_then(|policy| find(&policy.statements, None)) {
            let user =
                rows::must_get::<Principals>(kv, &dfs_types::PrincipalId::from_slice(&row.principal_id)?)?;
            found.push(format!("the policy of the S3 key {:?} of {}: {what}", row.label, user.name));
        }
        Ok(found.len() < limit)
    })?;
    found.truncate(limit);
    Ok(found)
}

/// Returns whether to go on.
type Visit<'v, R> = &'v mut dyn FnMut(&<R as Row>::Key, &<R as Row>::Value) -> Result<bool, DfsError>;

fn each<R: Row>(kv: &dyn KvRead, visit: Visit<'_, R>) -> Result<(), DfsError> {
    let mut after = None;
    loop {
        let mut page = rows::scan::<R>(kv, &(), after.as_ref(), PAGE)?;
        for (key, row) in &page {
            if !visit(key, row)? {
                return Ok(());
            }
        }
        let Some((last, _)) = page.pop() else { return Ok(()) };
        after = Some(last);
    }
}
