//! `dfsctl node`.

pub mod drain;
pub(crate) mod liveness;
pub mod pending_inventory;
pub mod redundancy;

use clap::Subcommand;
use cluster_health::distrust_remedy;
use dfs_client::v1;
use dfsctl_kit::countdown::Countdown;
use serde_json::{Value, json};

use crate::{CliError, Context, format, table};
use admin_json::node_state as state;

/// Look at chunk servers, drain and remove them
#[derive(clap::Args, Debug)]
pub struct NodeArgs {
    #[command(subcommand)]
    command: NodeCommand,
}

#[derive(Subcommand, Debug)]
enum NodeCommand {
    /// List chunk servers
    Ls,
    /// Show a chunk server
    Show { node: String },
    /// Move all chunks to other nodes. Also works for a node that is dead for good
    #[command(after_help = drain::EXAMPLES)]
    Drain {
        node: String,
        /// Wait until no chunk is left on it. Ctrl-C ends the waiting, not the drain
        #[arg(long)]
        wait: bool,
    },
    /// End a drain. The copies that are left on the node count again
    Resume { node: String },
    /// Accept that the node lost its missing chunks. The cluster stops listing them there
    ConfirmLoss {
        node: String,
        #[command(flatten)]
        countdown: Countdown,
    },
    /// Believe a node again that has failed a proof of possession, once you have found and removed the cause
    Trust { node: String },
    /// Allow a new disk to take the place of the node's old one. From then on the copies on the old disk are lost
    ///
    /// A chunk server with an empty data directory is not taken in while the cluster has chunks on its old one,
    /// because a disk that is not mounted looks the same. `dfsctl node ls` shows which server waits.
    #[command(
        after_help = "Examples:\n  dfsctl node ls               n2 waits: its data directory is empty\n  dfsctl node replace n2       the old disk of n2 is lost; it starts with the new one"
    )]
    Replace {
        node: String,
        /// Refuse if a chunk of the old disk cannot be read from the other nodes
        #[arg(long)]
        if_redundant: bool,
        #[command(flatten)]
        countdown: Countdown,
    },
    /// Remove a node that has no chunks any more
    ///
    /// A server of this name is not taken in any more, until you allow it with `dfsctl node allow`.
    Remove {
        node: String,
        #[command(flatten)]
        countdown: Countdown,
    },
    /// Let a server take the name of a removed node
    ///
    /// Only the data directory that was removed stays refused. Empty no other: after a restore it may have the only copies.
    Allow { node: String },
}

pub async fn run(args: NodeArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    match args.command {
        NodeCommand::Ls => {
            let nodes = client.nodes().await?.nodes;
            let value = json!({ "nodes": nodes.iter().map(node_json).collect::<Vec<_>>() });
            context.output.result(&value, || listed(&nodes))
        }
        NodeCommand::Show { node } => {
            let value = node_json(&client.node(&node).await?);
            context.output.result(&value, || {
                let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                let fields = value.as_object().into_iter().flatten();
                table::fields(fields.map(|(field, value)| [field.clone(), text(value)]))
            })
        }
        NodeCommand::Drain { node, wait } => drain::run(&client, &node, wait, context).await,
        NodeCommand::Resume { node } => {
            let info = client.resume_node(&node).await?;
            context.output.result(&node_json(&info), || format!("{node} is {}", state(info.state)))
        }
        NodeCommand::ConfirmLoss { node, countdown } => {
            let before = client.node(&node).await?;
            if before.absence_held {
                let plan =
                    format!("This will give up the {} copies that {node} lacks.", before.absent_chunks);
                countdown.announce(context, &plan).await?;
            }
            let info = client.confirm_loss(&node).await?;
            context.output.result(&node_json(&info), || {
                format!(
                    "{} missing chunks of {node} are taken for lost, and are repaired where another copy is left",
                    info.absent_chunks
                )
            })
        }
        NodeCommand::Trust { node } => {
            let info = client.trust_node(&node).await?;
            context.output.result(&node_json(&info), || format!("{node} is trusted"))
        }
        NodeCommand::Replace { node, if_redundant, countdown } => {
            if if_redundant {
                redundancy::must_be_redundant(&client, &node, context.output).await?;
            }
            countdown.announce(context, &replacement_plan(&client.node(&node).await?)).await?;
            // Another node may have failed meanwhile.
            if if_redundant {
                redundancy::must_be_redundant(&client, &node, context.output).await?;
            }
            let info = client.replace_node(&node).await?;
            context.output.result(&node_json(&info), || {
                format!(
                    "{node} may start with a new disk; then its copies of {} chunks on the old one are lost",
                    info.chunks
                )
            })
        }
        NodeCommand::Remove { node, countdown } => {
            let before = client.node(&node).await?;
            // The cluster refuses any other, and says why.
            if before.chunks == 0 && matches!(before.state(), v1::NodeState::Draining | v1::NodeState::Down) {
                let plan = format!(
                    "This will remove {node} at {}. Its data directory is never taken in again.",
                    before.address
                );
                countdown.announce(context, &plan).await?;
            }
            let done = client.remove_node(&node).await?;
            context
                .output
                .result(&json!({ "node_id": node, "position": done.position }), || format!("{node} removed"))
        }
        NodeCommand::Allow { node } => {
            let done = client.allow_node(&node).await?;
            context.output.result(&json!({ "node_id": node, "position": done.position }), || {
                format!(
                    "a server called {node} may register. Leave its data directory as it is: it may have the only copies of \
                     chunks. If that directory is the removed one, the server's log says so, and it needs a new one"
                )
            })
        }
    }
}

