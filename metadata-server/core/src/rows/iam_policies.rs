//! IAM policies by name, and the users and groups to which each is attached. The row of a user or group names its policies too.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::PrincipalId;

use super::codec::row;
use super::{KeyBytes, Row, RowError, Tail};
use crate::kv::KvRead;

/// Each thread keeps so many decoded policies, and forgets all when there are more.
const MAX_DECODED: usize = 64;

thread_local! {
    /// By name: a row's bytes, and what they decode to.
    static DECODED: RefCell<BTreeMap<String, (Bytes, Arc<v1::IamPolicyRow>)>> = const { RefCell::new(BTreeMap::new()) };
}

row!(
    /// (name).
    IamPolicies: IamPolicy, Tail => v1::IamPolicyRow);
row!(
    /// (`created_position` of the policy, user or group).
    PolicyHolders: PolicyHolder, (u64, PrincipalId) => ());

/// Reads a policy that a user or group has. Each call of that user needs it, and decoding costs more than deciding. The row is always
/// read, and only the decoding of the same bytes is saved, so the result depends on nothing but the state.
pub(crate) fn shared(kv: &dyn KvRead, name: &str) -> Result<Arc<v1::IamPolicyRow>, RowError> {
    let key = Tail(name.to_owned());
    let key_bytes = KeyBytes::of::<IamPolicies>(&key);
    let missing = || RowError::inconsistent_row::<IamPolicies>(&key, "it is missing");
    let bytes = kv.get(IamPolicies::SPACE, &key_bytes)?.ok_or_else(missing)?;
    DECODED.with_borrow_mut(|decoded| {
        if let Some((_, row)) = decoded.get(name).filter(|(known, _)| *known == bytes) {
            return Ok(Arc::clone(row));
        }
        let row = Arc::new(super::decode::<IamPolicies>(&key_bytes, &bytes)?.1);
        if decoded.len() >= MAX_DECODED {
            decoded.clear();
        }
        decoded.insert(name.to_owned(), (bytes, Arc::clone(&row)));
        Ok(row)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let row = v1::IamPolicyRow { name: "ro".into(), created_position: 7, ..Default::default() };
        golden::<IamPolicies>(Tail("ro".into()), row, "1a726f", "010a02726f2807");
        golden::<PolicyHolders>(
            (7, PrincipalId([2; 16])),
            (),
            "1b000000000000000702020202020202020202020202020202",
            "01",
        );
    }
}
