//! Chunk servers that exist only as receipts and as answers to what the leader asks of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use chunk_format::erasure::Stripe;
use chunk_format::range::sent_groups;
use chunk_format::receipt::{NodeKeys, Receipt};
use chunk_format::tree::{GROUP_BYTES, GroupHasher, proof};
use dfs_proto::v1;
use dfs_types::{ChunkId, DfsError, ErasureCode, ErrorCode, Incarnation, NodeId, Position, RealmId, Secret};
use replica_manager::{NodeControl, NodeTarget, RangeResponse};
use tokio::sync::Barrier;

use super::CLUSTER;

/// What the fake nodes hold, and what they do when the leader calls.
#[derive(Default)]
pub struct Fleet {
    pub nodes: Mutex<BTreeMap<NodeId, FakeNode>>,
    /// Held while a node registers. The leader knows it, and may give orders, before it is among `nodes`.
    pub registering: tokio::sync::Mutex<()>,
    pub copies: Mutex<Vec<(NodeId, ChunkId)>>,
    pub deletes: Mutex<Vec<(NodeId, ChunkId)>>,
    /// How often an inventory was asked for.
    pub inventories: Mutex<usize>,
    /// Nodes that refuse every copy, and how often they did.
    pub refusing: Mutex<BTreeMap<NodeId, usize>>,
    /// Nodes that answer neither probes nor touches.
    pub unreachable: Mutex<BTreeSet<NodeId>>,
    /// The nodes that were asked to touch chunks, once for each question.
    pub touches: Mutex<Vec<NodeId>>,
    /// The same for probes that read the chunks.
    pub verifications: Mutex<Vec<NodeId>>,
    /// The next question of this kind to this node waits twice: so a test knows that it has come, and says when it goes on.
    pub held_touch: Mutex<Option<(NodeId, Arc<Barrier>)>>,
    pub held_inventory: Mutex<Option<(NodeId, Arc<Barrier>)>>,
    /// Nodes whose disk takes no writes: they answer probes, and refuse copies and touches.
    pub read_only: Mutex<BTreeSet<NodeId>>,
    /// Copies whose bytes are wrong, which only a probe that reads them notices.
    pub damaged: Mutex<BTreeSet<(NodeId, ChunkId)>>,
    /// The sealed bytes of those chunks that can be challenged.
    pub contents: Mutex<BTreeMap<ChunkId, bytes::Bytes>>,
    /// Copies for which their node vouches in probes, touches and inventories, and what it does when they are read.
    pub lies: Mutex<BTreeMap<(NodeId, ChunkId), ReadFault>>,
    /// What nodes say of their scrub in heartbeats.
    pub scrub: Mutex<BTreeMap<NodeId, v1::ScrubProgress>>,
    /// What nodes say of their disks in heartbeats. The others say nothing, as those of release 0.8.
    pub disk_states: Mutex<BTreeMap<NodeId, v1::DiskState>>,
    /// Nodes that store shards compute wrong parity, and nodes that only compute the ids do not.
    pub encoders_lie: AtomicBool,
    /// How many stripes were stored.
    pub splits: Mutex<usize>,
    /// No node answers when it is asked for its inventory.
    pub without_inventories: AtomicBool,
    /// Copies, and inventories, end only once so many of them are under way at the same time.
    pub copies_together: Mutex<Option<Arc<Barrier>>>,
    pub inventories_together: Mutex<Option<Arc<Barrier>>>,
    /// What nodes say of their workers. The others do not know the call, as those of release 0.8.
    pub workers: Mutex<BTreeMap<NodeId, v1::WorkerReport>>,
}

#[derive(Clone, Copy, PartialEq)]
pub enum ReadFault {
    Error(ErrorCode),
    /// With a true proof, as from a node that has kept only the chaining values.
    WrongBytes,
}

/// The leader knows of a node as soon as it has registered, which may be before the test has noted it.
fn unknown() -> DfsError {
    DfsError::new(ErrorCode::Unavailable, "connection refused")
}

async fn wait_for_others(barrier: &Mutex<Option<Arc<Barrier>>>) {
    let barrier = barrier.lock().unwrap().clone();
    if let Some(barrier) = barrier {
        barrier.wait().await;
    }
}

