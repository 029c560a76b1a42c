//! `dfsctl bench cluster`: the rows of `dfsctl bench s3` against a server that is in use, in a bucket that is removed again.
//!
//! Each row has one turn, because nothing is compared. This command watches for signals itself, so that it can clean up.

use std::io::Write as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use dfs_client::v1;
use dfsctl_kit::s3_environment::{ENDPOINT, value};

use super::contender::Contender;
use super::interface::Interface;
use super::report::{Report, RowResult, describe_client, describe_server, workload};
use super::row::{Operation, Row, Rows};
use super::rows::{FILL_STREAMS, parse_seconds};
use super::s3_server::Server;
use super::scratch_bucket::{CreateError, ScratchBucket};
use super::space::SpaceBudget;
use super::tally::Failures;
use crate::signals::Signals;
use crate::{CliError, Context, Output, format};

/// Small objects come first, so that the space which they leave goes to the large ones.
const DEFAULT_ROWS: &str = "put-4k-1,get-4k-1,put-4k-64,get-4k-64,put-4k-256,get-4k-256,mix-64k-64,\
                            put-8m-1,get-8m-1,put-8m-4,get-8m-4,put-8m-64,get-8m-64,put-1m-256,get-1m-256,\
                            put-8m-4-slow16,get-8m-4-slow16,get-64m-1,get-64m-1-paused8";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
/// What a new bucket has if there are enough nodes.
const USUAL_REPLICAS: usize = 3;
const CLEANUP_NOTE_INTERVAL: Duration = Duration::from_secs(5);

#[derive(clap::Args, Debug)]
pub(super) struct ClusterBench {
    /// File with the address of an S3 server and credentials for it, in the same lines as s3.env [default: the s3.env
    /// beside dfsctl.toml]
    #[arg(long, value_name = "FILE")]
    env: Option<PathBuf>,
    /// Address of an S3 server. Without --env, the credentials are those of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, with
    /// AWS_REGION and AWS_CA_BUNDLE if they are set
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// How long each row lasts. Requests that have begun are finished
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = parse_seconds)]
    seconds: Duration,
    /// The most content that the whole run stores, before replication. A row of puts ends early at its share
    #[arg(long, value_name = "SIZE", default_value = "4G", value_parser = format::parse_size)]
    space: u64,
    /// Measure these rows instead: put-SIZE-STREAMS, get-SIZE-STREAMS, mix-SIZE-STREAMS, head-STREAMS, list-KEYS. After a put
    /// or get, -slowN adds N clients at 2 MB/s. After a get, -pausedN adds N clients that have stopped reading
    #[arg(long, value_name = "ROW,ROW")]
    row: Vec<Rows>,
}

impl ClusterBench {
    /// Whether the server is given, and so need not be the cluster of this dfsctl.
    pub(super) fn names_server(&self) -> bool {
        self.env.is_some() || self.endpoint.is_some()
    }

    fn rows(&self) -> Result<Vec<Row>, CliError> {
        let given: Vec<Row> = self.row.iter().flat_map(|rows| rows.0.clone()).collect();
        if let Some(row) = given.iter().find(|row| row.operation == Operation::ColdGet) {
            let message = format!("{}: only `dfsctl bench s3` measures cold gets", row.name);
            return Err(CliError::usage(message).with_hint("name the rows without it"));
        }
        Ok(if given.is_empty() { DEFAULT_ROWS.parse::<Rows>().map_err(CliError::usage)?.0 } else { given })
    }

