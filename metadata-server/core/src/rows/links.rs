//! Share links, by id and by who made them, and the ids of those that are gone.

use dfs_proto::v1;
use dfs_types::{CredentialId, PrincipalId};

use super::codec::row;

row!(Links: Link, CredentialId => v1::LinkRow);
row!(
    /// (who made it, link).
    LinksByOwner: LinkByOwner, (PrincipalId, CredentialId) => ());
row!(
    /// (link that was deleted). It stays for ever, so that no other link gets the same URL.
    LinkTombstones: LinkTombstone, CredentialId => ());

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let row = v1::LinkRow {
            principal_id: vec![2; 16].into(),
            key: "a".into(),
            expires_ms: 5,
            uses: 7,
            credential_id: vec![3; 16].into(),
            ..Default::default()
        };
        golden::<Links>(
            CredentialId([1; 16]),
            row,
            "ab01010101010101010101010101010101",
            "010a10020202020202020202020202020202021a0161300558076a1003030303030303030303030303030303",
        );
        golden::<LinkTombstones>(CredentialId([1; 16]), (), "ad01010101010101010101010101010101", "01");
        golden::<LinksByOwner>(
            (PrincipalId([2; 16]), CredentialId([1; 16])),
            (),
            "ac0202020202020202020202020202020201010101010101010101010101010101",
            "01",
        );
    }
}
