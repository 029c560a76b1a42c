//! The metrics registry of the process and its text form for Prometheus. Servers record with the
//! macros of the `metrics` crate; nothing is served before [`install`].
//!
//! Each crate that records has a table of what it records ([`Metric`]); the tables are what
//! `--print-metrics` prints and what `docs/reference/metrics.md` is made of. A name outside the tables of its
//! server is found by the scenario `metrics-walk`.
//!
//! Beside what is recorded, every rendering has the process' own figures: resident memory, CPU
//! seconds, open files. The caller decides who may read `/metrics`.

use std::fmt::Write;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::HeaderValue;
use axum::http::header::{CONNECTION, CONTENT_TYPE, EXPECT};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use dfs_types::{Clock as _, DfsError, ErrorCode, SystemClock};
use futures::future::BoxFuture;
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use tokio::net::TcpListener;

pub use crate::series::Series;
use crate::{Health, Problem, Shutdown, Work, worker};

/// Upper bounds of histograms whose name ends in `_seconds`.
const SECONDS: &[f64] =
    &[0.000_5, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0];

/// Upper bounds of histograms whose name ends in `_bytes`.
const BYTES: &[f64] = &[256.0, 1024.0, 4096.0, 16384.0, 65536.0, 262_144.0, 1_048_576.0];

/// Upper bounds of all other histograms: counts.
const COUNTS: &[f64] = &[1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0, 4096.0];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Counter,
    Gauge,
    Histogram,
}

impl Kind {
    pub fn as_str(self) -> &'static str {
        match self {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        }
    }
}

/// What a server exports under one name. Every series also has the label `node`: the server's own
/// name, where the metric does not say another's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Metric {
    pub name: &'static str,
    pub kind: Kind,
    /// Beside `node`.
    pub labels: &'static [&'static str],
    pub help: &'static str,
    /// See [`Metric::untyped`].
    pub is_untyped: bool,
}

impl Metric {
    pub const fn new(
        name: &'static str,
        kind: Kind,
        labels: &'static [&'static str],
        help: &'static str,
    ) -> Self {
        Self { name, kind, labels, help, is_untyped: false }
    }

    /// For a released name whose suffix contradicts its kind. The name must stay, and Prometheus' conventions allow it only
    /// without a type. Queries do not depend on the type. Export the same value under a conventional name too.
    pub const fn untyped(self) -> Self {
        Self { is_untyped: true, ..self }
    }
}

use Kind::{Counter, Gauge, Histogram};

/// What every server exports.
pub const COMMON: &[Metric] = &[
    Metric::new(
        "fs_build_info",
        Gauge,
        &["role", "version", "commit", "rustc", "profile"],
        "Always 1. The labels say from what the server was built",
    ),
    Metric::new(
        "fs_certificate_expiry_timestamp_seconds",
        Gauge,
        &["certificate"],
        "When a certificate in use expires, in seconds since 1970: `server` (this server's own), `ca` (its issuer) and a gateway's `public`",
    ),
    Metric::new(
        "fs_node_health_status",
        Gauge,
        &["node"],
        "1: ready, 0: not ready. Every server says this of itself. The leader also says it of each chunk server: 1 up or draining, 0.5 suspect, 0 down",
    ),
    Metric::new("fs_http_requests_total", Counter, &["route", "method", "status"], "REST requests answered"),
    Metric::new(
        "fs_http_request_duration_seconds",
        Histogram,
        &["route", "method", "status"],
        "Time from a REST request to the head of its answer",
    ),
    Metric::new(
        "fs_grpc_requests_total",
        Counter,
        &["method", "code"],
        "gRPC calls answered. A stream that fails after the head of its answer counts as OK",
    ),
    Metric::new(
        "fs_grpc_request_duration_seconds",
        Histogram,
        &["method", "code"],
        "Time from a gRPC call to the head of its answer",
    ),
    Metric::new("fs_requests_in_flight", Gauge, &[], "REST and gRPC requests whose answer has not begun"),
    Metric::new(
        "fs_worker_runs_total",
        Counter,
        &["worker"],
        "Units of background work done, idle polls included",
    ),
    Metric::new("fs_worker_errors_total", Counter, &["worker"], "Units of background work that failed"),
    Metric::new(
        "fs_worker_failing",
        Gauge,
        &["worker"],
        "1 while the worker's last unit has failed or panicked",
    ),
    Metric::new("fs_worker_paused", Gauge, &["worker"], "1 while an operator has paused the worker"),
    Metric::new("process_resident_memory_bytes", Gauge, &[], "Resident memory of the process"),
    Metric::new("process_cpu_seconds_total", Counter, &[], "User and system CPU time of the process"),
    Metric::new(
        "process_allocations_total",
        Counter,
        &[],
        "Heap allocations, without those of C and C++ libraries",
    ),
    Metric::new(
        "process_allocated_bytes_total",
        Counter,
        &[],
        "Bytes of all heap allocations so far, freed or not",
    ),
    Metric::new("process_open_fds", Gauge, &[], "Open files, sockets among them"),
    Metric::new("process_start_time_seconds", Gauge, &[], "When the process started, in seconds since 1970"),
];

