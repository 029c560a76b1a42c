//! `dfsctl cluster init --kit` without a backup: a machine that has lost its system disk goes on with its data disks.
//!
//! The servers keep their names and their data, and get new keys, which the kit signs. For the cluster it is a restart: no
//! recovery opens, and Raft itself refuses too few disks. Each step can be repeated.

use std::path::{Path, PathBuf};

use cluster_health::machines::machine_of;
use dfs_client::v1::{self, ServerRole};
use dfs_types::{ClusterId, NodeId};
use serde_json::json;

use super::{access, conflict, inherit, prepare_certificates};
use crate::machine::disk_layout::{backup_dir, member_dir};
use crate::machine::init::{InitArgs, certify_as};
use crate::machine::install::{key_dir, server_table, settings_file};
use crate::machine::local::LocalServer;
use crate::machine::member_label::{MemberLabel, has_state};
use crate::machine::plan::{MachinePlan, PlannedServer};
use crate::machine::staging::StagedKeys;
use crate::machine::system::ServiceUser;
use crate::machine::{adoption, disk_members, disks, key_command, renew};
use crate::pki::kit::RecoveryKit;
use crate::pki::split_address;
use crate::{CliError, Context, cluster, format};

pub(in crate::machine) async fn run(
    args: InitArgs,
    kit_dir: &Path,
    context: &Context,
) -> Result<(), CliError> {
    let Ok([mut offer]) = <[_; 1]>::try_from(args.offers(&args.roles)?) else {
        return Err(CliError::usage("several machines come back from a backup: add --restore"));
    };
    let (user, kit) = (ServiceUser::find().await?, RecoveryKit::open_keys(kit_dir)?);
    let (cluster, output, disks) = (kit.root.cluster(), context.output, args.machine.disks.resolve()?);
    let labels = members_on(&disks)?;
    let nodes: Vec<String> = disks.iter().map(|disk| node_on(disk, cluster)).collect::<Result<_, _>>()?;
    if let Some(machine) = machine_of(&labels[0].1.name) {
        (offer.machine, offer.domain) = (machine.to_owned(), machine.to_owned());
    }
    let staged = StagedKeys::open("from-disks")?;
    let roles: Vec<_> = args.roles.iter().copied().filter(|role| *role != ServerRole::Metadata).collect();
    let members = labels.iter().map(|(disk, label)| plan_member(disk, label, &offer, &staged));
    let members = members.collect::<Result<_, _>>()?;
    let plan = args.machine.plan(user, &staged, Some(cluster), &offer, &roles).await?;
    context.set_interrupt_message("interrupted; the same command goes on");

    if let Some(line) = &plan.key_command {
        key_command::must_print_newest(line, &kit).await?;
    }
    adoption::hand_over(&plan).await?;
    let names = labels.into_iter().map(|(_, label)| (label.name, label.address));
    let (names, addresses): (Vec<String>, Vec<String>) = names.unzip();
    let members = MachinePlan {
        user,
        listen_ip: plan.listen_ip,
        servers: members,
        key_command: plan.key_command.clone(),
    };
    let members = certify_as(names, members, &offer, &kit, Vec::new())?;
    members.write(None)?;
    let key_files = members.certificates.iter().map(|(name, _)| key_dir(name).join("master.key"));
    for file in key_files.filter(|file| file.exists()) {
        // An earlier run may have had a copy of the kit from before a rotation.
        user.write_secret(&file, &members.master_key)?;
    }
    let mut servers = members.start(output).await.map_err(|error| {
        error.with_hint(
            "`journalctl -u 'dfs-*'` has the cause. The kit needs the current master key, and of three disks with metadata two \
             must be named. If only one is left, see \"One machine has lost a disk\" in docs/operations/disaster-recovery.md",
        )
    })?;

    let client = access::recovered_admin(&kit, &addresses[0], &staged).await?;
    let (status, enrollment) = (client.status().await?, client.enrollment().await?);
    inherit(&mut offer, &status.nodes, &enrollment.servers);
    let gateway = offer.gateway.then(|| offer.server_name(ServerRole::Gateway, 0));
    let names = gateway.into_iter().chain(nodes).collect();
    let others = certify_as(names, plan, &offer, &kit, enrollment.members.clone())?;
    others.write(None)?;
    prepare_certificates(&client, &enrollment, &kit, |_| true).await?;
    servers.extend(others.start(output).await?);
    let admin = access::set_up_admin(&client, cluster, &others, context).await?;
    renew::after_setup(output).await;
    let client = access::retire(&client, &admin, context).await?;
    let known =
        status.members.iter().map(|member| &member.name).chain(status.nodes.iter().map(|node| &node.node_id));
    let absent: Vec<&str> = known
        .map(String::as_str)
        .filter(|name| {
            machine_of(name) == Some(&offer.machine) && servers.iter().all(|server| server.id != *name)
        })
        .collect();
    let backups = cluster::backup::set_up(&client, &kit, output).await;
    let on_disks = match absent.is_empty() {
        true => disk_members::complete(&client, &[], &staged, output).await?,
        false => disk_members::DiskMembers::default(),
    };
    servers.extend(on_disks.added);
    cluster::backup::follow_layout(on_disks.layout.as_ref(), &client, output).await?;
    if absent.is_empty() {
        staged.finish()?;
    } else {
        // The keys stay, so that the command can be given again with more disks.
        output.warning(format::printable(&format!(
            "no disk was named for {0}. If it still exists, add it at the end of the same command. Otherwise run `dfsctl disk add` \
             with a new one, and then `dfsctl machine remove {0}`",
            absent.join(" ")
        )));
    }

    let protection = crate::machine::protection::describe_settled(on_disks.layout.as_ref(), &client).await;
    let value = json!({
        "cluster_id": cluster.to_string(),
        "servers": servers,
        "tokens": [],
        "config": admin.config,
        "s3_env": admin.s3_env,
        "recovery_kit": kit_dir,
    });
    output.result(&value, || {
        let mut parts =
            vec![format!("Cluster {cluster} runs on this machine again, with {} files.", status.files)];
        parts.push(server_table(&servers));
        parts.extend(protection);
        parts.push(backups);
        parts.push(
            "Add your other backup schedules and settings again, and take the kit off this machine."
                .to_owned(),
        );
        parts.join("\n\n")
    })
}

