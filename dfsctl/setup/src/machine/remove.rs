//! `dfsctl machine remove`: drains and removes the nodes, removes the member, and revokes the certificates. The cluster checks
//! each step again, so the checks here only keep a removal from beginning that could not end.

use std::time::Duration;

use cluster_health::machines::{Server, machines};
use dfs_client::Client;
use dfs_client::v1::{self, ServerRole};
use serde::Serialize;

use super::removal_plan::{RemovalPlan, is_of, refusal, server_of, shared_gateways};
use super::select;
use crate::interrupted::quoted;
use crate::node::drain;
use crate::{CliError, Context, Output, format};

/// A replacement that was approved a moment ago gets so many pauses to register its disks.
const JOIN_POLLS: u32 = 60;
const JOIN_POLL: Duration = Duration::from_secs(1);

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
    /// Every chunk server that is down and every machine of which no server runs, except those in maintenance
    /// or waiting for a disk
    #[arg(long, conflicts_with = "names")]
    absent: bool,
    /// Check, and list what would be removed
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
pub(super) struct Removal {
    nodes: Vec<String>,
    members: Vec<String>,
    /// The servers whose certificates were revoked.
    revoked: Vec<String>,
    dry_run: bool,
}

impl Removal {
    pub fn text(&self) -> String {
        let [removed, revoked] =
            if self.dry_run { ["would remove", "would revoke"] } else { ["removed", "revoked"] };
        let parts = [
            (removed, "chunk servers", &self.nodes),
            (removed, "metadata servers", &self.members),
            (revoked, "certificates", &self.revoked),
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
        false => RemovalPlan::named(&args.names, &status, &certificates)?,
    };
    if let Some(typed) = unknown.first() {
        return Err(select::not_found(typed));
    }
    let named: Vec<String> = args.names.iter().map(|typed| select::normalized(typed)).collect();
    for machine in machines(&status).iter().filter(|machine| named.contains(&machine.name)) {
        for Server { name, .. } in machine.servers.iter().filter(|server| !plan.servers.contains(server)) {
            context.output.warning(format!(
                "{name} stays unless you name it, because {} is also a server",
                machine.name
            ));
        }
    }
    if args.absent {
        let silent = status.nodes.iter().filter(|node| !node.is_alive);
        for node in silent.filter(|node| plan.servers.iter().all(|server| server.name != node.node_id)) {
            let why = match node.waits_for.is_empty() {
                true => "it is in maintenance, or has only just gone silent",
                false => "its server runs, and `dfsctl node ls` says what it waits for",
            };
            context.output.warning(format!("{} stays unless you name it: {why}", node.node_id));
        }
    }
    let removal = carry_out(&plan, &client, args.dry_run, context).await?;
    context.output.result(&removal, || {
        let mut text = removal.text();
        // With names, because a bare `leave` also takes out the other servers there.
        for machine in machines(&status).iter().filter(|_| !args.dry_run) {
            let gone: Vec<&Server> =
                machine.servers.iter().filter(|one| plan.servers.contains(one)).collect();
            if gone.iter().any(|server| server.is_up) {
                let names: Vec<&str> = gone.iter().map(|server| server.name.as_str()).collect();
                let (host, names) = (format::printable(&gone[0].host), names.join(" "));
                text += &format!("\n\nOn {host}, where they still run, as root:\n\n  dfsctl leave {names}");
            }
        }
        text
    })
}

pub(super) async fn carry_out(
    plan: &RemovalPlan,
    client: &Client,
    dry_run: bool,
    context: &Context,
) -> Result<Removal, CliError> {
    let output = context.output;
    let (status, certificates) = (client.status().await?, client.certificates().await?.certificates);
    must_keep_quorum(plan, &status, output)?;
    must_keep_chunks(plan, &status, client, output).await?;
    let revoking = to_revoke(plan, &status, &certificates, output);
    let names = |role| plan.with_role(role).map(|server| server.name.clone()).collect::<Vec<_>>();
    let mut revoked: Vec<String> = revoking.iter().map(|info| server_of(info).to_owned()).collect();
    revoked.sort();
    revoked.dedup();
    let removal =
        Removal { nodes: names(ServerRole::Chunk), members: names(ServerRole::Metadata), revoked, dry_run };
    if dry_run {
        return Ok(removal);
    }
    // By the names of servers, because a host leads to nothing once they are removed.
    let all: std::collections::BTreeSet<&str> =
        removal.nodes.iter().chain(&removal.members).chain(&removal.revoked).map(String::as_str).collect();
    let again = format!("`dfsctl machine remove {}` goes on", Vec::from_iter(all).join(" "));
    context.set_interrupt_message(format!("interrupted; the drains continue, and {again}"));
    let steps = async {
        // A dead voter weighs on the quorum, so it goes first. One that runs helps until the drains have ended.
        remove_members(plan.with_role(ServerRole::Metadata).filter(|member| !member.is_up), client).await?;
        remove_nodes(&removal.nodes, client, output).await?;
        remove_members(plan.with_role(ServerRole::Metadata).filter(|member| member.is_up), client).await?;
        for certificate in revoking.iter().flat_map(|info| &info.certificate) {
            client.revoke_certificate(certificate).await?;
        }
        Ok::<_, CliError>(())
    };
    steps.await.map_err(|error| {
        let hint = error.hint.iter().map(|hint| format!("{hint}\n")).collect::<String>();
        error.with_hint(format!("{hint}the removal is not complete: {again}"))
    })?;
    Ok(removal)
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
    for begun in draining {
        output.note(format!("draining {} ({} chunks)", begun.node_id, begun.chunks));
        let drained = drain::follow(client, begun, output).await?;
        client.remove_node(&drained.node_id).await?;
    }
    Ok(())
}

fn must_keep_quorum(
    plan: &RemovalPlan,
    status: &v1::ClusterStatusResponse,
    output: Output,
) -> Result<(), CliError> {
    if plan.with_role(ServerRole::Metadata).next().is_none() {
        return Ok(());
    }
    let (left, answering) = plan.voters_left(status);
    if 2 * answering <= left {
        let message =
            format!("{left} metadata servers would be left, of which {answering} answer: that is no quorum");
        return Err(refusal(message, format!("start those that are down, or {}", replacement_first(plan))));
    }
    if left < 3 {
        output.warning(format!(
            "with {left} metadata servers left, none may fail: add one with `dfsctl cluster token create NAME=HOST --roles \
             metadata-server,chunk-server,gateway`"
        ));
    }
    Ok(())
}

fn replacement_first(plan: &RemovalPlan) -> String {
    match plan.machines.first() {
        Some(old) => format!(
            "let its replacement join first, at this or another host:\n\n  dfsctl cluster token create {} --replaces {}\n",
            quoted(old.host()),
            quoted(&old.name)
        ),
        None => "add one first, with `dfsctl disk add` or `dfsctl cluster token create`".to_owned(),
    }
}

async fn must_keep_chunks(
    plan: &RemovalPlan,
    status: &v1::ClusterStatusResponse,
    client: &Client,
    output: Output,
) -> Result<(), CliError> {
    if plan.with_role(ServerRole::Chunk).next().is_none() {
        return Ok(());
    }
    if status.recovery.is_some() {
        let message =
            "a recovery is open, so a node may have the only copies of chunks that are not listed".to_owned();
        return Err(refusal(
            message,
            "start every machine that still exists, then `dfsctl cluster end-recovery`",
        ));
    }
    for dead in plan.with_role(ServerRole::Chunk).filter(|server| !server.is_up) {
        if let Some(only @ 1..) = client.chunks_only_on(&dead.name).await? {
            let message = format!(
                "{} is down, and {only} of its chunks cannot be read from the other nodes",
                dead.name
            );
            let hint = "start it, or any other chunk server that is down. `dfsctl cluster fsck` names the files, and \
                        docs/operations/nodes.md says what to do if they are lost";
            return Err(refusal(message, hint));
        }
    }
    let buckets = client.buckets().await?;
    let mut polls = 0;
    loop {
        let now = client.status().await?;
        let Some(why) = plan.too_wide(&now, &buckets) else { break };
        if polls == JOIN_POLLS || !is_disk_joining(&now, client).await {
            let hint = format!(
                "keep fewer copies (`dfsctl bucket set BUCKET --copies N`), or {}",
                replacement_first(plan)
            );
            return Err(refusal(why, hint));
        }
        if polls == 0 {
            output.note("waiting for the chunk servers that are joining");
        }
        polls += 1;
        tokio::time::sleep(JOIN_POLL).await;
    }
    // Only an estimate, so it refuses nothing.
    let running =
        plan.with_role(ServerRole::Chunk).filter(|server| server.is_up).map(|server| server.name.clone());
    let shares = client.plan_balance(Vec::new(), running.collect()).await;
    if shares.is_ok_and(|shares| shares.unplaced_bytes > 0) {
        output.warning(
            "the other nodes may lack the space for all chunks: the drain then waits until you add a disk",
        );
    }
    Ok(())
}

/// Whether a chunk server is admitted and has not registered yet.
async fn is_disk_joining(status: &v1::ClusterStatusResponse, client: &Client) -> bool {
    let is_new = |server: &v1::EnrolledServer| {
        server.role() == ServerRole::Chunk && status.nodes.iter().all(|node| node.node_id != server.name)
    };
    client.enrollment().await.is_ok_and(|enrollment| enrollment.servers.iter().any(is_new))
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
