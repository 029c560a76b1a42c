//! The list of all metrics of a metadata server, and those that are counted while something happens. Gauges that are
//! read from elsewhere are in [`crate::gauges`], and [`crate::raft`] records those of its log, state and disk itself.
//! So does the replica manager for its workers.
//! Labels come from closed lists and never from what a caller typed.
//! Units are bytes and seconds; the names of counters end in `_total`.

use std::time::Duration;

use dfs_types::{DfsError, ErrorCode};
use metrics::{counter, histogram};
use server_kit::metrics::Kind::{Counter, Gauge, Histogram};
use server_kit::metrics::{Metric, Series};
use tokio::time::Instant;

/// What this server records beside [`server_kit::metrics::COMMON`].
pub const METRICS: &[Metric] = &[
    Metric::new(
        "fs_operations_total",
        Counter,
        &["method", "code"],
        "Operations, whether they came by gRPC, by REST or from another member",
    ),
    Metric::new(
        "fs_operation_duration_seconds",
        Histogram,
        &["method"],
        "Time of one operation, the hop to the leader included",
    ),
    Metric::new(
        "fs_upload_duration_seconds",
        Histogram,
        &[],
        "Leader: from the beginning of an upload to its commit; for inline content the one call",
    ),
    Metric::new(
        "fs_download_duration_seconds",
        Histogram,
        &[],
        "Time to answer OpenRead, with the content if it is inline",
    ),
    Metric::new(
        "fs_replication_latency_seconds",
        Histogram,
        &[],
        "Leader: from the order to copy a chunk to its committed location",
    ),
    Metric::new(
        "fs_replication_factor",
        Gauge,
        &["kind"],
        "Leader: copies per chunk, mean over all chunks that are referenced; actual (on nodes that are not down) and target",
    ),
    Metric::new(
        "fs_storage_used_bytes",
        Gauge,
        &[],
        "Bytes of log, state and snapshots in the data directory",
    ),
    Metric::new(
        "fs_storage_reserve_bytes",
        Gauge,
        &[],
        "New data is refused when less room than this is free",
    ),
    Metric::new(
        "fs_storage_ballast_bytes",
        Gauge,
        &[],
        "Size of the ballast file; 0: it was deleted to make room",
    ),
    Metric::new("fs_storage_free_bytes", Gauge, &[], "Free bytes of the data directory's disk"),
    Metric::new(
        "fs_cache_hits_total",
        Counter,
        &["cache"],
        "Look-ups that the cache could answer; `blocks` are those of RocksDB, `node_keys` keys of chunk servers",
    ),
    Metric::new("fs_cache_misses_total", Counter, &["cache"], "Look-ups that the cache could not answer"),
    Metric::new(
        "fs_state_rows_written_total",
        Counter,
        &[],
        "Rows put into the state or deleted from it by commands",
    ),
    Metric::new(
        "fs_state_bytes_written_total",
        Counter,
        &[],
        "Bytes of the keys and values that commands put into the state",
    ),
    Metric::new(
        "fs_storage_written_bytes_total",
        Counter,
        &["work"],
        "Bytes that both databases wrote into tables and blob files: flush (for the first time) and compaction (again)",
    ),
    Metric::new("fs_raft_term", Gauge, &[], "Term"),
    Metric::new(
        "fs_raft_is_leader",
        Gauge,
        &[],
        "1: this member leads, and a majority has answered it in the last 5 seconds",
    ),
    Metric::new("fs_raft_last_log_index", Gauge, &[], "Index of the last entry in the log"),
    Metric::new("fs_raft_applied_index", Gauge, &[], "Index of the last entry applied to the state"),
    Metric::new("fs_raft_apply_lag_entries", Gauge, &[], "Entries in the log that are not applied"),
    Metric::new("fs_raft_snapshot_index", Gauge, &[], "Last index of the latest snapshot"),
    Metric::new(
        "fs_raft_snapshot_pending_bytes",
        Gauge,
        &[],
        "Bytes that this member still lacks of the snapshot that it is receiving",
    ),
    Metric::new(
        "fs_raft_snapshot_sent_bytes_total",
        Counter,
        &[],
        "Bytes of snapshots sent to other members",
    ),
    Metric::new("fs_raft_voters", Gauge, &[], "Voters of the membership in force"),
    Metric::new(
        "fs_raft_replication_lag_entries",
        Gauge,
        &["member"],
        "Leader, by other member: entries of the log that it has not confirmed",
    ),
    Metric::new("fs_raft_waiting_commands", Gauge, &[], "Commands waiting for the log writer"),
    Metric::new("fs_raft_quorum_age_seconds", Gauge, &[], "Leader: time since a majority last answered"),
    Metric::new("fs_raft_entry_bytes", Histogram, &[], "Size of an appended entry"),
    Metric::new(
        "fs_raft_append_duration_seconds",
        Histogram,
        &[],
        "Time of one append to the log, with its fsync",
    ),
    Metric::new(
        "fs_raft_apply_duration_seconds",
        Histogram,
        &[],
        "Time to apply the entries that came together",
    ),
    Metric::new("fs_files", Gauge, &[], "Leader: files that are not deleted"),
    Metric::new("fs_chunks", Gauge, &[], "Leader: chunks, those in trash included"),
    Metric::new("fs_chunks_in_trash", Gauge, &[], "Leader: chunks without references that wait to be purged"),
    Metric::new("fs_chunks_coded", Gauge, &[], "Leader: chunks that are kept as shards"),
    Metric::new("fs_chunks_to_recode", Gauge, &[], "Leader: chunks that wait to be encoded or decoded"),
    Metric::new(
        "fs_recode_failures_total",
        Counter,
        &[],
        "Leader: steps of a conversion that failed and are tried again",
    ),
    Metric::new(
        "fs_shard_mismatches_total",
        Counter,
        &[],
        "Leader: chunks of which two nodes computed different shards",
    ),
    Metric::new(
        "fs_repair_queue_chunks",
        Gauge,
        &["class"],
        "Leader: chunks with too few copies: last_copy, under_target, leaving (on a node that drains), lost (none left); each counted up to 10,000. Chunks of a down node that were not examined yet count as under_target",
    ),
    Metric::new("fs_repair_copies_total", Counter, &[], "Leader: copies made by repair"),
    Metric::new("fs_repair_failures_total", Counter, &[], "Leader: copies ordered by repair that failed"),
    Metric::new(
        "fs_repair_merges_total",
        Counter,
        &[],
        "Leader: chunks put together from several quarantined copies",
    ),
    Metric::new(
        "fs_spread_copies_total",
        Counter,
        &[],
        "Leader: copies made so that the copies of a chunk are in more domains",
    ),
    Metric::new("fs_rebalance_moved_bytes_total", Counter, &[], "Leader: sealed bytes copied by rebalancing"),
    Metric::new(
        "fs_rebalance_failures_total",
        Counter,
        &[],
        "Leader: copies ordered by rebalancing that failed",
    ),
    Metric::new(
        "fs_rebalance_pending_bytes",
        Gauge,
        &[],
        "Leader: bytes that must move for every chunk server to have its share",
    ),
    Metric::new(
        "fs_rebalance_deviation_ratio",
        Gauge,
        &[],
        "Leader: the largest distance of a chunk server from its share, as a fraction of its capacity",
    ),
    Metric::new("fs_rebalance_running", Gauge, &[], "Leader: 1 while rebalancing runs or yields to repair"),
    Metric::new("fs_trimmed_copies_total", Counter, &[], "Leader: surplus copies taken off"),
    Metric::new(
        "fs_orphans_total",
        Counter,
        &[],
        "Leader: stored chunks that no file needs, and whose deletion was ordered",
    ),
    Metric::new(
        "fs_node_absent_chunks",
        Gauge,
        &["node"],
        "Leader, by chunk server: listed chunks that its inventory lacked",
    ),
    Metric::new(
        "fs_node_absence_held",
        Gauge,
        &["node"],
        "Leader, by chunk server: 1 while too many are absent to be struck off without an operator",
    ),
    Metric::new(
        "fs_challenges_total",
        Counter,
        &["outcome"],
        "Leader: challenges for proofs of possession: proved, failed or unanswered",
    ),
    Metric::new(
        "fs_node_degraded",
        Gauge,
        &["node"],
        "Leader, by chunk server: 1 while its health score is so low that others are used in its place",
    ),
    Metric::new(
        "fs_node_health_score",
        Gauge,
        &["node"],
        "Leader, by chunk server: its speed in percent of the others', as nodes and gateways observe it",
    ),
    Metric::new(
        "fs_node_distrusted",
        Gauge,
        &["node"],
        "Leader, by chunk server: 1 from a failed proof of possession until an operator trusts it",
    ),
    Metric::new(
        "fs_node_proof_due",
        Gauge,
        &["node"],
        "Leader, by chunk server: 1 while a round of challenges is due and not complete",
    ),
    Metric::new("fs_uploads_open", Gauge, &[], "Leader: uploads begun and not ended"),
    Metric::new("fs_purges_pending", Gauge, &[], "Leader: deletions that nodes have not confirmed"),
    Metric::new(
        "fs_deletes_held",
        Gauge,
        &[],
        "Leader: 1 while no majority of the members confirms its state hash, so that no chunk is deleted",
    ),
    Metric::new(
        "fs_state_scrub_age_seconds",
        Gauge,
        &[],
        "Leader: cluster time since the members last finished hashing all rows of their state; 0 if they compare none",
    ),
    Metric::new(
        "fs_lifecycle_lag_seconds",
        Gauge,
        &[],
        "Leader: time since the last complete lifecycle walk began, in the bucket that is furthest behind. Up to an hour is normal",
    ),
    Metric::new("fs_releases_queued", Gauge, &[], "Leader: manifests whose references are being released"),
    Metric::new(
        "fs_metadata_inconsistent_rows",
        Gauge,
        &[],
        "Leader: rows of the metadata that contradict others, and work set aside because of them",
    ),
    Metric::new("fs_audit_records_total", Counter, &[], "Records written to this member's audit log"),
    Metric::new(
        "fs_audit_records_lost_total",
        Counter,
        &[],
        "Records that could not be written: reads and refusals of users, who were answered all the same",
    ),
    Metric::new(
        "fs_audit_writable",
        Gauge,
        &[],
        "1: the audit log takes records. 0: its disk is full or fails, and nothing is done for administrators here",
    ),
    Metric::new(
        "fs_security_events_total",
        Counter,
        &["event"],
        "Security events: dfsctl audit search --events shows them",
    ),
    Metric::new(
        "fs_heartbeats_of_gateways_total",
        Counter,
        &[],
        "Calls of `Gateway/Admit` that were heartbeats, and not for a client's request",
    ),
    Metric::new(
        "fs_webhook_failures_total",
        Counter,
        &[],
        "Security events that the webhook did not take, after several tries",
    ),
    Metric::new(
        "fs_notifications_total",
        Counter,
        &["target", "outcome"],
        "Leader: requests with bucket notifications that were `delivered`, have `failed` and wait for a retry, or reported a `gap`",
    ),
    Metric::new(
        "fs_health_findings",
        Gauge,
        &["code", "severity"],
        "Leader: findings of `dfsctl cluster check`, each a `problem` or a `warning`",
    ),
    Metric::new("fs_nodes", Gauge, &["state"], "Leader: chunk servers by state"),
];

