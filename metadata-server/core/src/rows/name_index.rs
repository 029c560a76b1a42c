//! The name index: the names that lists show, without those in the trash. A list uses it to skip deleted names unread.
//! Its keys are those of the heads, with another kind. `rules/name_index.rs` writes it, from feature level 12 on.

use dfs_types::BucketId;

use super::Tail;
use super::codec::row;

row!(
    /// (bucket, key) of each head that is not deleted.
    LiveNames: LiveName, (BucketId, Tail) => ());
row!(
    /// (bucket, key) of each head that is a delete marker in a bucket with versioning. Lists of versions show these too.
    MarkedNames: MarkedName, (BucketId, Tail) => ());

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let name = || (BucketId([1; 16]), Tail("a/b".into()));
        golden::<LiveNames>(name(), (), "3401010101010101010101010101010101612f62", "01");
        golden::<MarkedNames>(name(), (), "3501010101010101010101010101010101612f62", "01");
    }
}
