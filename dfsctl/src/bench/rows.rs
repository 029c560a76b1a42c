//! `dfsctl bench s3 --row`: compares S3 servers row by row.
//!
//! At each row every server first has a short turn that does not count. Then they take turns of equal length, in rotating
//! order, because the speed of a machine drifts. Rates and CPU times are medians of the turns. Percentiles are of all their
//! requests together, since one turn at a large row has only a few.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;

use super::contender::Contender;
use super::floor::{Floor, Route};
use super::interface::Interface;
use super::percentile;
use super::row::{Operation, Row, Rows};
use super::tally::Failures;
use super::turn::Turn;
use crate::{CliError, Output, format, table};

/// A warm-up has this fraction of the time and the bytes of a turn.
const WARM_UP_DIVISOR: u32 = 5;
/// A warm-up puts no larger object, to save time and disk space.
const WARM_UP_OBJECT_BYTES: u64 = 16 << 20;
/// Nor does a warm-up that stores objects have more streams.
const WARM_UP_STREAMS: usize = 16;
/// Streams that put a working set.
pub(super) const FILL_STREAMS: usize = 8;
/// Streams that put a population, which is large.
const POPULATION_STREAMS: usize = 64;
/// Progress is shown after so many puts.
const FILL_STEP_OBJECTS: usize = 100_000;
/// A turn of cold gets reads at most so many objects, and this fraction of the bytes of a turn: all have to be put first.
const COLD_OBJECTS: u64 = 512;
const COLD_BYTES_DIVISOR: u64 = 8;
/// Three copies, as a new bucket of a cluster with three nodes has.
const DEFAULT_OVERHEAD: f64 = 3.0;

#[derive(clap::Args, Debug)]
pub(super) struct RowArgs {
    /// Measure these rows instead: put-SIZE-STREAMS, get-SIZE-STREAMS, cold-SIZE-STREAMS (gets of objects that were never
    /// read), mix-SIZE-STREAMS (with deletes and lists), head-STREAMS, list-KEYS, or `all` for the 17 usual ones. After a put
    /// or get, -slowN adds N clients at 2 MB/s. After a get, -pausedN adds N clients that have stopped reading.
    /// A line BENCH_BUCKET in the file of a server replaces --bucket for it. With a line BENCH_OBJECTS=N it first
    /// gets N objects of the row's size, and gets and heads draw from all of them
    #[arg(long, value_name = "ROW,ROW", conflicts_with_all = ["count", "size", "parallel", "large"])]
    row: Vec<Rows>,
    /// How long a server's turn at a row lasts. Requests that have begun are finished
    #[arg(long, value_name = "SECONDS", default_value = "1", requires = "row", value_parser = parse_seconds)]
    turn_seconds: Duration,
    /// A turn of puts also ends after so many bytes, which bounds the disk space
    #[arg(long, value_name = "SIZE", default_value = "256M", requires = "row", value_parser = format::parse_size)]
    turn_bytes: u64,
    /// For rows from 1 MiB, also measure what hashing, encryption, network and disk must cost on this machine. Writes a
    /// temporary file in this folder. Assumes three copies, unless the file of a server has lines such as
    /// BENCH_OVERHEAD=1.5 and, for the code 2+1, BENCH_DATA_SHARDS=2
    #[arg(long, value_name = "DIR", requires = "row")]
    floor: Option<PathBuf>,
}

pub(super) fn parse_seconds(text: &str) -> Result<Duration, String> {
    let with_unit = || format::parse_duration_ms(text).ok().map(|ms| ms as f64 / 1000.0);
    let seconds =
        text.parse::<f64>().ok().or_else(with_unit).filter(|seconds| (0.001..=3600.0).contains(seconds));
    seconds.map(Duration::from_secs_f64).ok_or_else(|| "write seconds from 0.001 to 3600".to_owned())
}

