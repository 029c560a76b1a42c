//! Who else may do something in a bucket: access lists, a policy, and what limits both. Most buckets have no such row.

use dfs_proto::v1;
use dfs_types::BucketId;

use super::codec::row;

row!(
    /// (bucket). `has_access_row` of the bucket's own row says whether there is one.
    BucketAccess: BucketAccess, BucketId => v1::BucketAccessRow);
row!(
    /// (bucket): how many files callers without a credential have put there since its owner has let them.
    FilesOfStrangers: FilesOfStrangers, BucketId => v1::Amount);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let grant = v1::ListedGrant { grantee: vec![2; 16].into(), right: 1, name: String::new() };
        let row = v1::BucketAccessRow {
            list: Some(v1::AccessList { grants: vec![grant], ..Default::default() }),
            block: Some(v1::PublicAccessBlock { ignore_lists: true, ..Default::default() }),
            ownership: 3,
            everyone: 1,
            ..Default::default()
        };
        let grant = format!("0a10{}1001", "02".repeat(16));
        golden::<BucketAccess>(
            BucketId([1; 16]),
            row,
            "a601010101010101010101010101010101",
            &format!("010a160a14{grant}1a02100120032801"),
        );
        golden::<FilesOfStrangers>(
            BucketId([1; 16]),
            v1::Amount { bytes: 0, files: 5 },
            "a701010101010101010101010101010101",
            "011005",
        );
    }
}
