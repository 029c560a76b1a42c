//! `dfsctl bench`: measures this cluster, and what the machine could do at best.
//!
//! The same run measures a plain disk write with fsync and a plain TCP stream over loopback. Without them nobody could
//! tell whether the machine or the cluster is slow. For a dev cluster on this machine it also adds up the CPU time of
//! all processes, because that hardly changes when the machine is busy.

mod bare;
mod cid;
mod cluster;
mod contender;
mod floor;
mod growth;
mod interface;
mod machine;
mod mix;
mod pace;
mod pattern;
mod report;
mod rest;
mod row;
mod rows;
mod s3;
mod s3_client;
mod s3_server;
mod scratch_bucket;
mod servers;
mod space;
mod tally;
mod transfers;
mod turn;

use std::time::{Duration, Instant};

use clap::Subcommand;
use dfs_client::{Condition, Progress};
use futures::{StreamExt, TryStreamExt};
use serde::Serialize;

use self::machine::{CpuMeter, raw_disk, raw_tcp};
use self::transfers::{ensure_bucket, ensure_files, read_all, write_all};
use crate::progress::Bar;
use crate::{CliError, Context, format};

/// Measure throughput and small operations
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl bench cluster                 measures S3, prints a table, and cleans up\n  dfsctl bench write --size 1G\n  dfsctl bench read --size 1G          what `bench write` left\n  dfsctl bench small-write --count 20000 --parallel 16\n  dfsctl bench rest-list --count 10000\n  dfsctl bench growth --count 1000000   takes half an hour\n  dfsctl bench growth --folder growth/1a2b3c4d   measures again with the files of an earlier run\n\nFiles are kept in dfs://bench/ for `read` and `small-read`; --clean removes them."
)]
pub(crate) struct BenchArgs {
    #[command(subcommand)]
    command: BenchCommand,
}

impl BenchArgs {
    pub(crate) fn watches_signals(&self) -> bool {
        matches!(self.command, BenchCommand::Cluster(_))
    }
}

#[derive(Subcommand, Debug)]
enum BenchCommand {
    /// Measure this cluster or any S3 server under many kinds of load, print a table, and clean up
    ///
    /// Measures 1 to 256 streams, slow and paused clients beside fast ones, and a mix with deletes and lists. Every byte that
    /// is read is checked. The run takes about two minutes, in a new bucket that it removes at the end, also after Ctrl-C.
    /// The table has no host names or credentials. The exit code is 0 only if no request failed and the bucket is gone.
    Cluster(cluster::ClusterBench),
    /// Put large files
    Write(Large),
    /// Get files that `write` or `small-write` put
    Read(Large),
    /// Put small files
    SmallWrite(Small),
    /// Get files that `write` or `small-write` put
    SmallRead(Small),
    /// List many files over REST, page by page, and look at single ones
    RestList(rest::RestList),
    /// Put more and more small files, and see what operations cost at each size
    Growth(growth::Growth),
    /// Put and get objects through a gateway and without it, or compare S3 servers
    S3(s3::S3),
    /// Get a file through a gateway by its name, and by its CID
    Cid(cid::ByCid),
    /// Serve HTTP and gRPC on 127.0.0.1 and do nothing else, as the floor of small requests
    Bare(bare::Bare),
}

#[derive(clap::Args, Debug)]
struct Large {
    /// Bytes of each file
    #[arg(long, default_value = "1G", value_parser = format::parse_size)]
    size: u64,
    /// How many files; all are transferred at the same time
    #[arg(long, default_value_t = 1, value_parser = crate::flag_values::count(0..=u32::MAX))]
    files: u32,
    #[command(flatten)]
    common: Common,
}

