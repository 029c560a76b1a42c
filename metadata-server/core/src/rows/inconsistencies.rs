//! Rows that commands could not use, because they are missing or contradict others.

use dfs_proto::v1;

use super::Raw;
use super::codec::row;
use super::meta::Field;

row!(
    /// How many there are in all.
    InconsistencyCount: Inconsistency, Field<0> => v1::InconsistencyCountRow);
row!(
    /// By the key of the row.
    Inconsistencies: Inconsistency, (Field<1>, Raw) => v1::InconsistencyRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        golden::<InconsistencyCount>(
            Field,
            v1::InconsistencyCountRow { rows: 1, commands: 2, last: 65536 },
            "8900",
            "010801100218808004",
        );
        golden::<Inconsistencies>(
            (Field, Raw(vec![0x44, 7])),
            v1::InconsistencyRow {
                first: 1,
                last: 2,
                commands: 3,
                because_of: vec![0x50].into(),
                value: vec![1].into(),
            },
            "89014407",
            "010801100218032201502a0101",
        );
    }
}
