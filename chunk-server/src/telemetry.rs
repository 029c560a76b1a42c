//! Every metric of a chunk server, by name, in one place. Bytes and seconds; counters end in `_total`.

use std::sync::LazyLock;
use std::time::Duration;

use dfs_proto::traffic::TrafficMeter;
use dfs_proto::v1::Redundancy;
use dfs_types::{DfsError, ErrorCode};
use metrics::{counter, gauge, histogram};
use server_kit::metrics::Kind::{Counter, Gauge, Histogram};
use server_kit::metrics::{Metric, Series};
use tokio::time::Instant;

use crate::store::Usage;

/// What this server records beside [`server_kit::metrics::COMMON`].
pub const METRICS: &[Metric] = &[
    Metric::new(
        "fs_upload_duration_seconds",
        Histogram,
        &[],
        "Time of one put of a chunk, until this node and the next ones have given their receipts",
    ),
    Metric::new(
        "fs_download_duration_seconds",
        Histogram,
        &[],
        "Time of one get, until its last byte is sent",
    ),
    Metric::new(
        "fs_replication_latency_seconds",
        Histogram,
        &["kind"],
        "forward: how much longer the next nodes take for a put than this one; copy: a copy that the leader ordered; merge: a chunk put together from quarantined copies; rebuild: a shard or chunk decoded from shards; split: a chunk encoded",
    ),
    Metric::new(
        "fs_replication_factor",
        Gauge,
        &["kind"],
        "Copies per chunk, mean over all chunks of the cluster that are referenced; actual and target. The leader says it in its answers to heartbeats. NaN while no metadata server answers",
    ),
    Metric::new(
        "fs_chunk_calls_total",
        Counter,
        &["call", "outcome"],
        "put, get, copy, merge, rebuild and split calls; the outcome is ok or an error code",
    ),
    Metric::new("fs_chunk_bytes_total", Counter, &["call"], "Sealed bytes of calls that succeeded"),
    Metric::new("fs_chunk_forward_failures_total", Counter, &["code"], "Puts whose next node failed"),
    Metric::new(
        "fs_chunk_socket_bytes_total",
        Counter,
        &["direction"],
        "Bytes that came `in` and went `out` through the Unix socket for gateways of this machine",
    ),
    Metric::new("fs_storage_used_bytes", Gauge, &[], "Bytes that segments take on the disk"),
    Metric::new(
        "fs_storage_reclaimable_bytes",
        Gauge,
        &[],
        "The part of the used bytes that dead records take, and that compaction can reclaim. Holes are in neither",
    ),
    Metric::new("fs_storage_capacity_bytes", Gauge, &[], "Bytes this node may take"),
    Metric::new("fs_storage_free_bytes", Gauge, &[], "Bytes left for new chunks"),
    Metric::new(
        "fs_storage_upkeep_bytes",
        Gauge,
        &[],
        "Room that is kept free of new chunks, for deletes and compaction. Less than planned if the disk does not have so much",
    ),
    Metric::new(
        "fs_storage_upkeep_wanted_bytes",
        Gauge,
        &[],
        "Room that compaction needs to move the chunks out of one segment. With less room it may have to give back deleted bytes inside the files",
    ),
    Metric::new("fs_storage_chunks", Gauge, &[], "Chunks stored"),
    Metric::new("fs_storage_segments", Gauge, &[], "Segment files"),
    Metric::new(
        "fs_storage_live_ratio",
        Gauge,
        &[],
        "Which part of the bytes in segments is still needed, 0 to 1. Compaction frees the rest. 1 while there is no record",
    ),
    Metric::new(
        "fs_storage_faults_total",
        Counter,
        &["kind"],
        "Stored chunks found damaged (`corrupt`) or missing",
    ),
    Metric::new("fs_storage_lost_chunks_total", Counter, &[], "Chunks that were missing at a start"),
    Metric::new(
        "fs_storage_damaged_places_total",
        Counter,
        &[],
        "Damaged places that a start found in the segments",
    ),
    Metric::new("fs_storage_index_rebuilds_total", Counter, &[], "How often the index was rebuilt"),
    Metric::new(
        "fs_storage_sync_duration_seconds",
        Histogram,
        &[],
        "From the last byte handed to the store until it was durable",
    ),
    Metric::new("fs_storage_group_changes", Histogram, &[], "Changes made durable by one group commit"),
    Metric::new("fs_storage_compacted_bytes_total", Counter, &[], "Bytes that compaction gave back"),
    Metric::new("fs_scrub_bytes_total", Counter, &[], "Bytes read by the scrub"),
    Metric::new(
        "fs_scrub_age_seconds",
        Gauge,
        &[],
        "Time since the scrub last finished reading all chunks, or since it first ran. Restarts do not reset it",
    ),
    Metric::new(
        "fs_cache_hits_total",
        Counter,
        &["cache"],
        "Look-ups that the cache could answer; `blocks` are those of the index",
    ),
    Metric::new("fs_cache_misses_total", Counter, &["cache"], "Look-ups that the cache could not answer"),
    Metric::new("fs_heartbeat_failures_total", Counter, &[], "Heartbeats that no metadata server answered"),
];