    fn server(&self, context: &Context) -> Result<Server, CliError> {
        let endpoint = |name: &str| self.endpoint.clone().filter(|_| name == ENDPOINT);
        let mut server = match (&self.env, &self.endpoint) {
            (None, None) => {
                let loaded =
                    context.config_file().and_then(|config| Server::load(&config.with_file_name("s3.env")));
                let hint = "name the S3 server with --env FILE, or with --endpoint URL and AWS_ variables";
                let own = loaded.map_err(|error| error.with_hint(hint))?;
                // Full load must not hit a server that the user has not meant.
                let exported = std::env::var(ENDPOINT).unwrap_or_default();
                if !exported.is_empty()
                    && !exported.trim_end_matches('/').ends_with(&format!("://{}", own.authority))
                {
                    let message =
                        format!("{ENDPOINT} names another server than this cluster's {}", own.authority);
                    return Err(CliError::usage(message).with_hint(hint));
                }
                own
            }
            (Some(file), _) => {
                let text = crate::text_file::read(file)?;
                Server::of(&file.display().to_string(), |name| endpoint(name).or_else(|| value(&text, name)))?
            }
            (None, Some(_)) => Server::of("the environment", |name| {
                endpoint(name).or_else(|| std::env::var(name).ok().filter(|value| !value.is_empty()))
            })?,
        };
        // A population would lie outside the budget.
        server.objects = None;
        server.timeout = Some(context.timeout().unwrap_or(REQUEST_TIMEOUT));
        Ok(server)
    }
}

pub(super) async fn run(args: &ClusterBench, context: &Context) -> Result<(), CliError> {
    let (rows, output) = (args.rows()?, context.output);
    let budget = SpaceBudget::new(args.space, &rows)?;
    let server = Arc::new(args.server(context)?);
    let status = if args.names_server() { None } else { cluster_status(context).await };
    if let Some(status) = &status {
        require_free_space(status, args.space)?;
    }
    let bucket = ScratchBucket::new(Arc::clone(&server));
    let interface = Interface::S3(Arc::clone(&server));
    let mut contender = Contender::new("the server".to_owned(), interface, Vec::new(), bucket.name.clone());
    let mut report = Report {
        test: "cluster",
        version: dfs_types::build::VERSION,
        client: describe_client(),
        server: String::new(),
        tls: server.has_tls(),
        loopback: is_loopback(server.address()),
        seconds_per_row: args.seconds.as_secs_f64(),
        space_bytes: args.space,
        complete: false,
        left_bucket: None,
        results: Vec::new(),
    };
    note(output, &announcement(args, rows.len(), server.address(), &bucket.name));

    let mut signals = Signals::watch()?;
    let measured = tokio::select! {
        biased;
        () = signals.next() => Err(CliError::interrupted("interrupted")),
        created = bucket.create() => match created {
            Err(CreateError::NotCreated(error)) => return Err(error),
            Err(CreateError::Unknown(error)) => Err(error),
            Ok(product) => {
                report.server = describe_server(status.as_ref(), product.as_deref());
                tokio::select! {
                    biased;
                    () = signals.next() => Err(CliError::interrupted("interrupted")),
                    done = measure(&rows, args.seconds, budget, &mut contender, &mut report.results, output) => done,
                }
            }
        },
    };
    report.complete = report.results.len() == rows.len();
    let removed = tokio::select! {
        biased;
        () = signals.next() => Err(CliError::interrupted("the clean-up was interrupted")),
        removed = clean_up(&bucket, &contender.prefix, !args.names_server(), context) => removed,
    };
    report.left_bucket = removed.is_err().then(|| bucket.name.clone());
    let printed = if report.results.is_empty() { Ok(()) } else { output.result(&report, || report.text()) };
    let Err(mut error) = removed else { return measured.and(printed) };
    if let Err(earlier) = measured {
        output.warning(earlier.message);
    }
    let name = &bucket.name;
    error.message = format!("the bucket {name} was not removed: {}", error.message);
    let endpoint = format!("{}://{}", if server.has_tls() { "https" } else { "http" }, server.address());
    let remedy =
        format!("`aws --endpoint-url {endpoint} s3 rb --force s3://{name}` removes it with all its objects");
    error.hint.get_or_insert(remedy);
    Err(error)
}

fn announcement(args: &ClusterBench, rows: usize, address: &str, bucket: &str) -> String {
    format!(
        "Measuring {address} at full load: {rows} rows of {} s each.\n\
         This stores at most {} before replication, in the new bucket {bucket}.\n\
         The bucket is removed at the end, also after Ctrl-C.",
        args.seconds.as_secs_f64(),
        format::size(args.space),
    )
}

