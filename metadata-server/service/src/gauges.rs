//! Gauges that are read from the state and from consensus: when somebody asks for the metrics, and once a second on the
//! leader. What is counted while it happens is in [`crate::telemetry`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

use dfs_proto::v1::{HealthFinding, NodeState};
use dfs_types::{DfsError, NodeId};
use metadata_core::query;
use metrics::{counter, gauge};
use replica_manager::nodes_shown;
use server_kit::metrics::Kind::Gauge;

use crate::pipeline::Operations;
use crate::raft::{Consensus, StateView};
use crate::telemetry::METRICS;

/// A leader that has lost its followers keeps its role, and can commit nothing. After so long the metrics stop calling it the
/// leader. The alert `DfsNoLeader` has the same number.
const QUORUM_LOST_MS: u64 = 5_000;

/// Gauges of this member's part in the group.
pub fn member(operations: &Operations) {
    let raft = operations.parts.consensus.metrics_snapshot();
    gauge!("fs_raft_term").set(raft.term as f64);
    let has_quorum = raft.millis_since_quorum.is_some_and(|ms| ms < QUORUM_LOST_MS);
    gauge!("fs_raft_is_leader").set(f64::from(u8::from(raft.leading && has_quorum)));
    gauge!("fs_raft_last_log_index").set(raft.last_log_index as f64);
    gauge!("fs_raft_applied_index").set(raft.applied_index as f64);
    gauge!("fs_raft_apply_lag_entries").set(raft.last_log_index.saturating_sub(raft.applied_index) as f64);
    gauge!("fs_raft_snapshot_index").set(raft.snapshot_index as f64);
    gauge!("fs_raft_snapshot_pending_bytes").set(raft.snapshot_pending_bytes as f64);
    // The series exists before the first snapshot is sent.
    counter!("fs_raft_snapshot_sent_bytes_total").increment(0);
    gauge!("fs_raft_voters").set(raft.voters as f64);
    gauge!("fs_raft_waiting_commands").set(raft.waiting_commands as f64);
    gauge!("fs_raft_quorum_age_seconds").set(raft.millis_since_quorum.map_or(0.0, |ms| ms as f64 / 1e3));
    let databases = operations.parts.consensus.database_counters();
    block_cache(databases.block_hits, databases.block_misses);
    file_bytes_written(databases.flushed_bytes, databases.compacted_bytes);
    replication_lag(operations.parts.consensus.replication_lag());
    if !raft.leading {
        forget_leader();
    }
}

/// Members whose lag this member shows.
static LAGS_SHOWN: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// By name of the member. What this server no longer knows, because the member is gone or this server does not lead any
/// more, becomes "not a number", which Prometheus takes for no value.
fn replication_lag(lags: BTreeMap<String, u64>) {
    let mut shown = LAGS_SHOWN.lock().unwrap_or_else(PoisonError::into_inner);
    for gone in shown.iter().filter(|name| !lags.contains_key(*name)) {
        gauge!("fs_raft_replication_lag_entries", "member" => gone.clone()).set(f64::NAN);
    }
    for (member, lag) in &lags {
        gauge!("fs_raft_replication_lag_entries", "member" => member.clone()).set(*lag as f64);
    }
    *shown = lags.into_keys().collect();
}

/// What only a leader knows is zero on other members, so that two members never seem to know it.
fn forget_leader() {
    for metric in METRICS.iter().filter(|metric| metric.kind == Gauge && metric.help.starts_with("Leader:")) {
        if metric.labels.is_empty() {
            gauge!(metric.name).set(0.0);
        }
    }
    for class in CLASSES {
        gauge!("fs_repair_queue_chunks", "class" => class).set(0.0);
    }
    replication_factor(0.0, 0.0);
    findings(&[]);
    forget_nodes_except(&BTreeSet::new());
}

/// The code and severity of every finding that this member has shown. Codes are a fixed set of words.
static FINDINGS_SHOWN: Mutex<BTreeSet<(String, &str)>> = Mutex::new(BTreeSet::new());

/// A finding that has gone is 0. One series always exists, so that a query over all of them gives 0 and not nothing.
pub fn findings(all: &[HealthFinding]) {
    let key = |finding: &HealthFinding| (finding.code.clone(), admin_json::Finding::from(finding).severity);
    let now: Vec<_> = all.iter().map(key).collect();
    let mut shown = FINDINGS_SHOWN.lock().unwrap_or_else(PoisonError::into_inner);
    shown.insert(("node_down".to_owned(), "problem"));
    shown.extend(now.iter().cloned());
    for series in shown.iter() {
        let count = now.iter().filter(|other| *other == series).count();
        gauge!("fs_health_findings", "code" => series.0.clone(), "severity" => series.1).set(count as f64);
    }
}

/// Neither a former leader nor a removed node may keep an alert firing with the last state that was shown.
fn forget_nodes_except(kept: &BTreeSet<&str>) {
    let mut shown = nodes_shown();
    for node in shown.iter().filter(|node| !kept.contains(node.as_str())) {
        for metric in [
            "fs_node_health_status",
            "fs_node_absent_chunks",
            "fs_node_absence_held",
            "fs_node_distrusted",
            "fs_node_degraded",
            "fs_node_health_score",
            "fs_node_proof_due",
        ] {
            gauge!(metric, "node" => node.clone()).set(f64::NAN);
        }
    }
    shown.retain(|node| kept.contains(node.as_str()));
}

