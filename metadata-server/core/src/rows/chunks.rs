//! Chunks: how many references they have, and where their copies are.

use dfs_proto::v1;

use super::ChunkKey;
use super::codec::row;

row!(Chunks: Chunk, ChunkKey => v1::ChunkRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;
    use dfs_types::{ChunkId, RealmId};

    #[test]
    fn rows() {
        let row = v1::ChunkRow {
            sealed_length: 81,
            refs: vec![v1::ChunkRefs { target: 3, count: 1 }],
            locations: vec![v1::ChunkLocation { incarnation_number: 1, epoch: 65536, doubted: false }],
            ..Default::default()
        };
        golden::<Chunks>(
            ChunkKey { realm: RealmId([4; 16]), chunk: ChunkId([5; 32]) },
            row,
            "50040404040404040404040404040404040505050505050505050505050505050505050505050505050505050505050505",
            "0108511204080310011a06080110808004",
        );
    }

    #[test]
    fn rows_of_stripes() {
        let key = ChunkKey { realm: RealmId([4; 16]), chunk: ChunkId([5; 32]) };
        let shape = v1::StripeShape { data_shards: 2, parity_shards: 1, shard_ids: vec![vec![6].into()] };
        let row = v1::ChunkRow { stripe: Some(shape), recode: true, ..Default::default() };
        golden::<Chunks>(
            key,
            row,
            &format!("50{}{}", "04".repeat(16), "05".repeat(32)),
            "015207080210011a01066001",
        );
        let shard = v1::ChunkRow { shard_of: vec![5].into(), ..Default::default() };
        let key_hex = format!("5060627724776c65766024766165686935{}", "06".repeat(32));
        golden::<Chunks>(key.across_stripe(ChunkId([6; 32])), shard, &key_hex, "015a0105");
    }
}