static INSTALLED: OnceLock<Result<Metrics, MetricsError>> = OnceLock::new();

/// The installed registry. Cheap to clone.
#[derive(Clone)]
pub struct Metrics {
    handle: PrometheusHandle,
    node: Arc<str>,
    started_unix_ms: u64,
    untyped: Arc<[Metric]>,
}

#[derive(Clone, Debug, thiserror::Error)]
#[error("metrics: {0}")]
pub struct MetricsError(String);

/// Installs the registry for the server `node` that records `table` beside [`COMMON`], or gives the
/// one this process has already (several servers in one process, as in tests, share the first's).
/// Threads that come first at the same moment get the same one.
///
/// # Errors
/// If something else has installed a recorder. Every later call fails as well.
pub fn install(node: &str, table: &[Metric]) -> Result<Metrics, MetricsError> {
    let wrong = |error: metrics_exporter_prometheus::BuildError| MetricsError(error.to_string());
    let install = || {
        let handle = PrometheusBuilder::new()
            .set_buckets(COUNTS)
            .and_then(|builder| {
                builder.set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), SECONDS)
            })
            .and_then(|builder| builder.set_buckets_for_metric(Matcher::Suffix("_bytes".to_owned()), BYTES))
            .map_err(wrong)?
            .add_global_label("node", node)
            .install_recorder()
            .map_err(wrong)?;
        for metric in COMMON.iter().chain(table) {
            describe(metric);
        }
        let untyped = table.iter().filter(|metric| metric.is_untyped).copied().collect();
        Ok(Metrics { handle, node: node.into(), started_unix_ms: SystemClock::new().unix_millis(), untyped })
    };
    INSTALLED.get_or_init(install).clone()
}

/// The registry of this process, once there is one.
pub fn installed() -> Option<Metrics> {
    INSTALLED.get().and_then(|installed| installed.clone().ok())
}

pub(crate) fn is_installed() -> bool {
    INSTALLED.get().is_some()
}

/// The answer to `GET /metrics`.
pub fn response() -> Response {
    match installed() {
        Some(metrics) => metrics.response(),
        None => Problem::new(ErrorCode::Internal, "there are no metrics in this process").into_response(),
    }
}

/// Opens the port that the operator chose with `metrics_listen`. Returns what serves `/metrics` there until the shutdown, in
/// plain HTTP and without a credential. `answer` makes each answer.
///
/// # Errors
/// If the address cannot be used.
pub async fn open_port(
    listen: &str,
    shutdown: Shutdown,
    answer: impl Fn() -> Response + Send + Sync + 'static,
) -> Result<BoxFuture<'static, ()>, DfsError> {
    Ok(serve(bind(listen).await?, shutdown, Router::new(), Arc::new(answer)))
}

/// The same with `/health` and `/ready`, for a program that has no other port.
///
/// # Errors
/// If the address cannot be used.
pub async fn open_port_with_health(
    listen: &str,
    shutdown: Shutdown,
    health: &Health,
) -> Result<BoxFuture<'static, ()>, DfsError> {
    Ok(serve(bind(listen).await?, shutdown, health.routes(), Arc::new(response)))
}

