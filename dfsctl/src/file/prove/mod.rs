//! `dfsctl prove`.

mod abi;
mod commitment;
mod evm;

use dfs_client::{DfsError, ErrorCode, FileRef, NodePossession, PossessionReport, Progress, ProveOptions};
use serde_json::{Value, json};

use super::address::Address;
use super::not_found::explained;
use crate::progress::Bar;
use crate::{CliError, Context, format, table};

const EXAMPLES: &str = "\
Examples:
  dfsctl prove dfs://docs/film.mkv
  dfsctl prove dfs://docs/film.mkv --samples 8
  dfsctl prove dfs://docs/film.mkv --evm                     calldata that registers the file
  dfsctl prove dfs://docs/film.mkv --evm --challenge 0x...   calldata that answers a round

The exit code is 7 if a copy is wrong or absent, and else 6 if a node did not answer.";
const FOR_DIRECTORY: &str = "name one file; `dfsctl cluster fsck --verify` checks whole buckets";
/// Failures of one node that the text describes.
const SHOWN_FAILURES: usize = 3;

/// Have the chunk servers prove that they hold every copy and shard of a file
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ProveArgs {
    /// dfs://BUCKET/KEY
    #[arg(value_name = "FILE")]
    file: String,
    /// This version instead of the current one
    #[arg(long, value_name = "VERSION")]
    version: Option<u64>,
    /// Random groups of 64 KiB to ask of each copy, 1 to 64 [default: 1]. With --evm: leaves of 1 KiB in each round, 1 to 32
    /// [default: 20]
    #[arg(long, value_name = "N")]
    #[arg(value_parser = crate::flag_values::count(1..=ProveOptions::MAX_SAMPLES))]
    samples: Option<u32>,
    /// Print calldata for the contract in examples/ethereum. Nothing is sent to any chain
    #[arg(long)]
    evm: bool,
    /// With --evm: blocks from one round to the next [default: 7200]
    #[arg(long, requires = "evm", value_name = "BLOCKS", value_parser = crate::flag_values::count(1..=u32::MAX))]
    period: Option<u32>,
    /// With --evm: answer a round. HEX is what the contract's `challenge` returns
    #[arg(long, requires = "evm", conflicts_with_all = ["samples", "period"], value_name = "HEX")]
    challenge: Option<String>,
}

pub(crate) async fn run(args: ProveArgs, context: &Context) -> Result<(), CliError> {
    let address = Address::parse(&args.file)?;
    if address.is_directory() {
        return Err(CliError::usage(format!("{address} names a directory")).with_hint(FOR_DIRECTORY));
    }
    let mut file = FileRef::from(&address.file()?);
    if let Some(version) = args.version {
        file = file.at_version(version);
    }
    if args.evm {
        return evm::run(&args, &address, file, context).await;
    }
    let client = context.client().await?;
    let (samples, progress) = (args.samples.unwrap_or(1), Progress::new());
    let bar = Bar::follow(context.output, &progress, None);
    let report = client.prove(file, ProveOptions { samples, progress }).await;
    drop(bar);
    let report = explained(&client, &address, report, FOR_DIRECTORY).await?;
    context.output.result(&report_json(&address, &report, samples), || report_text(&address, &report))?;
    verdict(&report)
}

fn report_json(address: &Address, report: &PossessionReport, samples: u32) -> Value {
    let nodes = report.nodes.iter().map(|(name, node)| {
        json!({
            "node": name, "proven": node.proven, "wrong": node.wrong, "absent": node.absent,
            "unanswered": node.unanswered, "moved": node.moved,
        })
    });
    let failures = report.nodes.values().flat_map(|node| &node.failures).map(|copy| {
        json!({
            "node": copy.node, "index": copy.index, "chunk_id": copy.chunk.to_string(), "shard": copy.shard,
            "outcome": copy.outcome, "reason": copy.reason,
        })
    });
    json!({
        "path": address.to_string(),
        "version": report.info.version,
        "ok": report.is_proven(),
        "chunks": if report.info.inline { 0 } else { report.info.chunks },
        "samples": samples,
        "fewest_copies": report.fewest_copies,
        "nodes": nodes.collect::<Value>(),
        "failures": failures.collect::<Value>(),
    })
}

fn report_text(address: &Address, report: &PossessionReport) -> String {
    let file = format::printable(&format!("{address}, version {}", report.info.version));
    let Some(fewest) = report.fewest_copies else {
        return format!("{file}: nothing to challenge. The file is small, and kept by the metadata servers");
    };
    let rows = report.nodes.iter().map(|(name, node)| {
        let [proven, wrong, absent, unanswered, moved] =
            [node.proven, node.wrong, node.absent, node.unanswered, node.moved]
                .map(|count| count.to_string());
        [format::printable(name), proven, wrong, absent, unanswered, moved]
    });
    let mut lines =
        vec![table::table(["NODE", "PROVEN", "WRONG", "ABSENT", "UNANSWERED", "MOVED"], &["MOVED"], rows)];
    for copy in report.nodes.values().flat_map(|node| node.failures.iter().take(SHOWN_FAILURES)) {
        let shard = copy.shard.map(|shard| format!(", shard {shard}")).unwrap_or_default();
        lines
            .push(format::printable(&format!("{}, chunk {}{shard}: {}", copy.node, copy.index, copy.reason)));
    }
    lines.push(match fewest {
        0 => format!("{file}: a chunk has no proven copy"),
        1 => format!("{file}: each chunk has at least 1 proven copy"),
        _ => format!("{file}: each chunk has at least {fewest} proven copies"),
    });
    lines.join("\n")
}

fn verdict(report: &PossessionReport) -> Result<(), CliError> {
    let names = |count: fn(&NodePossession) -> u64| {
        let nodes = report.nodes.iter().filter(|(_, node)| count(node) > 0);
        nodes.map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ")
    };
    let (failed, silent) = (names(|node| node.wrong + node.absent), names(|node| node.unanswered));
    let (code, message, hint) = if !failed.is_empty() {
        let hint = "they were reported to the cluster; if this command names a node again, tell the operator";
        (ErrorCode::Integrity, format!("wrong or absent copies on {failed}"), hint)
    } else if !silent.is_empty() {
        let hint = "the copies there may be good; `dfsctl node ls` shows which chunk servers are up";
        (ErrorCode::Unavailable, format!("no proof came from {silent}"), hint)
    } else if !report.is_proven() {
        let message = "the cluster lists too few copies or shards to read the file".to_owned();
        (ErrorCode::Integrity, message, "`dfsctl stat` shows its worst chunk")
    } else {
        return Ok(());
    };
    Err(CliError::from(DfsError::new(code, message)).with_hint(hint))
}