impl RowArgs {
    pub fn any(&self) -> bool {
        !self.row.is_empty()
    }
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Comparison {
    rows: Vec<Measured>,
    floor: Option<Floor>,
    /// Of all turns that count.
    #[serde(skip)]
    pub failures: Failures,
}

/// One server at one row.
#[derive(Debug, Serialize)]
pub(super) struct Measured {
    pub row: String,
    server: String,
    operation: &'static str,
    bytes_per_object: u64,
    pub streams: usize,
    /// Requests that succeeded, in all turns together.
    pub objects: usize,
    pub errors: u64,
    pub slow_downs: u64,
    pub ops_per_s: f64,
    turns_ops_per_s: Vec<f64>,
    pub p50_ms: f64,
    pub p99_ms: f64,
    /// For one object, of the server and this process together. None if the server's processes are not known.
    cpu_ms: Option<f64>,
    client_cpu_ms: f64,
    /// For one object, by process id. A mean of all turns, because the kernel counts in steps of 10 ms.
    process_cpu_ms: Vec<ProcessCpu>,
    floor_cpu_ms: Option<f64>,
    floor_ops_per_s: Option<f64>,
}

#[derive(Debug, PartialEq, Serialize)]
struct ProcessCpu {
    pid: u32,
    cpu_ms: f64,
}

pub(super) async fn compare(
    args: &RowArgs,
    turns: u32,
    mut contenders: Vec<Contender>,
    output: Output,
) -> Result<Comparison, CliError> {
    let mut comparison = Comparison::default();
    if let Some(dir) = args.floor.clone() {
        output.note("measuring the floor");
        let what = format!("measuring the floor in {}", dir.display());
        let floor = crate::blocking(move || Floor::measure(&dir)).await?;
        comparison.floor = Some(floor.map_err(|error| CliError::io(what, error))?);
    }
    for contender in &contenders {
        contender.interface.make_bucket(&contender.bucket).await?;
    }
    for (rotation, row) in args.row.iter().flat_map(|rows| &rows.0).enumerate() {
        output.note(format!("measuring {}", row.name));
        for contender in &mut contenders {
            prepare(contender, row, args, output).await?;
        }
        let mut taken: Vec<Vec<Turn>> = contenders.iter().map(|_| Vec::new()).collect();
        for turn in 0..turns as usize {
            for position in 0..contenders.len() {
                let index = (rotation + turn + position) % contenders.len();
                taken[index]
                    .push(take_turn(&mut contenders[index], row, args.turn_seconds, args.turn_bytes).await?);
            }
        }
        for (contender, turns) in contenders.iter().zip(taken) {
            let mut measured = Measured::of(row, &contender.name, &turns);
            turns.into_iter().for_each(|turn| comparison.failures.add(turn.failures));
            if let Some(bound) = comparison.floor.as_ref().and_then(|floor| floor.of(row, route(contender)?))
            {
                (measured.floor_cpu_ms, measured.floor_ops_per_s) =
                    (Some(bound.cpu_ms), Some(bound.ops_per_s));
            }
            comparison.rows.push(measured);
        }
    }
    Ok(comparison)
}

fn route(contender: &Contender) -> Option<Route> {
    let Interface::S3(server) = &contender.interface else { return None };
    let overhead = server.overhead.unwrap_or(DEFAULT_OVERHEAD);
    let (data_shards, local_share) = (server.data_shards, server.local_share);
    Some(Route { client_tls: server.has_tls(), overhead, data_shards, local_share })
}

/// Puts what earlier rows have not left of the working set, and warms up.
async fn prepare(
    contender: &mut Contender,
    row: &Row,
    args: &RowArgs,
    output: Output,
) -> Result<(), CliError> {
    let (wanted, streams) = match contender.population(row) {
        Some(objects) => (objects, POPULATION_STREAMS),
        None => (row.working_set(), FILL_STREAMS),
    };
    let fill = row.fill(streams);
    while let missing @ 1.. = wanted.saturating_sub(contender.stored(&row.folder())) {
        if wanted > FILL_STEP_OBJECTS {
            output.note(format!("{}: {missing} objects are still to be put", contender.name));
        }
        let turn =
            contender.run(&fill, row.folder(), 0, Duration::MAX, missing.min(FILL_STEP_OBJECTS)).await?;
        turn.failures.require_no_error()?;
        sync().await?;
    }
    let size = if row.operation == Operation::Put { row.size.min(WARM_UP_OBJECT_BYTES) } else { row.size };
    let (time, bytes) = (args.turn_seconds / WARM_UP_DIVISOR, args.turn_bytes / u64::from(WARM_UP_DIVISOR));
    let streams = if row.bytes_stored_each() > 0 { row.streams.min(WARM_UP_STREAMS) } else { row.streams };
    take_turn(contender, &Row { size, streams, bystanders: None, ..row.clone() }, time, bytes).await.map(drop)
}

async fn take_turn(
    contender: &mut Contender,
    row: &Row,
    time: Duration,
    bytes: u64,
) -> Result<Turn, CliError> {
    if row.operation == Operation::ColdGet {
        return take_cold_turn(contender, row, time, bytes).await;
    }
    let turn = contender.run(row, row.folder(), row.working_set(), time, row.max_requests(bytes)).await?;
    if row.bytes_stored_each() > 0 {
        sync().await?;
    }
    Ok(turn)
}

/// Puts new objects, and then reads each at most once.
async fn take_cold_turn(
    contender: &mut Contender,
    row: &Row,
    time: Duration,
    bytes: u64,
) -> Result<Turn, CliError> {
    let objects = ((bytes / COLD_BYTES_DIVISOR / row.size).min(COLD_OBJECTS) as usize).max(row.streams);
    let fill = row.fill(FILL_STREAMS);
    let folder = contender.new_folder();
    contender.run(&fill, folder.clone(), 0, Duration::MAX, objects).await?.failures.require_no_error()?;
    sync().await?;
    contender.run(row, folder, objects, time, objects).await
}

/// What a server left unsynced would otherwise be written during the turn of the next one.
async fn sync() -> Result<(), CliError> {
    crate::blocking(rustix::fs::sync).await?;
    Ok(())
}

impl Measured {
    pub fn of(row: &Row, server: &str, turns: &[Turn]) -> Self {
        let objects = |turn: &Turn| turn.latencies.len() as f64;
        let rates: Vec<f64> = turns.iter().map(|turn| objects(turn) / turn.elapsed.as_secs_f64()).collect();
        let cpu_ms: Option<Vec<f64>> =
            turns.iter().map(|turn| Some(turn.cpu.total? * 1e3 / objects(turn))).collect();
        let mut latencies: Vec<Duration> = turns.iter().flat_map(|turn| &turn.latencies).copied().collect();
        latencies.sort_unstable();
        let mut by_process = BTreeMap::<u32, f64>::new();
        for (pid, seconds) in turns.iter().flat_map(|turn| &turn.cpu.servers) {
            *by_process.entry(*pid).or_default() += seconds * 1e3 / latencies.len() as f64;
        }
        Self {
            row: row.name.clone(),
            server: server.to_owned(),
            operation: row.operation.name(),
            bytes_per_object: row.size,
            streams: row.streams,
            objects: latencies.len(),
            errors: turns.iter().map(|turn| turn.failures.errors).sum(),
            slow_downs: turns.iter().map(|turn| turn.failures.slow_downs).sum(),
            ops_per_s: median(rates.clone()),
            turns_ops_per_s: rates,
            p50_ms: percentile(&latencies, 50),
            p99_ms: percentile(&latencies, 99),
            cpu_ms: cpu_ms.map(median),
            client_cpu_ms: median(turns.iter().map(|turn| turn.cpu.client * 1e3 / objects(turn)).collect()),
            process_cpu_ms: by_process.into_iter().map(|(pid, cpu_ms)| ProcessCpu { pid, cpu_ms }).collect(),
            floor_cpu_ms: None,
            floor_ops_per_s: None,
        }
    }
}

/// Of at least one value.
fn median(mut values: Vec<f64>) -> f64 {
    values.sort_unstable_by(f64::total_cmp);
    values[(values.len() - 1) / 2].midpoint(values[values.len() / 2])
}

impl Comparison {
    pub fn text(&self) -> String {
        let number = |value: Option<f64>| value.map_or_else(|| "-".to_owned(), |value| format!("{value:.2}"));
        let rows = self.rows.iter().map(|measured| {
            [
                measured.row.clone(),
                measured.server.clone(),
                number(Some(measured.ops_per_s)),
                number(Some(measured.p50_ms)),
                number(Some(measured.p99_ms)),
                number(measured.cpu_ms),
                number(measured.cpu_ms.zip(measured.floor_cpu_ms).map(|(cpu, floor)| cpu / floor)),
                measured.errors.to_string(),
                measured.slow_downs.to_string(),
            ]
        });
        let header = [
            "ROW",
            "SERVER",
            "OBJECTS/S",
            "P50 MS",
            "P99 MS",
            "CPU MS EACH",
            "CPU / FLOOR",
            "ERRORS",
            "SLOWDOWN",
        ];
        table::table(header, &["P50 MS"], rows)
    }
}

#[cfg(test)]
mod tests {
    use super::super::machine::CpuSeconds;
    use super::*;

