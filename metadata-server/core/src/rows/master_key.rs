//! Which generation of the master key wraps the keys in the state, and how far the rotation to it is. Beside it: up to
//! where keys were deleted.

use dfs_proto::v1;

use super::codec::row;
use super::meta::Field;

row!(
    /// Does not exist before the first rotation.
    MasterKeys: MasterKey, Field<0> => v1::MasterKeyRow);
row!(
    /// Does not exist before the first bucket is deleted at feature level 3.
    DeletedKeys: DeletedKeys, Field<0> => v1::DeletedKeysRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let row = v1::MasterKeyRow {
            generation: 2,
            key_id: vec![7; 16].into(),
            begun_unix_ms: 9,
            rewrapped: 3,
            place: 4,
            after: vec![0x20, 1].into(),
            done_position: 65536,
            done_unix_ms: 10,
        };
        golden::<MasterKeys>(
            Field,
            row,
            "9400",
            "0108021210070707070707070707070707070707071809200328043202200138808004400a",
        );
        golden::<DeletedKeys>(Field, v1::DeletedKeysRow { position: 65536 }, "9500", "0108808004");
    }
}
