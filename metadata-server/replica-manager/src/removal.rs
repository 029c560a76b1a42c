//! Whether a node may be removed. Apply only knows that the state lists nothing there. But a state that went back in time lists
//! chunks where they were, so a node that looks empty may have the last copies. A removed data directory never comes back.

use std::collections::BTreeSet;

use cluster_health::Remedy;
use dfs_proto::v1;
use dfs_types::limits::MAX_DEFICITS_LOOKED_AT;
use dfs_types::{DfsError, ErrorCode};
use metadata_core::kv::KvRead;
use metadata_core::query::{self, ChunkView, CopyView, NodeView};

use crate::ReplicaManager;
use crate::node_registry::heartbeats::Verdict;

/// Why unlisted copies may be needed.
pub struct LossRisk {
    /// Of very many, only the first are counted.
    pub(crate) unreadable_chunks: u64,
    /// The cluster has had a recovery.
    went_back: bool,
    /// Running nodes that are not known to have been compared with the state since then. So more may be unreadable.
    unverified: Vec<String>,
}

impl ReplicaManager {
    /// It reads thousands of rows while chunks are lost or nodes are silent.
    pub fn loss_risk(&self, kv: &dyn KvRead) -> Result<LossRisk, DfsError> {
        let (registry, recovery) = (&self.registry, query::last_recovery(kv)?);
        let (mut silent, mut unverified) = (BTreeSet::new(), Vec::new());
        for found in query::nodes_in_cluster(kv)? {
            let at = self.node_at(found.row)?;
            let (node, incarnation) = (&at.node, at.incarnation);
            // A proof is recorded at the end of an inventory, and outlasts the leader.
            let lacks_proof = recovery.as_ref().is_some_and(|last| at.row.proved_unix_ms <= last.unix_ms);
            if at.row.state() == v1::NodeState::Down {
                // After its recheck, the list of lost chunks has all that depend on it.
                silent.extend(found.incarnation.recheck.then_some(at.row.incarnation_number));
            } else if registry.verdict(node, incarnation, self.liveness, self.now()) != Verdict::Up {
                silent.insert(at.row.incarnation_number);
            } else if lacks_proof
                && !registry.is_sure(node, incarnation, 0)
                && !registry.holds_absence(node, incarnation)
            {
                unverified.push(at.row.node_id);
            }
        }
        Ok(LossRisk {
            unreadable_chunks: unreadable_chunks(kv, &silent)?,
            went_back: recovery.is_some(),
            unverified,
        })
    }

    /// False if no chunk is at risk, or the node's heartbeats say that it stores only what is listed. Without a
    /// recovery, what a silent node has beyond that has delete tickets waiting for it.
    pub fn may_have_last_copies(&self, found: &NodeView, risk: &LossRisk) -> Result<bool, DfsError> {
        if risk.unreadable_chunks == 0 && risk.unverified.is_empty() {
            return Ok(false);
        }
        let at = self.node_at(found.row.clone())?;
        let reported = self.registry.life(&at.node).filter(|life| {
            at.alive && life.incarnation == at.incarnation && life.disk_state != v1::DiskState::Unspecified
        });
        Ok(reported.map_or(risk.went_back, |life| life.chunks > found.incarnation.chunks))
    }

