//! `dfsctl bench s3`: how fast S3 clients are served by a gateway, and how much CPU time that takes. The same objects are put
//! and read with the SDK too, and the difference is what the gateway itself costs. `--env` measures other S3 servers.
//!
//! The speed of a machine changes from one minute to the next, and the first large put often pays for memory that nobody has
//! used yet. So those who are compared take turns, and the turn in the middle counts.
//!
//! With `--row`, [`rows`] measures instead.

use std::collections::BTreeMap;
use std::iter::zip;
use std::num::ParseIntError;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use dfs_client::{Client, Progress};
use dfs_types::{Entropy, OsEntropy};
use serde::Serialize;
use tokio::task::JoinSet;

use super::machine::{self, CpuMeter};
use super::pattern::Pattern;
use super::percentile;
use super::rows::{self, Comparison, Contender, RowArgs};
use super::s3_client::Server;
use super::transfers::{ensure_bucket, read_all, write_all};
use crate::{CliError, Context, format, table};

const GIB: f64 = (1u64 << 30) as f64;

#[derive(clap::Args, Debug)]
pub(super) struct S3 {
    /// File with the address of an S3 server and a key for it, in the same lines as s3.env. Give it again to compare
    /// servers [default: the s3.env beside dfsctl.toml]
    #[arg(long, value_name = "FILE")]
    env: Vec<PathBuf>,
    /// Process ids of that server, once for each --env. Their CPU time is added up
    #[arg(long, value_name = "PID,PID", requires = "env", value_parser = parse_pids)]
    pids: Vec<Pids>,
    /// How often everything is measured. Each turn stores all objects again [default: 1, and 3 with --row]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    turns: Option<u32>,
    /// Number of small objects
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    count: u32,
    /// Size of each small object
    #[arg(long, default_value = "4K", value_parser = format::parse_size)]
    size: u64,
    /// Number of requests at the same time, each over its own connection
    #[arg(long, default_value_t = 16)]
    parallel: usize,
    /// Size of one large object, which is put and read after the small ones
    #[arg(long, default_value = "1G", value_parser = format::parse_size)]
    large: u64,
    /// Bucket for the objects. It is made if it is missing
    #[arg(long, default_value = "bench", value_parser = crate::flag_values::bucket)]
    bucket: String,
    #[command(flatten)]
    rows: RowArgs,
}

impl S3 {
    /// Whether the servers are given, and so need not be the cluster of this dfsctl.
    pub(super) fn names_servers(&self) -> bool {
        !self.env.is_empty()
    }
}

/// The processes of one server.
#[derive(Clone, Debug, Default)]
struct Pids(Vec<u32>);

fn parse_pids(text: &str) -> Result<Pids, ParseIntError> {
    text.split(',').map(str::parse).collect::<Result<_, _>>().map(Pids)
}

#[derive(Debug, Serialize)]
struct Figures {
    test: &'static str,
    /// Empty with `--row`.
    runs: Vec<Run>,
    /// Empty without it.
    #[serde(flatten)]
    comparison: Comparison,
}

/// Puts or gets of objects that all have the same length.
#[derive(Debug, Serialize)]
struct Run {
    /// `s3` or `sdk`. If several servers are compared, it is the file of one of them.
    interface: String,
    /// `put` or `get`.
    operation: &'static str,
    objects: u64,
    bytes_per_object: u64,
    seconds: f64,
    ops_per_s: f64,
    mb_per_s: f64,
    p50_ms: f64,
    p99_ms: f64,
    /// CPU seconds of this process.
    client_cpu_s: f64,
    /// CPU seconds of this process and the servers together. None if the servers' processes are not known.
    total_cpu_s: Option<f64>,
}

/// Who makes the requests.
enum By {
    S3(Arc<Server>),
    Sdk(Client),
}

/// One of those who are compared.
struct Interface {
    name: String,
    by: By,
    pids: Pids,
}