/// Registers the metrics whose labels are known, so that they are there before anything happens. Prometheus sees no increase
/// in the first sample of a counter, so an alert would miss the first fault.
pub fn begin() {
    for damaged in [false, true] {
        faults(damaged).increment(0);
    }
    for code in ErrorCode::ALL {
        counter!("fs_chunk_forward_failures_total", "code" => code.as_str()).increment(0);
    }
    for kind in ["forward", "copy"] {
        let _ = histogram!("fs_replication_latency_seconds", "kind" => kind);
    }
    socket_bytes()(0, 0);
    redundancy_unknown();
    block_cache(0, 0);
}

/// The data calls that are counted and timed alike.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Call {
    Put,
    Get,
    Copy,
    Merge,
    Rebuild,
    Split,
}

impl Call {
    pub fn as_str(self) -> &'static str {
        match self {
            Call::Put => "put",
            Call::Get => "get",
            Call::Copy => "copy",
            Call::Merge => "merge",
            Call::Rebuild => "rebuild",
            Call::Split => "split",
        }
    }
}

/// Puts and gets, for the cluster's history. Heartbeats carry its totals.
pub static TRAFFIC: LazyLock<TrafficMeter> = LazyLock::new(TrafficMeter::default);

/// Counts one call when it ends, with its outcome: `ok` or the error's code.
pub fn call_finished(call: Call, started: Instant, bytes: u64, error: Option<ErrorCode>) {
    static CALLS: Series<(Call, &str), CallSeries> = Series::new();
    let (outcome, took) = (error.map_or("ok", ErrorCode::as_str), started.elapsed());
    let register = || CallSeries {
        calls: counter!("fs_chunk_calls_total", "call" => call.as_str(), "outcome" => outcome),
        bytes: error.is_none().then(|| counter!("fs_chunk_bytes_total", "call" => call.as_str())),
        seconds: match call {
            Call::Put => histogram!("fs_upload_duration_seconds"),
            Call::Get => histogram!("fs_download_duration_seconds"),
            Call::Copy | Call::Merge | Call::Rebuild | Call::Split => {
                histogram!("fs_replication_latency_seconds", "kind" => call.as_str())
            }
        },
    };
    CALLS.with(&(call, outcome), register, |series| {
        series.calls.increment(1);
        series.seconds.record(took);
        if let Some(moved) = &series.bytes {
            moved.increment(bytes);
        }
    });
    if matches!(call, Call::Put | Call::Get) {
        TRAFFIC.request(error.map_or(200, ErrorCode::http_status), took);
    }
    match (call, error) {
        (Call::Put, None) => TRAFFIC.received(bytes),
        (Call::Get, None) => TRAFFIC.sent(bytes),
        _ => {}
    }
}

/// The handles for one call and outcome.
struct CallSeries {
    calls: metrics::Counter,
    /// None for a failure.
    bytes: Option<metrics::Counter>,
    seconds: metrics::Histogram,
}

