//! `dfsctl machine`: its commands, and the list of machines.

use cluster_health::machines::{Machine, distinct_file_systems, machines};
use dfs_client::v1::{self, ServerRole};
use serde::Serialize;
use serde_json::json;

use super::{remove, stop};
use crate::{CliError, Context, format, table};

/// List machines, prepare one for a stop, restart its servers, or take it out
#[derive(clap::Args)]
pub struct MachineCommandArgs {
    #[command(subcommand)]
    command: MachineCommand,
}

#[derive(clap::Subcommand)]
enum MachineCommand {
    /// List machines with their servers and disks
    #[command(
        after_help = "Examples:\n  dfsctl machine ls\n  dfsctl machine ls --output json | jq -r '.machines[].name'"
    )]
    Ls,
    OkToStop(stop::OkToStopArgs),
    Maintenance(stop::MaintenanceArgs),
    Remove(remove::RemoveArgs),
    Restart(super::restart::RestartArgs),
}

pub async fn run(args: MachineCommandArgs, context: &Context) -> Result<(), CliError> {
    match args.command {
        MachineCommand::Ls => list(context).await,
        MachineCommand::OkToStop(args) => stop::ok_to_stop(args, context).await,
        MachineCommand::Maintenance(args) => stop::maintenance(args, context).await,
        MachineCommand::Remove(args) => remove::run(args, context).await,
        MachineCommand::Restart(args) => super::restart::run(args, context).await,
    }
}

#[derive(Serialize)]
struct ListedMachine {
    name: String,
    host: String,
    state: &'static str,
    servers: Vec<String>,
    servers_down: Vec<String>,
    /// Devices, of which several chunk servers may share one.
    disks: usize,
    used: u64,
    free: u64,
    maintenance_until: Option<String>,
    #[serde(skip)]
    roles: String,
}

impl ListedMachine {
    fn of(machine: &Machine, status: &v1::ClusterStatusResponse) -> Self {
        let nodes = machine.nodes(status);
        let devices: std::collections::BTreeSet<&String> = nodes
            .iter()
            .map(|node| if node.device.is_empty() { &node.node_id } else { &node.device })
            .collect();
        let maintenance = cluster_health::maintenance::end_of(machine, &nodes, status);
        let servers_down: Vec<String> =
            machine.servers.iter().filter(|server| !server.is_up).map(|server| server.name.clone()).collect();
        let state = if maintenance.is_some() {
            "maintenance"
        } else if machine.is_down() {
            "down"
        } else if nodes.iter().any(|node| node.state() == v1::NodeState::Draining) {
            "draining"
        } else if servers_down.is_empty() {
            "up"
        } else {
            "degraded"
        };
        let roles = ServerRole::ALL.into_iter().filter(|role| machine.with_role(*role).next().is_some());
        Self {
            name: machine.name.clone(),
            host: machine.host().to_owned(),
            state,
            servers: machine.servers.iter().map(|server| server.name.clone()).collect(),
            servers_down,
            disks: devices.len(),
            used: nodes.iter().map(|node| node.used).sum(),
            free: distinct_file_systems(nodes.iter().copied()).iter().filter_map(|node| node.free).sum(),
            maintenance_until: maintenance.map(format::time),
            roles: roles.map(|role| role.word().trim_end_matches("-server")).collect::<Vec<_>>().join(","),
        }
    }

    fn row(&self) -> [String; 8] {
        [
            format::printable(&self.name),
            self.state.to_owned(),
            format::printable(&self.host),
            self.roles.clone(),
            self.disks.to_string(),
            format::size(self.used),
            format::size(self.free),
            if self.servers_down.is_empty() { "-".to_owned() } else { self.servers_down.join(" ") },
        ]
    }
}

async fn list(context: &Context) -> Result<(), CliError> {
    let status = context.client().await?.status().await?;
    let all: Vec<_> = machines(&status).iter().map(|machine| ListedMachine::of(machine, &status)).collect();
    context.output.result(&json!({ "machines": all }), || {
        let header = ["MACHINE", "STATE", "HOST", "ROLES", "DISKS", "USED", "FREE", "DOWN"];
        let mut text = table::table(header, &["USED", "ROLES", "HOST"], all.iter().map(ListedMachine::row));
        for machine in &all {
            if let Some(end) = &machine.maintenance_until {
                text += &format!("\n{} is in maintenance until {end}", format::printable(&machine.name));
            }
        }
        text
    })
}
