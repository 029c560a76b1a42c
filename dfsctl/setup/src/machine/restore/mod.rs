//! `dfsctl cluster init --restore`: this machine becomes the first one of a cluster that goes on from a backup.
//!
//! Only the metadata server starts before the restore, so no disk meets the empty cluster. Each step can be repeated.

mod access;
mod founder;
pub(super) mod from_disks;
mod own_servers;
pub(crate) mod source;

use std::path::{Path, PathBuf};

use dfs_client::Client;
use dfs_client::v1::{self, ServerRole};
use dfs_proto::join::MAX_DISKS;
use serde_json::json;
use server_kit::MasterKeySource;
use transport::{Dialer, Role, Tls};
use zeroize::Zeroizing;

use super::init::{InitArgs, certify};
use super::install::{Installation, server_table};
use super::installed::{self, METADATA_UNIT};
use super::local::LocalServer;
use super::member_label::has_state;
use super::plan::MachinePlan;
use super::staging::StagedKeys;
use super::system::{ServiceUser, write_public};
use super::{disk_members, key_command, renew, self_join};
use crate::cluster::{self, restore_steps, revived_access, token};
use crate::pki::kit::RecoveryKit;
use crate::pki::split_address;
use crate::{CliError, Context, Exit, format, text_file};
use founder::{Condition, Founder};
use source::{Source, SourceOptions};

/// An issuing CA of the backup that ends sooner is replaced.
const MIN_ISSUER_LIFE_MS: u64 = 30 * 86_400_000;

#[derive(clap::Args, Debug)]
pub(super) struct RestoreOptions {
    /// Bring a cluster back from this backup: a folder, or s3://BUCKET[/PREFIX] of a content backup
    #[arg(long, value_name = "BACKUP", requires = "kit", help_heading = "Restore")]
    pub restore: Option<PathBuf>,
    /// The recovery kit of that cluster, or a folder with master.key, ca.pem and ca.key. Without --restore, a machine that has lost
    /// its system disk goes on with the metadata on its data disks
    #[arg(long, value_name = "DIR", help_heading = "Restore")]
    pub kit: Option<PathBuf>,
    #[command(flatten)]
    source: SourceOptions,
}

fn conflict(message: String, hint: &str) -> CliError {
    CliError { exit: Exit::Conflict, ..CliError::failed(message) }.with_hint(hint)
}

