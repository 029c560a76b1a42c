//! `dfsctl machine remove`: drains and removes the nodes, removes the member, and revokes the certificates.

use std::time::Duration;

use cluster_health::machines::{Server, machines};
use cluster_health::{Setup, Supervisor};
use dfs_client::Client;
use dfs_client::v1::{self, ServerRole};
use dfsctl_kit::countdown::Countdown;
use serde::Serialize;

use super::left_keys::LeftKeys;
use super::removal_checks::{must_keep_chunks, must_keep_quorum};
use super::removal_plan::{RemovalPlan, is_of, server_of, shared_gateways, why_expected_back};
use super::{removal_risks, select};
use crate::cluster::backup::ending;
use crate::node::{drain, pending_inventory};
use crate::{CliError, Context, Output, format};

const INVENTORY_POLL: Duration = Duration::from_secs(2);
const EXAMPLES: &str = "\
Examples:
  dfsctl machine remove b
  dfsctl machine remove b-disk2            only this server
  dfsctl machine remove --absent --dry-run";

/// Take a machine out for good, whether it runs or is dead
///
/// It waits until the other machines have its chunks, removes its chunk servers and its metadata server, and revokes its
/// certificates. It refuses if data would be lost. After an interruption, the same command goes on.
#[derive(clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct RemoveArgs {
    /// Machines as `dfsctl machine ls` names them, or single servers
    #[arg(value_name = "NAME", value_delimiter = ',', required_unless_present = "absent")]
    names: Vec<String>,
    /// Every chunk server and machine that has been down for an hour, or since the last recovery, except those in
    /// maintenance or waiting for a disk
    #[arg(long, conflicts_with = "names")]
    absent: bool,
    /// Check, and list what would be removed
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    countdown: Countdown,
}

#[derive(Serialize)]
pub struct Removal {
    pub nodes: Vec<String>,
    members: Vec<String>,
    /// The servers whose certificates were revoked.
    revoked: Vec<String>,
    /// The ids of the API keys that were revoked.
    revoked_api_keys: Vec<String>,
    dry_run: bool,
    #[serde(skip)]
    keys: LeftKeys,
    #[serde(skip)]
    certificates: Vec<v1::ServerCertificate>,
    /// The backup schedules of the machines that go.
    #[serde(skip)]
    schedules: Vec<v1::BackupJob>,
    #[serde(skip)]
    schedule_keys: Vec<bytes::Bytes>,
    /// What it may cost although it loses no data.
    #[serde(skip)]
    pub risks: Vec<String>,
}

impl Removal {
    /// A line for each step that it would take.
    pub fn steps(&self, plan: &RemovalPlan) -> Vec<String> {
        let line = |server: &Server| {
            let verb = if server.role == ServerRole::Chunk { "drain and remove" } else { "remove" };
            let state = if server.is_up { "runs" } else { "is down" };
            format!("{verb} {} at {}, which {state}", server.name, server.host)
        };
        let mut steps: Vec<String> =
            plan.servers.iter().filter(|server| server.role != ServerRole::Gateway).map(line).collect();
        if !self.revoked.is_empty() {
            steps.push(format!("revoke the certificates of {}", self.revoked.join(", ")));
        }
        steps.extend(self.keys.step());
        steps.extend(self.schedules.iter().map(|job| ending::step(&job.name, &job.target)));
        steps
    }

    pub fn text(&self) -> String {
        let [removed, revoked, ended] = if self.dry_run {
            ["would remove", "would revoke", "would end"]
        } else {
            ["removed", "revoked", "ended"]
        };
        let schedules = self.schedules.iter().map(|job| job.name.clone()).collect();
        let parts = [
            (removed, "chunk servers", &self.nodes),
            (removed, "metadata servers", &self.members),
            (revoked, "certificates", &self.revoked),
            (revoked, "API keys", &self.revoked_api_keys),
            (ended, "backup schedules", &schedules),
        ];
        let lines = parts.iter().filter(|(.., names)| !names.is_empty());
        let lines: Vec<_> =
            lines.map(|(verb, what, names)| format!("{verb} {what}: {}", names.join(", "))).collect();
        if lines.is_empty() { "nothing is left to remove".to_owned() } else { lines.join("\n") }
    }
}

