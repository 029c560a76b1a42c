//! Users and groups name exactly the policies that name them.

use std::collections::BTreeSet;

use super::{Found, all, hold, one};
use crate::kv::KvRead;
use crate::rows::Tail;
use crate::rows::iam_policies::{IamPolicies, PolicyHolders};
use crate::rows::principals::Principals;

pub(super) fn check(kv: &dyn KvRead) -> Found {
    let mut attached = BTreeSet::new();
    for (id, holder) in all::<Principals>(kv)? {
        for attachment in holder.attachments {
            let policy = one::<IamPolicies>(kv, &Tail(attachment.name.clone()))?;
            let policy =
                policy.ok_or_else(|| format!("{id} has the policy {:?}, which is gone", attachment.name))?;
            attached.insert((policy.created_position, id));
        }
    }
    let holders = all::<PolicyHolders>(kv)?.into_iter().map(|(key, ())| key);
    hold(holders.eq(attached), || "the holders of IAM policies".into())
}