    /// What apply cannot check. A node that is unknown or has listed copies passes, because apply refuses it.
    pub fn may_remove(&self, kv: &dyn KvRead, name: &str) -> Result<(), DfsError> {
        let is_open = query::open_recovery(kv)?.is_some();
        if is_open || self.keeps_lost_history(kv, name)? {
            let cause = if is_open { "a recovery is open" } else { "the metadata is older than its disk" };
            let message = format!(
                "{cause}, so node {name} may hold the only copies of chunks that the state does not list there"
            );
            let error = DfsError::new(ErrorCode::NodeConflict, message).with_reason("recovery_open");
            return Err(error.with_remedy(
                ": once no newer backup or metadata disk can turn up, run `dfsctl cluster end-recovery`",
                [Remedy::EndRecovery.step()],
            ));
        }
        let looks_empty =
            |found: &NodeView| found.incarnation.chunks == 0 && found.row.state() != v1::NodeState::Removed;
        let Some(found) = query::node(kv, name)?.filter(looks_empty) else { return Ok(()) };
        let risk = self.loss_risk(kv)?;
        if !self.may_have_last_copies(&found, &risk)? {
            return Ok(());
        }
        if risk.unreadable_chunks == 0 {
            let names: Vec<&str> = risk.unverified.iter().map(String::as_str).collect();
            let message = format!(
                "node {name} may have copies that the recovered state does not list, and the inventories of {} have yet to \
                 show that no file needs them: retry later",
                cluster_health::text::names(&names)
            );
            return Err(DfsError::new(ErrorCode::Unavailable, message).with_reason("inventory_pending"));
        }
        let message = format!(
            "{} chunks cannot be read, and node {name} may have copies of them that are not listed, so it stays until they are back \
             or their files are deleted",
            risk.unreadable_chunks
        );
        let error = DfsError::new(ErrorCode::NodeConflict, message).with_reason("node_still_needed");
        let wording = ": `dfsctl cluster check` says what may bring them back, and `dfsctl cluster fsck` names the files";
        Err(error.with_remedy(wording, [Remedy::ListLostFiles.step()]))
    }
}

/// An empty directory takes the place of one without listed copies unasked, unless that may have lost chunks. An open recovery
/// has its own rule (`registration.rs`).
pub(crate) fn must_not_hide_last_copies(kv: &dyn KvRead, node: &v1::NodeRow) -> Result<(), DfsError> {
    let is_kept = !node.given_up && node.state() != v1::NodeState::Removed;
    if !(is_kept && query::last_recovery(kv)?.is_some_and(|last| last.ended) && query::has_lost_chunks(kv)?) {
        return Ok(());
    }
    let name = &node.node_id;
    let message = format!("chunks cannot be read, and another data directory of node {name} may have them");
    let wording = format!(
        ": mount that disk and start the server again; if it is lost for good, run `dfsctl node replace {name}`"
    );
    let error = DfsError::new(ErrorCode::NodeConflict, message).with_reason("disk_changed");
    Err(error.with_remedy(wording, [Remedy::MountDisk.on(name), Remedy::ReplaceNode.on(name)]))
}

/// The lost chunks, and those that depend on the `silent` incarnations. A dead node that drains never becomes down, so the
/// state takes its copies for readable. Its other chunks leave it, so the first page has those that cannot.
fn unreadable_chunks(kv: &dyn KvRead, silent: &BTreeSet<u32>) -> Result<u64, DfsError> {
    let mut pieces = unless_inconsistent(query::lost_page(kv, None, MAX_DEFICITS_LOOKED_AT))?;
    for number in silent {
        let share = MAX_DEFICITS_LOOKED_AT.div_ceil(silent.len());
        pieces.extend(unless_inconsistent(query::chunks_of_node(kv, *number, None, share))?);
    }
    let is_readable = |_, copy: &CopyView| copy.is_usable() && !silent.contains(&copy.holder.number);
    let mut unreadable = BTreeSet::new();
    for piece in pieces {
        let chunk = match piece.parent_stripe() {
            Some(stripe) if stripe.copies_where(is_readable) > 0 => continue,
            // During a conversion the chunk has replicas too.
            Some(stripe) => query::chunk(kv, stripe.chunk)?.unwrap_or(piece),
            None => piece,
        };
        if chunk.wanted > 0 && chunk.copies_where(is_readable) == 0 {
            unreadable.insert(chunk.key);
        }
    }
    Ok(unreadable.len() as u64)
}

/// Workers set such a row aside within moments, and the status is needed most when there is one.
fn unless_inconsistent(page: Result<Vec<ChunkView>, DfsError>) -> Result<Vec<ChunkView>, DfsError> {
    page.or_else(|error| if error.code == ErrorCode::Inconsistent { Ok(Vec::new()) } else { Err(error) })
}