/// From the last byte handed to the store until it said durable.
pub fn sync_finished(took: Duration) {
    static SECONDS: Series<(), metrics::Histogram> = Series::new();
    SECONDS.with(&(), || histogram!("fs_storage_sync_duration_seconds"), |seconds| seconds.record(took));
}

/// Counts the bytes that the Unix socket has received and sent.
pub fn socket_bytes() -> impl Fn(usize, usize) + Send + Sync + 'static {
    let [came, went] = ["in", "out"].map(|way| counter!("fs_chunk_socket_bytes_total", "direction" => way));
    move |received, sent| {
        came.increment(received as u64);
        went.increment(sent as u64);
    }
}

pub fn forward_failed(error: &DfsError) {
    counter!("fs_chunk_forward_failures_total", "code" => error.code.as_str()).increment(1);
}

pub fn usage(usage: &Usage) {
    gauge!("fs_storage_used_bytes").set(usage.used as f64);
    gauge!("fs_storage_reclaimable_bytes").set(usage.reclaimable as f64);
    gauge!("fs_storage_capacity_bytes").set(usage.capacity as f64);
    gauge!("fs_storage_free_bytes").set(usage.free as f64);
    gauge!("fs_storage_upkeep_bytes").set(usage.upkeep as f64);
    gauge!("fs_storage_upkeep_wanted_bytes").set(usage.upkeep_wanted as f64);
    gauge!("fs_storage_chunks").set(usage.chunks as f64);
    gauge!("fs_storage_segments").set(usage.segments as f64);
    let ratio = if usage.written == 0 { 1.0 } else { usage.live as f64 / usage.written as f64 };
    gauge!("fs_storage_live_ratio").set(ratio);
}

pub fn fault_found(damaged: bool) {
    faults(damaged).increment(1);
}

fn faults(damaged: bool) -> metrics::Counter {
    counter!("fs_storage_faults_total", "kind" => if damaged { "corrupt" } else { "missing" })
}

/// What a start found missing: chunks whose segment is gone, places at which a record should be.
pub fn opened(lost: u64, damaged: u64) {
    counter!("fs_storage_lost_chunks_total").increment(lost);
    counter!("fs_storage_damaged_places_total").increment(damaged);
}

pub fn index_rebuilt() {
    counter!("fs_storage_index_rebuilds_total").increment(1);
}

pub fn heartbeat_failed() {
    counter!("fs_heartbeat_failures_total").increment(1);
}

/// From when this node was done with a put until those behind it answered.
pub fn forwarded(waited: Duration) {
    static SECONDS: Series<(), metrics::Histogram> = Series::new();
    let register = || histogram!("fs_replication_latency_seconds", "kind" => "forward");
    SECONDS.with(&(), register, |seconds| seconds.record(waited));
}

/// Only the leader can tell: no node knows who else has its chunks.
pub fn redundancy(of: &Redundancy) {
    let chunks = of.chunks.max(1) as f64;
    replication_factor(of.copies as f64 / chunks, of.wanted_copies as f64 / chunks);
}

/// "Not a number" is nothing to Prometheus: an old word about copies would hide that they are lost.
pub fn redundancy_unknown() {
    replication_factor(f64::NAN, f64::NAN);
}

fn replication_factor(actual: f64, target: f64) {
    gauge!("fs_replication_factor", "kind" => "actual").set(actual);
    gauge!("fs_replication_factor", "kind" => "target").set(target);
}

pub fn group_committed(changes: usize) {
    static CHANGES: Series<(), metrics::Histogram> = Series::new();
    CHANGES.with(&(), || histogram!("fs_storage_group_changes"), |groups| groups.record(changes as f64));
}

pub fn compacted(freed: u64) {
    counter!("fs_storage_compacted_bytes_total").increment(freed);
}

pub fn scrubbed(bytes: u64) {
    counter!("fs_scrub_bytes_total").increment(bytes);
}

pub fn scrub_age(age: Duration) {
    gauge!("fs_scrub_age_seconds").set(age.as_secs_f64());
}

pub fn block_cache(hits: u64, misses: u64) {
    counter!("fs_cache_hits_total", "cache" => "blocks").absolute(hits);
    counter!("fs_cache_misses_total", "cache" => "blocks").absolute(misses);
}