#[derive(clap::Args, Debug)]
struct Small {
    /// Bytes of each file
    #[arg(long, default_value = "4K", value_parser = format::parse_size)]
    size: u64,
    /// Files
    #[arg(long, default_value_t = 10_000, value_parser = crate::flag_values::count(0..=u32::MAX))]
    count: u32,
    /// How many at the same time
    #[arg(long, default_value_t = 16, value_parser = crate::flag_values::count(0..=usize::MAX))]
    parallel: usize,
    #[command(flatten)]
    common: Common,
}

#[derive(clap::Args, Debug)]
struct Common {
    /// Made if it is missing
    #[arg(long, default_value = "bench", value_parser = crate::flag_values::bucket)]
    bucket: String,
    /// Remove the files at the end
    #[arg(long)]
    clean: bool,
    /// Do not measure the disk and the network
    #[arg(long)]
    no_raw: bool,
}

/// The results of a run. Rates are in 10^6 bytes a second.
#[derive(Debug, Default, Serialize)]
struct Figures {
    test: &'static str,
    files: u64,
    bytes: u64,
    seconds: f64,
    mb_per_s: f64,
    ops_per_s: f64,
    /// Only of small files.
    p50_ms: Option<f64>,
    p99_ms: Option<f64>,
    /// CPU seconds per GiB of content: this process, and with the servers of a dev cluster.
    client_cpu_s_per_gib: f64,
    total_cpu_s_per_gib: Option<f64>,
    processes: usize,
    raw_disk_mb_per_s: Option<f64>,
    raw_tcp_mb_per_s: Option<f64>,
}

pub(crate) async fn run(args: BenchArgs, context: &Context) -> Result<(), CliError> {
    let uses_cluster = match &args.command {
        BenchCommand::S3(s3) => !s3.names_servers(),
        BenchCommand::Cluster(cluster) => !cluster.names_server(),
        BenchCommand::Bare(_) => false,
        _ => true,
    };
    crate::quick_builds::warn_before_benchmark(context, uses_cluster).await;
    match &args.command {
        BenchCommand::Cluster(cluster) => return cluster::run(cluster, context).await,
        BenchCommand::RestList(list) => return rest::run(list, context).await,
        BenchCommand::Growth(growth) => return growth::run(growth, context).await,
        BenchCommand::S3(s3) => return s3::run(s3, context).await,
        BenchCommand::Cid(by_cid) => return cid::run(by_cid, context).await,
        BenchCommand::Bare(server) => return bare::run(server, context).await,
        _ => {}
    }
    let client = context.client().await?;
    let cluster = context.config_file()?.with_file_name("cluster.json");
    let servers = machine::pids(&cluster);
    let (test, common, paths, size, parallel, writes) = match &args.command {
        BenchCommand::Write(large) => {
            ("write", &large.common, large.paths(), large.size, large.files as usize, true)
        }
        BenchCommand::Read(large) => {
            ("read", &large.common, large.paths(), large.size, large.files as usize, false)
        }
        BenchCommand::SmallWrite(small) => {
            ("small-write", &small.common, small.paths(), small.size, small.parallel, true)
        }
        BenchCommand::SmallRead(small) => {
            ("small-read", &small.common, small.paths(), small.size, small.parallel, false)
        }
        BenchCommand::Cluster(_)
        | BenchCommand::RestList(_)
        | BenchCommand::Growth(_)
        | BenchCommand::S3(_)
        | BenchCommand::Cid(_)
        | BenchCommand::Bare(_) => {
            return Ok(());
        }
    };
    ensure_bucket(&client, &common.bucket).await?;
    if !writes {
        ensure_files(&client, &paths, size, parallel, context).await?;
    }
    let progress = Progress::new();
    let bar = Bar::follow(context.output, &progress, Some(paths.len() as u64));
    let meter = CpuMeter::start(&servers);
    let start = Instant::now();
    let (bytes, mut times) = if writes {
        write_all(&client, &paths, size, parallel, &progress).await?
    } else {
        read_all(&client, &paths, parallel, &progress).await?
    };
    let time = start.elapsed();
    let cpu = meter.stop();
    drop(bar);
    times.sort_unstable();
    let gib = bytes as f64 / (1u64 << 30) as f64;
    let small = test.starts_with("small");
    let mut figures = Figures {
        test,
        files: times.len() as u64,
        bytes,
        seconds: time.as_secs_f64(),
        mb_per_s: format::megabytes_per_second(bytes, time),
        ops_per_s: times.len() as f64 / time.as_secs_f64().max(1e-9),
        p50_ms: small.then(|| percentile(&times, 50)),
        p99_ms: small.then(|| percentile(&times, 99)),
        client_cpu_s_per_gib: cpu.client / gib.max(1e-12),
        total_cpu_s_per_gib: cpu.total.map(|total| total / gib.max(1e-12)),
        processes: servers.len(),
        ..Default::default()
    };
    if !common.no_raw {
        let dir = cluster.parent().filter(|dir| !servers.is_empty() && dir.is_dir()).map(ToOwned::to_owned);
        let amount = size.clamp(64 << 20, 1 << 30);
        let disk = crate::blocking(move || raw_disk(dir.as_deref(), amount)).await?;
        let tcp = crate::blocking(move || raw_tcp(amount)).await?;
        figures.raw_disk_mb_per_s = disk.ok().map(|time| format::megabytes_per_second(amount, time));
        figures.raw_tcp_mb_per_s = tcp.ok().map(|time| format::megabytes_per_second(amount, time));
    }
    if common.clean {
        futures::stream::iter(&paths)
            .map(Ok)
            .try_for_each_concurrent(16, |path| {
                let client = &client;
                async move { client.delete(path, Condition::default(), true).await.map(|_| ()) }
            })
            .await?;
    }
    context.output.result(&figures, || text(&figures))
}

