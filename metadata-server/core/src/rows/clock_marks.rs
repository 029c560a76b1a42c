//! Clock marks: the position of each tick, by the cluster time that it reached. They say how far the epoch
//! floor may rise.

use dfs_proto::v1;

use super::codec::row;

row!(
    /// (cluster time in ms) -> position of the tick.
    ClockMarks: Mark, u64 => v1::PositionRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        golden::<ClockMarks>(1000, v1::PositionRow { position: 65536 }, "0200000000000003e8", "0108808004");
    }
}
