//! Chunk servers as plans see them: the rows of the state, and whether this leader hears each of them.

use std::collections::BTreeMap;

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, Incarnation, NodeId};
use metadata_core::kv::KvRead;
use metadata_core::query::{self, ChunkView, CopyView};

use crate::node_registry::read_load::{ReadableCopy, ReaderLocation};
use crate::{NodeTarget, ReplicaManager};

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

/// All nodes at one moment.
pub struct NodeTable {
    nodes: BTreeMap<NodeId, NodeAt>,
}

impl NodeTable {
    pub fn load(manager: &ReplicaManager, kv: &dyn KvRead) -> Result<Self, DfsError> {
        let mut nodes = BTreeMap::new();
        for found in query::nodes(kv)? {
            let at = manager.node_at(found.row)?;
            nodes.insert(at.node.clone(), at);
        }
        Ok(Self { nodes })
    }

    /// For a follower, which knows only what the leader has committed about silent nodes.
    pub fn take_liveness_from_rows(&mut self) {
        for at in self.nodes.values_mut() {
            at.alive = matches!(at.row.state(), v1::NodeState::Up | v1::NodeState::Draining);
        }
    }

    pub fn get(&self, node: &NodeId) -> Option<&NodeAt> {
        self.nodes.get(node)
    }

    /// A node that a plan has named.
    pub fn must_get(&self, node: &NodeId) -> Result<&NodeAt, DfsError> {
        self.get(node).ok_or_else(|| DfsError::new(ErrorCode::NodeNotFound, format!("node {node} is gone")))
    }

    pub fn iter(&self) -> impl Iterator<Item = &NodeAt> {
        self.nodes.values()
    }

    /// The node that holds a copy, if it still is the incarnation that was given it.
    pub fn holder(&self, copy: &CopyView) -> Option<&NodeAt> {
        let node = NodeId::new(copy.holder.node_id.as_str()).ok()?;
        self.nodes.get(&node).filter(|at| copy.holder.current && at.incarnation == copy.holder.incarnation)
    }

    /// Where a reader is that names a failure domain, or else a zone.
    pub fn locate<'a>(&'a self, label: &'a str) -> ReaderLocation<'a> {
        match self.iter().find(|at| at.row.domain == label) {
            Some(at) => ReaderLocation { domain: label, zone: &at.row.zone },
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
