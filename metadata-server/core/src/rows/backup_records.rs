//! The schedules of backups with their last outcomes, and what the recovery kit had when it was checked.

use dfs_proto::v1;

use super::codec::row;
use super::meta::Field;

row!(BackupRecords: Meta, Field<20> => v1::BackupRecordsRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn row() {
        let job = Some(v1::BackupJob { name: "a".into(), period_ms: 7, ..Default::default() });
        let records = vec![v1::BackupRecord { job, success_unix_ms: 8, ..Default::default() }];
        let kit = Some(v1::KitRecord { checked_unix_ms: 9, ..Default::default() });
        golden::<BackupRecords>(
            Field,
            v1::BackupRecordsRow { records, kit },
            "0114",
            "010a090a050a01611007180812022009",
        );
    }
}
