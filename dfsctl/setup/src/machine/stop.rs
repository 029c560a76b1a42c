//! `dfsctl machine ok-to-stop` and `dfsctl machine maintenance`: before a machine goes away for a while.

use cluster_health::Finding;
use cluster_health::machines::{Machine, Server, machines};
use cluster_health::maintenance::{end_of, recorded_for};
use dfs_client::v1::ServerRole;
use dfsctl_kit::expiry::Expiry;
use serde_json::json;

use super::select;
use crate::node::liveness::fresh_status;
use crate::{CliError, Context, Exit, format};

/// Members below it do not know the command.
const MAINTENANCE_LEVEL: u32 = 10;
const SERVER_MAINTENANCE_LEVEL: u32 = 11;

/// Say whether the cluster goes on serving without these machines. The exit code is 1 if it does not
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  dfsctl machine ok-to-stop b && ssh b.example reboot\n  dfsctl machine ok-to-stop b-disk2 c-gateway"
)]
pub(super) struct OkToStopArgs {
    /// Machines, hosts or servers that would be stopped together
    #[arg(required = true, value_name = "NAME", value_delimiter = ',')]
    names: Vec<String>,
}

/// Hold repair and automatic drains while a machine is away
///
/// Its chunks are not copied elsewhere, unless one more failure would lose them. The maintenance ends by itself. It is refused
/// if the machine is not ok to stop.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  dfsctl machine maintenance b --for 2h\n  dfsctl machine maintenance b --end"
)]
pub(super) struct MaintenanceArgs {
    /// A machine, a host or a server
    name: String,
    /// How long, from now; at most 24h
    #[arg(long = "for", value_name = "TIME", value_parser = parse_lifetime, required_unless_present = "end")]
    lifetime: Option<u64>,
    /// End it now
    #[arg(long, conflicts_with_all = ["lifetime", "force"])]
    end: bool,
    /// Begin it although the machine is not ok to stop
    #[arg(long)]
    force: bool,
}

fn parse_lifetime(text: &str) -> Result<u64, String> {
    match Expiry::parse(text)?.lifetime_ms() {
        0 => Err("a maintenance lasts more than 0 seconds; --end ends one".to_owned()),
        lifetime_ms => Ok(lifetime_ms),
    }
}

fn server_names(machine: &Machine) -> Vec<String> {
    machine.servers.iter().map(|server| server.name.clone()).collect()
}

fn reasons(findings: &[Finding]) -> String {
    let line = |finding: &Finding| format::printable(&format!("{}: {}", finding.message, finding.remedy));
    findings.iter().map(line).collect::<Vec<_>>().join("\n")
}

pub(super) async fn ok_to_stop(args: OkToStopArgs, context: &Context) -> Result<(), CliError> {
    let status = fresh_status(&context.client().await?, context.output).await?;
    let (all, mut stopping) = (machines(&status), Vec::new());
    for typed in &args.names {
        for server in select::find_to_stop(&all, typed)?.servers {
            if !stopping.contains(&server) {
                stopping.push(server);
            }
        }
    }
    let servers: Vec<String> = stopping.into_iter().map(|server| server.name).collect();
    let findings = cluster_health::ok_to_stop(&status, &servers);
    let setup = cluster_health::Setup::of(&status);
    let problems: Vec<_> =
        findings.iter().map(|one| admin_json::Finding::from(&one.clone().worded_for(&setup))).collect();
    let (ok, names) = (findings.is_empty(), servers.join(", "));
    if let Some(unchecked) = cluster_health::ok_to_stop::unchecked(&status).filter(|_| ok) {
        context.output.warning(unchecked);
    }
    context.output.result(&json!({ "ok": ok, "servers": servers, "problems": problems }), || {
        if ok { format!("ok to stop {names}") } else { reasons(&findings) }
    })?;
    if ok { Ok(()) } else { Err(CliError::failed(format!("it is not ok to stop {names}"))) }
}

pub(super) async fn maintenance(args: MaintenanceArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let status =
        if args.end { client.status().await? } else { fresh_status(&client, context.output).await? };
    let machine = select::find_to_stop(&machines(&status), &args.name)?;
    let name = format::printable(&machine.name);
    let conflict = |message: String| CliError { exit: Exit::Conflict, ..CliError::failed(message) };
    if status.feature_level < MAINTENANCE_LEVEL {
        let level = status.feature_level;
        return Err(conflict(format!("a maintenance needs feature level {MAINTENANCE_LEVEL}, and the cluster is at {level}"))
            .with_hint("upgrade all metadata servers, then `dfsctl cluster feature-level raise`. A machine may be stopped without it"));
    }
    let findings = cluster_health::ok_to_stop(&status, &server_names(&machine));
    if !args.end && !args.force && !findings.is_empty() {
        let hint = format!("{}\n--force begins the maintenance anyway", reasons(&findings));
        return Err(conflict(format!("it is not ok to stop {name}")).with_hint(hint));
    }
    for finding in findings.iter().filter(|_| args.force) {
        context
            .output
            .warning(format!("it is not ok to stop {name}: {}", format::printable(&finding.message)));
    }
    let nodes: Vec<String> = machine.with_role(ServerRole::Chunk).map(|server| server.name.clone()).collect();
    let lifetime_ms = args.lifetime.unwrap_or(0);
    if !nodes.is_empty() {
        client.set_maintenance(&machine.name, &nodes, lifetime_ms).await?;
    }
    // The marks of all chunk servers of a machine stand for its other servers too.
    let is_marked = |whole: &Machine| {
        let own = whole.nodes(&status);
        !own.is_empty() && own.iter().all(|node| nodes.contains(&node.node_id))
    };
    let marked: Vec<Server> =
        machines(&status).into_iter().filter(is_marked).flat_map(|one| one.servers).collect();
    let others = machine.servers.iter().filter(|server| server.role != ServerRole::Chunk);
    let others: Vec<String> = others
        .filter(|server| args.end || !marked.contains(server))
        .map(|server| server.name.clone())
        .collect();
    let needs_record = !others.is_empty() && (!args.end || recorded_for(&machine, &status).next().is_some());
    if needs_record && status.feature_level >= SERVER_MAINTENANCE_LEVEL {
        client.set_server_maintenance(&machine.name, &others, lifetime_ms).await?;
    } else if needs_record {
        context.output.warning(format!(
            "below feature level {SERVER_MAINTENANCE_LEVEL} no maintenance is recorded for {}: `ok-to-stop` relies on \
             servers that run, and `cluster check` reports them as down when they are stopped", others.join(", ")
        ));
    }
    let status = client.status().await?;
    let until = end_of(&machine, &machine.nodes(&status), &status).map(format::time);
    context.output.result(&json!({ "machine": machine.name, "nodes": nodes, "until": until }), || match &until {
        Some(end) => format!(
            "{name} is in maintenance until {end}. When it is back:\n\n  dfsctl machine maintenance {name} --end"
        ),
        None if nodes.is_empty() && !args.end => format!("{name} has no chunk server, so there is no repair to hold"),
        None => format!("{name} is not in maintenance"),
    })
}