    fn turn(objects: usize, latency_ms: u64, total: Option<f64>) -> Turn {
        Turn {
            latencies: vec![Duration::from_millis(latency_ms); objects],
            elapsed: Duration::from_secs(2),
            cpu: CpuSeconds {
                client: 0.5,
                total,
                servers: total.map(|total| (7, total - 0.5)).into_iter().collect(),
            },
            stored: Vec::new(),
            failures: Failures::default(),
            begun: objects,
        }
    }

    #[test]
    fn a_slow_turn_shows_in_p99_but_not_in_the_rate() {
        let row = "put-4k-1".parse().unwrap();
        let turns = [turn(10, 200, Some(2.0)), turn(250, 8, Some(1.0)), turn(200, 10, Some(1.0))];
        let measured = Measured::of(&row, "a", &turns);
        assert_eq!((measured.ops_per_s, measured.cpu_ms, measured.p99_ms), (100.0, Some(5.0), 200.0));
        let measured = Measured::of(&row, "a", &[turn(100, 1, Some(1.0)), turn(200, 1, None)]);
        assert_eq!((measured.ops_per_s, measured.cpu_ms), (75.0, None));
    }

    #[test]
    fn the_time_of_a_process_is_spread_over_all_turns() {
        let turns = [turn(100, 1, Some(1.0)), turn(150, 1, Some(2.0))];
        let measured = Measured::of(&"head-1".parse().unwrap(), "a", &turns);
        assert_eq!(measured.process_cpu_ms, [ProcessCpu { pid: 7, cpu_ms: 8.0 }]);
    }
}