pub(crate) fn replacement_plan(node: &v1::NodeInfo) -> String {
    let plan = format!(
        "This will give up the old disk of {} at {}, with its {} copies.",
        node.node_id, node.address, node.chunks
    );
    match node.chunks_only_here {
        0 if node.may_have_last_copies => {
            format!("{plan}\nIt may also have the last copies of chunks that are not listed on it.")
        }
        0 => plan,
        only => format!("{plan}\nAt least {only} of these chunks cannot be read from the other nodes."),
    }
}

/// A line for each node, and below them what the cluster waits for.
pub fn listed(nodes: &[v1::NodeInfo]) -> String {
    let header = [
        "NODE",
        "STATE",
        "ADDRESS",
        "ZONE",
        "DOMAIN",
        "USED",
        "RECLAIMABLE",
        "FREE",
        "CAPACITY",
        "FILL",
        "CHUNKS",
        "SCORE",
        "VERSION",
    ];
    let less = ["RECLAIMABLE", "ZONE", "SCORE", "DOMAIN", "CAPACITY", "USED", "CHUNKS", "ADDRESS"];
    let row = |node: &v1::NodeInfo| {
        [
            node.node_id.clone(),
            shown_state(node).to_owned(),
            node.address.clone(),
            if node.zone.is_empty() { "-".to_owned() } else { node.zone.clone() },
            node.domain.clone(),
            format::size(node.used),
            format::size(node.reclaimable),
            node.free.map_or_else(|| "-".to_owned(), format::size),
            format::size(node.capacity),
            format::percent(taken(node), node.capacity),
            node.chunks.to_string(),
            node.health_score.map_or_else(|| "-".to_owned(), |score| score.to_string()),
            shown_version(&node.version, node.program_replaced),
        ]
    };
    let mut lines = table::table(header, &less, nodes.iter().map(row));
    for node in nodes.iter().filter(|node| !node.waits_for.is_empty()) {
        lines += &format!("\n{} waits: {}", node.node_id, node.waits_for);
    }
    for node in nodes.iter().filter(|node| node.disk_state() == v1::DiskState::ReadOnly) {
        lines += &format!("\nthe disk of {} takes no writes: repair or replace it", node.node_id);
    }
    for name in nodes.iter().filter(|node| node.distrusted).map(|node| &node.node_id) {
        lines += &format!(
            "\n{name} has failed a proof of possession, and gets no new chunks: {}",
            distrust_remedy(name)
        );
    }
    for name in nodes.iter().filter(|node| node.write_stalled_ms > 0).map(|node| &node.node_id) {
        lines += &format!("\nwrites to the disk of {name} hang: `dfsctl cluster check` says what to do");
    }
    for name in
        nodes.iter().filter(|node| node.degraded && node.write_stalled_ms == 0).map(|node| &node.node_id)
    {
        lines +=
            &format!("\n{name} is much slower than the others: check its network link, its MTU and its disk");
    }
    let unheard: Vec<&str> =
        nodes.iter().filter(|node| liveness::is_unheard(node)).map(|node| node.node_id.as_str()).collect();
    if !unheard.is_empty() {
        let names = cluster_health::text::names(&unheard);
        lines += &format!("\nthis leader has not heard from {names} yet: ask again in a few seconds");
    }
    for says in nodes.iter().filter_map(missing_chunks) {
        lines += &format!("\n{says}");
    }
    lines
}