pub(super) async fn run(
    mut args: InitArgs,
    backup: &Path,
    kit: &Path,
    context: &Context,
) -> Result<(), CliError> {
    let mut roles = [&[ServerRole::Metadata], &args.roles[..]].concat();
    let mut offers = args.offers(&roles)?;
    let own_address = offers.first().and_then(v1::JoinOffer::metadata_address);
    let own_address = own_address.ok_or_else(|| CliError::usage("name this machine's host"))?;
    let (user, kit) = (ServiceUser::find().await?, RecoveryKit::open_keys(kit)?);
    let source = Source::open(backup, &args.restore.source, context).await?;
    source.must_open_with(&kit).await?;
    let (cluster, root_pem, output) = (kit.root.cluster(), kit.root.cert_pem(), context.output);
    source.warn_of_newer_backup(&args.machine.disks, output);
    from_disks::must_have_no_member(&args.machine.disks.resolve()?)?;
    let (staged, suggested_disks) = (StagedKeys::open("restore")?, args.machine.disks.to_vec());
    own_servers::leave_out_survivors(&mut args.machine, &mut roles, &staged)?;
    let mut plan = args.machine.plan(user, &staged, Some(cluster), &offers[0], &roles).await?;
    if let Some(line) = &plan.key_command {
        let ids =
            [std::slice::from_ref(&source.backup.master_key_id), &source.backup.other_master_key_ids[..]]
                .concat();
        key_command::must_print(line, &ids, &format!("the recovery kit, {},", kit.master_key)).await?;
        if let Some(MasterKeySource::File(file)) = installed::master_key_source() {
            output.warning(format!(
                "this machine's metadata server keeps its settings, and {}",
                file.display()
            ));
        }
    }
    let new_founder: Vec<_> =
        plan.servers.extract_if(.., |server| server.role == ServerRole::Metadata).collect();
    context.set_interrupt_message("interrupted; the same command goes on with the restore");

    let metadata: Vec<String> = offers.iter().filter_map(v1::JoinOffer::metadata_address).collect();
    let dialer = Dialer::new(Tls::client(root_pem.as_bytes(), Some(cluster))?);
    let (begun, own_name) = (staged.dir().join("begun"), format!("{}={own_address}", offers[0].machine));
    let mut asked = [source.member_addresses(), metadata.clone()].concat();
    match text_file::read(&begun) {
        Ok(name) if *name == own_name => {}
        Ok(name) => {
            let message = format!("an earlier run has begun to set this machine up as {}", *name);
            return Err(conflict(message, "name it in the same way"));
        }
        Err(_) => {
            if new_founder.is_empty() {
                let survivor = Founder::installed(&own_address)?;
                if metadata[1..].contains(&survivor.address) {
                    let message = format!("this machine is {}, and not {own_address}", survivor.address);
                    return Err(CliError::usage(message).with_hint("name it first"));
                }
                from_disks::prepare_replaced_disks(user).await?;
                survivor.wake(&kit, &dialer).await?;
                asked.push(survivor.address);
            }
            // A stopped member on another disk may have all that the backup lacks.
            for member in LocalServer::all().unwrap_or_default() {
                if member.settings.unit != METADATA_UNIT
                    && member.settings.member_disk().is_some_and(has_state)
                {
                    let member = Founder::of(member.settings, &own_address)?;
                    member.wake(&kit, &dialer).await?;
                    asked.push(member.address);
                }
            }
            output.note("looking for metadata servers that still run");
            founder::must_all_be_blank(&founder::survey(&dialer, &asked).await)?;
            write_public(&begun, &own_name)?;
        }
    }
    let founder_plan = MachinePlan {
        user,
        listen_ip: plan.listen_ip,
        servers: new_founder,
        key_command: plan.key_command.clone(),
    };
    let first = certify(founder_plan, &offers[0], &kit, metadata.clone())?;
    first.write(None)?;
    let founder = Founder::installed(&own_address)?;
    let founding_key = access::founding_key(&staged)?;
    founder.found(&founding_key, user, &dialer).await?;
    let founding = access::connect(&kit, &founder.address, &founding_key).await?;
    restore_once(&source, &founder, &founding, &asked, &dialer, &staged, context).await?;
    founder.await_restored(&founding, &dialer).await?;
    founder.end_founding()?;

    let client = access::recovered_admin(&kit, &founder.address, &staged).await?;
    let (status, enrollment) = (client.status().await?, client.enrollment().await?);
    if enrollment.issuer.is_none() {
        output.warning("the cluster had no issuing CA, and gets one, with which it signs joins and renewals");
    }
    prepare_certificates(&client, &enrollment, &kit, |server| server.identity.id == founder.name).await?;
    offers.iter_mut().for_each(|offer| inherit(offer, &status.nodes, &enrollment.servers));
    let mut servers = first.start(output).await?;
    let installation = if plan.servers.is_empty() {
        Installation { plan, certificates: Vec::new(), master_key: Zeroizing::default(), ..first }
    } else {
        let joined = self_join::join(plan, &offers[0], &client, &kit.master_key, &staged, output).await?;
        Installation { metadata, ..joined }
    };
    installation.write(None)?;
    let on_disks = match args.machine.is_alone {
        true => disk_members::complete(&client, &args.machine.disks.resolve()?, &staged, output).await?,
        false => disk_members::DiskMembers::default(),
    };
    servers.extend(on_disks.added);
    servers.extend(installation.start(output).await?);
    let admin = access::set_up_admin(&client, cluster, &installation, context).await?;

    let (mut tokens, mut added) = (Vec::new(), Vec::new());
    for offer in &offers[1..] {
        match add_survivor(offer, &client, &dialer, context).await? {
            Some(name) => added.push(name),
            None if has_only_running_disks(offer, &status.nodes, &dialer).await => {
                output.note(format!("the chunk servers of {} still run, and need no join", offer.host));
            }
            None => tokens.push(token::create(&client, root_pem, offer, args.offer.expires).await?),
        }
    }
    renew::after_setup(output).await;
    let client = access::retire(&client, &admin, context).await?;
    let (status, enrollment) = (client.status().await?, client.enrollment().await?);
    if let Some(recovery) = status.recovery.filter(|_| source.has_content()) {
        let line = format!("dfsctl {}", source.chunks_command());
        restore_steps::note_chunks_command(&recovery, &line)?;
    }
    let backups = cluster::backup::set_up(&client, &kit, output).await;
    cluster::backup::follow_layout(on_disks.layout.as_ref(), &client, output).await?;
    staged.finish()?;
    let protection = crate::machine::protection::describe_settled(on_disks.layout.as_ref(), &client).await;

    let value = json!({
        "cluster_id": cluster.to_string(),
        "taken": source.backup.taken,
        "files": status.files,
        "servers": servers,
        "added_members": added,
        "absent_nodes": restore_steps::absent_nodes(&status, &enrollment),
        "tokens": tokens,
        "config": admin.config,
        "s3_env": admin.s3_env,
    });
    output.result(&value, || {
        let mut parts = vec![format!(
            "Cluster {cluster} runs on this machine as it was at {}, with {} files.",
            format::printable(&source.backup.taken),
            status.files
        )];
        parts.push(revived_access::notice("dfsctl", revived_access::BACKUP));
        parts.extend((!servers.is_empty()).then(|| server_table(&servers)));
        parts.extend(
            added
                .iter()
                .map(|name| format!("{name} still ran, and is a member again. Its machine needs no join.")),
        );
        parts.extend(protection);
        parts.push(backups);
        parts.extend(tokens.iter().map(|token| token.instructions(&suggested_disks)));
        parts.extend(restore_steps::next(&status, &enrollment));
        parts.join("\n\n")
    })
}