/// Registers the series that the alert `DfsErrors` reads. Prometheus sees no increase in the first sample of a counter.
pub fn begin(methods: impl Iterator<Item = &'static str>) {
    for outcome in ["proved", "failed", "unanswered"] {
        counter!("fs_challenges_total", "outcome" => outcome).increment(0);
    }
    for method in methods {
        for code in [ErrorCode::Internal, ErrorCode::Io, ErrorCode::Integrity] {
            counter!("fs_operations_total", "method" => method, "code" => code.as_str()).increment(0);
        }
    }
}

/// Counts one operation by its name and code, and logs it.
pub fn operation(method: &'static str, error: Option<&DfsError>, started: Instant) {
    let code = error.map_or("ok", |error| error.code.as_str());
    let took = started.elapsed();
    let micros = took.as_micros() as u64;
    match error {
        None => tracing::debug!(method, micros, "done"),
        Some(error) => match error.code {
            ErrorCode::Internal | ErrorCode::Io | ErrorCode::Integrity | ErrorCode::Inconsistent => {
                tracing::error!(method, code, %error, micros, "operation failed");
            }
            _ => tracing::debug!(method, code, %error, micros, "refused"),
        },
    }
    static BY_OUTCOME: Series<(&str, &str), (metrics::Counter, metrics::Histogram)> = Series::new();
    let register = || {
        let count = counter!("fs_operations_total", "method" => method, "code" => code);
        (count, histogram!("fs_operation_duration_seconds", "method" => method))
    };
    BY_OUTCOME.with(&(method, code), register, |(count, duration)| {
        count.increment(1);
        duration.record(took);
    });
    match (method, error) {
        ("OpenRead", None) => histogram!("fs_download_duration_seconds").record(took),
        ("PutInline", None) => histogram!("fs_upload_duration_seconds").record(took),
        _ => {}
    }
}

/// A commit through this leader. Both times are by the wall clock, because people read them.
pub fn upload_committed(began_unix_ms: u64, now_unix_ms: u64) {
    let took = Duration::from_millis(now_unix_ms.saturating_sub(began_unix_ms));
    histogram!("fs_upload_duration_seconds").record(took);
}
