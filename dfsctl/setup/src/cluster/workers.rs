//! `dfsctl cluster workers`: lists, pauses and resumes background workers.

use std::time::Duration;

use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use dfs_client::{Client, v1};
use serde_json::{Value, json};

use crate::{CliError, Context, format, table};

/// `pause` and `resume` look so often whether the workers have followed. Chunk servers hear of it with their next heartbeat.
const POLLS: usize = 10;
const POLL: Duration = Duration::from_millis(500);

const EXAMPLES: &str = "Examples:
  dfsctl cluster workers
  dfsctl cluster workers --server n2
  dfsctl cluster workers --output json | jq '.servers[].workers[] | select(.errors > 0)'
  dfsctl cluster workers pause repair
  dfsctl cluster workers resume repair";

/// List the background workers of metadata servers and chunk servers, and pause them
///
/// Only for administrators. Gateways and IPFS bridges report theirs in the metrics `fs_worker_*`.
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(super) struct WorkersArgs {
    #[command(subcommand)]
    command: Option<WorkersCommand>,
    /// Only on this server. With `pause` and `resume` it must be a chunk server
    // An empty variable in a script must not mean all servers.
    #[arg(long, visible_alias = "node", value_name = "NAME", global = true, value_parser = NonEmptyStringValueParser::new())]
    server: Option<String>,
}

#[derive(Subcommand, Debug)]
enum WorkersCommand {
    /// Pause a worker until it is resumed, also across restarts and changes of the leader
    ///
    /// It finishes what it has begun. Workers on which the cluster depends cannot be paused.
    #[command(
        after_help = "Examples:\n  dfsctl cluster workers pause repair\n  dfsctl cluster workers pause scrub --node n2"
    )]
    Pause {
        /// As `dfsctl cluster workers` shows it
        name: String,
    },
    /// End the pause of a worker: on one chunk server, or all its pauses
    #[command(
        after_help = "Examples:\n  dfsctl cluster workers resume repair\n  dfsctl cluster workers resume scrub --node n2"
    )]
    Resume {
        /// As `dfsctl cluster workers` shows it
        name: String,
    },
}

pub(super) async fn run(args: WorkersArgs, client: &Client, context: &Context) -> Result<(), CliError> {
    let server = args.server.as_deref();
    let list = match &args.command {
        None => client.workers(server, None).await?,
        Some(WorkersCommand::Pause { name }) => {
            client.pause_worker(name, server).await?;
            settled(client, server, name).await?
        }
        Some(WorkersCommand::Resume { name }) => {
            client.resume_worker(name, server).await?;
            settled(client, server, name).await?
        }
    };
    let value = json!({
        "servers": list.servers.iter().map(server_json).collect::<Vec<_>>(),
        "paused": list.paused.iter().map(admin_json::WorkerPause::from).collect::<Vec<_>>(),
    });
    context.output.result(&value, || text(&list))
}

/// The workers of this name once all have followed the change, or as they are when the wait is over.
async fn settled(
    client: &Client,
    server: Option<&str>,
    name: &str,
) -> Result<v1::ListWorkersResponse, CliError> {
    let mut polls = 0;
    loop {
        // The server is not named in the request, because it may have been removed.
        let mut list = client.workers(None, Some(name)).await.map_err(|error| {
            CliError::from(error).with_hint("the change is made; `dfsctl cluster workers` shows its effect")
        })?;
        list.servers.retain(|listed| server.is_none_or(|server| listed.server == server));
        let is_changing = |worker: &v1::WorkerInfo| matches!(worker.state.as_str(), "pausing" | "resuming");
        polls += 1;
        if polls == POLLS || !list.servers.iter().flat_map(|server| &server.workers).any(is_changing) {
            return Ok(list);
        }
        tokio::time::sleep(POLL).await;
    }
}

fn unless_empty(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

fn server_json(server: &v1::ServerWorkers) -> Value {
    let time = |unix_ms: u64| (unix_ms > 0).then(|| format::time(unix_ms));
    let workers = server.workers.iter().map(|worker| {
        json!({
            "name": worker.name,
            "state": worker.state,
            "pausable": worker.pausable,
            "runs": worker.runs,
            "last_run_at": time(worker.last_run_unix_ms),
            "errors": worker.errors,
            "last_error": unless_empty(&worker.last_error),
            "last_error_at": time(worker.last_error_unix_ms),
        })
    });
    json!({
        "server": server.server,
        "role": server.role,
        "status": server.status,
        "error": unless_empty(&server.error),
        "workers": workers.collect::<Vec<_>>(),
    })
}

/// `repair, scrub on n2`. None if nothing is paused.
pub(super) fn pauses_text(pauses: &[v1::WorkerPause]) -> Option<String> {
    let each = pauses.iter().map(|pause| match unless_empty(&pause.node_id) {
        Some(node) => format!("{} on {node}", pause.name),
        None => pause.name.clone(),
    });
    each.reduce(|all, next| format!("{all}, {next}"))
}

fn text(list: &v1::ListWorkersResponse) -> String {
    let mut rows = Vec::new();
    let mut notes = Vec::new();
    for server in &list.servers {
        if server.status != "ok" {
            notes.push(format!(
                "{} is {}: {}",
                server.server,
                server.status,
                format::printable(&server.error)
            ));
        }
        rows.extend(server.workers.iter().map(|worker| {
            let last_error = match worker.last_error_unix_ms {
                0 => "-".to_owned(),
                at => format!("{} {}", format::time(at), format::printable(&worker.last_error)),
            };
            [
                server.server.clone(),
                worker.name.clone(),
                worker.state.clone(),
                if worker.pausable { "yes" } else { "no" }.to_owned(),
                format::time(worker.last_run_unix_ms),
                worker.runs.to_string(),
                worker.errors.to_string(),
                last_error,
            ]
        }));
    }
    notes.extend(pauses_text(&list.paused).map(|pauses| format!("paused: {pauses}")));
    let header = ["SERVER", "WORKER", "STATE", "PAUSABLE", "LAST RUN", "RUNS", "ERRORS", "LAST ERROR"];
    let listed = table::table(header, &["PAUSABLE", "RUNS", "LAST RUN"], rows);
    if notes.is_empty() { listed } else { format!("{listed}\n\n{}", notes.join("\n")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_without_a_report_and_pauses_are_named_below_the_table() {
        let scrub = v1::WorkerInfo { name: "scrub".into(), state: "paused".into(), ..Default::default() };
        let server = |name: &str, status: &str, error: &str, workers| v1::ServerWorkers {
            server: name.into(),
            status: status.into(),
            error: error.into(),
            workers,
            ..Default::default()
        };
        let pause = |name: &str, node: &str| v1::WorkerPause { name: name.into(), node_id: node.into() };
        let list = v1::ListWorkersResponse {
            servers: vec![
                server("n1", "ok", "", vec![scrub]),
                server("n2", "unsupported", "upgrade it", vec![]),
            ],
            paused: vec![pause("repair", ""), pause("scrub", "n1")],
            position: 1,
        };
        let shown = text(&list);
        assert!(
            shown.lines().any(|line| line.split_whitespace().take(3).eq(["n1", "scrub", "paused"])),
            "{shown}"
        );
        assert!(shown.ends_with("n2 is unsupported: upgrade it\npaused: repair, scrub on n1"), "{shown}");
    }
}