/// `client` has the founding key. `asked`: where other metadata servers may be.
async fn restore_once(
    source: &Source<'_>,
    founder: &Founder,
    client: &Client,
    asked: &[String],
    dialer: &Dialer,
    staged: &StagedKeys,
    context: &Context,
) -> Result<(), CliError> {
    let sent = staged.dir().join("sent");
    let refusal = match client.status().await {
        Ok(_) => {
            // The first look may be that of a run long ago.
            let mut others = founder::survey(dialer, asked).await;
            others.retain(|other| other.name != founder.name);
            founder::must_all_be_blank(&others)?;
            context.output.note(format!("restoring the metadata of {}", source.label()));
            self_join::forget_tokens(staged)?;
            write_public(&sent, &source.label())?;
            return source.restore_into(client, founder.name.as_str(), context).await;
        }
        Err(error) => CliError::from(error),
    };
    if refusal.exit != Exit::Denied {
        return Err(refusal);
    }
    founder.end_founding()?;
    match text_file::read(&sent) {
        Ok(label) if *label == source.label() => {
            context.output.note("an earlier run has restored the metadata; going on from there");
            Ok(())
        }
        Ok(label) => Err(conflict(
            format!("an earlier run has restored another backup, that of {}", *label),
            "name that one; or stop dfs-metadata-server and move its data directory aside, to begin again with this one",
        )),
        Err(_) => Err(conflict(
            format!("nothing was restored, because {} serves this cluster", founder.name),
            "`dfsctl apikey recover` gives you an admin key for it",
        )),
    }
}

/// After this, the cluster signs joins and renews the certificates of the servers that `has_new_key`.
async fn prepare_certificates(
    client: &Client,
    enrollment: &v1::EnrollmentStatus,
    kit: &RecoveryKit,
    has_new_key: impl Fn(&LocalServer) -> bool,
) -> Result<(), CliError> {
    let soon = enrollment.now.unwrap_or_default().unix_ms + MIN_ISSUER_LIFE_MS;
    if enrollment.issuer.as_ref().is_none_or(|issuer| issuer.expires_unix_ms < soon) {
        kit.install_issuer(client, enrollment).await?;
    }
    let local = LocalServer::all()?;
    let is_lost = |old: &&v1::EnrolledServer| {
        let new = local.iter().find(|new| new.name() == old.name && has_new_key(new));
        new.is_some_and(|new| old.fingerprint != new.certificate.fingerprint.to_vec())
    };
    for lost in enrollment.servers.iter().filter(is_lost) {
        let server = format!("{}/{}", lost.role().word(), lost.name);
        let certificate =
            v1::ServerCertificate { fingerprint: lost.fingerprint.clone(), server, expires_unix_ms: 0 };
        client.revoke_certificate(&certificate).await?;
    }
    Ok(())
}

