//! Which copy of a chunk a reader is sent to first. All healthy copies are equally good, so their order
//! decides how the work of reading is spread over the nodes.
//!
//! A member that answers reads knows how many bytes it has lately sent readers to fetch from each
//! node, and it sends the next reader to the node with the least to do. This spreads the chunks of one large
//! file, and also many readers of one small one. The load is memory of one leadership: a new leader begins
//! with none, and the balance is back after the first reads.

use std::collections::BTreeMap;

use dfs_types::limits::MIB;
use dfs_types::{ChunkId, MonotonicMillis, NodeId};

/// Smaller differences in load do not count. The chunk's id decides then, so that a chunk that is read now
/// and then is mostly read from the same node, which may still have it in its page cache.
const STEP_BYTES: u64 = 4 * MIB;
/// What one stream counts for that the node itself said it was serving. It shows work that this leader did
/// not plan, like puts, and nodes that are slower than others. It is little, because a heartbeat is up to a
/// second old.
const STREAM_BYTES: u64 = MIB;
/// A reader gets a copy from its own failure domain until the node there has this much more to do. Another zone is
/// twice as far.
const DISTANCE_BYTES: u64 = 256 * MIB;
/// Each second a quarter of the load is taken as done.
const FADE_EVERY_MS: u64 = 1_000;
const FADE_PART: u64 = 4;

/// A copy that a reader may ask for.
#[derive(Clone, Copy, Debug)]
pub struct ReadableCopy<'a> {
    pub node: &'a NodeId,
    pub domain: &'a str,
    pub zone: &'a str,
    /// 0: a healthy node with an undoubted copy. Load matters only between copies that are alike in this.
    pub reluctance: u8,
}

/// Where a reader is. Empty: not known.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReaderLocation<'a> {
    pub domain: &'a str,
    pub zone: &'a str,
}

impl ReaderLocation<'_> {
    fn distance(&self, copy: &ReadableCopy<'_>) -> u64 {
        let differs = |own: &str, other: &str| u64::from(!own.is_empty() && own != other);
        differs(self.domain, copy.domain) + differs(self.zone, copy.zone)
    }
}

/// What a reader wants of one chunk.
#[derive(Clone, Debug)]
pub struct ChunkToRead<'a> {
    pub chunk: ChunkId,
    pub bytes: u64,
    pub copies: Vec<ReadableCopy<'a>>,
}

/// Bytes that readers were lately sent to fetch, by node.
#[derive(Debug, Default)]
pub struct ReadLoad {
    faded_at: MonotonicMillis,
    bytes: BTreeMap<NodeId, u64>,
}

impl ReadLoad {
    /// Puts the copies of each chunk in the order in which the reader should ask for them, and counts the
    /// chunk's bytes for the first. `streams`: what a node said it was serving.
    pub fn order(
        &mut self,
        chunks: &mut [ChunkToRead<'_>],
        reader: ReaderLocation<'_>,
        streams: impl Fn(&NodeId) -> u32,
        now: MonotonicMillis,
    ) {
        self.fade(now);
        for wanted in chunks.iter_mut().filter(|wanted| !wanted.copies.is_empty()) {
            let start = usize::from(wanted.chunk.0[0]) % wanted.copies.len();
            wanted.copies.rotate_left(start);
            wanted.copies.sort_by_cached_key(|copy| {
                let planned = self.bytes.get(copy.node).copied().unwrap_or(0);
                let load = planned
                    .saturating_add(u64::from(streams(copy.node)) * STREAM_BYTES)
                    .saturating_add(reader.distance(copy) * DISTANCE_BYTES);
                (copy.reluctance, load / STEP_BYTES)
            });
            let first = self.bytes.entry(wanted.copies[0].node.clone()).or_default();
            *first = first.saturating_add(wanted.bytes);
        }
    }

    fn fade(&mut self, now: MonotonicMillis) {
        let steps = now.saturating_sub(self.faded_at) / FADE_EVERY_MS;
        self.faded_at += steps * FADE_EVERY_MS;
        // After 100 steps nothing is left of a terabyte.
        for _ in 0..steps.min(100) {
            self.bytes.retain(|_, bytes| {
                *bytes -= bytes.div_ceil(FADE_PART);
                *bytes > 0
            });
        }
    }
}

/// Once all healthy copies ranked alike, and the node with the lowest number came first: a cluster of three
/// served every large file from one node.
#[cfg(test)]
mod tests {
    use super::*;

