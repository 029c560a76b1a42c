//! `dfsctl bench s3`: how fast S3 clients are served by a gateway, and how much CPU time that takes. The same objects are put
//! and read with the SDK too, and the difference is what the gateway itself costs. `--env` measures other S3 servers.
//!
//! The speed of a machine changes from one minute to the next, and the first large put often pays for memory that nobody has
//! used yet. So those who are compared take turns, and the turn in the middle counts.
//!
//! With `--row`, turns end by time, and [`rows`] sums them up. Both send their requests through a [`Contender`].

use std::collections::BTreeMap;
use std::iter::zip;
use std::num::ParseIntError;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;

use super::contender::Contender;
use super::interface::Interface;
use super::row::{Operation, Row};
use super::rows::{self, Comparison, RowArgs};
use super::s3_server::Server;
use super::turn::Turn;
use super::{machine, percentile};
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
    #[arg(long, value_parser = crate::flag_values::count(1..=u32::MAX))]
    turns: Option<u32>,
    /// Number of small objects
    #[arg(long, default_value_t = 10_000, value_parser = crate::flag_values::count(1..=u32::MAX))]
    count: u32,
    /// Size of each small object
    #[arg(long, default_value = "4K", value_parser = format::parse_size)]
    size: u64,
    /// Number of requests at the same time, each over its own connection
    #[arg(long, default_value_t = 16, value_parser = crate::flag_values::count(0..=usize::MAX))]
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

pub(super) async fn run(args: &S3, context: &Context) -> Result<(), CliError> {
    if !args.pids.is_empty() && args.pids.len() != args.env.len() {
        return Err(CliError::usage("give --pids once for each --env, or leave it out"));
    }
    let mut contenders = contenders(args, context).await?;
    if args.rows.any() {
        let comparison =
            rows::compare(&args.rows, args.turns.unwrap_or(3), contenders, context.output).await?;
        let figures = Figures { test: "s3", runs: Vec::new(), comparison };
        context.output.result(&figures, || figures.comparison.text())?;
        return figures.comparison.failures.require_no_error();
    }
    for contender in &contenders {
        contender.interface.make_bucket(&contender.bucket).await?;
    }
    let mut runs = Vec::new();
    for (count, size) in [(args.count as usize, args.size), (1, args.large)] {
        for turn in 0..args.turns.unwrap_or(1) {
            for contender in &mut contenders {
                for operation in [Operation::Put, Operation::Get] {
                    let name = format!("{}, {}", operation.name(), format::size(size));
                    context.output.note(format!("{}: {name}", contender.name));
                    let row = Row { name, operation, size, streams: args.parallel.max(1), bystanders: None };
                    // A folder of its own, so that the gets read each object of this turn once.
                    let folder = format!("{count}x{size}/{turn}");
                    let mut taken = contender.run(&row, folder, count, Duration::MAX, count).await?;
                    if let slow_downs @ 1.. = taken.failures.slow_downs {
                        context
                            .output
                            .warning(format!("{}: {slow_downs} responses were SlowDown", contender.name));
                    }
                    std::mem::take(&mut taken.failures).require_no_error()?;
                    runs.push(Run::of(&contender.name, &row, taken));
                }
            }
            // Nobody is always the first.
            contenders.rotate_left(1);
        }
    }
    let figures = Figures { test: "s3", runs, comparison: Comparison::default() };
    context.output.result(&figures, || text(&figures))
}

/// The servers that `--env` names, or else the cluster's gateway and, without `--row`, the SDK.
async fn contenders(args: &S3, context: &Context) -> Result<Vec<Contender>, CliError> {
    let (mut files, mut pids) = (args.env.clone(), args.pids.clone());
    if args.env.is_empty() {
        let config = context.config_file()?;
        files.push(config.with_file_name("s3.env"));
        pids.push(Pids(machine::pids(&config.with_file_name("cluster.json"))));
    }
    let pids_of = |index: usize| pids.get(index).cloned().unwrap_or_default().0;
    let mut contenders = Vec::new();
    for (index, file) in files.iter().enumerate() {
        let server = Server::load(file)?;
        let (name, bucket) = if args.rows.any() {
            (file.file_stem().unwrap_or_default().to_string_lossy().into_owned(), server.bucket.clone())
        } else if files.len() == 1 {
            ("s3".to_owned(), None)
        } else {
            (file.display().to_string(), None)
        };
        let bucket = bucket.unwrap_or_else(|| args.bucket.clone());
        contenders.push(Contender::new(name, Interface::S3(Arc::new(server)), pids_of(index), bucket));
    }
    if args.env.is_empty() && !args.rows.any() {
        let sdk = Interface::Sdk(context.client().await?);
        contenders.push(Contender::new("sdk".to_owned(), sdk, pids_of(0), args.bucket.clone()));
    }
    Ok(contenders)
}

impl Run {
    fn of(interface: &str, row: &Row, turn: Turn) -> Self {
        let Turn { mut latencies, elapsed, cpu, .. } = turn;
        latencies.sort_unstable();
        let count = latencies.len() as u64;
        Self {
            interface: interface.to_owned(),
            operation: row.operation.name(),
            objects: count,
            bytes_per_object: row.size,
            seconds: elapsed.as_secs_f64(),
            ops_per_s: count as f64 / elapsed.as_secs_f64().max(1e-9),
            mb_per_s: format::megabytes_per_second(count * row.size, elapsed),
            p50_ms: percentile(&latencies, 50),
            p99_ms: percentile(&latencies, 99),
            client_cpu_s: cpu.client,
            total_cpu_s: cpu.total,
        }
    }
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