fn replication_factor(actual: f64, target: f64) {
    gauge!("fs_replication_factor", "kind" => "actual").set(actual);
    gauge!("fs_replication_factor", "kind" => "target").set(target);
}

/// Classes of the repair queue.
const CLASSES: [&str; 4] = ["last_copy", "under_target", "leaving", "lost"];
/// How far a class is counted.
const MOST_COUNTED: usize = 10_000;

/// Gauges that only the leader knows: nodes by state, the repair queue, and the counters of the state.
pub fn cluster(operations: &Operations) -> Result<(), DfsError> {
    let view = operations.parts.consensus.local_view()?;
    state_comparison(&operations.parts.consensus, &view)?;
    let counters = query::counters(&view)?;
    for (name, value) in [
        ("fs_files", counters.files),
        ("fs_chunks", counters.chunks),
        ("fs_chunks_in_trash", counters.trash_chunks),
        ("fs_chunks_coded", counters.stripes),
        ("fs_chunks_to_recode", counters.recodings),
        ("fs_uploads_open", counters.uploads),
        ("fs_purges_pending", counters.pending_purges),
        ("fs_releases_queued", counters.dropping),
        ("fs_metadata_inconsistent_rows", query::inconsistency_count(&view)?.rows),
    ] {
        gauge!(name).set(value as f64);
    }
    let queue = query::deficit_classes(&view, MOST_COUNTED)?;
    for (class, count) in
        CLASSES.into_iter().zip([queue.last_copy, queue.under_target, queue.leaving, queue.lost])
    {
        gauge!("fs_repair_queue_chunks", "class" => class).set(count as f64);
    }
    let nodes = query::nodes(&view)?;
    let redundancy = query::redundancy(&nodes, &counters);
    let referenced = redundancy.chunks.max(1) as f64;
    replication_factor(redundancy.copies as f64 / referenced, redundancy.wanted_copies as f64 / referenced);
    operations.parts.registry.counted(redundancy);
    let mut by_state: BTreeMap<&str, u64> =
        ["up", "suspect", "down", "draining", "removed"].map(|state| (state, 0)).into();
    let mut present = BTreeSet::new();
    for node in &nodes {
        let state = node.row.state();
        *by_state.entry(state_word(state)).or_default() += 1;
        if state != NodeState::Removed {
            present.insert(node.row.node_id.as_str());
            nodes_shown().insert(node.row.node_id.clone());
            gauge!("fs_node_health_status", "node" => node.row.node_id.clone()).set(health(state));
            health_score(operations, &NodeId::new(node.row.node_id.as_str())?, state);
        }
    }
    forget_nodes_except(&present);
    for (state, count) in by_state {
        gauge!("fs_nodes", "state" => state).set(count as f64);
    }
    Ok(())
}

fn health_score(operations: &Operations, node: &NodeId, state: NodeState) {
    let registry = &operations.parts.registry;
    let is_degraded = state != NodeState::Down && registry.degraded().contains(node);
    gauge!("fs_node_degraded", "node" => node.to_string()).set(f64::from(u8::from(is_degraded)));
    let score = registry.health_score(node).map_or(f64::NAN, f64::from);
    gauge!("fs_node_health_score", "node" => node.to_string()).set(score);
}

fn state_comparison(consensus: &Consensus, view: &StateView) -> Result<(), DfsError> {
    let compares = consensus.compares_state(view)?;
    gauge!("fs_deletes_held").set(f64::from(u8::from(compares && !consensus.is_state_confirmed())));
    let age_ms = query::clock(view)?.cluster_ms.saturating_sub(query::scrub(view)?.finished_ms);
    gauge!("fs_state_scrub_age_seconds").set(if compares { age_ms as f64 / 1e3 } else { 0.0 });
    Ok(())
}

fn state_word(state: NodeState) -> &'static str {
    match state {
        NodeState::Up => "up",
        NodeState::Suspect => "suspect",
        NodeState::Draining => "draining",
        NodeState::Removed => "removed",
        NodeState::Down | NodeState::Unspecified => "down",
    }
}

fn health(state: NodeState) -> f64 {
    match state {
        NodeState::Up | NodeState::Draining => 1.0,
        NodeState::Suspect => 0.5,
        NodeState::Down | NodeState::Removed | NodeState::Unspecified => 0.0,
    }
}

fn block_cache(hits: u64, misses: u64) {
    counter!("fs_cache_hits_total", "cache" => "blocks").absolute(hits);
    counter!("fs_cache_misses_total", "cache" => "blocks").absolute(misses);
}

fn file_bytes_written(flushed: u64, compacted: u64) {
    counter!("fs_storage_written_bytes_total", "work" => "flush").absolute(flushed);
    counter!("fs_storage_written_bytes_total", "work" => "compaction").absolute(compacted);
}
