//! The part of the cluster's status that is about chunks and nodes. A metadata server adds its members, gateways and backups.

use cluster_health::{HealthFacts, RepairActivity};
use dfs_proto::v1;
use dfs_types::limits::{CHUNK_BYTES_FIRST, MAX_DEFICITS_LOOKED_AT, MAX_SEALED_BYTES, MIB};
use dfs_types::{DfsError, NodeId};
use metadata_core::kv::KvRead;
use metadata_core::query::{self, NodeView};

use crate::registration::cluster_row;
use crate::{RepairEvent, ReplicaManager};

impl ReplicaManager {
    /// It reads thousands of rows.
    pub fn chunk_status(&self, kv: &dyn KvRead) -> Result<v1::ClusterStatusResponse, DfsError> {
        let (cluster, clock, counters) = (cluster_row(kv)?, query::clock(kv)?, query::counters(kv)?);
        let (nodes, recovery) = (query::nodes_in_cluster(kv)?, query::open_recovery(kv)?);
        let deficits = query::deficit_totals(kv, MAX_DEFICITS_LOOKED_AT)?;
        let has_files_left = query::next_conversion(kv).is_ok_and(|next| next.is_some());
        let (risk, ahead) = (self.loss_risk(kv)?, self.nodes_ahead(&nodes));
        let node_info = |found: &NodeView| -> Result<_, DfsError> {
            let may_have_last_copies = self.may_have_last_copies(found, &risk)?;
            Ok(v1::NodeInfo { may_have_last_copies, ..self.node_info(found)? })
        };
        let default = query::default_redundancy(&cluster);
        Ok(v1::ClusterStatusResponse {
            default_redundancy: Some(default.policy),
            default_redundancy_chosen: default.is_chosen,
            copies_rising_to: query::copies_rising_to(&cluster),
            feature_level: cluster.feature_level,
            cluster_time_ms: clock.cluster_ms,
            epoch_floor: clock.epoch_floor,
            nodes: nodes.iter().map(node_info).collect::<Result<_, _>>()?,
            files: counters.files,
            chunks: counters.chunks,
            coded_chunks: counters.stripes,
            chunks_to_recode: counters.recodings,
            coding_obstacles: self.coding_obstacles(kv, &query::recode_demand(kv)?, has_files_left)?,
            deficits: deficits.chunks,
            uploads: counters.uploads,
            trash_chunks: counters.trash_chunks,
            pending_purges: counters.pending_purges,
            trash_bytes: counters.trash_bytes,
            unlisted_bytes: nodes.iter().map(|found| self.unlisted_bytes(found)).fold(0, u64::saturating_add),
            kept_bytes: query::kept_bytes(kv)?,
            highest_min_ack: Some(query::highest_min_ack(kv, nodes.len())?),
            fault_tolerance: self.fault_tolerance(kv)?,
            unreadable_chunks: Some(risk.unreadable_chunks),
            lacking: deficits.by_copies,
            lacking_partial: deficits.partial,
            nodes_ahead: ahead
                .iter()
                .filter(|node| node.went_back)
                .map(|node| node.node_id.clone())
                .collect(),
            ahead,
            unknown_members: self.unknown_members().into_keys().collect(),
            recovery_progress: recovery.as_ref().map(|_| self.recovery_progress(kv)).transpose()?,
            recovery: recovery.map(|open| self.recovery_info(&open)),
            paused_workers: query::paused_workers(kv)?,
            ..Default::default()
        })
    }

    /// An estimate from the node's last heartbeat. Its used bytes include what the store has preallocated, so that part counts only
    /// as far as its unlisted chunks would fill it at the usual size.
    fn unlisted_bytes(&self, found: &NodeView) -> u64 {
        const PREALLOCATED: u64 = 64 * MIB;
        let life = NodeId::new(found.row.node_id.as_str()).ok().and_then(|node| self.registry.life(&node));
        life.filter(|life| life.heard.is_some() && !life.index_rebuilding).map_or(0, |life| {
            let chunks = life.chunks.saturating_sub(found.incarnation.chunks);
            let most = life.used.saturating_sub(life.reclaimable).saturating_sub(found.incarnation.bytes);
            let least = most.saturating_sub(PREALLOCATED).min(chunks.saturating_mul(MAX_SEALED_BYTES));
            chunks.saturating_mul(CHUNK_BYTES_FIRST).clamp(least, most)
        })
    }

