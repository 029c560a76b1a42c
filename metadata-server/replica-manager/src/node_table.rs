//! Chunk servers as plans see them: the rows of the state, and whether this leader hears each of them.

use std::sync::{Arc, OnceLock};

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, Incarnation, MonotonicMillis, NodeId};
use metadata_core::kv::KvRead;
use metadata_core::query::{ChunkView, CopyView};
use metadata_core::spread::Spread;

use crate::node_registry::read_load::{ReadableCopy, ReaderLocation};
use crate::node_registry::registry::NodeRegistry;
use crate::node_rows::NodeRows;
use crate::{LivenessTimes, NodeTarget, ReplicaManager};

/// One chunk server: its row, and whether this leader hears it.
#[derive(Clone)]
pub struct NodeAt {
    pub node: NodeId,
    pub incarnation: Incarnation,
    pub row: v1::NodeRow,
    /// This leader has heard it lately.
    pub alive: bool,
}

impl NodeAt {
    pub fn target(&self) -> NodeTarget {
        NodeTarget { node: self.node.clone(), address: self.row.address.clone() }
    }

    pub fn address(&self) -> v1::NodeAddress {
        v1::NodeAddress { node_id: self.node.to_string(), address: self.row.address.clone() }
    }

    /// Whether new chunks may be placed there.
    pub fn takes_chunks(&self) -> bool {
        self.alive && self.row.state() == v1::NodeState::Up && !self.row.distrusted
    }

    /// Whether it drains, and can confirm a copy that a chunk depends on.
    pub(crate) fn is_leaving(&self) -> bool {
        self.alive && self.row.state() == v1::NodeState::Draining
    }

    /// Readers try nodes with a low value first. Below 4.
    fn reluctance(&self) -> u8 {
        match self.row.state() {
            v1::NodeState::Up => 0,
            v1::NodeState::Draining => 1,
            v1::NodeState::Suspect => 2,
            v1::NodeState::Down | v1::NodeState::Removed | v1::NodeState::Unspecified => 3,
        }
    }
}

/// All nodes at one moment. It reads no row while no node has changed, and asks only for the liveness of the nodes that are used.
/// That takes the lock of the registry.
pub struct NodeTable {
    rows: Arc<NodeRows>,
    /// By the index of the node. It is asked once, so that a plan sees one answer.
    alive: Vec<OnceLock<bool>>,
    /// None: the rows say which nodes are alive.
    registry: Option<NodeRegistry>,
    times: LivenessTimes,
    now: MonotonicMillis,
}

impl NodeTable {
    pub fn load(manager: &ReplicaManager, kv: &dyn KvRead) -> Result<Self, DfsError> {
        Ok(Self::new(manager.node_rows.get(kv)?, &manager.registry, manager.liveness, manager.now()))
    }

    pub(crate) fn new(
        rows: Arc<NodeRows>,
        registry: &NodeRegistry,
        times: LivenessTimes,
        now: MonotonicMillis,
    ) -> Self {
        let alive = rows.nodes.iter().map(|_| OnceLock::new()).collect();
        Self { rows, alive, registry: Some(registry.clone()), times, now }
    }

    /// For a follower, which knows only what the leader has committed about silent nodes.
    pub fn take_liveness_from_rows(&mut self) {
        self.registry = None;
    }

    fn at(&self, index: usize) -> &NodeAt {
        let [silent, alive] = &self.rows.nodes[index];
        let is_alive = match &self.registry {
            Some(registry) => *self.alive[index]
                .get_or_init(|| registry.is_alive(&alive.node, alive.incarnation, self.times, self.now)),
            None => matches!(alive.row.state(), v1::NodeState::Up | v1::NodeState::Draining),
        };
        if is_alive { alive } else { silent }
    }

    pub fn get(&self, node: &NodeId) -> Option<&NodeAt> {
        self.rows.nodes.binary_search_by(|[at, _]| at.node.cmp(node)).ok().map(|index| self.at(index))
    }

    /// A node that a plan has named.
    pub fn must_get(&self, node: &NodeId) -> Result<&NodeAt, DfsError> {
        self.get(node).ok_or_else(|| DfsError::new(ErrorCode::NodeNotFound, format!("node {node} is gone")))
    }

    pub fn iter(&self) -> impl Iterator<Item = &NodeAt> {
        (0..self.rows.nodes.len()).map(|index| self.at(index))
    }

    /// Removed nodes included.
    pub fn node_count(&self) -> usize {
        self.rows.nodes.len()
    }

    /// At most `size` of the nodes that are up in the state, drawn by the seed alone.
    pub fn sample(&self, size: usize, seed: &[u8]) -> impl Iterator<Item = &NodeAt> {
        self.rows.sample(size, seed).into_iter().map(|index| self.at(index))
    }

    /// One copy in each domain that has a node which is up in the state.
    pub fn widest_spread(&self) -> &Spread {
        &self.rows.widest
    }

    /// As [`metadata_core::query::domains_in_cluster`].
    pub fn domains_in_cluster(&self) -> usize {
        self.rows.domains_in_cluster
    }

    /// The node that holds a copy, if it still is the incarnation that was given it.
    pub fn holder(&self, copy: &CopyView) -> Option<&NodeAt> {
        let node: NodeId = copy.holder.node_id.parse().ok()?;
        self.get(&node).filter(|at| copy.holder.current && at.incarnation == copy.holder.incarnation)
    }

    /// Where a reader is that names a failure domain, or else a zone.
    pub fn locate<'a>(&'a self, label: &'a str) -> ReaderLocation<'a> {
        match self.rows.zones.get(label) {
            Some(zone) => ReaderLocation { domain: label, zone },
            None => ReaderLocation { domain: "", zone: label },
        }
    }

    /// Where a chunk can be read. Doubted copies and distrusted nodes come behind good ones, and silent nodes come last.
    pub fn readable<'a>(&'a self, chunk: &ChunkView) -> Vec<ReadableCopy<'a>> {
        let readable = |copy: &CopyView| {
            let at = self.holder(copy)?;
            let reluctance =
                8 * u8::from(!at.alive) + 4 * u8::from(copy.doubted || at.row.distrusted) + at.reluctance();
            Some(ReadableCopy { node: &at.node, domain: &at.row.domain, zone: &at.row.zone, reluctance })
        };
        chunk.copies.iter().filter_map(readable).collect()
    }
}

impl ReplicaManager {
    pub fn node_at(&self, row: v1::NodeRow) -> Result<NodeAt, DfsError> {
        let node = NodeId::new(row.node_id.as_str())?;
        let incarnation = Incarnation::from_slice(&row.incarnation)?;
        let alive = self.registry.is_alive(&node, incarnation, self.liveness, self.now());
        Ok(NodeAt { node, incarnation, row, alive })
    }
}
