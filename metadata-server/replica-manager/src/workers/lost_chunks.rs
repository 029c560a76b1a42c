//! Chunks without any good copy. When a copy is found to be bad, it is struck off the list, but its node keeps it in
//! quarantine, because parts of it may be good. So every node is asked what it has of such a chunk. If a node has a
//! good copy that no list had, it counts again. Otherwise one of the nodes merges the quarantined copies. Either way
//! there is one good copy then, and repair makes the others from it. The missing shards of a lost stripe are looked for
//! in the same way.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use background_work::{Next, Work};
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{MAX_CHUNKS_PER_BACKGROUND_COMMAND, MAX_LOCATIONS_PER_CHUNK, MAX_PLAN_CHUNKS};
use dfs_types::{DfsError, ErrorCode, NodeId, TaskId};
use futures::{StreamExt as _, stream};
use metadata_core::query::{self, ChunkView};
use metadata_core::rows::ChunkKey;

use super::copying::{copy_limit, nodes_to_ask};
use super::resting::Resting;
use crate::{GrantFor, NodeAt, NodeTable, ReplicaManager, Timing};

/// Deficits looked at in one round, and chunks asked for in one call.
const ROUND: usize = MAX_PLAN_CHUNKS;
const ASK_LIMIT: Duration = Duration::from_secs(5);
/// Nodes asked at once.
const ASK_PARALLEL: usize = 8;
/// A chunk for which nothing was found rests: first and longest.
const FIRST_REST_MS: u64 = 2_000;
const LONGEST_REST_MS: u64 = 300_000;

pub struct LostChunks {
    manager: Arc<ReplicaManager>,
    timing: Timing,
    term: u64,
    /// Where the walk over chunks without copies goes on.
    after: Option<ChunkKey>,
    resting: Resting,
}

/// The nodes that have a copy of one chunk.
#[derive(Default)]
struct Holders {
    good: Vec<NodeId>,
    quarantined: Vec<NodeId>,
}

impl LostChunks {
    pub fn new(manager: Arc<ReplicaManager>, timing: Timing, term: u64) -> Self {
        let resting = Resting::new(FIRST_REST_MS, LONGEST_REST_MS);
        Self { manager, timing, term, after: None, resting }
    }

    /// The chunks of the next page that have no copy that counts, and whether the walk goes on.
    fn due(&mut self) -> Result<(Vec<ChunkView>, bool), DfsError> {
        let view = self.manager.view()?;
        // A node that is back may have what all others lack.
        let table = NodeTable::load(&self.manager, &view)?;
        self.resting.look(nodes_to_ask(&self.manager, &table));
        let page = query::lost_page(&view, self.after, self.manager.page(ROUND))?;
        self.after = page.last().filter(|_| page.len() == self.manager.page(ROUND)).map(|last| last.key);
        let now = self.manager.now();
        let lost_shards: Vec<ChunkView> = page
            .iter()
            .flat_map(ChunkView::shard_views)
            .filter(|shard| shard.present + shard.leaving() == 0)
            .collect();
        let due = page
            .into_iter()
            .chain(lost_shards)
            .filter(|chunk| self.resting.is_over(&chunk.key, now))
            .collect();
        Ok((due, self.after.is_some()))
    }
}

impl Work for LostChunks {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let (due, more) = self.due()?;
        if due.is_empty() {
            return Ok(if more { Next::Now } else { self.timing.pause() });
        }
        let view = self.manager.view()?;
        let table = NodeTable::load(&self.manager, &view)?;
        drop(view);
        let mut found = BTreeMap::new();
        for asked in due.chunks(MAX_CHUNKS_PER_BACKGROUND_COMMAND) {
            found.append(&mut ask(&self.manager, &table, asked).await);
        }
        for chunk in &due {
            let key = chunk.key;
            let tries = self.resting.tried(key, 0, self.manager.now());
            let Some(found) = found.get(&key) else { continue };
            let saved = save(&self.manager, &table, self.term, chunk, found, tries).await;
            match saved {
                Ok(Some(change)) => {
                    let changes = vec![change];
                    if self.manager.propose(Kind::AddLocations(v1::AddLocations { changes })).await?.count > 0
                    {
                        self.resting.forget(&key);
                    }
                }
                Ok(None) => {}
                Err(error) => {
                    tracing::warn!(chunk = %key.chunk, code = %error.code, %error, "a chunk without a good copy");
                    crate::telemetry::copy_failed();
                }
            }
        }
        Ok(self.timing.pause())
    }
}

