//! Every metric of a gateway, by name, in one place. Bytes and seconds; counters end in `_total`. Labels are names of
//! operations and never a path or anything else that a caller chooses.

use std::borrow::Cow;
use std::sync::LazyLock;
use std::time::Duration;

use axum::response::Response;
use dfs_proto::traffic::TrafficMeter;
use metrics::{counter, histogram};
use server_kit::metrics::Kind::{Counter, Gauge, Histogram};
use server_kit::metrics::{Metric, Series, status_label};
use tokio::time::Instant;

/// What this server records beside [`server_kit::metrics::COMMON`].
pub const METRICS: &[Metric] = &[
    Metric::new(
        "fs_cache_hits_total",
        Counter,
        &["cache"],
        "Look-ups that the cache could answer; `chunks` are those of files that were read lately, and `thumbnails` those of images",
    ),
    Metric::new("fs_cache_misses_total", Counter, &["cache"], "Look-ups that the cache could not answer"),
    Metric::new(
        "fs_gateway_bytes_total",
        Counter,
        &["direction"],
        "Content of files that came `in` and is durable, and that went `out`",
    ),
    Metric::new(
        "fs_gateway_link_uses_total",
        Counter,
        &["kind"],
        "Downloads with share links: of one `file`, or of a folder as a `zip`",
    ),
    Metric::new(
        "fs_gateway_local_nodes",
        Gauge,
        &[],
        "Chunk servers that are reached through a Unix socket, of those that were needed so far",
    ),
    Metric::new(
        "fs_gateway_refused_total",
        Counter,
        &["reason"],
        "Requests that were ended although nothing was wrong with them: no `memory`, no `places`, or too slow (`time`)",
    ),
    Metric::new(
        "fs_gateway_request_duration_seconds",
        Histogram,
        &["operation"],
        "Time from a request to the end of its answer, with the bodies of both",
    ),
    Metric::new("fs_gateway_requests_total", Counter, &["operation", "status"], "Requests answered"),
    Metric::new(
        "fs_gateway_short_chunks_total",
        Counter,
        &[],
        "Chunks that were sent before they were full, because there was no memory for 20 seconds, or the client was slow while others needed it",
    ),
    Metric::new(
        "fs_gateway_thumbnail_duration_seconds",
        Histogram,
        &["result"],
        "Time to fetch and scale an image whose thumbnail was not cached: `made`, `too_large` or `unreadable`",
    ),
    Metric::new(
        "gateway_requests_total",
        Counter,
        &["kind"],
        "Requests for published files, under the name that IPFS gateways use: a `file`, the list of a `folder`, one block (`raw`), a `car` or `tar`, a `redirect`, who has something (`routing`), or `refused`",
    ),
];

/// For the cluster's history. Heartbeats carry its totals.
pub static TRAFFIC: LazyLock<TrafficMeter> = LazyLock::new(TrafficMeter::default);
/// Operations of load balancers and monitoring, which are not in the history.
const PROBES: [&str; 6] =
    ["Health", "GET /health", "HEAD /health", "GET /ready", "HEAD /ready", "GET /metrics"];

/// What a request to S3 was about, such as `PutObject`. An answer carries it as an extension.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Operation(pub &'static str);

/// By operation and status.
static REQUESTS: Series<(Cow<'static, str>, u16), (metrics::Counter, metrics::Histogram)> = Series::new();

/// Measures one request until it is dropped.
pub struct Timer {
    duration: metrics::Histogram,
    begun: Instant,
}

impl Timer {
    /// An answer that does not say which operation it was counts under its method, and the pattern of its route if it has one.
    pub fn answered(begun: Instant, method: &'static str, route: Option<&str>, answer: &Response) -> Self {
        let operation = match (answer.extensions().get::<Operation>(), route) {
            (Some(Operation(name)), _) => Cow::Borrowed(*name),
            (None, Some(route)) => Cow::Owned([method, " ", route].concat()),
            (None, None) => Cow::Borrowed(method),
        };
        let status = answer.status();
        // Only up to the head of the response, because downloads and event streams last as long as their callers like.
        if !PROBES.contains(&&*operation) {
            TRAFFIC.request(status.as_u16(), begun.elapsed());
        }
        let key = (operation, status.as_u16());
        let register = || {
            let (operation, status) = (key.0.to_string(), status_label(status));
            (
                counter!("fs_gateway_requests_total", "operation" => operation.clone(), "status" => status),
                histogram!("fs_gateway_request_duration_seconds", "operation" => operation),
            )
        };
        let mut duration = metrics::Histogram::noop();
        REQUESTS.with(&key, register, |(requests, durations)| {
            requests.increment(1);
            duration = durations.clone();
        });
        Self { duration, begun }
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.duration.record(self.begun.elapsed().as_secs_f64());
    }
}

/// Content that came in and is durable.
pub fn came_in(bytes: u64) {
    TRAFFIC.received(bytes);
    counter!("fs_gateway_bytes_total", "direction" => "in").increment(bytes);
}

/// Content that was handed to a connection.
pub fn went_out(bytes: u64) {
    TRAFFIC.sent(bytes);
    counter!("fs_gateway_bytes_total", "direction" => "out").increment(bytes);
}

pub fn local_nodes(count: usize) {
    metrics::gauge!("fs_gateway_local_nodes").set(count as f64);
}

/// Whether a chunk that a read needs was in memory.
pub fn looked_up(hit: bool) {
    count_lookup("chunks", hit);
}

pub fn thumbnail_looked_up(hit: bool) {
    count_lookup("thumbnails", hit);
}

fn count_lookup(cache: &'static str, hit: bool) {
    static LOOKUPS: Series<(bool, &str), metrics::Counter> = Series::new();
    let metric = if hit { "fs_cache_hits_total" } else { "fs_cache_misses_total" };
    LOOKUPS.with(&(hit, cache), || counter!(metric, "cache" => cache), |lookups| lookups.increment(1));
}

/// `result`: `made`, `too_large` or `unreadable`.
pub fn thumbnail_job(result: &'static str, took: Duration) {
    histogram!("fs_gateway_thumbnail_duration_seconds", "result" => result).record(took.as_secs_f64());
}

/// `kind`: `file` or `zip`.
pub fn link_used(kind: &'static str) {
    counter!("fs_gateway_link_uses_total", "kind" => kind).increment(1);
}

/// What a request for published files got; see [`METRICS`].
pub fn ipfs_answered(kind: &'static str) {
    counter!("gateway_requests_total", "kind" => kind).increment(1);
}

/// `reason`: `memory`, `places` or `time`.
pub fn refused(reason: &'static str) {
    counter!("fs_gateway_refused_total", "reason" => reason).increment(1);
}

pub fn short_chunk() {
    counter!("fs_gateway_short_chunks_total").increment(1);
}