async fn wait_if_held(held: &Mutex<Option<(NodeId, Arc<Barrier>)>>, node: &NodeId) {
    let held = held.lock().unwrap().take_if(|(held, _)| held == node);
    if let Some((_, barrier)) = held {
        barrier.wait().await;
        barrier.wait().await;
    }
}

pub struct FakeNode {
    pub incarnation: Incarnation,
    pub secret: Secret<32>,
    pub chunks: BTreeMap<(RealmId, ChunkId), Stored>,
}

#[derive(Clone, Copy)]
pub struct Stored {
    pub sealed: u64,
    pub epoch: u64,
}

impl FakeNode {
    /// As a node does: what is there keeps the highest epoch.
    fn store(&mut self, key: (RealmId, ChunkId), sealed: u64, epoch: u64) {
        let stored = self.chunks.entry(key).or_insert(Stored { sealed, epoch });
        stored.epoch = stored.epoch.max(epoch);
    }
}

impl Fleet {
    fn check_writable(&self, node: &NodeId) -> Result<(), DfsError> {
        match self.read_only.lock().unwrap().contains(node) {
            true => Err(DfsError::new(ErrorCode::Io, "the store takes no changes: read-only file system")),
            false => Ok(()),
        }
    }

    /// A node's receipt for one chunk, which it holds from now on.
    pub fn receipt(
        &self,
        node: &str,
        realm: RealmId,
        scope: [u8; 16],
        epoch: u64,
        chunk: ChunkId,
        sealed: u64,
    ) -> Vec<u8> {
        let mut nodes = self.nodes.lock().unwrap();
        let node = NodeId::new(node).unwrap();
        let at = nodes.get_mut(&node).unwrap();
        at.store((realm, chunk), sealed, epoch);
        receipt(&node, at, realm, scope, epoch, chunk, sealed)
    }
}

fn receipt(
    node: &NodeId,
    at: &FakeNode,
    realm: RealmId,
    scope: [u8; 16],
    epoch: u64,
    chunk: ChunkId,
    sealed: u64,
) -> Vec<u8> {
    let receipt = Receipt {
        cluster: CLUSTER,
        realm,
        node: node.clone(),
        incarnation: at.incarnation,
        scope,
        epoch: Position(epoch),
        chunks: vec![(chunk, sealed)],
    };
    receipt.encode(&NodeKeys::derive(&at.secret).receipt).unwrap()
}

pub fn shard_id(chunk: ChunkId, index: usize, is_wrong: bool) -> ChunkId {
    ChunkId(*blake3::hash(format!("{chunk} {index} {is_wrong}").as_bytes()).as_bytes())
}

fn ids(realm: &[u8], chunk: &[u8]) -> (RealmId, ChunkId) {
    (RealmId::from_slice(realm).unwrap(), ChunkId::from_slice(chunk).unwrap())
}

#[async_trait]
impl NodeControl for Fleet {
    async fn get(
        &self,
        node: &NodeTarget,
        request: v1::GetRequest,
        _: usize,
        _: Duration,
    ) -> Result<RangeResponse, DfsError> {
        let key = ids(&request.realm_id, &request.chunk_id);
        let copy = (node.node.clone(), key.1);
        let sealed = self.contents.lock().unwrap().get(&key.1).cloned().ok_or_else(unknown)?;
        let is_there =
            self.nodes.lock().unwrap().get(&node.node).ok_or_else(unknown)?.chunks.contains_key(&key);
        let fault = match self.lies.lock().unwrap().get(&copy) {
            _ if !is_there => Some(ReadFault::Error(ErrorCode::ChunkNotFound)),
            fault => fault.copied(),
        };
        if let Some(ReadFault::Error(code)) = fault {
            return Err(DfsError::new(code, "the copy is not sent"));
        }
        let sent = sent_groups(sealed.len() as u64, request.first_group, request.group_count)?;
        let mut hasher = GroupHasher::new();
        hasher.update(&sealed);
        let groups: Vec<_> = sealed.chunks(GROUP_BYTES as usize).collect();
        let mut bytes =
            sent.clone().map(|range| groups[range.start as usize..range.end as usize].concat()).concat();
        bytes[0] ^= u8::from(fault.is_some() || self.damaged.lock().unwrap().contains(&copy));
        Ok(RangeResponse { proof: proof(&hasher.finish().1, &sent).concat().into(), bytes })
    }

