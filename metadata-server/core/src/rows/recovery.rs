//! The last recovery. It is open until an operator ends it.

use dfs_proto::v1;

use super::codec::row;
use super::meta::Field;

row!(Recovery: Recovery, Field<0> => v1::RecoveryRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn row() {
        golden::<Recovery>(
            Field,
            v1::RecoveryRow {
                position: 1 << 20,
                from_position: 7,
                from_backup: true,
                unix_ms: 9,
                ended: false,
            },
            "8700",
            "0108808040100718012009",
        );
    }
}
