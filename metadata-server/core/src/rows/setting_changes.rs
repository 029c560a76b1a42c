//! When each setting was changed last (`rules/preconditions.rs`). These are rows of their own, because a setting that was removed
//! has no row, and others share theirs with figures that change all the time.

use dfs_proto::v1;

use super::codec::row;

row!(
    /// (id of a bucket, user, group, link or policy; number of the setting).
    SettingChanges: SettingChange, ([u8; 16], u8) => v1::PositionRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let key = "9e0101010101010101010101010101010103";
        golden::<SettingChanges>(([1; 16], 3), v1::PositionRow { position: 5 }, key, "010805");
    }
}
