//! `dfsctl cluster balance`: shows, plans, starts, follows and pauses rebalancing.

use std::time::Duration;

use dfs_client::v1::BalanceState;
use dfs_client::{Client, v1};
use indicatif::{HumanDuration, ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde_json::{Value, json};

use crate::{CliError, Context, Exit, Output, format, table};

const POLL: Duration = Duration::from_millis(500);

const EXAMPLES: &str = "Examples:
  dfsctl cluster balance                                # each node's share, and the progress
  dfsctl cluster balance --dry-run --add 16T,rack-4     # what one more node would get
  dfsctl cluster balance --dry-run --drain n2           # whether the others have room
  dfsctl cluster balance --now --wait                   # after adding a node
  dfsctl cluster balance --pause";

/// Show how evenly the chunk servers are filled, and control rebalancing
///
/// Each node has a share of the stored bytes, by its capacity and within the limits of failure domains. When a node has been
/// more than 5 points of its capacity from its share for 10 minutes, chunks move until all are within 1 point. Moves yield to
/// users, repair and drains.
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(super) struct BalanceArgs {
    /// Only show what would move, and the least time for it
    #[arg(long, conflicts_with_all = ["now", "wait", "pause", "resume"])]
    dry_run: bool,
    /// With --dry-run: plan with one more node of this size in this failure domain. Can be repeated
    #[arg(long, value_name = "SIZE,DOMAIN", value_parser = planned_node, requires = "dry_run")]
    add: Vec<v1::HypotheticalNode>,
    /// With --dry-run: plan with this node drained. Can be repeated
    #[arg(long, value_name = "NODE", value_delimiter = ',', requires = "dry_run")]
    drain: Vec<String>,
    /// Start at once, if a node is more than 1 point from its share
    #[arg(long)]
    now: bool,
    /// Wait until the nodes are balanced. Ctrl-C ends the waiting, not the moves
    #[arg(long)]
    wait: bool,
    /// Move nothing until --resume. Repair and drains go on
    #[arg(long, conflicts_with_all = ["now", "wait", "resume"])]
    pause: bool,
    /// End a pause
    #[arg(long)]
    resume: bool,
}

fn planned_node(text: &str) -> Result<v1::HypotheticalNode, String> {
    let parts = text.split_once(',').filter(|(_, domain)| !domain.is_empty());
    let (size, domain) = parts.ok_or("write a size and a failure domain, such as 16T,rack-4")?;
    match format::parse_size(size)? {
        0 => Err("the size must be above 0".to_owned()),
        capacity => Ok(v1::HypotheticalNode { capacity, domain: domain.to_owned() }),
    }
}

pub(super) async fn run(args: BalanceArgs, client: &Client, context: &Context) -> Result<(), CliError> {
    // clap waives `requires` if what is required conflicts with another argument that is present.
    if !args.dry_run && args.add.len() + args.drain.len() > 0 {
        return Err(CliError::usage("--add and --drain only plan: give them with --dry-run alone"));
    }
    let mut report = match (args.pause, args.resume) {
        (true, _) => client.pause_rebalancing().await?,
        (_, true) => client.resume_rebalancing().await?,
        _ => client.plan_balance(args.add, args.drain).await?,
    };
    if args.now {
        report = client.start_rebalancing().await?;
    }
    if args.wait {
        context.set_interrupt_message("rebalancing goes on; `dfsctl cluster balance --pause` stops it");
        let bar = bar(context.output);
        let followed = follow(client, report, args.now, &bar, context.output).await;
        bar.finish_and_clear();
        report = followed?;
    }
    context.output.result(&report_json(&report), || text(&report, args.dry_run))
}

/// Until the nodes are balanced. It is an error if that needs an operator.
async fn follow(
    client: &Client,
    mut report: v1::BalanceReport,
    now: bool,
    bar: &ProgressBar,
    output: Output,
) -> Result<v1::BalanceReport, CliError> {
    let mut told = (BalanceState::Running, false);
    loop {
        match report.state() {
            BalanceState::Balanced => return Ok(report),
            BalanceState::Scheduled | BalanceState::Running | BalanceState::Yielding => {}
            _ => {
                let message = format!("rebalancing is {}", state_text(&report));
                return Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) });
            }
        }
        bar.set_length(report.moved_bytes.saturating_add(report.bytes_to_move));
        bar.set_position(report.moved_bytes);
        let news = (report.state(), !report.last_error.is_empty());
        if std::mem::replace(&mut told, news) != news {
            bar.suspend(|| output.note(state_text(&report)));
        }
        tokio::time::sleep(POLL).await;
        // A new leader does not know of the start.
        report = match now && report.state() == BalanceState::Scheduled {
            true => client.start_rebalancing().await?,
            false => client.balance().await?,
        };
    }
}

fn bar(output: Output) -> ProgressBar {
    if !output.draws_progress() {
        return ProgressBar::hidden();
    }
    let bar = ProgressBar::with_draw_target(Some(0), ProgressDrawTarget::stderr_with_hz(10));
    let style = ProgressStyle::with_template("{wide_bar} {bytes}/{total_bytes} moved, ETA {eta}");
    bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
    bar
}

