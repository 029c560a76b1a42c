//! `dfsctl bench rest-list`: how long single pages of a list and single files take over REST. Requests go one after the
//! other over one connection, to every metadata server: to the leader and to those that pass requests on to it.

use std::time::{Duration, Instant};

use dfs_client::Client;
use serde::Serialize;
use serde_json::Value;

use super::percentile;
use super::transfers::{ensure_bucket, ensure_files};
use crate::rest_connection::RestConnection;
use crate::{CliError, Context, table};

/// How many files are made at once if they are missing.
const PARALLEL: usize = 16;

#[derive(clap::Args, Debug)]
pub(super) struct RestList {
    /// Files in the list
    #[arg(long, default_value_t = 10_000, value_parser = crate::flag_values::count(0..=u32::MAX))]
    count: u32,
    /// Entries of a page, up to 1,000
    #[arg(long, default_value_t = 1000, value_parser = crate::flag_values::count(1..=1000_u32))]
    page: u32,
    /// How often the whole list is read
    #[arg(long, default_value_t = 20, value_parser = crate::flag_values::count(0..=u32::MAX))]
    rounds: u32,
    /// How many files are looked at one by one
    #[arg(long, default_value_t = 1000, value_parser = crate::flag_values::count(0..=u32::MAX))]
    stats: u32,
    /// Made if it is missing
    #[arg(long, default_value = "bench", value_parser = crate::flag_values::bucket)]
    bucket: String,
}

#[derive(Debug, Serialize)]
struct Figures {
    test: &'static str,
    files: u32,
    page: u32,
    servers: Vec<Times>,
}

/// Of one metadata server.
#[derive(Debug, Serialize)]
struct Times {
    address: String,
    pages: usize,
    page_p50_ms: f64,
    page_p99_ms: f64,
    page_max_ms: f64,
    stats: usize,
    stat_p50_ms: f64,
    stat_p99_ms: f64,
    stat_max_ms: f64,
}

pub(super) async fn run(args: &RestList, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    ensure_bucket(&client, &args.bucket).await?;
    let prefix = format!("/{}/rest-list-{}/", args.bucket, args.count);
    let paths: Vec<String> = (0..args.count).map(|n| format!("{prefix}{n:08}")).collect();
    ensure_files(&client, &paths, 1, PARALLEL, context).await?;
    let mut servers = Vec::new();
    for address in &client.config().metadata {
        servers.push(measure(&client, address, args, &prefix, &paths).await?);
    }
    let figures = Figures { test: "rest-list", files: args.count, page: args.page, servers };
    context.output.result(&figures, || text(&figures))
}

async fn measure(
    client: &Client,
    address: &str,
    args: &RestList,
    prefix: &str,
    paths: &[String],
) -> Result<Times, CliError> {
    let mut connection = RestConnection::open(client, address).await?;
    let (mut pages, mut stats) = (Vec::new(), Vec::new());
    for _ in 0..args.rounds {
        let (mut cursor, mut found) = (String::new(), 0);
        loop {
            let query = format!("/files?prefix={prefix}&limit={}{cursor}", args.page);
            let page = timed(&mut connection, &query, &mut pages).await?;
            found += page["files"].as_array().map_or(0, Vec::len);
            match page["next_cursor"].as_str() {
                Some(next) => cursor = format!("&cursor={next}"),
                None => break,
            }
        }
        if found != paths.len() {
            return Err(CliError::failed(format!("{address} lists {found} of {} files", paths.len())));
        }
    }
    for n in 0..args.stats as usize {
        // The files are spread over the whole list.
        let Some(path) = paths.get(n * 7919 % paths.len().max(1)) else { break };
        let file = timed(&mut connection, &format!("/stat?path={path}"), &mut stats).await?;
        if file["path"] != path.as_str() {
            return Err(CliError::failed(format!("{address} answers {} for {path}", file["path"])));
        }
    }
    pages.sort_unstable();
    stats.sort_unstable();
    let most = |times: &[Duration]| times.last().map_or(0.0, |time| time.as_secs_f64() * 1e3);
    Ok(Times {
        address: address.to_owned(),
        pages: pages.len(),
        page_p50_ms: percentile(&pages, 50),
        page_p99_ms: percentile(&pages, 99),
        page_max_ms: most(&pages),
        stats: stats.len(),
        stat_p50_ms: percentile(&stats, 50),
        stat_p99_ms: percentile(&stats, 99),
        stat_max_ms: most(&stats),
    })
}

/// Gets a whole answer, and notes how long that took.
async fn timed(
    connection: &mut RestConnection,
    path: &str,
    times: &mut Vec<Duration>,
) -> Result<Value, CliError> {
    let start = Instant::now();
    let body = connection.get(path).await?;
    times.push(start.elapsed());
    serde_json::from_slice(&body)
        .map_err(|error| CliError::failed(format!("{path}: the answer is not JSON: {error}")))
}

fn text(figures: &Figures) -> String {
    let head = format!(
        "rest-list   {} files, pages of {}; milliseconds p50 / p99 / max",
        figures.files, figures.page
    );
    let rows = figures.servers.iter().map(|times| {
        [
            format!("  {}", times.address),
            format!(
                "page {:.2} / {:.2} / {:.2} ({})",
                times.page_p50_ms, times.page_p99_ms, times.page_max_ms, times.pages
            ),
            format!(
                "stat {:.2} / {:.2} / {:.2} ({})",
                times.stat_p50_ms, times.stat_p99_ms, times.stat_max_ms, times.stats
            ),
        ]
    });
    format!("{head}\n{}", table::fields(rows))
}
