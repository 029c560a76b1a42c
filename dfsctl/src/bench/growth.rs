//! `dfsctl bench growth`: how the metadata service keeps its speed while the number of files grows.
//!
//! Rates depend on the machine and on what else it does. So other figures are printed with them that do not: how many
//! blocks an operation looks up and how many of them are not in the cache of the database, and how many rows and bytes a
//! put writes. They come from the metrics of the metadata servers, before and after. At each size one single file is read
//! again and again too. That costs the same however many there are, so its rate says how fast the machine was just then.
//!
//! A run can go on with the files of an earlier one. So two builds of the servers can be compared on the same
//! million files, without making them twice.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use dfs_client::restore::copy_all;
use dfs_client::{Client, Listing, Progress, v1};
use dfs_types::{DfsError, Entropy, ErrorCode, OsEntropy};
use futures::{Stream, StreamExt, TryStreamExt};
use serde::Serialize;

use super::percentile;
use super::servers::{Counters, Servers};
use super::transfers::{ensure_bucket, read_all, write_all};
use crate::progress::Bar;
use crate::{CliError, Context, format, table};

/// The first size at which rates are measured, and each next one is ten times the last.
const FIRST: u32 = 10_000;
/// Puts are made in batches of so many, so that their paths need little memory.
const BATCH: usize = 10_000;
/// Pages are listed a fiftieth as often as single files are read.
const PAGES_PART: u32 = 50;
/// Folders that the files are spread over, so that new names come between old ones.
const FOLDERS: u32 = 256;
const MAX_FILES: u32 = 100_000_000;
/// Reads begin when the databases have written no file for so long.
const QUIET: Duration = Duration::from_secs(2);
/// But they wait no longer than this, because others may use the cluster too.
const LONGEST_WAIT: Duration = Duration::from_secs(120);

#[derive(clap::Args, Debug)]
pub(super) struct Growth {
    /// Files at the end. Rates are measured at 10,000, at 100,000 and so on, and at the end. Usually 100,000, and with
    /// --folder 10,000 more than there are
    #[arg(long, value_parser = crate::flag_values::count(100..=MAX_FILES))]
    count: Option<u32>,
    /// Go on with the files of an earlier run: read them first, then put more. Each run prints its folder
    #[arg(long)]
    folder: Option<String>,
    /// Bytes of each file; up to 16K they are kept by the metadata servers
    #[arg(long, default_value = "4K", value_parser = format::parse_size)]
    size: u64,
    /// How many at the same time
    #[arg(long, default_value_t = 16, value_parser = crate::flag_values::count(0..=usize::MAX))]
    parallel: usize,
    /// Make the files between the measurements as copies of the first 10,000, in batches. That is faster than putting them
    #[arg(long)]
    fill_with_copies: bool,
    /// Gets and stats of single files at each size; lists are a fiftieth of it
    #[arg(long, default_value_t = 5_000, value_parser = crate::flag_values::count(50..=u32::MAX))]
    reads: u32,
    /// Made if it is missing
    #[arg(long, default_value = "bench", value_parser = crate::flag_values::bucket)]
    bucket: String,
}

#[derive(Debug, Serialize)]
struct Figures {
    test: &'static str,
    /// Where the files are, for `--folder`.
    folder: String,
    bytes_per_file: u64,
    sizes: Vec<AtSize>,
}

/// With so many files.
#[derive(Debug, Serialize)]
struct AtSize {
    files: u32,
    /// None: the files were there before.
    puts: Option<Cost>,
    /// Of one and the same file.
    repeated_gets: Cost,
    gets: Cost,
    stats: Cost,
    /// Pages of up to 1,000 files.
    lists: Cost,
    /// Of each metadata server, by name.
    resident_bytes: BTreeMap<String, u64>,
}

/// What one kind of operation costs. All but the rate, the latency and the CPU time are of the server that leads.
#[derive(Debug, Serialize)]
struct Cost {
    per_s: f64,
    p99_ms: f64,
    /// Of all metadata servers together.
    server_cpu_ms: f64,
    blocks_looked_up: f64,
    blocks_read: f64,
    rows_written: f64,
    bytes_written: f64,
    /// What the databases wrote into files meanwhile, without their logs.
    file_bytes_written: f64,
}

