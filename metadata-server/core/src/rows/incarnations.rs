//! Incarnations, each by its number. An incarnation gets its number when it first registers, and locations of chunks
//! name it by that. So they stay short, and they all stop counting at once when the incarnation is replaced. The row
//! also counts what the incarnation has.

use dfs_proto::v1;
use dfs_types::Incarnation;

use super::codec::row;

row!(Incarnations: Incarnation, u32 => v1::IncarnationRow);
row!(
    /// (incarnation) -> its number, in `position`.
    IncarnationNumbers: IncarnationNumber, Incarnation => v1::PositionRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let row = v1::IncarnationRow {
            node_id: "n1".into(),
            since: 65536,
            chunks: 2,
            trash_chunks: 1,
            ..Default::default()
        };
        golden::<Incarnations>(1, row, "6100000001", "010a026e311880800420025001");
        golden::<IncarnationNumbers>(
            Incarnation([6; 16]),
            v1::PositionRow { position: 1 },
            "6206060606060606060606060606060606",
            "010801",
        );
    }
}