    pub fn add_health_facts(&self, status: &v1::ClusterStatusResponse, facts: &mut HealthFacts) {
        facts.repair = RepairActivity {
            has_copied: self.repair_has_met(RepairEvent::Copied),
            has_failed: self.repair_has_met(RepairEvent::CopyFailed),
            has_unplaced: self.repair_has_met(RepairEvent::Unplaced),
            has_delayed: self.repair_has_met(RepairEvent::Delayed),
            is_spreading: self.repair_has_met(RepairEvent::Spreading),
        };
        facts.host_names.extend(status.nodes.iter().filter_map(|node| {
            let life = self.registry.life(&NodeId::new(node.node_id.as_str()).ok()?)?;
            (!life.machine.is_empty()).then(|| (node.node_id.clone(), life.machine))
        }));
    }

    pub fn node_info(&self, found: &NodeView) -> Result<v1::NodeInfo, DfsError> {
        let at = self.node_at(found.row.clone())?;
        let life = self.registry.life(&at.node).filter(|life| life.incarnation == at.incarnation);
        let current = life.as_ref().filter(|life| at.alive && life.disk_state != v1::DiskState::Unspecified);
        let waiting = self.waiting.get(&at.node, self.now());
        let (waits_for, waits_reason) = waiting.map(|server| (server.why, server.reason)).unwrap_or_default();
        let scrub = life.as_ref().and_then(|life| life.scrub.clone()).unwrap_or_default();
        let heard_unix_ms = self.registry.shown_heartbeat_unix_ms(&at.node, at.incarnation, at.alive);
        let silence = if at.alive { Default::default() } else { self.silence(&at.node, &found.row)? };
        Ok(v1::NodeInfo {
            node_id: found.row.node_id.clone(),
            address: found.row.address.clone(),
            incarnation: found.row.incarnation.clone(),
            domain: found.row.domain.clone(),
            zone: found.row.zone.clone(),
            state: found.row.state,
            is_alive: at.alive,
            last_heartbeat_unix_ms: heard_unix_ms,
            absent_ms: Some(silence.ms),
            missed_recovery: silence.since_recovery,
            capacity: life.as_ref().map_or(found.row.capacity, |life| life.capacity),
            used: life.as_ref().map_or(found.incarnation.bytes, |life| life.used),
            free: current.map(|life| life.free),
            reclaimable: current.map_or(0, |life| life.reclaimable),
            disk_state: current.map_or(v1::DiskState::Unspecified, |life| life.disk_state).into(),
            chunks: found.incarnation.chunks,
            absent_chunks: life.as_ref().map_or(0, |life| life.absence.absent),
            absence_held: life.as_ref().is_some_and(|life| life.absence.held),
            distrusted: found.row.distrusted,
            health_score: self.registry.health_score(&at.node).filter(|_| at.alive),
            write_stalled_ms: life.as_ref().filter(|_| at.alive).map_or(0, |life| life.write_stalled_ms),
            degraded: at.alive && self.registry.degraded().contains(&at.node),
            proved_unix_ms: found.row.proved_unix_ms,
            may_have_last_copies: false,
            chunks_only_here: 0,
            only_here_next: None,
            device: life.as_ref().map(|life| life.device.clone()).unwrap_or_default(),
            file_system: life.as_ref().map(|life| life.file_system.clone()).unwrap_or_default(),
            maintenance_until_unix_ms: self.end_of_maintenance(&found.row)?,
            program_replaced: life.as_ref().is_some_and(|life| life.program_replaced),
            scrubbed_unix_ms: scrub.previous_started_unix_ms,
            scrubbing_since_unix_ms: if scrub.cursor.is_some() { scrub.started_unix_ms } else { 0 },
            scrubbed_chunks: scrub.chunks,
            version: life.map_or_else(String::new, |life| life.version),
            waits_for,
            waits_reason,
        })
    }

    fn recovery_info(&self, open: &v1::RecoveryRow) -> v1::OpenRecovery {
        let (nodes_counted, unclaimed) = self.unclaimed.sum();
        v1::OpenRecovery {
            position: open.position,
            from_position: open.from_position,
            from_backup: open.from_backup,
            unix_ms: open.unix_ms,
            kept_copies: unclaimed.copies,
            kept_bytes: unclaimed.bytes,
            nodes_counted,
        }
    }

    /// By the wall clock; 0 if the node is not in maintenance now.
    fn end_of_maintenance(&self, node: &v1::NodeRow) -> Result<u64, DfsError> {
        let Some(end) = node.maintenance_until else { return Ok(0) };
        let now = self.moment(&self.view()?)?;
        Ok(if query::is_in_maintenance(node, now) { end.unix_ms } else { 0 })
    }
}
