//! `dfsctl cluster end-recovery`: waits until the chunk servers are counted, ends the recovery, and says what cannot be read.

use std::time::Duration;

use dfs_client::{Client, v1};
use dfsctl_kit::countdown::Countdown;
use serde_json::json;
use tokio::time::Instant;

use super::revived_access;
use crate::{CliError, Context, Exit, format};

const LOOK: Duration = Duration::from_millis(500);
const TELLING: Duration = Duration::from_secs(15);
/// The members copy their state into a new group, which takes longer for a large one.
const OPENING: Duration = Duration::from_secs(600);

/// After a recovery: allow the cluster again to delete chunks that no file uses
///
/// Until then chunk servers keep everything, because a newer backup or the disk of a lost metadata server may
/// still turn up. `dfsctl cluster status` says how much that is. The command first waits until the chunks of all
/// chunk servers that are up are counted, and names those that are down. If chunks cannot be read then, it ends the
/// recovery and exits with 1. Copies of those chunks are kept wherever they turn up. A chunk server that was not
/// counted keeps its newer chunks until you run the command again.
#[derive(clap::Args, Debug)]
#[command(after_help = "Example: dfsctl cluster end-recovery")]
pub(crate) struct EndRecoveryArgs {
    #[command(flatten)]
    countdown: Countdown,
}

/// What the chunk servers delete once the operator agrees.
struct Cost {
    /// Without a position if none is open, and only nodes that have missed its end keep chunks.
    open: v1::OpenRecovery,
    /// Nodes that are ahead, and counted.
    told: Vec<String>,
    /// Nodes that are down, and not counted.
    down: Vec<String>,
    unknown_members: Vec<String>,
}

pub async fn run(args: EndRecoveryArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    open_if_needed(&client, args.countdown, context).await?;
    let Some(cost) = until_counted(&client, context).await? else {
        let value = json!({ "ended": false, "kept_copies": 0, "kept_bytes": 0, "nodes_not_counted": [], "unreadable_chunks": null });
        return context.output.result(&value, || "no recovery is open".to_owned());
    };
    let unreadable = cluster_health::unreadable_chunks(&client.status().await?);
    args.countdown.announce(context, &cost.plan(unreadable)).await?;
    context.set_interrupt_message(
        "interrupted; `dfsctl cluster status` says whether the recovery is still open",
    );
    let Cost { open, told, down, .. } = cost;
    client.end_recovery_on(open.position, &told).await?;
    let status = until_told(&client, &told).await?;
    let unreadable = cluster_health::unreadable_chunks(&status);
    let keeping: Vec<&str> = status.ahead.iter().map(|node| node.node_id.as_str()).collect();
    if !down.is_empty() {
        context.output.warning(format!(
            "not counted, because down: {}. When such a node is back, it keeps its newer chunks until you run this command again; \
             `dfsctl cluster check` says so, and whether it lacks chunks",
            down.join(", ")
        ));
    }
    if !keeping.is_empty() {
        context
            .output
            .warning(format!("{} still keep their chunks: run this command again", keeping.join(", ")));
    }
    let value = json!({
        "ended": true,
        "kept_copies": open.kept_copies,
        "kept_bytes": open.kept_bytes,
        "nodes_not_counted": down,
        "unreadable_chunks": unreadable,
    });
    // A new disk is about to take the place of such a node.
    let is_replaced =
        |name: &String| status.nodes.iter().any(|node| node.node_id == *name && !node.waits_for.is_empty());
    context.output.result(&value, || {
        let next = match down.iter().all(|name| is_replaced(name) || is_alive(&status, name)) || unreadable > 0 {
            true => "",
            false => {
                "\n\nIf the nodes that are down are lost for good, next:\n\n  dfsctl machine remove --absent"
            }
        };
        let since = if open.from_backup { revived_access::BACKUP } else { revived_access::EARLIER_STATE };
        format!(
            "the recovery is over: the cluster deletes again what no file refers to ({} on {} nodes)\n\n{}{next}",
            format::size(open.kept_bytes),
            open.nodes_counted,
            revived_access::notice("dfsctl", since)
        )
    })?;
    if unreadable == 0 {
        return Ok(());
    }
    let mut message = format!("the recovery is over, but {unreadable} chunks cannot be read");
    let silent: Vec<_> =
        status.nodes.iter().filter(|node| !node.is_alive).map(|node| &*node.node_id).collect();
    if !silent.is_empty() {
        message += &format!(" while these chunk servers are down: {}", silent.join(", "));
    }
    Err(CliError::failed(message).with_hint(
        "keep every disk, and start all chunk servers, also those that were drained or added after the older state. \
         `dfsctl cluster check` says what else may bring the chunks back, and `dfsctl cluster fsck` names the files",
    ))
}

