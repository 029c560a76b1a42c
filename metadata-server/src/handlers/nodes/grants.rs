//! Chunk servers as plans see them, the grants that let callers use them, and the receipts that come back.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chunk_format::grant::{Allows, Grant};
use chunk_format::receipt::{NodeKeys, ReceiptExpectation, UnverifiedReceipt};
use dfs_proto::v1;
use dfs_types::cache::LruCache;
use dfs_types::limits::{GRANT_LIFETIME_MS, MAX_PLAN_CHUNKS};
use dfs_types::{ChunkId, DfsError, ErrorCode, Incarnation, NodeId, Position, PrincipalId, RealmId};
use metadata_core::kv::KvRead;
use metadata_core::query::{self, ChunkView, CopyView};

use super::node_control::NodeTarget;
use crate::node_registry::read_load::{ReadableCopy, ReaderLocation};
use crate::pipeline::Operations;
use crate::raft::StateView;

/// Unwrapped node keys kept.
const MAX_CACHED_KEYS: usize = 4096;

/// Keys of nodes by incarnation. Each is unwrapped once and not for every grant. They are in memory only.
pub struct NodeKeyCache(LruCache<Incarnation, CachedKeys>);

impl Default for NodeKeyCache {
    fn default() -> Self {
        Self(LruCache::with_max_entries(MAX_CACHED_KEYS))
    }
}

#[derive(Clone)]
struct CachedKeys {
    /// What the keys were unwrapped from. An incarnation that was replaced and registers again gets a new
    /// secret, so the incarnation alone does not say whether the keys are still right.
    wrapped_secret: Bytes,
    keys: Arc<NodeKeys>,
}

