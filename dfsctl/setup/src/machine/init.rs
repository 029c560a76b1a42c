//! `dfsctl cluster init`: this machine becomes the first one of a new cluster.

use std::path::{Path, PathBuf};

use dfs_client::v1::{self, ServerRole};
use dfs_client::{Client, Config};
use dfs_types::{NodeId, SystemClock};
use serde_json::json;
use server_kit::MasterKeySource;
use transport::Identity;

use super::install::{Installation, server_table};
use super::plan::{MachineArgs, MachinePlan};
use super::staging::StagedKeys;
use super::system::{ServiceUser, write_public};
use super::{RECOVERY_KIT, admin, disk_members, growth, installed, key_command, protection, renew, restore};
use crate::cluster::token::{self, OfferArgs};
use crate::pki::kit::RecoveryKit;
use crate::{CliError, Context, Exit, text_file};

/// The first machines get all roles. Three metadata servers outlast the loss of one.
const METADATA_SERVERS: usize = 3;

const EXAMPLES: &str = "\
Examples:
  dfsctl cluster init a.example --disk /mnt/disk1,/mnt/disk2,/mnt/disk3
  dfsctl cluster init a.example --disk /mnt/disk1,/mnt/disk2,/mnt/disk3 --kit recovery-kit
  dfsctl cluster init a.example b.example c.example --disk /mnt/disk1
  dfsctl cluster init a=10.0.0.1 b=10.0.0.2 c=10.0.0.3 --disk /mnt/disk1 --disk /mnt/disk2 --also s3.example
  dfsctl cluster init a.example b.example c.example --disk /mnt/disk1 --restore /mnt/backup/dfs --kit recovery-kit
  dfsctl cluster init a.example b.example c.example --disk /mnt/disk1 --restore s3://backups/dfs --s3-credentials offsite.env --kit recovery-kit";

/// Make a new cluster on this machine, and print a join line for each other one
///
/// The first three machines get a metadata server, a gateway, and a chunk server for each disk. Further ones get only chunk
/// servers. With --restore it is the cluster of a backup, and disks that have its chunks are adopted.
/// A machine that is named alone keeps the metadata on its disks, and comes back from them with --kit alone.
/// After an interruption, the same command goes on. Needs root.
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct InitArgs {
    /// This machine, and then the others. PORT is that of the metadata server [default: 8080]
    #[arg(required = true, value_name = "[NAME=]HOST[:PORT]", value_delimiter = ',')]
    machines: Vec<String>,
    /// The roles of the first three machines; metadata-server is always among them
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = token::parse_role, default_value = "metadata-server,chunk-server,gateway")]
    pub(super) roles: Vec<ServerRole>,
    #[command(flatten)]
    pub(super) machine: MachineArgs,
    #[command(flatten)]
    pub(super) offer: OfferArgs,
    #[command(flatten)]
    pub(super) restore: restore::RestoreOptions,
}

impl InitArgs {
    pub(super) fn offers(&self, roles: &[ServerRole]) -> Result<Vec<v1::JoinOffer>, CliError> {
        let mut offers: Vec<v1::JoinOffer> = Vec::new();
        for machine in self.machines.iter().filter(|machine| !machine.trim().is_empty()) {
            let roles = if offers.len() < METADATA_SERVERS { roles } else { &[ServerRole::Chunk] };
            let offer = self.offer.offer(machine, roles, self.machine.disks.len().max(1) as u32)?;
            if offers.iter().any(|other| other.machine == offer.machine || other.host == offer.host) {
                return Err(CliError::usage(format!(
                    "{machine:?} has the name or the host of another machine"
                ))
                .with_hint("write each as NAME=HOST"));
            }
            offers.push(offer);
        }
        match offers.iter().find(|offer| offers.len() > 1 && token::is_loopback(&offer.host)) {
            Some(offer) => Err(CliError::usage(format!(
                "other machines cannot reach {}: name an address on their network",
                offer.host
            ))),
            None => Ok(offers),
        }
    }
}

