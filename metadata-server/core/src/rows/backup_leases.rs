//! The leases of content backups. Lapsed ones stay in the row until its next change.

use dfs_proto::v1;

use super::codec::row;
use super::meta::Field;

row!(BackupLeases: Meta, Field<12> => v1::BackupLeasesRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn row() {
        let lease = v1::BackupLease { target_id: vec![7].into(), position: 8, expires_ms: 9 };
        golden::<BackupLeases>(
            Field,
            v1::BackupLeasesRow { leases: vec![lease] },
            "010c",
            "010a070a010710081809",
        );
    }
}
