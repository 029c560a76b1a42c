//! Gives a cluster of one machine the members that its [`DiskLayout`] asks for, after `init`, a restore or a new disk.
//!
//! The member on the disk of `a-disk2` joins as if that were a machine, and so is `a-disk2-meta`. That needs no recovery kit.

use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster_health::machines::{disk_number, host_of};
use dfs_client::Client;
use dfs_client::v1::{self, ServerRole};
use tokio::time::{sleep, timeout};
use transport::{Dialer, Role, Tls};

use super::disk_layout::{DiskLayout, member_dir};
use super::install::StartedServer;
use super::local::LocalServer;
use super::member_label::{MemberLabel, has_state};
use super::network::PortAllocator;
use super::plan::{MachinePlan, PlannedServer};
use super::staging::StagedKeys;
use super::system::{ServiceUser, systemctl};
use super::{protection, renew, self_join};
use crate::{CliError, Context, Exit, Output, cluster};

const START_LIMIT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct DiskMembers {
    /// None unless all members are on this machine, and on its disks.
    pub layout: Option<DiskLayout>,
    pub added: Vec<StartedServer>,
}

pub(super) fn member_on<'s>(disk: &Path, servers: &'s [LocalServer]) -> Option<&'s LocalServer> {
    servers.iter().find(|server| server.settings.member_disk() == Some(disk))
}

/// Can be repeated. `unformatted`: disks that count although their chunk servers have not started yet.
pub(super) async fn complete(
    client: &Client,
    unformatted: &[PathBuf],
    staged: &StagedKeys,
    output: Output,
) -> Result<DiskMembers, CliError> {
    let servers = LocalServer::all()?;
    let Some(first) = servers.iter().find(|server| server.settings.member_disk().is_some()) else {
        return Ok(DiskMembers::default());
    };
    let members = client.members().await?.members;
    if members.iter().any(|member| host_of(&member.address) != host_of(first.address())) {
        return Ok(DiskMembers::default());
    }
    // Not a dead one, nor one whose member an operator has taken out.
    let is_usable = |disk: &PathBuf| match member_on(disk, &servers) {
        Some(_) => member_dir(disk).exists(),
        None => !has_state(disk) && (unformatted.contains(disk) || disk.join("IDENTITY").exists()),
    };
    let nodes = servers.iter().filter(|server| disk_number(server.name()).is_some());
    let nodes: Vec<_> =
        nodes.filter_map(|node| Some((node.name(), node.disk().filter(is_usable)?))).collect();
    let layout = DiskLayout::of(&nodes.iter().map(|(_, disk)| disk.clone()).collect::<Vec<_>>());
    if layout.members.first().is_none_or(|disk| member_on(disk, &servers).is_none()) {
        return Ok(DiskMembers::default());
    }
    let mut added = Vec::new();
    for (node, disk) in nodes.iter().filter(|(_, disk)| layout.members.contains(disk)) {
        if member_on(disk, &servers).is_none() {
            Box::pin(install(node, disk, first, client, staged, output)).await?;
        }
        if let Some(member) = member_on(disk, &LocalServer::all()?)
            && !members.iter().any(|known| known.name == member.name() && known.voter)
        {
            added.push(admit(member, client, output).await?);
        }
    }
    if !added.is_empty() {
        renew::after_setup(output).await;
    }
    Ok(DiskMembers { layout: Some(layout), added })
}

/// For a join that has brought disks. A machine that is a whole cluster has an admin key. Returns the new members, and
/// what the loss of a disk would cost.
pub(super) async fn after_join(
    staged: &StagedKeys,
    context: &Context,
) -> Result<(Vec<StartedServer>, Option<String>), CliError> {
    let servers = LocalServer::all()?;
    let Some(member) = servers.iter().find(|server| server.settings.member_disk().is_some()) else {
        return Ok(Default::default());
    };
    let Some(client) = member.admin(context).await? else {
        context.output.warning("without an admin key, the metadata gets no copy on the new disks");
        return Ok(Default::default());
    };
    let members = complete(&client, &[], staged, context.output).await?;
    cluster::backup::follow_layout(members.layout.as_ref(), &client, context.output).await?;
    Ok((members.added, protection::describe_settled(members.layout.as_ref(), &client).await))
}

async fn install(
    node: &str,
    disk: &Path,
    first: &LocalServer,
    client: &Client,
    staged: &StagedKeys,
    output: Output,
) -> Result<(), CliError> {
    let offer = v1::JoinOffer {
        machine: node.to_owned(),
        domain: node.to_owned(),
        host: host_of(first.address()),
        ..Default::default()
    };
    let settings = &first.settings;
    let first_port = settings
        .ports()
        .pop()
        .ok_or_else(|| CliError::failed(format!("{} lacks listen", settings.file.display())))?;
    let master_key = settings.master_key_source()?;
    // A member whose disk and settings are lost keeps its address until it is removed.
    let members = client.members().await?.members;
    let of_members = members.iter().filter_map(|member| Some(crate::pki::split_address(&member.address)?.1));
    let taken =
        LocalServer::all()?.iter().flat_map(|server| server.settings.ports()).chain(of_members).collect();
    let mut allocator = PortAllocator::new(&offer.host, taken).await?;
    let server = PlannedServer {
        role: ServerRole::Metadata,
        key: staged.server_key(&offer.server_name(ServerRole::Metadata, 0))?,
        data_dir: Some(member_dir(disk)),
        ports: vec![allocator.take_from(first_port)?],
        is_installed: false,
        adopts: None,
    };
    let plan = MachinePlan {
        user: ServiceUser::find().await?,
        listen_ip: allocator.listen_ip,
        servers: vec![server],
        key_command: settings.master_key_command.clone(),
    };
    self_join::join(plan, &offer, client, &master_key, staged, output).await?.write(None)?;
    systemctl(&["daemon-reload"]).await
}

/// Makes the directory of a member whose disk was replaced.
pub(super) async fn prepare_new_disk(member: &LocalServer, user: ServiceUser) -> Result<(), CliError> {
    let Some(disk) = member.settings.member_disk().filter(|disk| !has_state(disk)) else { return Ok(()) };
    // It may still have files of the old disk open.
    systemctl(&["stop", &member.settings.unit]).await?;
    let (name, address) = (member.name().to_owned(), member.address().to_owned());
    MemberLabel { cluster_id: member.identity.cluster.to_string(), name, address }.write(disk, user)
}

/// Starts it, and returns once it votes.
pub(super) async fn admit(
    member: &LocalServer,
    client: &Client,
    output: Output,
) -> Result<StartedServer, CliError> {
    let (name, address, unit) = (member.name(), member.address(), &member.settings.unit);
    let hint = format!("`journalctl -u {unit}` has its log. The same command goes on");
    output.note(format!("waiting for {name} to become a member"));
    systemctl(&["enable", "--now", unit]).await.map_err(|error| error.with_hint(hint.as_str()))?;
    let dialer = Dialer::new(Tls::client(&client.config().ca_pem, None)?);
    let started = async {
        while dialer.identity_at(address, Role::MetadataServer).await.is_err() {
            sleep(POLL).await;
        }
    };
    timeout(START_LIMIT, started).await.map_err(|_| {
        let error = CliError::failed(format!("{name} does not respond at {address}"));
        CliError { exit: Exit::Unavailable, ..error }.with_hint(hint)
    })?;
    cluster::join::take_in(client, name, address, output).await?;
    Ok(StartedServer {
        role: ServerRole::Metadata.word(),
        id: name.to_owned(),
        address: address.to_owned(),
        unit: unit.clone(),
        settings: member.settings.file.clone(),
    })
}
