//! Lifecycle rules of buckets. They are not in the rows of the buckets, because nearly every command reads those.

use dfs_proto::v1;
use dfs_types::BucketId;

use super::codec::row;

row!(
    /// (bucket).
    Lifecycles: Lifecycle, BucketId => v1::LifecycleRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let rule = v1::LifecycleRule { id: "a".into(), expire_days: 7, ..Default::default() };
        golden::<Lifecycles>(
            BucketId([1; 16]),
            v1::LifecycleRow { rules: vec![rule], position: 5, since_ms: 9 },
            "a301010101010101010101010101010101",
            "010a050a0161300710051809",
        );
    }
}
