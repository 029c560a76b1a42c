//! Renames of large folders. Ended ones stay for a while, so that their callers learn the result.

use dfs_proto::v1;
use dfs_types::BucketId;

use super::codec::row;

/// (bucket, position at which the move began).
pub type MoveKey = (BucketId, u64);

row!(FolderMoves: FolderMove, MoveKey => v1::FolderMoveRow);
row!(
    /// One row for each bucket that has any, so that a write needs one look-up and no scan.
    RunningMoves: RunningMoves, BucketId => v1::RunningMovesRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        golden::<FolderMoves>(
            (BucketId([1; 16]), 2),
            v1::FolderMoveRow { from: "a/".into(), to: "b/".into(), phase: 3, ..Default::default() },
            "e4010101010101010101010101010101010000000000000002",
            "010a02612f1202622f3803",
        );
        golden::<RunningMoves>(
            BucketId([1; 16]),
            v1::RunningMovesRow { move_ids: vec![2] },
            "e501010101010101010101010101010101",
            "010a0102",
        );
    }
}