impl Cost {
    fn of(mut latencies: Vec<Duration>, time: Duration, before: &[Counters], after: &[Counters]) -> Self {
        latencies.sort_unstable();
        let operations = latencies.len();
        let per_operation = |of: fn(&Counters) -> f64| {
            let leader = after.iter().position(|server| server.leads).unwrap_or(0);
            (of(&after[leader]) - of(&before[leader])) / operations.max(1) as f64
        };
        let cpu: f64 = after.iter().zip(before).map(|(after, before)| after.cpu_s - before.cpu_s).sum();
        Self {
            per_s: operations as f64 / time.as_secs_f64().max(1e-9),
            p99_ms: percentile(&latencies, 99),
            server_cpu_ms: cpu * 1e3 / operations.max(1) as f64,
            blocks_looked_up: per_operation(|server| server.block_hits + server.block_misses),
            blocks_read: per_operation(|server| server.block_misses),
            rows_written: per_operation(|server| server.rows_written),
            bytes_written: per_operation(|server| server.bytes_written),
            file_bytes_written: per_operation(|server| server.file_bytes_written),
        }
    }
}

/// The files of this run.
struct Files<'a> {
    bucket: &'a str,
    folder: String,
}

impl Files<'_> {
    fn key(&self, n: u32) -> String {
        format!("{}/{:02x}/{n:08}", self.folder, n % FOLDERS)
    }

    fn path(&self, n: u32) -> String {
        format!("/{}/{}", self.bucket, self.key(n))
    }

    /// The number of the first that is missing. They were made in the order of their numbers, batch by batch.
    async fn count(&self, client: &Client, parallel: usize) -> Result<u32, CliError> {
        let exists = async |n: u32| match client.stat(&self.path(n)).await {
            Ok(info) => Ok((n, !info.deleted)),
            Err(error) if error.code == ErrorCode::NotFound => Ok((n, false)),
            Err(error) => Err(error),
        };
        let (mut there, mut missing) = (0, MAX_FILES);
        while there < missing {
            match exists(there + (missing - there) / 2).await? {
                (n, true) => there = n + 1,
                (n, false) => missing = n,
            }
        }
        // A run that was interrupted has left gaps in its last batch.
        let last_batch = futures::stream::iter(there.saturating_sub(BATCH as u32)..there).map(&exists);
        let found: Vec<(u32, bool)> = last_batch.buffered(parallel.max(1)).try_collect().await?;
        Ok(found.into_iter().find(|(_, exists)| !exists).map_or(there, |(n, _)| n))
    }

    /// `count` of the first `files`, all over them.
    fn some(&self, count: u64, files: u32) -> impl Iterator<Item = u32> + use<> {
        (0..count).map(move |n| (n * 7_919_993 % u64::from(files)) as u32)
    }
}

pub(super) async fn run(args: &Growth, context: &Context) -> Result<(), CliError> {
    // Otherwise the rates of two runs depend on which server leads.
    let client = context.client_of_the_leader().await?;
    ensure_bucket(&client, &args.bucket).await?;
    let servers = Servers::of(&client);
    // Without --folder each run has names of its own.
    let new_folder = || format!("growth/{:08x}", u32::from_be_bytes(OsEntropy.array()));
    let folder = args.folder.as_deref().map_or_else(new_folder, |folder| folder.trim_matches('/').to_owned());
    let files = Files { bucket: &args.bucket, folder };
    let mut sizes = Vec::new();
    let mut made = 0;
    if args.folder.is_some() {
        made = files.count(&client, args.parallel).await?;
        if made == 0 {
            let message =
                format!("no run of this benchmark left files in /{}/{}", files.bucket, files.folder);
            return Err(DfsError::new(ErrorCode::NotFound, message).into());
        }
        sizes.push(look(&client, args, &files, &servers, made, None).await?);
    }
    let count = args.count.unwrap_or(if made == 0 { 10 * FIRST } else { made.saturating_add(FIRST) });
    let progress = Progress::new();
    let bar = Bar::follow(context.output, &progress, Some(u64::from(count.saturating_sub(made))));
    for size in steps(made, count) {
        // Of each step the last part is measured: a tenth of all files, and of the first step a half.
        let part = if args.fill_with_copies { (size / 10).min(FIRST) } else { size / 10 };
        let measured = part.max(FIRST / 2).min((size - made).div_ceil(2));
        for start in (made..size - measured).step_by(BATCH) {
            let end = (size - measured).min(start.saturating_add(BATCH as u32));
            if args.fill_with_copies && start >= FIRST {
                copy(&client, &files, start..end, &progress).await?;
            } else {
                put(&client, args, &files, start..end, &progress).await?;
            }
        }
        let work = put(&client, args, &files, size - measured..size, &progress);
        let puts = cost(&servers, work).await?;
        sizes.push(look(&client, args, &files, &servers, size, Some(puts)).await?);
        made = size;
    }
    drop(bar);
    let figures = Figures { test: "growth", folder: files.folder, bytes_per_file: args.size, sizes };
    context.output.result(&figures, || text(&figures))
}