impl Large {
    fn paths(&self) -> Vec<String> {
        (0..self.files).map(|n| format!("/{}/large/{}-{n}", self.common.bucket, self.size)).collect()
    }
}

impl Small {
    fn paths(&self) -> Vec<String> {
        (0..self.count)
            .map(|n| format!("/{}/small/{}/{:03}/{n}", self.common.bucket, self.size, n % 1000))
            .collect()
    }
}

fn percentile(sorted: &[Duration], percent: usize) -> f64 {
    let place = (sorted.len() * percent / 100).min(sorted.len().saturating_sub(1));
    sorted.get(place).map_or(0.0, |time| time.as_secs_f64() * 1000.0)
}

fn text(figures: &Figures) -> String {
    let mut lines = vec![format!(
        "{}: {} files, {} in {:.2} s: {:.1} MB/s, {:.0} files/s",
        figures.test,
        figures.files,
        format::size(figures.bytes),
        figures.seconds,
        figures.mb_per_s,
        figures.ops_per_s
    )];
    if let (Some(p50), Some(p99)) = (figures.p50_ms, figures.p99_ms) {
        lines.push(format!("latency: half under {p50:.2} ms, 99 % under {p99:.2} ms"));
    }
    let all = figures.total_cpu_s_per_gib.map_or_else(
        || "the servers' is not known (no cluster.json beside the configuration)".to_owned(),
        |total| format!("with the {} servers {total:.2}", figures.processes),
    );
    lines.push(format!("CPU s per GiB: client {:.2}, {all}", figures.client_cpu_s_per_gib));
    if let (Some(disk), Some(tcp)) = (figures.raw_disk_mb_per_s, figures.raw_tcp_mb_per_s) {
        lines.push(format!(
            "this machine: one file with fsync {disk:.0} MB/s, one TCP stream over loopback {tcp:.0} MB/s"
        ));
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_of_few_and_none() {
        let times: Vec<Duration> = (1..=100).map(Duration::from_millis).collect();
        assert_eq!(percentile(&times, 50), 51.0);
        assert_eq!(percentile(&times, 99), 100.0);
        assert_eq!(percentile(&[], 99), 0.0);
    }
}
