//! What users and groups may do in buckets of others, by bucket and by subject.

use dfs_proto::v1;
use dfs_types::{BucketId, PrincipalId};

use super::codec::row;

row!(
    /// (bucket, user or group).
    Permissions: Permission, (BucketId, PrincipalId) => v1::PermissionRow);
row!(
    /// (user or group, bucket).
    PermissionsBySubject: PermissionBySubject, (PrincipalId, BucketId) => ());

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        golden::<Permissions>(
            (BucketId([1; 16]), PrincipalId([2; 16])),
            v1::PermissionRow { actions: 3, ..Default::default() },
            "150101010101010101010101010101010102020202020202020202020202020202",
            "010803",
        );
        golden::<PermissionsBySubject>(
            (PrincipalId([2; 16]), BucketId([1; 16])),
            (),
            "160202020202020202020202020202020201010101010101010101010101010101",
            "01",
        );
    }
}
