//! Heads: which file and version each name of a bucket means now. A head also has size and times, so that a
//! list reads no other rows.

use dfs_proto::v1;
use dfs_types::BucketId;

use super::Tail;
use super::codec::row;

row!(
    /// (bucket, key).
    Heads: Head, (BucketId, Tail) => v1::HeadRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let row = v1::HeadRow { file_id: vec![2; 16].into(), version: 65536, size: 3, ..Default::default() };
        golden::<Heads>(
            (BucketId([1; 16]), Tail("a/b".into())),
            row,
            "3001010101010101010101010101010101612f62",
            "010a1002020202020202020202020202020202108080042003",
        );
    }

    #[test]
    fn a_row_without_a_serial_derives_it() {
        let old = v1::HeadRow { file_id: vec![2; 16].into(), created_unix_ms: 7, ..Default::default() };
        assert_eq!((old.serial(), old.born_unix_ms()), (0xc932_3c8d_41a1_b9f6, 7));
        golden::<Heads>(
            (BucketId([1; 16]), Tail("a".into())),
            v1::HeadRow { serial: 5, born_unix_ms: 9, ..Default::default() },
            "300101010101010101010101010101010161",
            "01c1570500000000000000c85709",
        );
    }
}