    async fn copy(
        &self,
        node: &NodeTarget,
        request: v1::CopyChunkRequest,
        _: Duration,
    ) -> Result<v1::CopyChunkResponse, DfsError> {
        let (realm, chunk) = ids(&request.realm_id, &request.chunk_id);
        assert!(!request.sources.is_empty(), "a copy needs a source");
        wait_for_others(&self.copies_together).await;
        self.check_writable(&node.node)?;
        if let Some(count) = self.refusing.lock().unwrap().get_mut(&node.node) {
            *count += 1;
            return Err(DfsError::new(ErrorCode::NoSpace, "no room for copies"));
        }
        let mut nodes = self.nodes.lock().unwrap();
        let at = nodes.get_mut(&node.node).ok_or_else(unknown)?;
        at.store((realm, chunk), request.sealed_length, request.epoch);
        self.copies.lock().unwrap().push((node.node.clone(), chunk));
        let scope = request.task_id.as_ref().try_into().unwrap();
        let receipt = receipt(&node.node, at, realm, scope, request.epoch, chunk, request.sealed_length);
        Ok(v1::CopyChunkResponse { receipt: receipt.into() })
    }

    async fn rebuild(
        &self,
        _: &NodeTarget,
        _: v1::CopyChunkRequest,
        _: Duration,
    ) -> Result<v1::CopyChunkResponse, DfsError> {
        Err(DfsError::new(ErrorCode::Internal, "these nodes have no bytes, so they decode nothing"))
    }

    async fn split(
        &self,
        _: &NodeTarget,
        request: v1::SplitRequest,
        _: Duration,
    ) -> Result<v1::SplitResponse, DfsError> {
        drop(self.registering.lock().await);
        let (order, code) =
            (request.chunk.unwrap(), ErasureCode::new(request.data_shards, request.parity_shards)?);
        let (realm, chunk) = ids(&order.realm_id, &order.chunk_id);
        let (stripe, stores) =
            (Stripe::of_sealed(chunk, order.sealed_length, code)?, !request.targets.is_empty());
        let lies = stores && self.encoders_lie.load(Ordering::Relaxed);
        let id = |index: usize| shard_id(chunk, index, lies && index >= code.data_shards());
        let scope = order.task_id.as_ref().try_into().unwrap();
        let store = |(index, to): (usize, &v1::ForwardTo)| {
            let (node, length) = (&to.node.as_ref().unwrap().node_id, stripe.shard_length(index).unwrap());
            self.receipt(node, realm.of_shards(), scope, order.epoch, id(index), length).into()
        };
        *self.splits.lock().unwrap() += usize::from(stores);
        Ok(v1::SplitResponse {
            shard_ids: v1::StripeShape::new(code, (0..code.shards()).map(id)).shard_ids,
            receipts: request.targets.iter().enumerate().map(store).collect(),
            ..Default::default()
        })
    }

    async fn describe_shards(
        &self,
        _: &NodeTarget,
        _: v1::ProbeRequest,
        _: Duration,
    ) -> Result<v1::DescribeShardsResponse, DfsError> {
        Err(DfsError::new(ErrorCode::Internal, "these nodes have no bytes, so they have no shards"))
    }

    async fn merge(
        &self,
        node: &NodeTarget,
        _: v1::CopyChunkRequest,
        _: Duration,
    ) -> Result<v1::CopyChunkResponse, DfsError> {
        Err(DfsError::new(ErrorCode::Integrity, format!("node {} has no quarantined copies here", node.node)))
    }

    async fn delete(
        &self,
        node: &NodeTarget,
        request: v1::DeleteChunksRequest,
        _: Duration,
    ) -> Result<v1::DeleteChunksResponse, DfsError> {
        let mut nodes = self.nodes.lock().unwrap();
        let at = nodes.get_mut(&node.node).ok_or_else(unknown)?;
        let outcomes = request.tickets.iter().map(|ticket| {
            let key = ids(&ticket.realm_id, &ticket.chunk_id);
            self.deletes.lock().unwrap().push((node.node.clone(), key.1));
            let outcome = match at.chunks.get(&key) {
                Some(stored) if stored.epoch >= ticket.position => v1::DeleteOutcome::KeptNewer,
                Some(_) => v1::DeleteOutcome::Deleted,
                None => v1::DeleteOutcome::Absent,
            };
            if outcome == v1::DeleteOutcome::Deleted {
                at.chunks.remove(&key);
            }
            outcome.into()
        });
        Ok(v1::DeleteChunksResponse { outcomes: outcomes.collect() })
    }

