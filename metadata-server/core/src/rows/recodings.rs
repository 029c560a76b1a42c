//! Chunks that are not in the form that their references want: replicas that are to become a stripe, a stripe that is to
//! become replicas or another stripe, or both forms at once.

use super::ChunkKey;
use super::codec::row;

row!(Recodings: Recoding, ChunkKey => ());

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;
    use dfs_types::{ChunkId, RealmId};

    #[test]
    fn rows() {
        let key = ChunkKey { realm: RealmId([4; 16]), chunk: ChunkId([5; 32]) };
        golden::<Recodings>(key, (), &format!("5a{}{}", "04".repeat(16), "05".repeat(32)), "01");
    }
}
