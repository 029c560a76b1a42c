//! `dfsctl cluster end-recovery`: waits until the chunk servers are counted, ends the recovery, and says what cannot be read.

use std::time::Duration;

use dfs_client::{Client, v1};
use dfsctl_kit::countdown::Countdown;
use serde_json::json;

use crate::{CliError, Context, Exit, format};

const LOOK: Duration = Duration::from_millis(500);

/// After a recovery: allow the cluster again to delete chunks that no file uses
///
/// Until then chunk servers keep everything, because a newer backup or the disk of a lost metadata server may
/// still turn up. `dfsctl cluster status` says how much that is. The command first waits until the chunks of all
/// chunk servers that are up are counted, and names those that are down. If chunks cannot be read then, it ends the
/// recovery and exits with 1. Copies of those chunks are kept wherever they turn up.
#[derive(clap::Args, Debug)]
#[command(after_help = "Example: dfsctl cluster end-recovery")]
pub(crate) struct EndRecoveryArgs {
    #[command(flatten)]
    countdown: Countdown,
}

pub async fn run(args: EndRecoveryArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let Some((open, down)) = until_counted(&client, context).await? else {
        let value = json!({ "ended": false, "kept_copies": 0, "kept_bytes": 0, "nodes_not_counted": [], "unreadable_chunks": null });
        return context.output.result(&value, || "no recovery is open".to_owned());
    };
    let mut plan = format!(
        "This ends the recovery. The chunk servers then delete {} that no file refers to, which a newer backup would need.",
        format::size(open.kept_bytes)
    );
    if let unreadable @ 1.. = cluster_health::unreadable_chunks(&client.status().await?) {
        plan +=
            &format!("\n{unreadable} chunks cannot be read now: `dfsctl cluster fsck` names their files.");
    }
    args.countdown.announce(context, &plan).await?;
    context.set_interrupt_message(
        "interrupted; `dfsctl cluster status` says whether the recovery is still open",
    );
    client.end_recovery(open.position).await?;
    let unreadable = cluster_health::unreadable_chunks(&client.status().await?);
    if !down.is_empty() {
        context.output.warning(format!(
            "not counted, because down: {}. When such a node is back, it keeps what files need and loses the rest; \
             `dfsctl cluster check` then says whether it lacks chunks",
            down.join(", ")
        ));
    }
    let value = json!({
        "ended": true,
        "kept_copies": open.kept_copies,
        "kept_bytes": open.kept_bytes,
        "nodes_not_counted": down,
        "unreadable_chunks": unreadable,
    });
    context.output.result(&value, || {
        let next = match down.is_empty() || unreadable > 0 {
            true => "",
            false => {
                "\n\nIf the nodes that are down are lost for good, next:\n\n  dfsctl machine remove --absent"
            }
        };
        format!(
            "the recovery is over: the cluster deletes again what no file refers to ({} on {} nodes){next}",
            format::size(open.kept_bytes),
            open.nodes_counted,
        )
    })?;
    if unreadable == 0 {
        return Ok(());
    }
    Err(CliError::failed(format!("the recovery is over, but {unreadable} chunks cannot be read")).with_hint(
        "keep every disk, and start all chunk servers, also those that were drained or added after the older state. \
         `dfsctl cluster check` says what else may bring the chunks back, and `dfsctl cluster fsck` names the files",
    ))
}

/// The open recovery as soon as it can end, and the nodes that are down and not counted. None: none is open.
async fn until_counted(
    client: &Client,
    context: &Context,
) -> Result<Option<(v1::OpenRecovery, Vec<String>)>, CliError> {
    context.set_interrupt_message("interrupted; the recovery stays open");
    let (mut position, mut told, mut told_of_rollback) = (None, Vec::new(), false);
    loop {
        let status = client.status().await?;
        if let Some(rollback) = &status.rollback {
            if rollback.ahead.is_empty() && rollback.silent.is_empty() {
                if !std::mem::replace(&mut told_of_rollback, true) {
                    context.output.note("the metadata went back in time: waiting for its recovery to open");
                }
                tokio::time::sleep(LOOK).await;
                continue;
            }
            let message = "the recovery stays open: the metadata went back in time, and a member may have the newer state";
            return Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) }
                .with_hint("`dfsctl cluster check` shows the way out"));
        }
        let Some(open) = status.recovery else { return Ok(None) };
        if *position.get_or_insert(open.position) != open.position {
            let message = "another recovery has begun meanwhile, and stays open";
            return Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) }
                .with_hint("look at it with `dfsctl cluster status`"));
        }
        let progress = status.recovery_progress.unwrap_or_else(|| estimated_progress(&open, &status.nodes));
        if !progress.listening && progress.counting.is_empty() {
            return Ok(Some((open, progress.down)));
        }
        if !progress.counting.is_empty() && progress.counting != told {
            context.output.note(format!(
                "waiting until the chunks of {} are counted; a chunk server that is stopped is left out",
                progress.counting.join(", ")
            ));
            told = progress.counting;
        }
        tokio::time::sleep(LOOK).await;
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