fn state_word(state: BalanceState) -> &'static str {
    match state {
        BalanceState::Unspecified => "unknown",
        BalanceState::Balanced => "balanced",
        BalanceState::Scheduled => "scheduled",
        BalanceState::Running => "running",
        BalanceState::Yielding => "yielding",
        BalanceState::Stalled => "stalled",
        BalanceState::Paused => "paused",
        BalanceState::Recovery => "recovery",
        BalanceState::NeedsFeatureLevel => "needs_feature_level",
    }
}

fn state_text(report: &v1::BalanceReport) -> String {
    let starts_in = HumanDuration(Duration::from_millis(report.starts_in_ms));
    match report.state() {
        BalanceState::Scheduled => format!("scheduled: starts in {starts_in}, or with --now"),
        BalanceState::Running if !report.last_error.is_empty() => {
            format!("running, with failures: {}", format::printable(&report.last_error))
        }
        BalanceState::Yielding => "yielding: repair or a drain comes first".to_owned(),
        BalanceState::Stalled => format!(
            "stalled: no further chunk can move within its failure domains and the free space. Add a node to the fullest \
             domain; the next try is in {starts_in}"
        ),
        BalanceState::Paused => "paused: `dfsctl cluster balance --resume` ends the pause".to_owned(),
        BalanceState::Recovery => "stopped for a recovery: `dfsctl cluster end-recovery` ends it".to_owned(),
        BalanceState::NeedsFeatureLevel => {
            "off below feature level 9: see `dfsctl cluster feature-level`".to_owned()
        }
        state => state_word(state).to_owned(),
    }
}

fn points(report: &v1::BalanceReport) -> f64 {
    f64::from(report.deviation) / 100.0
}

fn text(report: &v1::BalanceReport, dry_run: bool) -> String {
    let row = |node: &v1::NodeBalance| {
        let of_capacity =
            |bytes| format!("{} ({})", format::size(bytes), format::percent(bytes, node.capacity));
        let sign = if node.share_bytes < node.stored_bytes { '-' } else { '+' };
        [
            match node.node_id.as_str() {
                "" => "(new)".to_owned(),
                name if node.draining => format!("{name} (drains)"),
                name => name.to_owned(),
            },
            format::printable(&node.domain),
            format::size(node.capacity),
            of_capacity(node.stored_bytes),
            of_capacity(node.share_bytes),
            format!("{sign}{}", format::size(node.share_bytes.abs_diff(node.stored_bytes))),
        ]
    };
    let header = ["NODE", "DOMAIN", "CAPACITY", "STORED", "SHARE", "CHANGE"];
    let nodes = table::table(header, &["CAPACITY", "DOMAIN"], report.nodes.iter().map(row));
    let mut fields = Vec::new();
    if !dry_run {
        fields.push(("state", state_text(report)));
        fields.push(("moved", format::size(report.moved_bytes)));
    }
    let threshold = match (dry_run, report.above_threshold) {
        (false, _) => "",
        (true, true) => ": rebalancing starts by itself",
        (true, false) => ": too little for rebalancing to start by itself",
    };
    fields.push(("deviation", format!("{:.1} points{threshold}", points(report))));
    if dry_run || report.state() != BalanceState::Balanced {
        let seconds = report.seconds.filter(|seconds| *seconds > 0);
        let time =
            seconds.map(|seconds| format!(", at least {}", HumanDuration(Duration::from_secs(seconds))));
        fields.push(("to move", format::size(report.bytes_to_move) + &time.unwrap_or_default()));
    }
    if report.unplaced_bytes > 0 {
        let size = format::size(report.unplaced_bytes);
        fields.push(("no room", format!("{size}: add a node, or lower the number of copies")));
    }
    let fields = table::fields(fields.into_iter().map(|(name, value)| [name.to_owned(), value]));
    format!("{nodes}\n\n{fields}")
}

fn report_json(report: &v1::BalanceReport) -> Value {
    let node = |node: &v1::NodeBalance| {
        json!({
            "node_id": Some(&node.node_id).filter(|name| !name.is_empty()),
            "domain": node.domain,
            "capacity": node.capacity,
            "stored_bytes": node.stored_bytes,
            "share_bytes": node.share_bytes,
            "draining": node.draining,
        })
    };
    let waits = matches!(report.state(), BalanceState::Scheduled | BalanceState::Stalled);
    json!({
        "state": state_word(report.state()),
        "starts_in_ms": waits.then_some(report.starts_in_ms),
        "moved_bytes": report.moved_bytes,
        "last_error": Some(&report.last_error).filter(|error| !error.is_empty()),
        "nodes": report.nodes.iter().map(node).collect::<Vec<_>>(),
        "bytes_to_move": report.bytes_to_move,
        "unplaced_bytes": report.unplaced_bytes,
        "seconds": report.seconds,
        "deviation_points": points(report),
        "above_threshold": report.above_threshold,
    })
}