/// The state of the disk replaces `up`, because such a node takes no chunks.
fn shown_state(node: &v1::NodeInfo) -> &'static str {
    match (node.state(), node.disk_state()) {
        _ if !node.waits_for.is_empty() => "waiting",
        (v1::NodeState::Up, _) if liveness::is_unheard(node) => "unheard",
        (v1::NodeState::Up, _) if node.distrusted => "distrusted",
        (v1::NodeState::Up, disk @ (v1::DiskState::Full | v1::DiskState::ReadOnly)) => disk.word(),
        (v1::NodeState::Up, _) if node.write_stalled_ms > 0 => "stalled",
        (v1::NodeState::Up, _) if node.degraded => "degraded",
        _ => state(node.state),
    }
}

/// Bytes that new chunks cannot have: chunks, other files on the disk, and the store's headroom.
pub fn taken(node: &v1::NodeInfo) -> u64 {
    let free = node.free.filter(|_| node.disk_state() != v1::DiskState::ReadOnly);
    free.map_or(node.used, |free| node.capacity.saturating_sub(free))
}

/// What to do about a node that lacks so many chunks that they stay listed until an operator decides.
pub(crate) fn missing_chunks(node: &v1::NodeInfo) -> Option<String> {
    let (name, missing) = (&node.node_id, node.absent_chunks);
    node.absence_held.then(|| {
        format!(
            "{name} lacked {missing} of its chunks at its last inventory. They do not count, and are repaired from other \
             copies. Mount the right disk and restart {name}, or, if they are lost, `dfsctl node confirm-loss {name}`"
        )
    })
}

/// `0.10.0`, with a note if a restart would run another program.
pub(crate) fn shown_version(version: &str, program_replaced: bool) -> String {
    let version = if version.is_empty() { "-".to_owned() } else { format::printable(version) };
    if program_replaced { format!("{version} (replaced)") } else { version }
}

pub(crate) fn node_json(node: &v1::NodeInfo) -> Value {
    json!(admin_json::Node::new(node, admin_json::Dialect::Dfsctl))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After a restore, nodes that were long gone were listed as `up`.
    #[test]
    fn a_node_that_the_leader_has_not_heard_is_not_listed_as_up() {
        let state = v1::NodeState::Up.into();
        let text =
            listed(&[v1::NodeInfo { node_id: "n1".into(), state, is_alive: true, ..Default::default() }]);
        assert!(text.contains("unheard") && text.contains("has not heard from n1"), "{text}");
    }

    /// A disk that other files had filled was listed as `up` and `2%`.
    #[test]
    fn a_full_disk_is_listed_as_full_whoever_filled_it() {
        let node = |free, disk: v1::DiskState| v1::NodeInfo {
            state: v1::NodeState::Up.into(),
            last_heartbeat_unix_ms: 1,
            capacity: 1000,
            used: 20,
            free,
            disk_state: disk.into(),
            ..Default::default()
        };
        for (node, state, fill) in [
            (node(Some(0), v1::DiskState::Full), "full", "100%"),
            (node(Some(600), v1::DiskState::Ok), "up", "40%"),
            (node(Some(0), v1::DiskState::ReadOnly), "read-only", "2%"),
            (node(None, v1::DiskState::Unspecified), "up", "2%"),
        ] {
            assert_eq!(node_json(&node)["state"], "up", "programs wait for this word");
            let text = listed(&[node]);
            let words: Vec<&str> = text.split_whitespace().collect();
            assert!(words.contains(&state) && words.contains(&fill), "{text}");
        }
    }
}