/// At least one.
fn members_on(disks: &[PathBuf]) -> Result<Vec<(&Path, MemberLabel)>, CliError> {
    let mut found = Vec::new();
    for disk in disks.iter().filter(|disk| has_state(disk)) {
        found.extend(MemberLabel::read(disk)?.map(|label| (disk.as_path(), label)));
    }
    if found.is_empty() {
        let backup = disks.iter().map(|disk| backup_dir(disk)).find(|dir| dir.exists());
        let hint = format!(
            "mount all disks of the machine, and name them with --disk. If the metadata is lost, add --restore {}",
            backup.unwrap_or_else(|| "BACKUP".into()).display()
        );
        return Err(conflict(
            "no disk that is named has a metadata server of `dfsctl cluster init`".to_owned(),
            &hint,
        ));
    }
    Ok(found)
}

fn node_on(disk: &Path, cluster: ClusterId) -> Result<String, CliError> {
    let node = adoption::node_in(disk, Some(cluster))
        .map_err(|error| error.with_hint(format!("nothing was changed. The kit is of cluster {cluster}")))?;
    node.map(|node| node.to_string()).ok_or_else(|| {
        let hint =
            "nothing was changed. Mount the disk. Leave a new one out: `dfsctl disk add` takes it afterwards";
        conflict(format!("{} has no chunk server's data", disk.display()), hint)
    })
}

/// The members know each other by address, so each keeps its own.
fn plan_member(
    disk: &Path,
    label: &MemberLabel,
    offer: &v1::JoinOffer,
    staged: &StagedKeys,
) -> Result<PlannedServer, CliError> {
    let (name, (host, port)) =
        (NodeId::new(label.name.as_str())?, split_address(&label.address).unwrap_or_default());
    if host != offer.host {
        let message = format::printable(&format!(
            "{name} on {} was at {host}, and not at {}",
            disk.display(),
            offer.host
        ));
        return Err(conflict(
            message,
            "nothing was changed. Give this machine that host name or address too, and name it",
        ));
    }
    let member = PlannedServer {
        role: ServerRole::Metadata,
        key: staged.server_key(name.as_str())?,
        data_dir: Some(member_dir(disk)),
        ports: vec![port],
        is_installed: false,
        adopts: None,
    };
    let (file, fingerprint) = (settings_file(&member, &name), member.key.public().fingerprint());
    let is_of_this_run = |server: &LocalServer| server.certificate.fingerprint == fingerprint;
    if file.exists() && !LocalServer::all()?.iter().any(is_of_this_run) {
        let message = format!("this machine still has its settings, such as {}", file.display());
        return Err(conflict(message, "nothing was changed. `dfsctl cluster status` shows what it lacks"));
    }
    Ok(PlannedServer { is_installed: file.exists(), ..member })
}

/// Before a backup is restored. A member that is installed here is asked instead.
pub(super) fn must_have_no_member(disks: &[PathBuf]) -> Result<(), CliError> {
    let installed = LocalServer::all().unwrap_or_default();
    for disk in
        disks.iter().filter(|disk| has_state(disk) && disk_members::member_on(disk, &installed).is_none())
    {
        if MemberLabel::read(disk)?.is_some() {
            let message = format!(
                "nothing was restored, because {} may be newer than the backup",
                member_dir(disk).display()
            );
            let hint = "to go on from it, name only this machine, and leave --restore out. To restore all the same, move that folder aside";
            return Err(conflict(message, hint));
        }
    }
    Ok(())
}

/// Before a backup is restored on a machine that has kept its settings, and lost the disks of its members.
pub(super) async fn prepare_replaced_disks(user: ServiceUser) -> Result<(), CliError> {
    for member in LocalServer::all()? {
        let Some(disk) = member.settings.member_disk().filter(|disk| !has_state(disk)) else { continue };
        if disks::is_on_root(&disks::resolve(disk)?) && !disk.join("IDENTITY").exists() {
            let message = format!("nothing was restored, because no disk is mounted at {}", disk.display());
            let hint = "mount the old one if it still works: its metadata is newer than any backup. Otherwise mount a new one, or run \
                        `dfsctl leave --force` and name the disks that are left with --disk";
            return Err(conflict(message, hint));
        }
        disk_members::prepare_new_disk(&member, user).await?;
    }
    Ok(())
}
