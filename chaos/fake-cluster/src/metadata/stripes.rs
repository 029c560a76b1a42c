//! Erasure-coded chunks, for tests of reads. Uploads store replicas, which a test converts.

use chunk_format::erasure::{ErasureCode, ShardSet};
use chunk_format::seal::SealedChunk;
use dfs_proto::v1::{ReadShard, ReadStripe, StripeShape};
use dfs_types::ChunkId;

use super::planned;
use crate::{Mode, World};

impl World {
    /// Replaces the replicas of a chunk by shards, one on each node in the order of their names. Returns the shards' ids.
    pub fn convert(&mut self, id: ChunkId, code: ErasureCode) -> Vec<ChunkId> {
        let mut replicas: Vec<_> =
            self.nodes.values_mut().filter_map(|node| node.chunks.remove(&id)).collect();
        let chunk = SealedChunk::verify(&id, replicas.pop().unwrap()).unwrap();
        let set = ShardSet::split(&chunk, code).unwrap();
        for (node, shard) in self.nodes.values_mut().zip(set.shards()) {
            node.chunks.insert(shard.id(), shard.parts().collect::<Vec<_>>().concat().into());
        }
        self.metadata.stripes.insert(id, StripeShape::new(code, set.ids()));
        set.ids().collect()
    }

    /// Names the node that got each shard, also if it has lost it.
    pub(super) fn read_stripe(&self, id: ChunkId) -> Option<ReadStripe> {
        let shape = self.metadata.stripes.get(&id)?;
        let shards = (0..shape.shard_ids.len() as u32).zip(&self.nodes).map(|(index, (name, node))| {
            ReadShard { index, node: Some(planned(name, &node.address)), unhealthy: node.mode == Mode::Busy }
        });
        Some(ReadStripe { shape: Some(shape.clone()), shards: shards.collect() })
    }
}