pub(super) async fn run(args: RemoveArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let (status, certificates) = (client.status().await?, client.certificates().await?.certificates);
    let (plan, unknown) = match args.absent {
        true => (RemovalPlan::absent(&status), Vec::new()),
        false => RemovalPlan::named(&args.names, &status, &certificates, &client.enrollment().await?)?,
    };
    if let Some(typed) = unknown.first() {
        return Err(select::not_found(typed));
    }
    let named: Vec<String> = args.names.iter().map(|typed| select::normalized(typed)).collect();
    for machine in machines(&status).iter().filter(|machine| named.contains(&machine.name)) {
        for Server { name, .. } in machine.servers.iter().filter(|server| !plan.servers.contains(server)) {
            let why = match plan.adopted.contains(name) {
                true => "another machine has adopted its disk".to_owned(),
                false => format!("{} is also a server", machine.name),
            };
            context.output.warning(format!("{name} stays unless you name it, because {why}"));
        }
    }
    if args.absent {
        warn_of_those_that_stay(&plan, &status, context.output);
    }
    let mut removal = check(&plan, &client, context.output).await?;
    if !args.dry_run {
        let steps = removal.steps(&plan);
        if !steps.is_empty() {
            args.countdown.announce(context, &format!("This will\n  {}", steps.join("\n  "))).await?;
        }
        removal = carry_out(&plan, removal, &client, context).await?;
        for job in &removal.schedules {
            context.output.warning(ending::notice(&job.name, &job.target));
        }
    }
    context.output.result(&removal, || {
        let mut text = removal.text();
        // With names, because a bare `leave` also takes out the other servers there.
        for machine in machines(&status).iter().filter(|_| !args.dry_run) {
            let gone: Vec<&Server> =
                machine.servers.iter().filter(|one| plan.servers.contains(one)).collect();
            if gone.iter().any(|server| server.is_up) {
                let names: Vec<&str> = gone.iter().map(|server| server.name.as_str()).collect();
                let (host, names) = (format::printable(&gone[0].host), names.join(" "));
                text += &match Setup::of(&status).supervisor_of(&machine.name) {
                    Supervisor::Serve if gone.len() == machine.servers.len() => format!("\n\nStop `dfsctl serve` on {host}."),
                    Supervisor::Serve if gone.iter().all(|server| server.role != ServerRole::Chunk) => String::new(),
                    Supervisor::Serve => format!(
                        "\n\nWhen the log of `dfsctl serve` says to leave it out, restart without the folder of {names}, and then wipe \
                         that. Until then it may have a metadata server, and get new master keys. A metadata server moves to another \
                         disk of that machine first, and stays where it is if there is none."
                    ),
                    _ => format!("\n\nOn {host}, where they still run, as root:\n\n  dfsctl leave {names}"),
                };
            }
        }
        text
    })
}

fn warn_of_those_that_stay(plan: &RemovalPlan, status: &v1::ClusterStatusResponse, output: Output) {
    let stays = |name: &str, why: &str| output.warning(format!("{name} stays unless you name it: {why}"));
    let silent = status.nodes.iter().filter(|node| !node.is_alive);
    for node in silent.filter(|node| plan.servers.iter().all(|server| server.name != node.node_id)) {
        stays(&node.node_id, why_expected_back(node).as_deref().unwrap_or("it has only just gone silent"));
    }
    for machine in
        RemovalPlan::down(status).machines.iter().filter(|machine| machine.nodes(status).is_empty())
    {
        stays(
            &machine.name,
            "it has no chunk server, so the cluster does not know how long it has been down",
        );
    }
}

/// A dry run that warns of the risks.
pub(super) async fn check(plan: &RemovalPlan, client: &Client, output: Output) -> Result<Removal, CliError> {
    let removal = assess(plan, client, output).await?;
    for risk in &removal.risks {
        output.warning(risk);
    }
    Ok(removal)
}

/// Refuses a removal that would lose data or the quorum, or could not end. It changes nothing.
pub async fn assess(plan: &RemovalPlan, client: &Client, output: Output) -> Result<Removal, CliError> {
    let (status, mut certificates) = (client.status().await?, client.certificates().await?.certificates);
    for own in &plan.certificates {
        if certificates
            .iter()
            .filter_map(|info| info.certificate.as_ref())
            .all(|seen| seen.fingerprint != own.fingerprint)
        {
            certificates.push(v1::CertificateInfo { certificate: Some(own.clone()), ..Default::default() });
        }
    }
    must_keep_quorum(plan, &status, output)?;
    must_keep_chunks(plan, &status, client, output).await?;
    let revoking = to_revoke(plan, &status, &certificates, output);
    let names = |role| plan.with_role(role).map(|server| server.name.clone()).collect::<Vec<_>>();
    let mut revoked: Vec<String> = revoking.iter().map(|info| server_of(info).to_owned()).collect();
    revoked.sort();
    revoked.dedup();
    let mut whole = machines(&status);
    let is_out = |server: &Server| plan.servers.contains(server) || plan.adopted.contains(&server.name);
    whole.retain(|machine| machine.servers.iter().all(is_out));
    let keys = LeftKeys::find(plan, &revoked, &status, client).await?;
    let schedules = ending::schedules_of(&whole, &status);
    let schedule_keys = ending::keys_of(client, &schedules, &whole).await?;
    Ok(Removal {
        revoked_api_keys: keys
            .ids()
            .into_iter()
            .chain(schedule_keys.iter().map(|id| format::id(id)))
            .collect(),
        keys,
        nodes: names(ServerRole::Chunk),
        members: names(ServerRole::Metadata),
        revoked,
        dry_run: true,
        certificates: revoking.iter().filter_map(|info| info.certificate.clone()).collect(),
        schedules,
        schedule_keys,
        risks: removal_risks::risks(plan, client).await?,
    })
}

