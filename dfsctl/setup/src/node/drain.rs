//! `dfsctl node drain`: begins a drain, and follows it.

use std::time::{Duration, Instant};

use dfs_client::{Client, v1};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::node_json;
use crate::machine::removal_checks::is_disk_joining;
use crate::machine::removal_plan::RemovalPlan;
use crate::{CliError, Context, Exit, Output};
use admin_json::node_state as state;

pub(super) const EXAMPLES: &str = "Examples:
  dfsctl node drain n4 --wait && dfsctl node remove n4
  dfsctl node drain n4                  # and look at `node show n4` now and then
  dfsctl node resume n4                 # changed your mind";

const LOOK: Duration = Duration::from_millis(500);
/// If the number of chunks has not fallen for so long, the command says what the drain may wait for.
const PATIENCE: Duration = Duration::from_secs(20);

pub(super) async fn run(client: &Client, node: &str, wait: bool, context: &Context) -> Result<(), CliError> {
    let mut info = client.drain_node(node).await?;
    if let Some(why) = too_few_nodes(client, node).await {
        context.output.warning(format!("{why}: {}", ways_out(node)));
    }
    if wait {
        context.set_interrupt_message(format!(
            "the drain of {node} goes on; `dfsctl node show {node}` says what is left, `dfsctl node resume {node}` ends it"
        ));
        info = follow(client, info, context.output).await?;
    }
    context.output.result(&node_json(&info), || match info.chunks {
        0 => format!("{node} has no chunks any more: `dfsctl node remove {node}`"),
        left => format!("{node} drains: {left} chunks are left"),
    })
}

/// Until nothing is left on the node, or the drain stands still and the cluster has too few nodes for it.
pub async fn follow(client: &Client, begun: v1::NodeInfo, output: Output) -> Result<v1::NodeInfo, CliError> {
    let bar = bar(output, begun.chunks);
    let (mut least, mut since, mut told) = (begun.chunks, Instant::now(), false);
    loop {
        let info = client.node(&begun.node_id).await?;
        bar.set_length(begun.chunks.max(info.chunks));
        bar.set_position(begun.chunks.saturating_sub(info.chunks));
        if info.state() != v1::NodeState::Draining {
            bar.finish_and_clear();
            let message = format!("somebody ended the drain: {} is {}", info.node_id, state(info.state));
            return Err(CliError::failed(message));
        }
        if info.chunks == 0 {
            bar.finish_and_clear();
            return Ok(info);
        }
        if info.chunks < least {
            (least, since, told) = (info.chunks, Instant::now(), false);
        } else if since.elapsed() >= PATIENCE && !told {
            if let Some(why) = too_few_nodes(client, &info.node_id).await {
                bar.finish_and_clear();
                return Err(CliError { exit: Exit::Conflict, ..CliError::failed(why) }
                    .with_hint(ways_out(&info.node_id)));
            }
            told = true;
            bar.suspend(|| output.note(waits_for(&info)));
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// It goes by the buckets, of which the node may have no chunk. So it refuses no drain that makes progress.
async fn too_few_nodes(client: &Client, node: &str) -> Option<String> {
    let (mut status, buckets) = (client.status().await.ok()?, client.buckets().await.ok()?);
    if is_disk_joining(&status, client).await {
        return None;
    }
    // These are worth waiting for too.
    for down in status.nodes.iter_mut().filter(|other| other.state() == v1::NodeState::Down) {
        down.set_state(v1::NodeState::Suspect);
    }
    let why = RemovalPlan::of_servers(&[node.to_owned()], &status).too_wide(&status, &buckets)?;
    Some(format!("the drain of {node} cannot end, because {why}"))
}

fn ways_out(node: &str) -> String {
    format!(
        "add a disk, and the drain goes on. Or end it with `dfsctl node resume {node}`. A disk can be replaced without a drain: \
         `dfsctl disk replace` and `dfsctl node replace --if-redundant` check that the other nodes can rebuild its chunks, and so \
         does `dfsctl serve` when it finds an empty disk at the same path"
    )
}

fn waits_for(info: &v1::NodeInfo) -> String {
    let (node, chunks) = (&info.node_id, info.chunks);
    match (info.is_alive, info.chunks_only_here) {
        (false, only @ 1..) => format!(
            "{chunks} chunks left on {node}, {only} of them with no other copy: start {node} and any other chunk server that \
             is down. `dfsctl cluster fsck` names the files that depend on them"
        ),
        _ => format!(
            "{chunks} chunks left on {node}: the other nodes must take them; `dfsctl node ls` shows whether they are up and have \
             room. If there are not more nodes than a chunk has copies or shards, add one, or ask for fewer with `dfsctl \
             bucket set BUCKET --copies N` or `--erasure K+M`"
        ),
    }
}

fn bar(output: Output, chunks: u64) -> ProgressBar {
    if !output.draws_progress() {
        return ProgressBar::hidden();
    }
    let bar = ProgressBar::with_draw_target(Some(chunks), ProgressDrawTarget::stderr_with_hz(10));
    let style = ProgressStyle::with_template("{wide_bar} {pos}/{len} chunks left the node, ETA {eta}");
    bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
    bar
}