impl Cost {
    fn plan(&self, unreadable: u64) -> String {
        let mut plan = format!(
            "This ends the recovery. The chunk servers then delete {} that no file refers to, which a newer backup would need.",
            format::size(self.open.kept_bytes)
        );
        if !self.unknown_members.is_empty() {
            plan += &format!(
                "\nThe disks of {} may have newer metadata, whose files this destroys.",
                self.unknown_members.join(", ")
            );
        }
        if unreadable > 0 {
            plan += &format!(
                "\n{unreadable} chunks cannot be read now: `dfsctl cluster fsck` names their files."
            );
        }
        plan
    }
}

/// Too few chunk servers may have shown a rollback to open a recovery by themselves. Without one, positions would be used twice.
async fn open_if_needed(client: &Client, countdown: Countdown, context: &Context) -> Result<(), CliError> {
    let before = client.status().await?;
    if before.rollback.is_some() || !before.ahead.iter().any(|node| node.went_back) {
        return Ok(());
    }
    let plan = format!(
        "{} heard of later metadata than the cluster has, so a recovery opens first. Writes pause while the metadata servers form a \
         new group.",
        before.nodes_ahead.join(", ")
    );
    countdown.announce_reversible(context, &plan).await?;
    let position = |status: &v1::ClusterStatusResponse| status.recovery.map(|open| open.position);
    let began = Instant::now();
    loop {
        match client.status().await {
            Ok(status)
                if status.rollback.is_some()
                    || position(&status) != position(&before)
                    || status.nodes_ahead.is_empty() =>
            {
                return Ok(());
            }
            Ok(_) => drop(client.open_recovery().await?),
            Err(error) if error.is_retryable() => {}
            Err(error) => return Err(error.into()),
        }
        await_opening(began).await?;
    }
}

/// Waits until it is time to ask again whether the recovery is open.
async fn await_opening(since: Instant) -> Result<(), CliError> {
    if since.elapsed() >= OPENING {
        let message =
            format!("the recovery has not opened in {} minutes, and was not ended", OPENING.as_secs() / 60);
        return Err(CliError::failed(message).with_hint(
            "`dfsctl cluster check` says what the metadata servers wait for. Then run this command again",
        ));
    }
    tokio::time::sleep(LOOK).await;
    Ok(())
}

