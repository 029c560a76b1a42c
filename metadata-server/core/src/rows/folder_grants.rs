//! What users and groups may do below a prefix of a bucket, by bucket and by subject. They are rows of their own, so that nothing
//! can take one for a permission in the whole bucket.

use dfs_proto::v1;
use dfs_types::{BucketId, PrincipalId};

use super::codec::{Tail, row};

/// (bucket, user or group, prefix that ends with a slash).
pub type GrantKey = (BucketId, PrincipalId, Tail);

row!(FolderGrants: FolderGrant, GrantKey => v1::PermissionRow);
row!(
    /// (user or group, bucket, prefix).
    FolderGrantsBySubject: FolderGrantBySubject, (PrincipalId, BucketId, Tail) => ());

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        golden::<FolderGrants>(
            (BucketId([1; 16]), PrincipalId([2; 16]), Tail("a/".into())),
            v1::PermissionRow { actions: 3, ..Default::default() },
            "180101010101010101010101010101010102020202020202020202020202020202612f",
            "010803",
        );
        golden::<FolderGrantsBySubject>(
            (PrincipalId([2; 16]), BucketId([1; 16]), Tail("a/".into())),
            (),
            "190202020202020202020202020202020201010101010101010101010101010101612f",
            "01",
        );
    }
}