async fn bind(listen: &str) -> Result<TcpListener, DfsError> {
    let failed = |error| DfsError::new(ErrorCode::Io, format!("metrics_listen {listen}: {error}"));
    let listener = TcpListener::bind(admission::bindable_address(listen)).await.map_err(failed)?;
    tracing::info!(address = %listener.local_addr().map_err(failed)?, "serving metrics");
    Ok(listener)
}

/// It is not generic, so that its server of HTTP is compiled once, and not again for each program.
#[inline(never)]
fn serve(
    listener: TcpListener,
    shutdown: Shutdown,
    routes: Router,
    answer: Arc<dyn Fn() -> Response + Send + Sync>,
) -> BoxFuture<'static, ()> {
    let routes = routes.route("/metrics", get(move || std::future::ready(answer())));
    let routes = routes.layer(from_fn(close_after_expect));
    Box::pin(async move {
        let stopped = async move { shutdown.wait().await };
        if let Err(error) = axum::serve(listener, routes).with_graceful_shutdown(stopped).await {
            tracing::error!(%error, "metrics are not served any more");
        }
    })
}

/// This port reads no body, so it sends no `100 Continue`. A response without one must close the connection, as on the ports
/// that `transport` serves (`crates/transport/src/expectation.rs`).
async fn close_after_expect(request: Request, next: Next) -> Response {
    let (expects, version) = (request.headers().contains_key(EXPECT), request.version());
    let mut response = next.run(request).await;
    if expects {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        *response.version_mut() = version;
    }
    response
}

/// Registers the help text. A metric without labels also gets its first value, so that it is listed from the start.
fn describe(metric: &Metric) {
    let first = metric.labels.is_empty() && !metric.name.starts_with("process_");
    match metric.kind {
        Kind::Counter => {
            metrics::describe_counter!(metric.name, metric.help);
            if first {
                metrics::counter!(metric.name).absolute(0);
            }
        }
        Kind::Gauge => {
            metrics::describe_gauge!(metric.name, metric.help);
            if first {
                metrics::gauge!(metric.name).set(0.0);
            }
        }
        Kind::Histogram => {
            metrics::describe_histogram!(metric.name, metric.help);
            if first {
                // Known from here on, without a sample.
                let _ = metrics::histogram!(metric.name);
            }
        }
    }
}

/// An HTTP status as a label. The frequent ones allocate nothing, also when they are cloned.
pub fn status_label(status: http::StatusCode) -> metrics::SharedString {
    let frequent = ["200", "204", "206", "304", "404"].into_iter().find(|text| *text == status.as_str());
    frequent.map_or_else(|| status.as_str().to_owned().into(), metrics::SharedString::const_str)
}

/// The rows of a table as Markdown, by name.
pub fn markdown(table: &[Metric]) -> String {
    let mut rows: Vec<&Metric> = table.iter().collect();
    rows.sort_by_key(|metric| metric.name);
    let mut text = String::from("| name | type | labels | what it says |\n|---|---|---|---|\n");
    for metric in rows {
        let labels: Vec<String> = metric.labels.iter().map(|label| format!("`{label}`")).collect();
        // Writing to a String cannot fail.
        let _ = writeln!(
            text,
            "| `{}` | {} | {} | {} |",
            metric.name,
            metric.kind.as_str(),
            labels.join(", "),
            metric.help
        );
    }
    text
}

impl Metrics {
    /// The exposition text. Also does the upkeep of histograms, which [`MetricsUpkeep`] does
    /// for a server that is never scraped.
    pub fn render(&self) -> String {
        self.handle.run_upkeep();
        let mut text = self.handle.render();
        for Metric { name, kind, .. } in self.untyped.iter() {
            let line = |kind: &str| format!("# TYPE {name} {kind}\n");
            text = text.replacen(&line(kind.as_str()), &line("untyped"), 1);
        }
        process_figures(&self.node, self.started_unix_ms, &mut text);
        text
    }

    /// Answer for `GET /metrics`.
    pub fn response(&self) -> Response {
        ([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], self.render()).into_response()
    }
}

/// The worker that folds the samples waiting in histograms, which keeps their memory small if nobody scrapes.
pub struct MetricsUpkeep;

impl Work for MetricsUpkeep {
    async fn step(&mut self) -> Result<worker::Next, DfsError> {
        if let Some(metrics) = installed() {
            metrics.handle.run_upkeep();
        }
        Ok(worker::Next::After(Duration::from_secs(60)))
    }
}