/// Those with its name, or at its host.
fn nodes_of<'n>(offer: &v1::JoinOffer, nodes: &'n [v1::NodeInfo]) -> Vec<&'n v1::NodeInfo> {
    let prefix = format!("{}-disk", offer.machine);
    let is_own = |node: &&v1::NodeInfo| {
        !node.incarnation.is_empty()
            && (node.node_id.strip_prefix(&prefix).is_some_and(|number| number.parse::<u32>().is_ok())
                || split_address(&node.address).is_some_and(|(host, _)| host == offer.host))
    };
    nodes.iter().filter(is_own).collect()
}

/// Whether this machine gets only chunk servers, and all that it had still respond.
async fn has_only_running_disks(offer: &v1::JoinOffer, nodes: &[v1::NodeInfo], dialer: &Dialer) -> bool {
    let own = nodes_of(offer, nodes);
    if offer.metadata_port != 0 || own.is_empty() {
        return false;
    }
    for node in own {
        let found = dialer.identity_at(&node.address, Role::ChunkServer).await;
        if !found.is_ok_and(|identity| identity.id.as_str() == node.node_id) {
            return false;
        }
    }
    true
}

/// A machine gets the failure domain, the zone, the number of disks and the gateway's host names of the one that it replaces.
fn inherit(offer: &mut v1::JoinOffer, nodes: &[v1::NodeInfo], enrolled: &[v1::EnrolledServer]) {
    let own = nodes_of(offer, nodes);
    if let Some(node) = own.first().filter(|_| offer.disks > 0) {
        offer.disks = offer.disks.max(own.len() as u32).min(MAX_DISKS);
        offer.domain.clone_from(&node.domain);
        if offer.zone.is_empty() {
            offer.zone.clone_from(&node.zone);
        }
    }
    let gateway = offer.server_name(ServerRole::Gateway, 0);
    if let Some(old) =
        enrolled.iter().find(|old| old.name == gateway).filter(|_| offer.gateway_hosts.is_empty())
    {
        offer.gateway_hosts = old.hosts.iter().skip(1).cloned().collect();
    }
}

/// Makes the metadata server of this machine a member, if it still runs and has only lost its data. Returns its name.
async fn add_survivor(
    offer: &v1::JoinOffer,
    client: &Client,
    dialer: &Dialer,
    context: &Context,
) -> Result<Option<String>, CliError> {
    let address: Vec<_> = offer.metadata_address().into_iter().collect();
    let Some(server) = founder::survey(dialer, &address).await.pop() else { return Ok(None) };
    let name = server.name.to_string();
    // An earlier run may have begun to add it.
    let is_member = client.members().await?.members.iter().any(|member| member.name == name);
    if server.condition != Condition::Blank && !is_member {
        let message = format!(
            "{name} at {} has started meanwhile, and may have metadata that is newer than the backup",
            server.address
        );
        return Err(conflict(
            message,
            "stop this machine's metadata server and see `dfsctl cluster recover`, or leave that machine out",
        ));
    }
    cluster::join::take_in(client, &name, &server.address, context.output).await?;
    Ok(Some(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_inherits_what_the_lost_one_had() {
        let node = |name: &str, address: &str, domain: &str| v1::NodeInfo {
            node_id: name.into(),
            address: address.into(),
            domain: domain.into(),
            zone: "east".into(),
            incarnation: vec![1; 16].into(),
            ..Default::default()
        };
        let nodes = [
            node("b-diskless-disk1", "x:1", "x"),
            node("b-disk1", "old:1", "rack2"),
            node("n7", "b.example:1", "rack2"),
        ];
        let hosts = vec!["old".into(), "s3.example".into()];
        let gateway = [v1::EnrolledServer { name: "b-gateway".into(), hosts, ..Default::default() }];
        let typed =
            v1::JoinOffer { machine: "b".into(), host: "b.example".into(), disks: 1, ..Default::default() };
        let mut offer = typed.clone();
        inherit(&mut offer, &nodes, &gateway);
        assert_eq!((offer.disks, &*offer.domain, &*offer.zone), (2, "rack2", "east"));
        assert_eq!(offer.gateway_hosts, ["s3.example"]);
        let mut offer = v1::JoinOffer { zone: "west".into(), gateway_hosts: vec!["new".into()], ..typed };
        inherit(&mut offer, &nodes, &gateway);
        assert_eq!((&*offer.zone, &*offer.gateway_hosts[0]), ("west", "new"));
    }
}
