//! Where imported users, groups, S3 keys and policies came from. A row outlives its entry, so a removed one cannot come back.

use dfs_proto::v1;

use super::codec::row;

row!(
    /// (hash of the source, hash of the kind and the name there).
    ImportOrigins: ImportOrigin, ([u8; 32], [u8; 32]) => v1::ImportOriginRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let origin = v1::ImportOrigin { kind: 1, source_name: "Ann".into(), ..Default::default() };
        let row =
            v1::ImportOriginRow { origin: Some(origin), entry_id: vec![7].into(), mark: vec![8].into() };
        let key = format!("c9{}{}", "01".repeat(32), "02".repeat(32));
        golden::<ImportOrigins>(([1; 32], [2; 32]), row, &key, "010a0708011203416e6e1201071a0108");
    }
}
