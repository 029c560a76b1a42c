//! Has nodes confirm copies just before others are deleted for their sake. A confirmed copy was read and hashed by its
//! node, and then touched, so no earlier delete order can reach it any more. A copy that fails is doubted, so it is repaired
//! from the one that was about to go.

use std::collections::{BTreeMap, BTreeSet};

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::DfsError;
use dfs_types::limits::{MAX_CHUNKS_PER_BACKGROUND_COMMAND, MIB};
use futures::{StreamExt as _, stream};
use metadata_core::query::{self, CopyView};
use metadata_core::rows::ChunkKey;

use super::copying::copy_limit;
use crate::probe::{PROBE_LIMIT, location_change};
use crate::{NodeAt, NodeTable, ReplicaManager, View};

/// Each of them has one call at a time.
const NODES_AT_ONCE: usize = 64;
/// What a node reads for one call, unless one copy is larger.
const BATCH_BYTES: u64 = 32 * MIB;

pub(super) struct Confirmed {
    /// The state lists these copies with at least this epoch.
    pub epoch: u64,
    /// Each with the number of its incarnation.
    copies: BTreeSet<(ChunkKey, u32)>,
}

impl Confirmed {
    pub fn has(&self, key: ChunkKey, copy: &CopyView) -> bool {
        self.copies.contains(&(key, copy.holder.number))
    }
}

/// Asks the nodes of those of these copies that count. One that does not answer confirms nothing. The position of `view` is the
/// epoch of the touches.
pub(super) async fn confirm(
    manager: &ReplicaManager,
    view: View,
    copies: Vec<(ChunkKey, &CopyView)>,
) -> Result<Confirmed, DfsError> {
    let table = NodeTable::load(manager, &view)?;
    let mut by_node: BTreeMap<u32, (&NodeAt, Vec<Batch>)> = BTreeMap::new();
    for (key, copy) in copies {
        let Some(at) = table.holder(copy).filter(|at| copy.counts() && at.alive) else { continue };
        let Some(chunk) = query::chunk(&view, key)? else { continue };
        add(&mut by_node.entry(copy.holder.number).or_insert((at, Vec::new())).1, key, chunk.sealed_length);
    }
    let mut calls = Vec::new();
    for (at, batches) in by_node.values() {
        calls.push(confirm_at(manager, &table, &view, at, batches));
    }
    let findings: Vec<NodeFindings> = stream::iter(calls).buffered(NODES_AT_ONCE).collect().await;
    let mut confirmed = Confirmed { epoch: view.position().0, copies: BTreeSet::new() };
    drop(view);
    let mut changes = Vec::new();
    for ((number, (at, _)), found) in by_node.iter().zip(findings) {
        if !found.failed.is_empty() {
            tracing::warn!(node = %at.node, copies = found.failed.len(), "copies that were to stay are damaged or absent, so they do not count");
        }
        doubt(manager, at, &found.failed).await?;
        for (key, change) in found.touched {
            confirmed.copies.insert((key, *number));
            changes.push(change);
        }
    }
    for changes in changes.chunks(MAX_CHUNKS_PER_BACKGROUND_COMMAND) {
        manager.propose(Kind::AddLocations(v1::AddLocations { changes: changes.to_vec() })).await?;
    }
    Ok(confirmed)
}

/// These copies stay listed, and do not count until their node has shown them.
pub(super) async fn doubt(manager: &ReplicaManager, at: &NodeAt, keys: &[ChunkKey]) -> Result<(), DfsError> {
    for keys in keys.chunks(MAX_CHUNKS_PER_BACKGROUND_COMMAND) {
        let changes = keys.iter().map(|key| location_change(key, at, 0)).collect();
        manager.propose(Kind::DoubtLocations(v1::DoubtLocations { changes })).await?;
    }
    Ok(())
}

/// Has a node read and hash these copies, which have at most so many bytes together. It quarantines the bad ones. Returns a state for
/// each.
pub(super) async fn verify(
    manager: &ReplicaManager,
    at: &NodeAt,
    keys: &[ChunkKey],
    bytes: u64,
) -> Result<Vec<v1::ProbeState>, DfsError> {
    let chunks = keys.iter().copied().map(Into::into).collect();
    let request = v1::ProbeRequest { incarnation: at.incarnation.to_vec().into(), chunks, verify: true };
    let response = manager.nodes.probe(&at.target(), request, copy_limit(bytes)).await?;
    let state = |place: usize| response.results.get(place).map(v1::ProbeResult::state).unwrap_or_default();
    Ok((0..keys.len()).map(state).collect())
}

/// The copies of one call.
struct Batch {
    keys: Vec<ChunkKey>,
    bytes: u64,
}

fn add(batches: &mut Vec<Batch>, key: ChunkKey, bytes: u64) {
    match batches.last_mut() {
        Some(last)
            if last.keys.len() < MAX_CHUNKS_PER_BACKGROUND_COMMAND && last.bytes + bytes <= BATCH_BYTES =>
        {
            last.keys.push(key);
            last.bytes += bytes;
        }
        _ => batches.push(Batch { keys: vec![key], bytes }),
    }
}

/// What one node has shown. Copies about which it has said nothing are in neither list.
#[derive(Default)]
struct NodeFindings {
    touched: Vec<(ChunkKey, v1::LocationChange)>,
    failed: Vec<ChunkKey>,
}

async fn confirm_at(
    manager: &ReplicaManager,
    table: &NodeTable,
    view: &View,
    at: &NodeAt,
    batches: &[Batch],
) -> NodeFindings {
    let mut found = NodeFindings::default();
    let asking = async {
        for batch in batches {
            let mut good = Vec::new();
            let states = verify(manager, at, &batch.keys, batch.bytes).await?;
            for (key, state) in batch.keys.iter().zip(states) {
                match state {
                    v1::ProbeState::Present => good.push(*key),
                    v1::ProbeState::Absent | v1::ProbeState::Corrupt => found.failed.push(*key),
                    v1::ProbeState::Unknown | v1::ProbeState::Unspecified => {}
                }
            }
            let touched = manager.touch_all(table, at, &good, view, PROBE_LIMIT).await?;
            for (key, change) in good.into_iter().zip(touched) {
                match change {
                    Some(change) => found.touched.push((key, change)),
                    None => found.failed.push(key),
                }
            }
        }
        Ok::<_, DfsError>(())
    };
    if let Err(error) = asking.await {
        tracing::info!(node = %at.node, code = %error.code, %error, "the node could not confirm copies, so surplus ones are kept for now");
    }
    found
}

#[cfg(test)]
mod tests {
    use dfs_types::{ChunkId, RealmId};

    use super::*;

    #[test]
    fn a_call_is_bounded_in_copies_and_in_bytes() {
        let sizes = |lengths: &[u64]| {
            let (mut batches, key) =
                (Vec::new(), ChunkKey { realm: RealmId([1; 16]), chunk: ChunkId([2; 32]) });
            for length in lengths {
                add(&mut batches, key, *length);
            }
            batches.iter().map(|batch| batch.keys.len()).collect::<Vec<_>>()
        };
        assert_eq!(
            sizes(&[1; MAX_CHUNKS_PER_BACKGROUND_COMMAND + 1]),
            [MAX_CHUNKS_PER_BACKGROUND_COMMAND, 1]
        );
        assert_eq!(sizes(&[BATCH_BYTES - 1, 1, 1, 2 * BATCH_BYTES, 1]), [2, 1, 1, 1]);
    }
}