/// Asks every live node what it has of these chunks, without reading them.
async fn ask(manager: &ReplicaManager, table: &NodeTable, due: &[ChunkView]) -> BTreeMap<ChunkKey, Holders> {
    let chunks: Vec<v1::ChunkKey> = due.iter().map(|chunk| chunk.key.into()).collect();
    let one = |at: &NodeAt| {
        let (at, chunks) = (at.clone(), chunks.clone());
        async move {
            let incarnation = at.incarnation.to_vec().into();
            let request = v1::ProbeRequest { incarnation, chunks, verify: false };
            let answer = manager.nodes.probe(&at.target(), request, ASK_LIMIT).await;
            (at.node, answer)
        }
    };
    let asked: Vec<_> = table.iter().filter(|at| at.alive).map(one).collect();
    let answers: Vec<_> = stream::iter(asked).buffered(ASK_PARALLEL).collect().await;
    let mut found = BTreeMap::<ChunkKey, Holders>::new();
    for (node, answer) in answers {
        let answer = match answer {
            Ok(answer) => answer,
            Err(error) => {
                tracing::debug!(%node, code = %error.code, %error, "the node could not be asked for lost chunks");
                continue;
            }
        };
        for (chunk, result) in due.iter().zip(&answer.results) {
            match result.state() {
                v1::ProbeState::Present => {
                    found.entry(chunk.key).or_default().good.push(node.clone());
                }
                v1::ProbeState::Corrupt => {
                    found.entry(chunk.key).or_default().quarantined.push(node.clone());
                }
                v1::ProbeState::Absent | v1::ProbeState::Unknown | v1::ProbeState::Unspecified => {}
            }
        }
    }
    found
}

/// The location of a good copy that a node had, or that was merged from quarantined ones.
async fn save(
    manager: &ReplicaManager,
    table: &NodeTable,
    term: u64,
    chunk: &ChunkView,
    found: &Holders,
    tries: usize,
) -> Result<Option<v1::LocationChange>, DfsError> {
    let key = chunk.key;
    let mut good: Vec<&NodeAt> = found.good.iter().filter_map(|node| table.get(node)).collect();
    // Below feature level 11, apply lists no copy on a node that drains.
    good.sort_by_key(|at| at.is_leaving());
    for at in good {
        let view = manager.view()?;
        if let Ok(Some(change)) = manager.touch(table, at, &key, &view).await {
            tracing::warn!(node = %at.node, chunk = %key.chunk, "found a good copy that no list had: it counts again");
            return Ok(Some(change));
        }
    }
    let quarantined: Vec<&NodeAt> = found.quarantined.iter().filter_map(|node| table.get(node)).collect();
    // Each try takes another node, because the disk of one of them may be what spoils the result.
    let able: Vec<&NodeAt> =
        quarantined.iter().copied().filter(|at| at.takes_chunks() || at.is_leaving()).collect();
    let Some(target) = able.get(tries % able.len().max(1)) else { return Ok(None) };
    merge(manager, table, term, chunk, target, &quarantined).await.map(Some)
}

async fn merge(
    manager: &ReplicaManager,
    table: &NodeTable,
    term: u64,
    chunk: &ChunkView,
    target: &NodeAt,
    quarantined: &[&NodeAt],
) -> Result<v1::LocationChange, DfsError> {
    let (key, sealed_length) = (chunk.key, chunk.sealed_length);
    let task = TaskId(manager.draw16());
    let view = manager.view()?;
    let (grant_for, epoch) = (GrantFor::task(task.0, key.realm, &view)?, view.position().0);
    drop(view);
    let mut sources = Vec::new();
    let mut named = BTreeSet::new();
    for at in quarantined.iter().take(MAX_LOCATIONS_PER_CHUNK) {
        named.insert(at.node.to_string());
        sources.push(v1::ForwardTo {
            node: Some(v1::NodeAddress { node_id: at.node.to_string(), address: at.row.address.clone() }),
            grant: manager.get_grant(at, &grant_for, vec![key.chunk])?.into(),
        });
    }
    tracing::warn!(chunk = %key.chunk, node = %target.node, from = ?named, "all copies are bad: merging them");
    let request = v1::CopyChunkRequest {
        task_id: task.to_vec().into(),
        realm_id: key.realm.to_vec().into(),
        chunk_id: key.chunk.to_vec().into(),
        sealed_length,
        epoch,
        sources,
        term,
        stripe: None,
    };
    let limit = copy_limit(sealed_length) * 2 * (quarantined.len().max(1) as u32);
    let answer = manager.nodes.merge(&target.target(), request, limit).await?;
    let receipt = manager.check_receipt(table, &answer.receipt, task.0, key.realm)?;
    match receipt {
        Some(receipt)
            if receipt.stored.node_id == target.node.as_str()
                && receipt.chunks.contains(&(key.chunk, sealed_length)) =>
        {
            crate::telemetry::copies_merged();
            Ok(v1::LocationChange { chunk: Some(key.into()), stored: Some(receipt.stored) })
        }
        _ => Err(DfsError::new(
            ErrorCode::ReceiptRefused,
            format!("the receipt of {} is not about the merged copy", target.node),
        )),
    }
}