/// Fails after the last row if any request has failed.
async fn measure(
    rows: &[Row],
    time: Duration,
    mut budget: SpaceBudget,
    contender: &mut Contender,
    results: &mut Vec<RowResult>,
    output: Output,
) -> Result<(), CliError> {
    let mut failures = Failures::default();
    for (row, number) in rows.iter().zip(1..) {
        note(output, &format!("[{number}/{}] {}, streams: {}", rows.len(), workload(row), row.streams));
        if let missing @ 1.. = row.working_set().saturating_sub(contender.stored(&row.folder())) {
            let filled =
                contender.run(&row.fill(FILL_STREAMS), row.folder(), 0, Duration::MAX, missing).await?;
            filled.failures.require_no_error()?;
        }
        // Gets go round all objects of their size, so that caches serve as few as possible.
        let working_set = if row.working_set() > 0 { usize::MAX } else { 0 };
        let max_requests = budget.max_requests(row);
        let turn = contender.run(row, row.folder(), working_set, time, max_requests).await?;
        budget.spend(row, turn.begun);
        results.push(RowResult::of(row, &turn, turn.begun == max_requests && turn.elapsed < time));
        failures.add(turn.failures);
    }
    let errors = failures.errors;
    failures
        .require_no_error()
        .map_err(|first| CliError::failed(format!("requests failed: {errors}. The first: {}", first.message)))
}

async fn clean_up(
    bucket: &ScratchBucket,
    prefix: &str,
    is_own_cluster: bool,
    context: &Context,
) -> Result<(), CliError> {
    let output = context.output;
    note(output, &format!("Removing the bucket {}. Ctrl-C would leave it there.", bucket.name));
    let (mut deleted, mut noted) = (0, Instant::now());
    let progress = |objects| {
        deleted += objects;
        if noted.elapsed() > CLEANUP_NOTE_INTERVAL {
            note(output, &format!("{deleted} objects are deleted"));
            noted = Instant::now();
        }
    };
    bucket.remove(&format!("{prefix}/"), progress).await?;
    note(output, "The bucket is removed.");
    if !is_own_cluster || purge(&bucket.name, context).await.is_err() {
        let name = &bucket.name;
        note(
            output,
            &format!(
                "A Distribute cluster keeps its trash until it expires, or until `dfsctl bucket purge {name}`."
            ),
        );
    }
    note(output, "");
    Ok(())
}

/// S3 cannot purge the trash of a deleted bucket.
async fn purge(name: &str, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let deleted = client.deleted_buckets().await?;
    let own = deleted.iter().find(|bucket| bucket.name == name);
    client.purge_bucket(own.ok_or_else(|| CliError::failed("the bucket is not this user's"))?).await?;
    Ok(())
}

/// Only operators may ask, and other users measure without it.
async fn cluster_status(context: &Context) -> Option<v1::ClusterStatusResponse> {
    context.client().await.ok()?.status().await.ok()
}

/// A benchmark must not be the reason why a cluster refuses its users' writes.
fn require_free_space(status: &v1::ClusterStatusResponse, space: u64) -> Result<(), CliError> {
    let alive = status.nodes.iter().filter(|node| node.is_alive);
    let Some(free) = alive.map(|node| node.free).collect::<Option<Vec<u64>>>() else { return Ok(()) };
    let (replicas, free) = (free.len().min(USUAL_REPLICAS) as u64, free.iter().sum::<u64>());
    let needed = space.saturating_mul(replicas);
    if needed <= free / 2 {
        return Ok(());
    }
    let message = format!(
        "the run may take {} with its replicas, which is more than half of the {} that are free",
        format::size(needed),
        format::size(free)
    );
    Err(CliError::failed(message).with_hint(format!("give --space {}M or less", (free / 2 / replicas) >> 20)))
}

fn is_loopback(address: &str) -> bool {
    address.starts_with("localhost:")
        || address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback())
}

/// As [`Output::note`], which panics if the terminal has closed, and would so prevent the clean-up.
fn note(output: Output, text: &str) {
    if !output.quiet && !output.is_json() {
        let _ = writeln!(std::io::stderr(), "{text}");
    }
}