/// Objects of one length.
struct Objects {
    paths: Arc<Vec<String>>,
    size: u64,
    parallel: usize,
}

pub(super) async fn run(args: &S3, context: &Context) -> Result<(), CliError> {
    if !args.pids.is_empty() && args.pids.len() != args.env.len() {
        return Err(CliError::usage("give --pids once for each --env, or leave it out"));
    }
    if args.rows.any() {
        let contenders = contenders(args, context)?;
        let comparison =
            rows::compare(&args.rows, args.turns.unwrap_or(3), contenders, context.output).await?;
        let figures = Figures { test: "s3", runs: Vec::new(), comparison };
        return context.output.result(&figures, || figures.comparison.text());
    }
    let mut interfaces = interfaces(args, context).await?;
    for interface in &interfaces {
        interface.by.make_bucket(&args.bucket).await?;
    }
    let mut runs = Vec::new();
    for (count, size) in [(args.count, args.size), (1, args.large)] {
        for _ in 0..args.turns.unwrap_or(1) {
            for interface in &interfaces {
                let objects = Objects::new(args, count, size);
                for operation in ["put", "get"] {
                    context.output.note(format!("{}: {operation}, {}", interface.name, format::size(size)));
                    runs.push(measure(interface, operation, &objects).await?);
                }
            }
            // Nobody is always the first.
            interfaces.rotate_left(1);
        }
    }
    let figures = Figures { test: "s3", runs, comparison: Comparison::default() };
    context.output.result(&figures, || text(&figures))
}

/// The servers that `--env` names, or else the cluster's gateway and the SDK.
async fn interfaces(args: &S3, context: &Context) -> Result<Vec<Interface>, CliError> {
    if args.env.is_empty() {
        let config = context.config_file()?;
        let pids = Pids(machine::pids(&config.with_file_name("cluster.json")));
        let gateway = Arc::new(Server::load(&config.with_file_name("s3.env"))?);
        return Ok(vec![
            Interface { name: "s3".to_owned(), by: By::S3(gateway), pids: pids.clone() },
            Interface { name: "sdk".to_owned(), by: By::Sdk(context.client().await?), pids },
        ]);
    }
    let servers = args.env.iter().enumerate().map(|(place, file)| {
        Ok(Interface {
            name: if args.env.len() == 1 { "s3".to_owned() } else { file.display().to_string() },
            by: By::S3(Arc::new(Server::load(file)?)),
            pids: args.pids.get(place).cloned().unwrap_or_default(),
        })
    });
    servers.collect()
}

/// The servers that `--env` names, each called like its file, or else the cluster's gateway.
fn contenders(args: &S3, context: &Context) -> Result<Vec<Contender>, CliError> {
    if args.env.is_empty() {
        let config = context.config_file()?;
        let pids = machine::pids(&config.with_file_name("cluster.json"));
        return Ok(vec![Contender::load(&config.with_file_name("s3.env"), pids, &args.bucket)?]);
    }
    let contenders = args.env.iter().enumerate().map(|(index, file)| {
        Contender::load(file, args.pids.get(index).cloned().unwrap_or_default().0, &args.bucket)
    });
    contenders.collect()
}

impl Objects {
    /// They have new names, so nothing is written over.
    fn new(args: &S3, count: u32, size: u64) -> Self {
        let folder = format!("/{}/s3/{:08x}", args.bucket, u32::from_be_bytes(OsEntropy.array()));
        let paths = (0..count).map(|n| format!("{folder}/{:03}/{n}", n % 1000)).collect();
        Self { paths: Arc::new(paths), size, parallel: args.parallel.clamp(1, count as usize) }
    }
}

