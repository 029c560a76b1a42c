//! The grants that let callers use chunk servers, and the receipts that come back.

use std::sync::Arc;

use bytes::Bytes;
use chunk_format::grant::{Allows, Grant};
use chunk_format::receipt::{NodeKeys, ReceiptExpectation, UnverifiedReceipt};
use dfs_proto::v1;
use dfs_types::cache::LruCache;
use dfs_types::limits::{GRANT_LIFETIME_MS, MAX_PLAN_CHUNKS};
use dfs_types::{ChunkId, DfsError, ErrorCode, Incarnation, Position, PrincipalId, RealmId};
use metadata_core::query;

use crate::{NodeAt, NodeTable, ReplicaManager, View};

/// Unwrapped node keys kept.
const MAX_CACHED_KEYS: usize = 4096;

/// Keys of nodes by incarnation. Each is unwrapped once and not for every grant. They are in memory only.
pub(crate) struct NodeKeyCache(LruCache<Incarnation, CachedKeys>);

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

/// Who gets a grant, and for what.
pub struct GrantFor {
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
        view: &View,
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
    pub fn task(task: [u8; 16], realm: RealmId, view: &View) -> Result<Self, DfsError> {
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

impl ReplicaManager {
    /// The keys of a node's current incarnation.
    fn node_keys(&self, at: &NodeAt) -> Result<Arc<NodeKeys>, DfsError> {
        let cache = &self.keys.0;
        if let Some(cached) = cache.get(&at.incarnation)
            && cached.wrapped_secret == at.row.wrapped_secret
        {
            crate::telemetry::node_key_lookup(true);
            return Ok(cached.keys);
        }
        crate::telemetry::node_key_lookup(false);
        let secret = self.secrets.unwrap(&at.incarnation, &at.row.wrapped_secret)?;
        let keys = Arc::new(NodeKeys::derive(&secret));
        let wrapped_secret = at.row.wrapped_secret.clone();
        cache.insert(at.incarnation, CachedKeys { wrapped_secret, keys: keys.clone() });
        Ok(keys)
    }

    fn grant(&self, at: &NodeAt, of: &GrantFor, allows: Allows) -> Result<Vec<u8>, DfsError> {
        let grant = Grant {
            cluster: self.cluster,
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
    pub fn put_grant(&self, at: &NodeAt, of: &GrantFor, max_bytes: u64) -> Result<Vec<u8>, DfsError> {
        let mut serial = [0u8; 8];
        self.entropy.fill(&mut serial);
        let serial = u64::from_be_bytes(serial);
        self.grant(at, of, Allows::Put { max_chunks: MAX_PLAN_CHUNKS as u32, max_bytes, serial })
    }

    /// Lets the caller read these chunks, 1 to 64.
    pub fn get_grant(&self, at: &NodeAt, of: &GrantFor, chunks: Vec<ChunkId>) -> Result<Vec<u8>, DfsError> {
        self.grant(at, of, Allows::Get(chunks))
    }

    /// A node with a grant to read one chunk there.
    pub fn source(&self, at: &NodeAt, of: &GrantFor, chunk: ChunkId) -> Result<v1::ForwardTo, DfsError> {
        Ok(v1::ForwardTo { node: Some(at.address()), grant: self.get_grant(at, of, vec![chunk])?.into() })
    }

    /// Checks a receipt's MAC, and that it is about this scope and realm. Answers which node has which chunks.
    ///
    /// # Errors
    /// `receipt_refused` if it is forged or about something else. If it is genuine and the incarnation that gave it is
    /// gone, the answer is None, because its chunks are gone too.
    pub fn check_receipt(
        &self,
        table: &NodeTable,
        receipt: &[u8],
        scope: [u8; 16],
        realm: RealmId,
    ) -> Result<Option<VerifiedReceipt>, DfsError> {
        let receipt = UnverifiedReceipt::parse(receipt)?;
        let at = table.get(receipt.node()).ok_or_else(|| {
            DfsError::new(ErrorCode::ReceiptRefused, format!("no node is called {}", receipt.node()))
        })?;
        if receipt.incarnation() != at.incarnation {
            return Ok(None);
        }
        let receipt = receipt.verify(&self.node_keys(at)?.receipt)?;
        receipt.check(&ReceiptExpectation {
            cluster: self.cluster,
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
        Ok(Some(VerifiedReceipt { stored, chunks: receipt.chunks }))
    }
}

/// A genuine receipt.
pub struct VerifiedReceipt {
    pub stored: v1::StoredAt,
    /// With sealed lengths.
    pub chunks: Vec<(ChunkId, u64)>,
}