/// 10,000, 100,000 and so on, as far as they lie between `made` and `count`, then `count`.
fn steps(made: u32, count: u32) -> Vec<u32> {
    let powers = std::iter::successors(Some(FIRST), |size| size.checked_mul(10));
    powers.take_while(|size| *size < count).chain([count]).filter(|size| *size > made).collect()
}

/// Gives the latency of each put.
async fn put(
    client: &Client,
    args: &Growth,
    files: &Files<'_>,
    which: Range<u32>,
    progress: &Progress,
) -> Result<Vec<Duration>, CliError> {
    let mut latencies = Vec::new();
    for start in which.clone().step_by(BATCH) {
        let end = which.end.min(start.saturating_add(BATCH as u32));
        let paths: Vec<String> = (start..end).map(|n| files.path(n)).collect();
        latencies.extend(write_all(client, &paths, args.size, args.parallel, progress).await?.1);
    }
    Ok(latencies)
}

async fn copy(
    client: &Client,
    files: &Files<'_>,
    which: Range<u32>,
    progress: &Progress,
) -> Result<(), CliError> {
    let copy = |n| v1::BatchedCopy { from: files.path(n % FIRST), to: files.path(n), ..Default::default() };
    let versions = copy_all(client, which.map(copy).collect(), progress).await;
    Ok(versions.into_iter().try_for_each(|version| version.map(drop))?)
}

/// Reads, when there are `size` files.
async fn look(
    client: &Client,
    args: &Growth,
    files: &Files<'_>,
    servers: &Servers<'_>,
    size: u32,
    puts: Option<Cost>,
) -> Result<AtSize, CliError> {
    merged(servers).await?;
    let paths: Vec<String> = files.some(2 * u64::from(args.reads), size).map(|n| files.path(n)).collect();
    // Stats look at other files than gets. Otherwise the gets would have put all their rows into the cache.
    let (to_get, to_stat) = paths.split_at(args.reads as usize);
    let get = async |paths: &[String]| {
        cost(servers, async { Ok(read_all(client, paths, args.parallel, &Progress::new()).await?.1) }).await
    };
    let gets = get(to_get).await?;
    let repeated_gets = get(&vec![files.path(0); to_get.len()]).await?;
    let stats = futures::stream::iter(to_stat).map(|path| client.stat(path.as_str()));
    let stats = cost(servers, timed(stats, args.parallel)).await?;
    let lists = futures::stream::iter(files.some(u64::from(args.reads / PAGES_PART), size)).map(|n| {
        let folder = Listing::under(files.bucket, format!("{}/", files.folder));
        client.list(Listing { start_after: files.key(n), ..folder })
    });
    let lists = cost(servers, timed(lists, args.parallel)).await?;
    let memory = servers.counters().await?.into_iter();
    let memory = memory.map(|server| (server.name, server.resident_bytes as u64)).collect();
    Ok(AtSize { files: size, puts, repeated_gets, gets, stats, lists, resident_bytes: memory })
}

/// Makes the calls, so many at a time. Gives the latency of each.
async fn timed<T>(
    calls: impl Stream<Item = impl Future<Output = Result<T, DfsError>>>,
    parallel: usize,
) -> Result<Vec<Duration>, CliError> {
    let latencies = calls.map(async |call| {
        let start = Instant::now();
        call.await.map(|_| start.elapsed())
    });
    Ok(latencies.buffer_unordered(parallel.max(1)).try_collect().await?)
}