/// Figures of `/proc/self`; those that cannot be read are left out.
fn process_figures(node: &str, started_unix_ms: u64, text: &mut String) {
    let mut put = |name: &str, value: f64| {
        let metric = COMMON.iter().find(|metric| metric.name == name).expect("COMMON has every figure");
        // Writing to a String cannot fail.
        let _ = writeln!(text, "# HELP {name} {}\n# TYPE {name} {}", metric.help, metric.kind.as_str());
        let _ = writeln!(text, "{name}{{node=\"{node}\"}} {value}");
    };
    put("process_start_time_seconds", (started_unix_ms / 1000) as f64);
    if let Some(bytes) = resident_bytes() {
        put("process_resident_memory_bytes", bytes as f64);
    }
    if let Some(seconds) = cpu_seconds() {
        put("process_cpu_seconds_total", seconds);
    }
    let allocations = crate::allocations::total();
    put("process_allocations_total", allocations.calls as f64);
    put("process_allocated_bytes_total", allocations.bytes as f64);
    if let Ok(open) = std::fs::read_dir("/proc/self/fd") {
        put("process_open_fds", open.count() as f64);
    }
}

/// The resident memory of this process.
pub fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kib: u64 = line.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kib * 1024)
}

/// User and system time of all threads, from fields 14 and 15 of `stat`, in ticks of 10 ms (the
/// kernel's USER_HZ is 100 on every Linux).
pub fn cpu_seconds() -> Option<f64> {
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    // The second field is the program's name in parentheses and may hold anything.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some((user + system) as f64 / 100.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &[Metric] = &[
        Metric::new("fs_test_total", Counter, &["kind"], "A test's"),
        Metric::new("fs_test_idle", Gauge, &[], "Never set"),
        Metric::new("fs_test_seconds", Histogram, &[], "A test's"),
    ];

    #[test]
    fn what_is_recorded_is_rendered() {
        let series: Series<String, metrics::Counter> = Series::new();
        let count = |kind: &'static str| {
            series.with(
                kind,
                || metrics::counter!("fs_test_total", "kind" => kind),
                |count| count.increment(1),
            );
        };
        // A use before the registry exists is lost, and must not silence later ones.
        count("c");
        let first = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..8).map(|_| scope.spawn(|| install("n1", TABLE))).collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).collect::<Result<Vec<_>, _>>()
        });
        let metrics = first.expect("of two calls at the same moment, the first gets the registry").remove(0);
        install("n2", &[]).expect("a second install gives the first registry");
        metrics::counter!("fs_test_total", "kind" => "a").increment(3);
        metrics::counter!("fs_test_total", "kind" => "b", "node" => "n7").increment(1);
        metrics::histogram!("fs_test_seconds").record(0.003);
        ["c", "d", "c"].into_iter().for_each(count);
        let text = metrics.render();
        for want in [
            "# HELP fs_test_total A test's",
            "fs_test_total{node=\"n1\",kind=\"a\"} 3",
            "fs_test_total{node=\"n7\",kind=\"b\"} 1",
            "fs_test_total{node=\"n1\",kind=\"c\"} 2",
            "fs_test_total{node=\"n1\",kind=\"d\"} 1",
            "fs_test_idle{node=\"n1\"} 0",
            "fs_test_seconds_bucket{node=\"n1\",le=\"0.005\"} 1",
            "process_open_fds{node=\"n1\"} ",
        ] {
            assert!(text.contains(want), "{want} not in {text}");
        }
        // There must not be a second gauge without the label, because readers would take both for one series.
        let health = crate::health::Health::new("chunk-server", "n1", "1.2.3", &["store"]);
        let told = || -> Vec<String> {
            let text = metrics.render();
            let lines = text.lines().filter(|line| line.starts_with("fs_node_health_status{node=\"n1\"}"));
            lines.map(str::to_owned).collect()
        };
        assert_eq!(told(), ["fs_node_health_status{node=\"n1\"} 0"]);
        health.ready("store");
        assert_eq!(told(), ["fs_node_health_status{node=\"n1\"} 1"]);
    }
}
