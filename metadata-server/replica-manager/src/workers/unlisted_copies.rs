//! Copies that an inventory found on a node where the state does not list them, of chunks that files refer to.
//!
//! Mostly they are surplus. But a state that went back in time lists a chunk where it was before a move, a repair or a
//! conversion, and then the unlisted copies are all that is left. So one is an orphan only after the nodes have confirmed
//! enough listed copies. Otherwise it is listed, and `trim.rs` or `recode.rs` removes whatever turns out to be surplus.
//! `stray_shards.rs` does the same for shards that have no row.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::DfsError;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use metadata_core::query::{self, ChunkView};
use metadata_core::rows::ChunkKey;

use super::confirm::confirm;
use crate::probe::PROBE_LIMIT;
use crate::{NodeAt, NodeTable, ReplicaManager, View};

/// Those of these chunks that a file refers to.
pub(super) fn referenced(view: &View, keys: &[ChunkKey]) -> Result<Vec<ChunkView>, DfsError> {
    let mut chunks = Vec::new();
    for key in keys {
        chunks.extend(query::chunk(view, *key)?.filter(|chunk| chunk.wanted > 0));
    }
    Ok(chunks)
}

/// Takes those out of the node's `orphans` that a `referenced` chunk may need. Returns the epoch with which the listed copies of
/// the others were confirmed.
pub(super) async fn keep_needed(
    manager: &ReplicaManager,
    at: &NodeAt,
    referenced: Vec<ChunkView>,
    orphans: &mut Vec<ChunkKey>,
) -> Result<u64, DfsError> {
    let view = manager.view()?;
    if referenced.is_empty() {
        return Ok(view.position().0);
    }
    let in_recovery = query::open_recovery(&view)?.is_some();
    let (complete, lacking): (Vec<_>, Vec<_>) =
        referenced.into_iter().partition(|chunk| chunk.present >= chunk.wanted);
    let confirmed = confirm(manager, view, complete.iter().flat_map(ChunkView::pieces).collect()).await?;
    let mut unconfirmed: Vec<ChunkKey> = complete
        .iter()
        .filter(|chunk| chunk.copies_where(|key, copy| confirmed.has(key, copy)) < chunk.wanted)
        .map(|chunk| chunk.key)
        .collect();
    let kept: BTreeSet<&ChunkKey> = lacking.iter().map(|chunk| &chunk.key).chain(&unconfirmed).collect();
    orphans.retain(|key| !kept.contains(key));
    // The copy of a chunk that is known to lack some goes to `repair::settle_faults`. A recovery cannot wait for that: it ends
    // when the nodes are counted.
    unconfirmed.extend(lacking.iter().filter(|_| in_recovery).map(|chunk| chunk.key));
    if at.takes_chunks() || at.is_leaving() {
        list(manager, at, &unconfirmed).await?;
    }
    Ok(confirmed.epoch)
}

/// Lists the node's good copies of these chunks. If it cannot touch them, they wait for the next walk.
async fn list(manager: &ReplicaManager, at: &NodeAt, keys: &[ChunkKey]) -> Result<(), DfsError> {
    for keys in keys.chunks(MAX_CHUNKS_PER_BACKGROUND_COMMAND) {
        let view = manager.view()?;
        let table = NodeTable::load(manager, &view)?;
        let changes: Vec<_> = match manager.touch_all(&table, at, keys, &view, PROBE_LIMIT).await {
            Ok(touched) => touched.into_iter().flatten().collect(),
            Err(error) => {
                tracing::info!(node = %at.node, code = %error.code, %error, "the node cannot confirm its unlisted copies, so they are kept");
                return Ok(());
            }
        };
        drop(view);
        if !changes.is_empty() {
            let copies = manager.propose(Kind::AddLocations(v1::AddLocations { changes })).await?.count;
            if copies > 0 {
                tracing::warn!(node = %at.node, copies, "listed copies that no list had, because the listed ones were not confirmed");
            }
        }
    }
    Ok(())
}