async fn measure(interface: &Interface, operation: &'static str, objects: &Objects) -> Result<Run, CliError> {
    let Interface { name, by, pids } = interface;
    let (meter, start) = (CpuMeter::start(&pids.0), Instant::now());
    let mut times = if operation == "put" { by.put(objects).await? } else { by.get(objects).await? };
    let (time, cpu) = (start.elapsed(), meter.stop());
    times.sort_unstable();
    let count = objects.paths.len() as u64;
    Ok(Run {
        interface: name.clone(),
        operation,
        objects: count,
        bytes_per_object: objects.size,
        seconds: time.as_secs_f64(),
        ops_per_s: count as f64 / time.as_secs_f64().max(1e-9),
        mb_per_s: format::megabytes_per_second(count * objects.size, time),
        p50_ms: percentile(&times, 50),
        p99_ms: percentile(&times, 99),
        client_cpu_s: cpu.client,
        total_cpu_s: cpu.total,
    })
}

impl By {
    async fn make_bucket(&self, name: &str) -> Result<(), CliError> {
        match self {
            Self::S3(server) => server.connect().await?.make_bucket(name).await,
            Self::Sdk(client) => ensure_bucket(client, name).await,
        }
    }

    async fn put(&self, objects: &Objects) -> Result<Vec<Duration>, CliError> {
        match self {
            Self::S3(server) => by_s3(server, objects, true).await,
            Self::Sdk(client) => {
                let progress = Progress::new();
                Ok(write_all(client, &objects.paths, objects.size, objects.parallel, &progress).await?.1)
            }
        }
    }

    async fn get(&self, objects: &Objects) -> Result<Vec<Duration>, CliError> {
        match self {
            Self::S3(server) => by_s3(server, objects, false).await,
            Self::Sdk(client) => {
                Ok(read_all(client, &objects.paths, objects.parallel, &Progress::new()).await?.1)
            }
        }
    }
}

/// Returns how long each request took.
async fn by_s3(server: &Arc<Server>, objects: &Objects, puts: bool) -> Result<Vec<Duration>, CliError> {
    let (pattern, size, lanes) = (Arc::new(Pattern::new()), objects.size, objects.parallel);
    let mut tasks = JoinSet::new();
    for lane in 0..lanes {
        let (server, paths, pattern) = (Arc::clone(server), Arc::clone(&objects.paths), Arc::clone(&pattern));
        tasks.spawn(async move {
            let mut connection = server.connect().await?;
            let mut times = Vec::new();
            for path in paths.iter().skip(lane).step_by(lanes) {
                let start = Instant::now();
                if puts {
                    connection.put(path, size, pattern.pieces(size)).await?;
                } else if connection.get(path).await? != size {
                    return Err(CliError::failed(format!("{path} has another length than what was put")));
                }
                times.push(start.elapsed());
            }
            Ok::<_, CliError>(times)
        });
    }
    let mut times = Vec::new();
    while let Some(done) = tasks.join_next().await {
        times.extend(done.map_err(|error| CliError::failed(format!("a connection ended: {error}")))??);
    }
    Ok(times)
}

/// Of all turns of the same thing, the one in the middle: by CPU time if that is known, or else by the time that it took.
fn middle_turns(runs: &[Run]) -> Vec<&Run> {
    let mut kinds: BTreeMap<_, Vec<&Run>> = BTreeMap::new();
    for run in runs {
        let kind = (run.bytes_per_object, run.objects, run.operation, &run.interface);
        kinds.entry(kind).or_default().push(run);
    }
    let cost = |run: &Run| run.total_cpu_s.unwrap_or(run.seconds);
    let middles = kinds.into_values().map(|mut turns| {
        turns.sort_unstable_by(|a, b| cost(a).total_cmp(&cost(b)));
        turns[turns.len() / 2]
    });
    middles.collect()
}