pub(super) async fn carry_out(
    plan: &RemovalPlan,
    removal: Removal,
    client: &Client,
    context: &Context,
) -> Result<Removal, CliError> {
    // By the names of servers, because a host leads to nothing once they are removed.
    let all: std::collections::BTreeSet<&str> =
        removal.nodes.iter().chain(&removal.members).chain(&removal.revoked).map(String::as_str).collect();
    let again = format!("`dfsctl machine remove {}` goes on", Vec::from_iter(all).join(" "));
    context.set_interrupt_message(format!("interrupted; the drains continue, and {again}"));
    execute(plan, removal, client, context.output).await.inspect(|done| done.keys.warn(context)).map_err(
        |error| {
            let hint = error.hint.iter().map(|hint| format!("{hint}\n")).collect::<String>();
            error.with_hint(format!("{hint}the removal is not complete: {again}"))
        },
    )
}

/// Takes the steps that [`assess`] has found.
pub async fn execute(
    plan: &RemovalPlan,
    removal: Removal,
    client: &Client,
    output: Output,
) -> Result<Removal, CliError> {
    // A dead voter weighs on the quorum, so it goes first. One that runs helps until the drains have ended.
    remove_members(plan.with_role(ServerRole::Metadata).filter(|member| !member.is_up), client).await?;
    remove_nodes(&removal.nodes, client, output).await?;
    remove_members(plan.with_role(ServerRole::Metadata).filter(|member| member.is_up), client).await?;
    for job in &removal.schedules {
        ending::record_end(client, job).await?;
    }
    for id in &removal.schedule_keys {
        client.revoke_api_key(id).await?;
    }
    removal.keys.revoke(client).await?;
    for certificate in &removal.certificates {
        client.revoke_certificate(certificate).await?;
    }
    Ok(Removal { dry_run: false, ..removal })
}

async fn remove_members<'s>(
    members: impl Iterator<Item = &'s Server>,
    client: &Client,
) -> Result<(), CliError> {
    for member in members {
        client.remove_member(&member.name).await?;
    }
    Ok(())
}

/// All drain at once, so that no chunk moves to a node that leaves too.
async fn remove_nodes(nodes: &[String], client: &Client, output: Output) -> Result<(), CliError> {
    let mut draining = Vec::new();
    for node in nodes {
        draining.push(client.drain_node(node).await?);
    }
    // An inventory may list further copies on a node that was empty.
    while !draining.is_empty() {
        for begun in draining {
            output.note(format!("draining {} ({} chunks)", begun.node_id, begun.chunks));
            drain::follow(client, begun, output).await?;
        }
        draining = until_inventories_end(nodes, client, output).await?;
        draining.retain(|node| node.chunks > 0 && nodes.contains(&node.node_id));
    }
    for node in nodes {
        client.remove_node(node).await?;
    }
    Ok(())
}

/// Returns all nodes of the cluster.
async fn until_inventories_end(
    nodes: &[String],
    client: &Client,
    output: Output,
) -> Result<Vec<v1::NodeInfo>, CliError> {
    let mut told = String::new();
    loop {
        let status = client.status().await?;
        let Some(awaited) = pending_inventory::awaited(&status, nodes) else { return Ok(status.nodes) };
        if awaited != told {
            output
                .note(format!("waiting for {awaited}; `dfsctl cluster workers` shows if one of them fails"));
            told = awaited;
        }
        tokio::time::sleep(INVENTORY_POLL).await;
    }
}

fn to_revoke<'c>(
    plan: &RemovalPlan,
    status: &v1::ClusterStatusResponse,
    certificates: &'c [v1::CertificateInfo],
    output: Output,
) -> Vec<&'c v1::CertificateInfo> {
    let shared = shared_gateways(status);
    for server in &plan.servers {
        let name = &server.name;
        if shared.contains(name.as_str()) {
            output.warning(format!("the certificate of {name} stays valid, because several gateways use it"));
        } else if !certificates.iter().any(|info| is_of(info, server)) {
            output.warning(format!(
                "the leader has not seen the certificate of {name}: `dfsctl cluster certificates revoke FILE` revokes it"
            ));
        }
    }
    let is_due = |info: &&v1::CertificateInfo| {
        info.revoked_unix_ms == 0 && plan.covers(info) && !shared.contains(server_of(info))
    };
    certificates.iter().filter(is_due).collect()
}
