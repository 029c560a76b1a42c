//! Counts chunks that lack copies, including those that are not in the list of deficits yet: the chunks of a node that
//! is down get there only as repair needs them (`crate::recheck`). All of it follows from the view, so the count is
//! right from the moment the node is down, and also on a new leader.

use std::collections::BTreeMap;

use dfs_proto::v1;
use dfs_types::DfsError;

use super::chunks::view_chunk;
use super::cluster::counters;
use super::nodes::{node, nodes_to_recheck};
use super::work::{Deficit, deficits_by_copies};
use crate::kv::KvRead;
use crate::rows::node_chunks::NodeChunks;
use crate::rows::{self, RowError};
use crate::rules::features::{self, RELEASE_0_9};
use crate::rules::recheck::{self, DeficitChange, DryRun};
use crate::rules::roster::Roster;

#[derive(Default)]
pub(super) struct UnlistedDeficits {
    pub found: Vec<Deficit>,
    /// Chunks on nodes that are down, which neither the recheck nor this query has reached. Nearly all lack a copy.
    pub unexamined: u64,
}

/// Examines up to `limit` chunks behind the cursors of the rechecks of nodes that are down.
pub(super) fn unlisted_deficits(kv: &dyn KvRead, mut limit: usize) -> Result<UnlistedDeficits, DfsError> {
    let mut unlisted = UnlistedDeficits::default();
    // Below this level every deficit is listed at once.
    if features::level(kv)? < RELEASE_0_9 {
        return Ok(unlisted);
    }
    let (mut dry_run, mut roster) = (DryRun::new(kv)?, Roster::default());
    for row in nodes_to_recheck(kv)?.into_iter().filter(|row| !row.retired && row.chunks > 0) {
        let down = node(kv, &row.node_id)?.filter(|node| node.row.state() == v1::NodeState::Down);
        let Some(number) = down.map(|node| node.row.incarnation_number) else { continue };
        let after = recheck::cursor(&row)?.map(|key| (number, key));
        let mut page = rows::scan::<NodeChunks>(kv, &number, after.as_ref(), limit + 1)?;
        if page.len() > limit {
            page.truncate(limit);
            let left = row.chunks.saturating_sub(row.recheck_count + limit as u64);
            let referenced = row.chunks.saturating_sub(row.trash_chunks);
            let share = u128::from(left) * u128::from(referenced) / u128::from(row.chunks);
            unlisted.unexamined += (share as u64).max(1);
        }
        limit -= page.len();
        for ((_, key), _) in page {
            match dry_run.settle(key) {
                Ok(Some(DeficitChange { key, from: None, to: Some(priority) })) => {
                    unlisted.found.push(Deficit { priority, chunk: view_chunk(kv, &mut roster, key)? });
                }
                // The recheck sets an inconsistent row aside. The status is needed most when there is one.
                Ok(_) | Err(RowError::Inconsistent { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(unlisted)
}

/// The chunks that lack copies, as `cluster status` shows them.
#[derive(Clone, Debug, PartialEq)]
pub struct DeficitTotals {
    pub chunks: u64,
    /// Those with the fewest copies come first.
    pub by_copies: Vec<v1::CopiesCount>,
    /// `by_copies` counts only some, and `chunks` may be an estimate.
    pub partial: bool,
}

/// Examines up to `limit` listed chunks, and as many that are not listed yet.
pub fn deficit_totals(kv: &dyn KvRead, limit: usize) -> Result<DeficitTotals, DfsError> {
    let (counters, unlisted) = (counters(kv)?, unlisted_deficits(kv, limit)?);
    let listed = deficits_by_copies(kv, limit)?;
    let mut counts: BTreeMap<(u32, u32), u64> =
        listed.iter().map(|count| ((count.present, count.wanted), count.chunks)).collect();
    for deficit in &unlisted.found {
        *counts.entry((deficit.chunk.present, deficit.chunk.wanted)).or_default() += 1;
    }
    let count = |((present, wanted), chunks)| v1::CopiesCount { present, wanted, chunks };
    let known = counters.deficits + unlisted.found.len() as u64;
    // The estimate counts a chunk once for each of its nodes that is down.
    let others = counters.chunks.saturating_sub(counters.trash_chunks).saturating_sub(known);
    Ok(DeficitTotals {
        chunks: known + unlisted.unexamined.min(others),
        by_copies: counts.into_iter().map(count).collect(),
        partial: counters.deficits > limit as u64 || unlisted.unexamined > 0,
    })
}