/// One chunk server: its row, and whether this leader hears it.
#[derive(Clone)]
pub(crate) struct NodeAt {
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
pub(crate) struct NodeTable {
    nodes: BTreeMap<NodeId, NodeAt>,
}

impl NodeTable {
    pub fn load(operations: &Operations, kv: &dyn KvRead) -> Result<Self, DfsError> {
        let mut nodes = BTreeMap::new();
        for found in query::nodes(kv)? {
            let at = operations.node_at(found.row)?;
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

/// Who gets a grant, and for what.
pub(crate) struct GrantFor {
    pub principal: PrincipalId,
    pub auth_epoch: Position,
    /// Upload, file or task.
    pub scope: [u8; 16],
    pub realm: RealmId,
    pub epoch: Position,
    pub expires_ms: u64,
}

impl GrantFor {
    /// For a principal, good for one grant lifetime from the view's cluster time.
    pub fn caller(
        principal: &v1::PrincipalRow,
        scope: [u8; 16],
        realm: RealmId,
        view: &StateView,
    ) -> Result<Self, DfsError> {
        Ok(Self {
            principal: PrincipalId::from_slice(&principal.principal_id)?,
            auth_epoch: Position(principal.position),
            scope,
            realm,
            epoch: view.position(),
            expires_ms: query::clock(view)?.cluster_ms + GRANT_LIFETIME_MS,
        })
    }

    /// The same with another lifetime than the usual one.
    pub fn lasting(self, lifetime_ms: u64) -> Self {
        Self { expires_ms: self.expires_ms - GRANT_LIFETIME_MS + lifetime_ms, ..self }
    }

    /// The same for the shards of the realm's chunks.
    pub fn for_shards(&self) -> Self {
        Self { realm: self.realm.of_shards(), ..*self }
    }

    /// For an order of the cluster itself.
    pub fn task(task: [u8; 16], realm: RealmId, view: &StateView) -> Result<Self, DfsError> {
        Ok(Self {
            principal: PrincipalId::default(),
            auth_epoch: Position::ZERO,
            scope: task,
            realm,
            epoch: view.position(),
            expires_ms: query::clock(view)?.cluster_ms + GRANT_LIFETIME_MS,
        })
    }
}

impl Operations {
    pub(crate) fn node_at(&self, row: v1::NodeRow) -> Result<NodeAt, DfsError> {
        let node = NodeId::new(row.node_id.as_str())?;
        let incarnation = Incarnation::from_slice(&row.incarnation)?;
        let alive = self.parts.registry.is_alive(&node, incarnation, self.parts.nodes.liveness, self.now());
        Ok(NodeAt { node, incarnation, row, alive })
    }

    /// The keys of a node's current incarnation.
    pub(crate) fn node_keys(&self, at: &NodeAt) -> Result<Arc<NodeKeys>, DfsError> {
        let cache = &self.parts.nodes.keys.0;
        if let Some(cached) = cache.get(&at.incarnation)
            && cached.wrapped_secret == at.row.wrapped_secret
        {
            crate::telemetry::cache("node_keys", true);
            return Ok(cached.keys);
        }
        crate::telemetry::cache("node_keys", false);
        let secret = self.parts.keyring.node_secret(&at.incarnation, &at.row.wrapped_secret)?;
        let keys = Arc::new(NodeKeys::derive(&secret));
        let wrapped_secret = at.row.wrapped_secret.clone();
        cache.insert(at.incarnation, CachedKeys { wrapped_secret, keys: keys.clone() });
        Ok(keys)
    }

    fn grant(&self, at: &NodeAt, of: &GrantFor, allows: Allows) -> Result<Vec<u8>, DfsError> {
        let grant = Grant {
            cluster: self.parts.cluster,
            node: at.node.clone(),
            incarnation: at.incarnation,
            principal: of.principal,
            auth_epoch: of.auth_epoch,
            scope: of.scope,
            realm: of.realm,
            epoch: of.epoch,
            expires_ms: of.expires_ms,
            allows,
        };
        Ok(grant.encode(&self.node_keys(at)?.grant)?)
    }

    /// Lets the caller store up to so many bytes in up to 64 chunks.
    pub(crate) fn put_grant(&self, at: &NodeAt, of: &GrantFor, max_bytes: u64) -> Result<Vec<u8>, DfsError> {
        let mut serial = [0u8; 8];
        self.parts.entropy.fill(&mut serial);
        let serial = u64::from_be_bytes(serial);
        self.grant(at, of, Allows::Put { max_chunks: MAX_PLAN_CHUNKS as u32, max_bytes, serial })
    }

    /// Lets the caller read these chunks, 1 to 64.
    pub(crate) fn get_grant(
        &self,
        at: &NodeAt,
        of: &GrantFor,
        chunks: Vec<ChunkId>,
    ) -> Result<Vec<u8>, DfsError> {
        self.grant(at, of, Allows::Get(chunks))
    }

    /// A node with a grant to read one chunk there.
    pub(crate) fn source(
        &self,
        at: &NodeAt,
        of: &GrantFor,
        chunk: ChunkId,
    ) -> Result<v1::ForwardTo, DfsError> {
        Ok(v1::ForwardTo { node: Some(at.address()), grant: self.get_grant(at, of, vec![chunk])?.into() })
    }

    /// Checks a receipt's MAC, and that it is about this scope and realm. Answers which node has which chunks.
    ///
    /// # Errors
    /// `receipt_refused` if it is forged or about something else. If it is genuine and the incarnation that gave it is
    /// gone, the answer is None, because its chunks are gone too.
    pub(crate) fn check_receipt(
        &self,
        table: &NodeTable,
        receipt: &[u8],
        scope: [u8; 16],
        realm: RealmId,
    ) -> Result<Option<Receipted>, DfsError> {
        let receipt = UnverifiedReceipt::parse(receipt)?;
        let at = table.get(receipt.node()).ok_or_else(|| {
            DfsError::new(ErrorCode::ReceiptRefused, format!("no node is called {}", receipt.node()))
        })?;
        if receipt.incarnation() != at.incarnation {
            return Ok(None);
        }
        let receipt = receipt.verify(&self.node_keys(at)?.receipt)?;
        receipt.check(&ReceiptExpectation {
            cluster: self.parts.cluster,
            realm,
            incarnation: at.incarnation,
            scope,
            // Only apply can decide which epoch is too old.
            min_epoch: Position::ZERO,
        })?;
        let stored = v1::StoredAt {
            node_id: at.node.to_string(),
            incarnation: at.incarnation.to_vec().into(),
            epoch: receipt.epoch.0,
        };
        Ok(Some(Receipted { stored, chunks: receipt.chunks }))
    }
}

/// A genuine receipt.
pub(crate) struct Receipted {
    pub stored: v1::StoredAt,
    /// With sealed lengths.
    pub chunks: Vec<(ChunkId, u64)>,
}
