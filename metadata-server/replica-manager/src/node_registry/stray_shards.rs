//! Shards that inventories have found and that the state does not know, of chunks that files refer to. They are in the
//! leader's memory only, so a new leader finds them again. `workers/stray_shards.rs` decides what becomes of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::{Mutex, MutexGuard, PoisonError};

use dfs_types::{ChunkId, ChunkKey, NodeId};

/// About 30 MB with 4+2. The others are found by later inventories.
const MAX_CHUNKS: usize = 50_000;
const MAX_SHARDS_OF_A_CHUNK: usize = 64;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct StrayShard {
    /// k and m.
    pub code: (u32, u32),
    pub index: u32,
    pub id: ChunkId,
    pub node: NodeId,
}

#[derive(Default)]
pub struct StrayShards(Mutex<ByChunk>);

#[derive(Default)]
struct ByChunk {
    chunks: BTreeMap<ChunkKey, BTreeSet<StrayShard>>,
    /// From this chunk on none is kept. So those that are kept have the shards of all nodes.
    ceiling: Option<ChunkKey>,
    /// How many nodes a recovery has counted. Each may have shown that a chunk needs its shards.
    round: u64,
    /// The chunks that were not tried since the last of them.
    untried: BTreeSet<ChunkKey>,
}

impl StrayShards {
    pub fn note(&self, chunk: ChunkKey, shard: StrayShard) {
        let mut known = self.lock();
        if known.ceiling.is_some_and(|ceiling| chunk >= ceiling) {
            return;
        }
        let shards = known.chunks.entry(chunk).or_default();
        if shards.len() < MAX_SHARDS_OF_A_CHUNK {
            shards.insert(shard);
        }
        if known.chunks.len() > MAX_CHUNKS {
            known.ceiling = known.chunks.pop_last().map(|(key, _)| key);
        }
    }

    /// Up to `limit` chunks behind `after`, each with its shards in the order of codes and indices.
    pub fn page(&self, after: Option<ChunkKey>, limit: usize) -> Vec<(ChunkKey, Vec<StrayShard>)> {
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let known = self.lock();
        known
            .chunks
            .range(range)
            .take(limit)
            .map(|(key, shards)| (*key, shards.iter().cloned().collect()))
            .collect()
    }

    /// A recovery has counted another node, and waits until each chunk was tried again.
    pub fn begin_round(&self) {
        let mut known = self.lock();
        known.round += 1;
        known.untried = known.chunks.keys().copied().collect();
    }

    pub fn round(&self) -> u64 {
        self.lock().round
    }

    /// A try has ended that began in this round.
    pub fn tried(&self, chunk: &ChunkKey, round: u64) {
        let mut known = self.lock();
        if known.round == round {
            known.untried.remove(chunk);
        }
    }

    /// The nodes with the shards of one chunk that this round has not tried.
    pub fn awaited_nodes(&self) -> BTreeSet<NodeId> {
        let known = self.lock();
        let shards = known.untried.iter().find_map(|chunk| known.chunks.get(chunk));
        shards.into_iter().flatten().map(|shard| shard.node.clone()).collect()
    }

    pub fn forget(&self, chunk: &ChunkKey) {
        let mut known = self.lock();
        known.chunks.remove(chunk);
        known.untried.remove(chunk);
    }

    /// True once, when some were left out and there is room for them now.
    pub fn wants_more(&self) -> bool {
        let mut known = self.lock();
        known.chunks.len() < MAX_CHUNKS / 2 && known.ceiling.take().is_some()
    }

    pub fn clear(&self) {
        *self.lock() = ByChunk::default();
    }

    fn lock(&self) -> MutexGuard<'_, ByChunk> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_types::RealmId;

    #[test]
    fn with_too_many_chunks_the_lowest_keep_the_shards_of_all_nodes() {
        let key = |n: usize| ChunkKey::new(RealmId((n as u128).to_be_bytes()), ChunkId([0; 32]));
        let strays = StrayShards::default();
        for (index, node) in (0..).zip(["n1", "n2"]) {
            let shard =
                StrayShard { code: (2, 1), index, id: ChunkId([1; 32]), node: NodeId::new(node).unwrap() };
            (0..MAX_CHUNKS + 9).rev().for_each(|n| strays.note(key(n), shard.clone()));
        }
        let kept = strays.page(None, usize::MAX);
        assert_eq!((kept.len(), kept.last().unwrap().0), (MAX_CHUNKS, key(MAX_CHUNKS - 1)));
        assert!(kept.iter().all(|(_, shards)| shards.len() == 2));
        assert!(!strays.wants_more());
        kept.iter().for_each(|(chunk, _)| strays.forget(chunk));
        assert!(strays.wants_more() && !strays.wants_more());
    }
}