    async fn probe(
        &self,
        node: &NodeTarget,
        request: v1::ProbeRequest,
        _: Duration,
    ) -> Result<v1::ProbeResponse, DfsError> {
        if request.verify {
            self.verifications.lock().unwrap().push(node.node.clone());
        }
        if self.unreachable.lock().unwrap().contains(&node.node) {
            return Err(DfsError::new(ErrorCode::Unavailable, "connection refused"));
        }
        let nodes = self.nodes.lock().unwrap();
        let at = nodes.get(&node.node).ok_or_else(unknown)?;
        let results = request.chunks.iter().map(|chunk| {
            let key = ids(&chunk.realm_id, &chunk.chunk_id);
            let is_damaged =
                request.verify && self.damaged.lock().unwrap().contains(&(node.node.clone(), key.1));
            let state = match at.chunks.contains_key(&key) {
                true if is_damaged => v1::ProbeState::Corrupt,
                true => v1::ProbeState::Present,
                false => v1::ProbeState::Absent,
            };
            v1::ProbeResult { state: state.into(), epoch: 0 }
        });
        Ok(v1::ProbeResponse { results: results.collect() })
    }

    async fn touch(
        &self,
        node: &NodeTarget,
        request: v1::TouchRequest,
        _: Duration,
    ) -> Result<v1::TouchResponse, DfsError> {
        wait_if_held(&self.held_touch, &node.node).await;
        self.touches.lock().unwrap().push(node.node.clone());
        if self.unreachable.lock().unwrap().contains(&node.node) {
            return Err(DfsError::new(ErrorCode::Unavailable, "connection refused"));
        }
        self.check_writable(&node.node)?;
        let mut nodes = self.nodes.lock().unwrap();
        let at = nodes.get_mut(&node.node).ok_or_else(unknown)?;
        let receipts = request.chunks.iter().map(|chunk| {
            let key = ids(&chunk.realm_id, &chunk.chunk_id);
            match at.chunks.get_mut(&key) {
                Some(stored) => {
                    stored.epoch = stored.epoch.max(request.epoch);
                    let sealed = stored.sealed;
                    let scope = request.task_id.as_ref().try_into().unwrap();
                    receipt(&node.node, at, key.0, scope, request.epoch, key.1, sealed).into()
                }
                None => bytes::Bytes::new(),
            }
        });
        Ok(v1::TouchResponse { receipts: receipts.collect() })
    }

    async fn inventory(
        &self,
        node: &NodeTarget,
        request: v1::InventoryRequest,
        _: Duration,
    ) -> Result<v1::InventoryResponse, DfsError> {
        let silent = self.without_inventories.load(Ordering::Relaxed);
        if silent || self.unreachable.lock().unwrap().contains(&node.node) {
            return Err(DfsError::new(ErrorCode::Unavailable, "connection refused"));
        }
        wait_if_held(&self.held_inventory, &node.node).await;
        wait_for_others(&self.inventories_together).await;
        *self.inventories.lock().unwrap() += 1;
        let nodes = self.nodes.lock().unwrap();
        let at = nodes.get(&node.node).ok_or_else(unknown)?;
        let after = request.after.map(|key| ids(&key.realm_id, &key.chunk_id));
        let (chunks, limit) = (&at.chunks, request.limit as usize);
        let entries: Vec<_> = chunks
            .iter()
            .filter(|(key, _)| after.is_none_or(|after| **key > after))
            .take(limit)
            .map(|((realm, chunk), stored)| v1::InventoryEntry {
                realm_id: realm.to_vec().into(),
                chunk_id: chunk.to_vec().into(),
                sealed_length: stored.sealed,
                epoch: stored.epoch,
                quarantined: false,
            })
            .collect();
        Ok(v1::InventoryResponse { end: entries.len() < limit, entries })
    }

    async fn report_workers(&self, node: &NodeTarget, _: Duration) -> Result<v1::WorkerReport, DfsError> {
        if self.unreachable.lock().unwrap().contains(&node.node) {
            return Err(unknown());
        }
        let report = self.workers.lock().unwrap().get(&node.node).cloned();
        report.ok_or_else(|| DfsError::new(ErrorCode::Unimplemented, "no such call"))
    }
}
