//! The rows of all nodes, decoded once for each generation ([`KvRead::node_generation`]), because every put and read needs
//! some of them. A view uses them only if it has their generation, so it never sees the nodes of another moment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use dfs_proto::v1;
use dfs_types::{DfsError, Incarnation, NodeId};
use metadata_core::kv::KvRead;
use metadata_core::query;
use metadata_core::spread::Spread;

use crate::NodeAt;

pub(crate) struct NodeRows {
    /// By name. Each node as silent and as alive, so that a table lends the one that is true without a copy.
    pub nodes: Vec<[NodeAt; 2]>,
    /// The indexes of those that are up.
    up: Vec<usize>,
    /// Of those that are up.
    pub widest: Spread,
    /// For each domain, the zone of its first node.
    pub zones: BTreeMap<String, String>,
    pub domains_in_cluster: usize,
}

impl NodeRows {
    fn decode(kv: &dyn KvRead) -> Result<Self, DfsError> {
        let (mut nodes, mut zones) = (Vec::new(), BTreeMap::new());
        for row in query::node_rows(kv)? {
            let node = NodeId::new(row.node_id.as_str())?;
            let incarnation = Incarnation::from_slice(&row.incarnation)?;
            zones.entry(row.domain.clone()).or_insert_with(|| row.zone.clone());
            let silent = NodeAt { node, incarnation, row, alive: false };
            nodes.push([silent.clone(), NodeAt { alive: true, ..silent }]);
        }
        nodes.sort_by(|a, b| a[0].node.cmp(&b[0].node));
        let row = |index: usize| &nodes[index][0].row;
        let up: Vec<usize> =
            (0..nodes.len()).filter(|index| row(*index).state() == v1::NodeState::Up).collect();
        let widest = Spread::widest(up.iter().copied().map(row));
        let domains_in_cluster = query::domains_that_stay((0..nodes.len()).map(row));
        Ok(Self { nodes, up, widest, zones, domains_in_cluster })
    }

    /// The indexes of `size` uniform draws from the nodes that are up. If there are no more than that, of all of them.
    pub fn sample(&self, size: usize, seed: &[u8]) -> BTreeSet<usize> {
        if self.up.len() <= size {
            return self.up.iter().copied().collect();
        }
        let mut draws = vec![0; 4 * size];
        blake3::Hasher::new()
            .update(b"dfs placement sample v1\0")
            .update(seed)
            .finalize_xof()
            .fill(&mut draws);
        let number = |bytes: &[u8]| u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]) as usize;
        draws.chunks(4).map(|bytes| self.up[number(bytes) % self.up.len()]).collect()
    }
}

/// The rows that were decoded last, and their generation.
#[derive(Default)]
pub(crate) struct NodeRowCache(Mutex<Option<(u64, Arc<NodeRows>)>>);

impl NodeRowCache {
    pub fn get(&self, kv: &dyn KvRead) -> Result<Arc<NodeRows>, DfsError> {
        let Some(generation) = kv.node_generation() else { return NodeRows::decode(kv).map(Arc::new) };
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let cached = lock().clone();
        if let Some((_, rows)) = cached.filter(|(of, _)| *of == generation) {
            return Ok(rows);
        }
        let rows = Arc::new(NodeRows::decode(kv)?);
        *lock() = Some((generation, Arc::clone(&rows)));
        Ok(rows)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use bytes::Bytes;
    use metadata_core::kv::{KvError, KvPair, MemoryKv, Space, WriteSet};
    use metadata_core::rows::nodes::Nodes;
    use metadata_core::rows::{self, Tail};

    use super::*;
    use crate::node_registry::registry::{KnownNode, NodeRegistry};
    use crate::{LivenessTimes, NodeTable};

    const TIMES: LivenessTimes = LivenessTimes { suspect_ms: 5_000, down_ms: 15_000 };

    /// Counts the rows that are read.
    struct CountingView {
        rows: MemoryKv,
        generation: Option<u64>,
        read: Cell<usize>,
    }

    impl KvRead for CountingView {
        fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
            self.read.set(self.read.get() + 1);
            self.rows.get(space, key)
        }

        fn scan(&self, space: Space, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<KvPair>, KvError> {
            self.rows
                .scan(space, from, to, limit)
                .inspect(|found| self.read.set(self.read.get() + found.len()))
        }

        fn node_generation(&self) -> Option<u64> {
            self.generation
        }
    }

    /// Nodes n0 and on, ten in each domain.
    fn view(nodes: usize, generation: Option<u64>) -> CountingView {
        let (mut kv, mut writes) = (MemoryKv::new(), WriteSet::default());
        for n in 0..nodes {
            let row = v1::NodeRow {
                node_id: format!("n{n}"),
                incarnation: vec![1; 16].into(),
                domain: format!("d{}", n / 10),
                zone: "east".into(),
                state: v1::NodeState::Up.into(),
                ..Default::default()
            };
            writes.put(
                Space::State,
                rows::key_bytes::<Nodes>(&Tail(row.node_id.clone())),
                rows::encode(&row),
            );
        }
        kv.apply(writes);
        CountingView { rows: kv, generation, read: Cell::new(0) }
    }

    #[test]
    fn the_table_of_a_put_or_get_reads_no_row_with_3_nodes_or_with_1000() {
        for nodes in [3, 1_000] {
            let (cache, view) = (NodeRowCache::default(), view(nodes, Some(1)));
            cache.get(&view).unwrap();
            assert_eq!(view.read.take(), nodes);
            let table = NodeTable::new(cache.get(&view).unwrap(), &NodeRegistry::default(), TIMES, 0);
            assert_eq!(table.get(&NodeId::new("n2").unwrap()).unwrap().row.node_id, "n2");
            assert_eq!((table.locate("d0").zone, table.domains_in_cluster()), ("east", nodes.div_ceil(10)));
            assert_eq!(view.read.get(), 0);
        }
    }

    #[test]
    fn a_view_never_gets_the_nodes_of_another_moment() {
        let cache = NodeRowCache::default();
        for (nodes, generation) in [(3, Some(1)), (4, Some(2)), (3, Some(1)), (5, None), (6, None)] {
            assert_eq!(cache.get(&view(nodes, generation)).unwrap().nodes.len(), nodes);
        }
    }

    #[test]
    fn liveness_is_not_cached_with_the_rows() {
        let (cache, view, registry) = (NodeRowCache::default(), view(2, Some(1)), NodeRegistry::default());
        let (node, incarnation) = (NodeId::new("n0").unwrap(), Incarnation([1; 16]));
        registry.begin_leading(1, 0, vec![KnownNode { node, incarnation, capacity: 1, used: 0 }]);
        let table = |now| NodeTable::new(cache.get(&view).unwrap(), &registry, TIMES, now);
        let alive = |table: &NodeTable| table.iter().map(|at| at.alive).collect::<Vec<_>>();
        assert_eq!(alive(&table(0)), [true, false]);
        let mut later = table(TIMES.suspect_ms);
        assert_eq!(alive(&later), [false, false]);
        later.take_liveness_from_rows();
        assert_eq!(alive(&later), [true, true]);
    }

    #[test]
    fn samples_reach_all_nodes_about_equally_often() {
        let nodes = NodeRows::decode(&view(100, None)).unwrap();
        let mut drawn = [0; 100];
        for seed in 0..2_000u32 {
            nodes.sample(10, &seed.to_be_bytes()).into_iter().for_each(|index| drawn[index] += 1);
        }
        assert!(drawn.iter().all(|times| (120..270).contains(times)), "{drawn:?}");
        assert_eq!(nodes.sample(100, b"seed").len(), 100);
    }
}