pub(crate) async fn run(mut args: InitArgs, context: &Context) -> Result<(), CliError> {
    args.machine.is_alone = args.offers(&args.roles)?.len() == 1;
    match (args.restore.restore.clone(), args.restore.kit.clone()) {
        (Some(backup), Some(kit)) => return Box::pin(restore::run(args, &backup, &kit, context)).await,
        (None, Some(kit)) => return Box::pin(restore::from_disks::run(args, &kit, context)).await,
        (_, None) => {}
    }
    let roles = [&[ServerRole::Metadata], &args.roles[..]].concat();
    let offers = args.offers(&roles)?;
    let (own, others) = offers.split_first().ok_or_else(|| CliError::usage("name this machine's host"))?;
    let user = ServiceUser::find().await?;
    let staged = StagedKeys::open("init")?;
    let marker = FoundingMarker::new(&staged, own);
    let earlier = marker.earlier_kit()?;
    let plan =
        args.machine.plan(user, &staged, earlier.as_ref().map(|kit| kit.root.cluster()), own, &roles).await?;
    context.set_interrupt_message("interrupted; the same command goes on with the set-up");

    let metadata: Vec<String> = offers.iter().filter_map(v1::JoinOffer::metadata_address).collect();
    marker.write()?;
    let kit = RecoveryKit::create(Path::new(RECOVERY_KIT), &metadata)?;
    if let Some(line) = plan.new_key_command() {
        key_command::must_print_newest(line, &kit).await?;
    }
    let (cluster, admin_key) = (kit.root.cluster(), kit.admin_key()?);
    let installation = certify(plan, own, &kit, metadata)?;
    installation.write(Some(&admin_key))?;
    // The others start when their settings name all members.
    installation.start_roles(&[ServerRole::Metadata], context.output).await?;
    installation.end_founding()?;

    let root_pem = installation.root_pem.clone();
    let config = Config::new(
        cluster,
        installation.metadata[..1].to_vec(),
        root_pem.clone().into_bytes(),
        admin_key.trim().to_owned(),
    );
    let client = Client::connect(config).await?;
    let status = client.enrollment().await?;
    if status.issuer.is_none() {
        kit.install_issuer(&client, &status).await?;
    }
    let disks = args.machine.disks.resolve()?;
    let on_disks = Box::pin(disk_members::complete(&client, &disks, &staged, context.output)).await?;
    let mut servers = installation.start(context.output).await?;
    servers.extend(on_disks.added);
    let admin = admin::set_up(&client, "", cluster, &installation, context.output).await?;
    let mut tokens = Vec::new();
    for offer in others {
        tokens.push(token::create(&client, &root_pem, offer, args.offer.expires).await?);
    }
    // Enrolls this machine's servers, and replaces the root's certificates by the issuing CA's.
    renew::after_setup(context.output).await;
    let backups = crate::cluster::backup::set_up(&client, &kit, context.output).await;
    crate::cluster::backup::follow_layout(on_disks.layout.as_ref(), &client, context.output).await?;
    staged.finish()?;
    let protection = protection::describe_settled(on_disks.layout.as_ref(), &client).await;

    let value = json!({
        "cluster_id": cluster.to_string(),
        "servers": servers,
        "tokens": tokens,
        "config": admin.config,
        "s3_env": admin.s3_env,
        "recovery_kit": RECOVERY_KIT,
    });
    context.output.result(&value, || {
        let mut parts = vec![format!("Cluster {cluster} runs on this machine."), server_table(&servers)];
        parts.extend(tokens.iter().map(|token| token.instructions(&args.machine.disks)));
        parts.extend(protection);
        parts.push(backups);
        parts.extend(others.is_empty().then(|| format!("For a second and a third machine: {}", growth::TOKEN_LINE)));
        parts.extend(admin.s3_env.iter().map(|file| format!("For S3 tools: . {}", file.display())));
        let servers_have = match installed::master_key_source() {
            Some(MasterKeySource::File(file)) => format!("have it only on\nthe system disk, as {}", file.display()),
            _ => "get it from\ntheir command: add --master-key-command to each join line".to_owned(),
        };
        parts.push(format!(
            "Move {RECOVERY_KIT} off this machine, and keep two copies. It has the root CA's key, the master key\nand the first admin's \
             key. Without the master key, no file and no backup can be read. The servers {servers_have}. \
             To move it:\n\n  scp -r {RECOVERY_KIT} USER@HOST: && rm -r {RECOVERY_KIT}"
        ));
        parts.join("\n\n")
    })
}

pub(super) fn certify(
    plan: MachinePlan,
    offer: &v1::JoinOffer,
    kit: &RecoveryKit,
    metadata: Vec<String>,
) -> Result<Installation, CliError> {
    let mut disk = 0;
    let names = plan.servers.iter().map(|server| {
        disk += u32::from(server.role == ServerRole::Chunk);
        offer.server_name(server.role, disk)
    });
    certify_as(names.collect(), plan, offer, kit, metadata)
}

/// `names`: one for each server of the plan.
pub(super) fn certify_as(
    names: Vec<String>,
    plan: MachinePlan,
    offer: &v1::JoinOffer,
    kit: &RecoveryKit,
    metadata: Vec<String>,
) -> Result<Installation, CliError> {
    let mut certificates = Vec::new();
    for (server, name) in plan.servers.iter().zip(names) {
        let name = NodeId::new(name)?;
        let identity = Identity::new(kit.root.cluster(), server.role.word().parse()?, name.clone());
        certificates.push((
            name,
            kit.root.sign(&identity, &offer.hosts(server.role), &server.key.public(), &SystemClock::new())?,
        ));
    }
    let master_key = text_file::read(&kit.master_key_file())?;
    Ok(Installation {
        plan,
        offer: offer.clone(),
        certificates,
        root_pem: kit.root.cert_pem().to_owned(),
        metadata,
        master_key,
    })
}

/// Says that the recovery kit on this machine is that of an unfinished `init`. Any other kit belongs to a cluster that may run
/// elsewhere, and must not found a second one.
struct FoundingMarker {
    file: PathBuf,
    machine: String,
}

impl FoundingMarker {
    fn new(staged: &StagedKeys, own: &v1::JoinOffer) -> Self {
        Self {
            file: staged.dir().join("founding"),
            machine: format!("{}={}", own.machine, own.metadata_address().unwrap_or_default()),
        }
    }

    fn write(&self) -> Result<(), CliError> {
        write_public(&self.file, &self.machine)
    }

    fn earlier_kit(&self) -> Result<Option<RecoveryKit>, CliError> {
        let kit = Path::new(RECOVERY_KIT);
        if !RecoveryKit::is_in(kit) {
            return Ok(None);
        }
        let (message, hint) = match text_file::read(&self.file) {
            Ok(machine) if *machine == self.machine => return RecoveryKit::open(kit).map(Some),
            Ok(machine) => (
                format!("an earlier run has begun to set this machine up as {}", *machine),
                "name it in the same way",
            ),
            Err(_) => (
                format!("a cluster was made already: its keys are in {RECOVERY_KIT}"),
                "`dfsctl cluster token create` adds machines or disks to it",
            ),
        };
        Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) }.with_hint(hint))
    }
}
