//! Has nodes confirm copies just before others are deleted for their sake. A confirmed copy is touched, so no earlier delete
//! order can reach it any more.

use std::collections::{BTreeMap, BTreeSet};

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::DfsError;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use futures::{StreamExt as _, stream};
use metadata_core::query::CopyView;
use metadata_core::rows::ChunkKey;

use super::propose;
use crate::handlers::nodes::chunks::PROBE_LIMIT;
use crate::handlers::nodes::grants::{NodeAt, NodeTable};
use crate::pipeline::Operations;
use crate::raft::StateView;

/// Calls to nodes at once.
const CALLS_AT_ONCE: usize = 64;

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
    operations: &Operations,
    view: StateView,
    copies: Vec<(ChunkKey, &CopyView)>,
) -> Result<Confirmed, DfsError> {
    let table = NodeTable::load(operations, &view)?;
    let mut by_node: BTreeMap<u32, (&NodeAt, Vec<ChunkKey>)> = BTreeMap::new();
    for (key, copy) in copies {
        if let Some(at) = table.holder(copy).filter(|at| copy.counts() && at.alive) {
            by_node.entry(copy.holder.number).or_insert((at, Vec::new())).1.push(key);
        }
    }
    let (mut calls, nodes, seen) = (Vec::new(), &table, &view);
    for (at, keys) in by_node.values() {
        for keys in keys.chunks(MAX_CHUNKS_PER_BACKGROUND_COMMAND) {
            calls.push(
                async move { (*at, keys, operations.touch_all(nodes, at, keys, seen, PROBE_LIMIT).await) },
            );
        }
    }
    let mut confirmed = Confirmed { epoch: view.position().0, copies: BTreeSet::new() };
    let mut changes = Vec::new();
    let mut responses = stream::iter(calls).buffer_unordered(CALLS_AT_ONCE);
    while let Some((at, keys, response)) = responses.next().await {
        match response {
            Ok(touched) => {
                for (key, change) in keys.iter().zip(touched).filter_map(|(key, change)| Some((key, change?)))
                {
                    confirmed.copies.insert((*key, at.row.incarnation_number));
                    changes.push(change);
                }
            }
            Err(error) => {
                tracing::info!(node = %at.node, code = %error.code, %error, "the node could not confirm copies, so surplus ones are kept for now");
            }
        }
    }
    drop(responses);
    drop(view);
    for changes in changes.chunks(MAX_CHUNKS_PER_BACKGROUND_COMMAND) {
        propose(operations, Kind::AddLocations(v1::AddLocations { changes: changes.to_vec() })).await?;
    }
    Ok(confirmed)
}
