//! Advisory locks on files, and the leases under which they are held. Object Lock is in the rows of versions.

use dfs_proto::v1;
use dfs_types::{BucketId, LeaseId, PrincipalId};

use super::codec::{Tail, row};

pub type LeaseKey = (PrincipalId, LeaseId);

row!(Leases: Lease, LeaseKey => v1::LeaseRow);
row!(
    /// (bucket, key). The key needs no file.
    FileLocks: FileLock, (BucketId, Tail) => v1::FileLockRow);
row!(
    /// (user, lease, lock id).
    LockedKeys: LockedKey, (PrincipalId, LeaseId, u64) => v1::LockedKeyRow);
row!(LockUsage: LockUsage, PrincipalId => v1::LockUsageRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let (user, lease) = (PrincipalId([1; 16]), LeaseId([2; 16]));
        golden::<Leases>(
            (user, lease),
            v1::LeaseRow { position: 3, renewed_ms: 4, epoch: 5, revoked: true },
            "e00101010101010101010101010101010102020202020202020202020202020202",
            "010803100418052001",
        );
        golden::<FileLocks>(
            (BucketId([3; 16]), Tail("a".into())),
            v1::FileLockRow {
                holders: vec![v1::LockHolder { lock_id: 7, ..Default::default() }],
                exclusive: true,
            },
            "e10303030303030303030303030303030361",
            "010a0218071001",
        );
        golden::<LockedKeys>(
            (user, lease, 7),
            v1::LockedKeyRow { key: "a".into(), ..Default::default() },
            "e201010101010101010101010101010101020202020202020202020202020202020000000000000007",
            "01120161",
        );
        golden::<LockUsage>(
            user,
            v1::LockUsageRow { leases: 1, locks: 2 },
            "e301010101010101010101010101010101",
            "0108011002",
        );
    }
}