fn text(figures: &Figures) -> String {
    let rows = middle_turns(&figures.runs).into_iter().map(|run| {
        let objects = run.objects as f64;
        let many = run.objects > 1;
        // For many small objects the table shows the cost of one object, and for a large one the cost of a GiB.
        let cpu = |seconds: f64| match many {
            true => format!("{:.2} ms each", seconds * 1e3 / objects),
            false => format!("{:.2} s a GiB", seconds / (run.bytes_per_object as f64 / GIB).max(1e-12)),
        };
        [
            run.interface.clone(),
            run.operation.to_owned(),
            format!("{} x {}", run.objects, format::size(run.bytes_per_object)),
            if many { format!("{:.0}/s", run.ops_per_s) } else { format!("{:.0} MB/s", run.mb_per_s) },
            format!("{:.1}", run.p50_ms),
            format!("{:.1}", run.p99_ms),
            run.total_cpu_s.map_or_else(|| "-".to_owned(), cpu),
            cpu(run.client_cpu_s),
        ]
    });
    let header = ["INTERFACE", "CALL", "OBJECTS", "RATE", "P50 MS", "P99 MS", "CPU", "CLIENT CPU"];
    let mut text = table::table(header, &[], rows);
    for (operation, done) in [("put", "put"), ("get", "read")] {
        let Some([least, middle, most]) = more(&figures.runs, operation) else { continue };
        text += &format!(
            "\nthe gateway adds {middle:.2} CPU seconds to each GiB that is {done} (single turns: {least:.2} to {most:.2})"
        );
    }
    text
}

/// How many more CPU seconds a GiB of the large object costs through the gateway than with the SDK. Each turn has such a
/// difference. These are the smallest, the one in the middle, and the largest.
fn more(runs: &[Run], operation: &str) -> Option<[f64; 3]> {
    let size = runs.last()?.bytes_per_object;
    let costs = |interface: &str| -> Option<Vec<f64>> {
        let large = runs.iter().filter(|run| run.objects == 1 && run.bytes_per_object == size);
        let turns = large.filter(|run| run.interface == interface && run.operation == operation);
        turns.map(|run| Some(run.total_cpu_s? / (size as f64 / GIB))).collect()
    };
    let mut differences: Vec<f64> = zip(costs("s3")?, costs("sdk")?).map(|(s3, sdk)| s3 - sdk).collect();
    differences.sort_unstable_by(f64::total_cmp);
    Some([*differences.first()?, differences[differences.len() / 2], *differences.last()?])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(interface: &str, operation: &'static str, total_cpu_s: Option<f64>) -> Run {
        Run {
            interface: interface.to_owned(),
            operation,
            objects: 1,
            bytes_per_object: 1 << 29,
            seconds: 1.0,
            ops_per_s: 1.0,
            mb_per_s: 1.0,
            p50_ms: 1.0,
            p99_ms: 1.0,
            client_cpu_s: 1.0,
            total_cpu_s,
        }
    }

    /// The first put once paid for fresh memory of the machine, and the gateway seemed to cost several seconds.
    #[test]
    fn one_slow_turn_does_not_count() {
        let turns = [("s3", 9.0), ("sdk", 2.5), ("sdk", 2.0), ("s3", 3.0), ("s3", 2.75), ("sdk", 2.75)];
        let runs = turns.map(|(interface, seconds)| run(interface, "put", Some(seconds)));
        assert_eq!(more(&runs, "put"), Some([0.0, 2.0, 13.0]));
        let middles: Vec<_> = middle_turns(&runs).iter().map(|run| run.total_cpu_s).collect();
        assert_eq!(middles, [Some(3.0), Some(2.5)]);
    }

    #[test]
    fn what_the_gateway_adds_is_a_difference() {
        let mut runs = vec![run("s3", "put", Some(3.0)), run("s3", "get", Some(2.0))];
        assert_eq!(more(&runs, "put"), None);
        runs.extend([run("sdk", "put", Some(2.5)), run("sdk", "get", None)]);
        assert_eq!((more(&runs, "put"), more(&runs, "get")), (Some([1.0; 3]), None));
        let text = text(&Figures { test: "s3", runs, comparison: Comparison::default() });
        assert!(
            text.contains("6.00 s a GiB") && text.contains("is put") && !text.contains("is read"),
            "{text}"
        );
    }
}