/// Waits until the chunk servers that are up are counted. None: no recovery is open, and no node keeps chunks.
async fn until_counted(client: &Client, context: &Context) -> Result<Option<Cost>, CliError> {
    context.set_interrupt_message("interrupted; the recovery stays open");
    let (mut position, mut awaited, mut opening_since) = (None, Vec::new(), None);
    loop {
        let status = match (client.status().await, opening_since) {
            // The leader starts again in the new group.
            (Err(error), Some(since)) if error.is_retryable() => {
                await_opening(since).await?;
                continue;
            }
            (status, _) => status?,
        };
        if status
            .rollback
            .as_ref()
            .is_some_and(|rollback| !rollback.ahead.is_empty() || !rollback.silent.is_empty())
        {
            let message = "the recovery stays open: the metadata went back in time, and a member may have the newer state";
            return Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) }
                .with_hint("`dfsctl cluster check` shows the way out"));
        }
        if status.rollback.is_some() {
            if opening_since.is_none() {
                context.output.note("the metadata went back in time: waiting for its recovery to open");
            }
            await_opening(*opening_since.get_or_insert_with(Instant::now)).await?;
            continue;
        }
        let Some((open, progress)) = progress(&status) else { return Ok(None) };
        if *position.get_or_insert(open.position) != open.position {
            let message = "another recovery has begun meanwhile, and stays open";
            return Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) }
                .with_hint("look at it with `dfsctl cluster status`"));
        }
        if !progress.listening && progress.counting.is_empty() {
            let told =
                status.ahead.into_iter().filter(|node| node.counted).map(|node| node.node_id).collect();
            return Ok(Some(Cost {
                open,
                told,
                down: progress.down,
                unknown_members: status.unknown_members,
            }));
        }
        if !progress.counting.is_empty() && progress.counting != awaited {
            context.output.note(format!(
                "waiting until the chunks of {} are counted; a chunk server that is stopped is left out",
                progress.counting.join(", ")
            ));
            awaited = progress.counting;
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// Of the open recovery, or else of the nodes that are ahead.
fn progress(status: &v1::ClusterStatusResponse) -> Option<(v1::OpenRecovery, v1::RecoveryProgress)> {
    if let Some(open) = status.recovery {
        let progress = status.recovery_progress.clone();
        return Some((open, progress.unwrap_or_else(|| estimated_progress(&open, &status.nodes))));
    }
    let (mut kept, mut progress) = (v1::OpenRecovery::default(), v1::RecoveryProgress::default());
    for node in &status.ahead {
        kept.kept_copies += node.kept_copies;
        kept.kept_bytes += node.kept_bytes;
        match (node.counted, is_alive(status, &node.node_id)) {
            (true, _) => kept.nodes_counted += 1,
            (false, true) => progress.counting.push(node.node_id.clone()),
            (false, false) => progress.down.push(node.node_id.clone()),
        }
    }
    (!status.ahead.is_empty()).then_some((kept, progress))
}

fn is_alive(status: &v1::ClusterStatusResponse, name: &str) -> bool {
    status.nodes.iter().any(|node| node.node_id == name && node.is_alive)
}

/// The nodes hear of it with their next heartbeat. One that misses it goes on keeping its chunks.
async fn until_told(client: &Client, told: &[String]) -> Result<v1::ClusterStatusResponse, CliError> {
    let end = Instant::now() + TELLING;
    loop {
        let status = client.status().await?;
        let is_awaited =
            |node: &v1::NodeAhead| told.contains(&node.node_id) && is_alive(&status, &node.node_id);
        if Instant::now() >= end || !status.ahead.iter().any(is_awaited) {
            return Ok(status);
        }
        tokio::time::sleep(LOOK / 5).await;
    }
}

/// A leader before release 0.10 says only how many nodes are counted.
fn estimated_progress(open: &v1::OpenRecovery, nodes: &[v1::NodeInfo]) -> v1::RecoveryProgress {
    let names = |is_down: bool| -> Vec<String> {
        let chosen = nodes.iter().filter(|node| (node.state() == v1::NodeState::Down) == is_down);
        chosen.map(|node| node.node_id.clone()).collect()
    };
    let counting = Some(names(false)).filter(|up| up.len() > open.nodes_counted as usize).unwrap_or_default();
    v1::RecoveryProgress { listening: false, counting, down: names(true) }
}

/// What `cluster status` says of an open recovery.
pub(super) fn described(open: &v1::OpenRecovery, nodes: usize) -> String {
    let of = if open.from_backup { "a backup" } else { "the older state of a metadata server" };
    format!(
        "{} out of {of}; chunk servers keep {} copies ({}) that no file refers to, counted on {} of {nodes} nodes: \
         `dfsctl cluster end-recovery` lets them go",
        format::time(open.unix_ms),
        open.kept_copies,
        format::size(open.kept_bytes),
        open.nodes_counted,
    )
}
