//! Tags of buckets. They are not in the rows of the buckets, because nearly every command reads those.

use dfs_proto::v1;
use dfs_types::BucketId;

use super::codec::row;

row!(
    /// (bucket).
    BucketTags: BucketTags, BucketId => v1::BucketTagsRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        golden::<BucketTags>(
            BucketId([1; 16]),
            v1::BucketTagsRow { sealed: vec![2; 3].into() },
            "a901010101010101010101010101010101",
            "010a03020202",
        );
    }
}
