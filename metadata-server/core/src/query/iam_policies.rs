//! IAM policies, and the users and groups that have them.

use dfs_proto::v1;
use dfs_types::DfsError;

use crate::kv::KvRead;
use crate::rows::iam_policies::{IamPolicies, PolicyHolders};
use crate::rows::principals::Principals;
use crate::rows::{self, Tail};

pub fn iam_policy(kv: &dyn KvRead, name: &str) -> Result<Option<v1::IamPolicyRow>, DfsError> {
    Ok(rows::get::<IamPolicies>(kv, &Tail(name.to_owned()))?)
}

/// Up to `limit` policies behind the name `after`.
pub fn iam_policies(
    kv: &dyn KvRead,
    after: Option<&str>,
    limit: usize,
) -> Result<Vec<v1::IamPolicyRow>, DfsError> {
    let after = after.map(|name| Tail(name.to_owned()));
    Ok(rows::scan::<IamPolicies>(kv, &(), after.as_ref(), limit)?.into_iter().map(|(_, row)| row).collect())
}

/// Up to `limit` users and groups to which the policy is attached.
pub fn policy_holders(
    kv: &dyn KvRead,
    policy: &v1::IamPolicyRow,
    limit: usize,
) -> Result<Vec<v1::PrincipalRow>, DfsError> {
    let holders = rows::scan::<PolicyHolders>(kv, &policy.created_position, None, limit)?;
    holders.into_iter().map(|((_, id), ())| Ok(rows::must_get::<Principals>(kv, &id)?)).collect()
}