    struct Cluster {
        nodes: Vec<NodeId>,
        load: ReadLoad,
        served: BTreeMap<NodeId, u64>,
    }

    impl Cluster {
        fn new(nodes: usize) -> Self {
            let nodes = (1..=nodes).map(|n| NodeId::new(format!("n{n}")).unwrap()).collect();
            Self { nodes, load: ReadLoad::default(), served: BTreeMap::new() }
        }

        /// Reads chunks of 4 MiB in one window. Node n1 is in domain "a", n2 in "b" and so on.
        fn read(&mut self, chunks: impl Iterator<Item = u8>, domain: &str, now: u64, busy: &[u32]) {
            let domains = ["a", "b", "c", "d", "e"];
            let copies: Vec<ReadableCopy<'_>> = self
                .nodes
                .iter()
                .zip(domains)
                .map(|(node, domain)| ReadableCopy { node, domain, zone: "", reluctance: 0 })
                .collect();
            let mut wanted: Vec<_> = chunks
                .map(|id| ChunkToRead { chunk: ChunkId([id; 32]), bytes: 4 * MIB, copies: copies.clone() })
                .collect();
            let streams = |node: &NodeId| {
                let place = self.nodes.iter().position(|known| known == node).unwrap();
                busy.get(place).copied().unwrap_or(0)
            };
            self.load.order(&mut wanted, ReaderLocation { domain, zone: "" }, streams, now);
            for chunk in wanted {
                *self.served.entry(chunk.copies[0].node.clone()).or_default() += chunk.bytes / MIB;
            }
        }

        fn shares(&self) -> Vec<u64> {
            self.nodes.iter().map(|node| self.served.get(node).copied().unwrap_or(0)).collect()
        }
    }

    #[test]
    fn a_large_file_comes_from_all_nodes_alike() {
        let mut cluster = Cluster::new(3);
        for window in 0..8u64 {
            // 256 chunks of 4 MiB, whatever their ids.
            cluster.read((0..32).map(|id| id * 3), "", window * 700, &[]);
        }
        assert!(cluster.shares().iter().all(|mib| (300..=380).contains(mib)), "{:?}", cluster.shares());
    }

    #[test]
    fn many_readers_of_one_chunk_begin_at_different_nodes() {
        let mut cluster = Cluster::new(3);
        for reader in 0..100u64 {
            cluster.read(std::iter::once(7), "", reader * 10, &[]);
        }
        assert!(cluster.shares().iter().all(|mib| (120..=150).contains(mib)), "{:?}", cluster.shares());
    }

    #[test]
    fn a_chunk_that_is_read_now_and_then_keeps_its_node() {
        let mut cluster = Cluster::new(3);
        for reader in 0..10u64 {
            cluster.read(std::iter::once(7), "", reader * 60_000, &[]);
        }
        assert_eq!(cluster.shares(), [0, 40, 0]);
    }

    #[test]
    fn the_near_node_is_preferred_until_it_has_much_more_to_do() {
        let mut cluster = Cluster::new(3);
        cluster.read((0..32).chain(0..32), "b", 0, &[]);
        assert_eq!(cluster.shares(), [0, 256, 0]);
        cluster.read((0..32).chain(0..32), "b", 0, &[]);
        assert!(cluster.shares().iter().all(|mib| *mib > 0), "{:?}", cluster.shares());
    }

    #[test]
    fn a_busy_node_is_spared() {
        let mut cluster = Cluster::new(3);
        cluster.read(0..24, "", 0, &[0, 0, 48]);
        assert_eq!(cluster.shares(), [48, 48, 0]);
    }

    #[test]
    fn a_doubted_copy_stays_last_whatever_the_load() {
        let (good, bad) = (NodeId::new("n1").unwrap(), NodeId::new("n2").unwrap());
        let mut load = ReadLoad::default();
        for _ in 0..50 {
            let copies = [(&good, 0), (&bad, 4)]
                .map(|(node, reluctance)| ReadableCopy { node, domain: "", zone: "", reluctance })
                .into();
            let mut wanted = [ChunkToRead { chunk: ChunkId([1; 32]), bytes: 64 * MIB, copies }];
            load.order(&mut wanted, ReaderLocation::default(), |_| 0, 0);
            assert_eq!(wanted[0].copies[0].node, &good);
        }
    }
}
