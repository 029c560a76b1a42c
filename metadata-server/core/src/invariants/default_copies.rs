//! No bucket that follows the default number of copies has an erasure code.

use super::{Found, all, hold};
use crate::kv::KvRead;
use crate::rows::buckets::Buckets;

/// A rise writes copies over the policy of the buckets that follow it, so none of them may have a code.
pub(super) fn check(kv: &dyn KvRead) -> Found {
    all::<Buckets>(kv)?.iter().try_for_each(|(_, bucket)| {
        let is_coded = bucket.policy.is_some_and(|policy| policy.erasure().is_some());
        hold(!(is_coded && bucket.default_policy), || format!("the coded bucket {} would rise", bucket.name))
    })
}