/// Waits until the databases have merged what was put. Reads would share the disk and the processors with that, and the more
/// was put just before, the longer.
async fn merged(servers: &Servers<'_>) -> Result<(), CliError> {
    let begun = Instant::now();
    let (mut written, mut since) = (0.0, begun);
    while since.elapsed() < QUIET && begun.elapsed() < LONGEST_WAIT {
        let now: f64 = servers.counters().await?.iter().map(|server| server.file_bytes_written).sum();
        if now > written {
            (written, since) = (now, Instant::now());
        }
        tokio::time::sleep(QUIET / 10).await;
    }
    Ok(())
}

/// Does the work, and says what it cost.
async fn cost(
    servers: &Servers<'_>,
    work: impl Future<Output = Result<Vec<Duration>, CliError>>,
) -> Result<Cost, CliError> {
    let before = servers.counters().await?;
    let start = Instant::now();
    let latencies = work.await?;
    let time = start.elapsed();
    Ok(Cost::of(latencies, time, &before, &servers.counters().await?))
}

fn text(figures: &Figures) -> String {
    let rates = figures.sizes.iter().map(|at| {
        let rate = |of: fn(&AtSize) -> Option<&Cost>| {
            let Some(now) = of(at) else { return String::new() };
            // Compared with the smallest size at which it was measured.
            let first = figures.sizes.iter().find_map(of).unwrap_or(now);
            format!("{:.0} ({:.0} %)", now.per_s, 100.0 * now.per_s / first.per_s)
        };
        let most = at.resident_bytes.values().max().copied().unwrap_or(0);
        [
            at.files.to_string(),
            rate(|at| at.puts.as_ref()),
            rate(|at| Some(&at.gets)),
            rate(|at| Some(&at.stats)),
            rate(|at| Some(&at.lists)),
            rate(|at| Some(&at.repeated_gets)),
            format::size(most),
        ]
    });
    let header = ["files", "puts/s", "gets/s", "stats/s", "lists/s", "one file/s", "memory"];
    let rates = table::table(header, &[], rates);
    let costs = figures.sizes.iter().flat_map(|at| {
        let reads = [("get", &at.gets), ("stat", &at.stats), ("list", &at.lists)];
        at.puts.iter().map(|puts| ("put", puts)).chain(reads).map(|(kind, cost)| {
            [
                at.files.to_string(),
                kind.to_owned(),
                format!("{:.1}", cost.blocks_looked_up),
                format!("{:.2}", cost.blocks_read),
                format!("{:.1}", cost.rows_written),
                format!("{:.0}", cost.bytes_written),
                format!("{:.0}", cost.file_bytes_written),
                format!("{:.2}", cost.server_cpu_ms),
                format!("{:.1}", cost.p99_ms),
            ]
        })
    });
    let header =
        ["files", "each", "blocks", "not cached", "rows", "bytes", "bytes in files", "CPU ms", "p99 ms"];
    format!(
        "{rates}\n\n{}\n\nto go on with these files: --folder {}",
        table::table(header, &[], costs),
        figures.folder
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_grow_tenfold_and_end_with_the_count() {
        assert_eq!(steps(0, 500), [500]);
        assert_eq!(steps(0, 10_000), [10_000]);
        assert_eq!(steps(0, 30_000), [10_000, 30_000]);
        assert_eq!(steps(0, 1_000_000), [10_000, 100_000, 1_000_000]);
        assert_eq!(steps(20_000, 1_000_000), [100_000, 1_000_000]);
        assert_eq!(steps(100_000, 110_000), [110_000]);
        assert!(steps(110_000, 110_000).is_empty());
    }

    #[test]
    fn what_is_read_lies_all_over_the_files() {
        let files = Files { bucket: "bench", folder: "growth/1".to_owned() };
        assert_eq!(files.path(259), "/bench/growth/1/03/00000259");
        let mut some: Vec<u32> = files.some(100, 10_000).collect();
        some.sort_unstable();
        some.dedup();
        assert_eq!(some.len(), 100);
        assert!(some[0] < 1_000 && some[99] > 9_000, "{some:?}");
    }
}
