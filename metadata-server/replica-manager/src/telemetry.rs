//! Records the metrics of the workers. The metadata server's table describes them (`metadata-server/service/src/telemetry.rs`).
//! No decision reads one.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use metrics::{counter, gauge, histogram};
use tokio::time::Instant;

pub fn copies_located(ordered: impl Iterator<Item = Instant>) {
    for at in ordered {
        histogram!("fs_replication_latency_seconds").record(at.elapsed());
    }
}

pub fn copy_made() {
    counter!("fs_repair_copies_total").increment(1);
}

pub fn copy_failed() {
    counter!("fs_repair_failures_total").increment(1);
}

/// A chunk without any good copy was put together from several bad ones.
pub fn copies_merged() {
    counter!("fs_repair_merges_total").increment(1);
}

pub fn recode_failed() {
    counter!("fs_recode_failures_total").increment(1);
}

pub fn witnesses_differ() {
    counter!("fs_shard_mismatches_total").increment(1);
}

pub fn copies_spread(copies: usize) {
    counter!("fs_spread_copies_total").increment(copies as u64);
}

/// One round of rebalancing.
pub fn rebalanced(bytes: u64, failures: usize) {
    counter!("fs_rebalance_moved_bytes_total").increment(bytes);
    counter!("fs_rebalance_failures_total").increment(failures as u64);
}

/// `deviation` is in basis points.
pub fn balance(pending_bytes: u64, deviation: u32, running: bool) {
    gauge!("fs_rebalance_pending_bytes").set(pending_bytes as f64);
    gauge!("fs_rebalance_deviation_ratio").set(f64::from(deviation) / 1e4);
    gauge!("fs_rebalance_running").set(f64::from(u8::from(running)));
}

pub fn copies_trimmed(copies: u64) {
    counter!("fs_trimmed_copies_total").increment(copies);
}

pub fn orphans_found(chunks: u64) {
    counter!("fs_orphans_total").increment(chunks);
}

/// Chunk servers about which this member shows something.
static NODES_SHOWN: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

pub fn nodes_shown() -> MutexGuard<'static, BTreeSet<String>> {
    NODES_SHOWN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// How many listed chunks a node's inventory lacks. `held`: too many to strike them off before an operator looked.
pub fn absent(node: &str, chunks: u64, held: bool) {
    nodes_shown().insert(node.to_owned());
    gauge!("fs_node_absent_chunks", "node" => node.to_owned()).set(chunks as f64);
    gauge!("fs_node_absence_held", "node" => node.to_owned()).set(f64::from(u8::from(held)));
}

pub fn challenge(outcome: &'static str) {
    counter!("fs_challenges_total", "outcome" => outcome).increment(1);
}

pub fn possession(node: &str, is_distrusted: bool, is_due: bool) {
    nodes_shown().insert(node.to_owned());
    gauge!("fs_node_distrusted", "node" => node.to_owned()).set(f64::from(u8::from(is_distrusted)));
    gauge!("fs_node_proof_due", "node" => node.to_owned()).set(f64::from(u8::from(is_due)));
}

pub fn node_key_lookup(is_hit: bool) {
    let metric = if is_hit { "fs_cache_hits_total" } else { "fs_cache_misses_total" };
    counter!(metric, "cache" => "node_keys").increment(1);
}
