//! Which servers a set-up adds to this machine, with their keys, disks and ports. All that can be wrong with the machine is
//! found here, before a token is spent or a cluster is made.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use dfs_client::v1::{self, ServerRole};
use dfs_proto::join::MAX_DISKS;
use dfs_types::ClusterId;
use transport::{Certificate, ServerKey};

use super::disk_layout::{self, DiskLayout};
use super::installed::{self, InstalledServer};
use super::member_label::MemberLabel;
use super::network::PortAllocator;
use super::staging::StagedKeys;
use super::system::ServiceUser;
use super::{METADATA_DIR, disks};
use crate::{CliError, Exit, text_file};

const WEB_PORT: u16 = 9001;
const CONSOLE_PORT_OF_SERVE: u16 = 9001;
const WEB_PORT_OF_SERVE: u16 = 9002;

#[derive(clap::Args, Debug)]
pub(super) struct MachineArgs {
    #[command(flatten)]
    pub disks: disks::DiskList,
    /// The gateway's port for S3
    #[arg(long, value_name = "PORT", default_value_t = 9000)]
    s3_port: u16,
    /// The gateway's port for browsers and share links [default: 9001; 9002 in a cluster that began as `dfsctl serve`]
    #[arg(long, value_name = "PORT")]
    web_port: Option<u16>,
    /// The gateway's port for the web console, or 0 for none [default: 0; 9001 in a cluster that began as `dfsctl serve`, unless
    /// --web-port is given]
    #[arg(long, value_name = "PORT")]
    console_port: Option<u16>,
    /// A shell command that prints the master key file. The metadata server runs it as the user dfs, and gets no such file
    #[arg(long, value_name = "COMMAND", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub master_key_command: Option<String>,
    /// No other machine is named, so the metadata goes onto the disks.
    #[arg(skip)]
    pub is_alone: bool,
    /// As the join token says.
    #[arg(skip)]
    pub has_ports_of_serve: bool,
}

pub(super) struct PlannedServer {
    pub role: ServerRole,
    pub key: ServerKey,
    pub data_dir: Option<PathBuf>,
    /// For a gateway: S3, perhaps the console, and web. The last one answers probes.
    pub ports: Vec<u16>,
    /// An earlier run of the same command has written its files.
    pub is_installed: bool,
    /// The node whose chunks are on its disk already.
    pub adopts: Option<dfs_types::NodeId>,
}

pub(super) struct MachinePlan {
    pub user: ServiceUser,
    pub listen_ip: IpAddr,
    pub servers: Vec<PlannedServer>,
    /// None: a metadata server gets a master key file.
    pub key_command: Option<String>,
}

fn conflict(message: String, hint: &str) -> CliError {
    CliError { exit: Exit::Conflict, ..CliError::failed(message) }.with_hint(hint)
}

impl MachinePlan {
    /// Whether it has a metadata server that is still to be installed.
    pub fn needs_master_key(&self) -> bool {
        self.servers.iter().any(|server| server.role == ServerRole::Metadata && !server.is_installed)
    }

    /// The command, if a server that is still to be installed will run it.
    pub fn new_key_command(&self) -> Option<&str> {
        self.key_command.as_deref().filter(|_| self.needs_master_key())
    }
}

impl MachineArgs {
    /// Role and data directory of each server, the metadata server first.
    fn wanted(&self, roles: &[ServerRole]) -> Result<Vec<(ServerRole, Option<PathBuf>)>, CliError> {
        if roles.contains(&ServerRole::Chunk) && self.disks.is_empty() {
            let hint = "add --disk DIR for each disk, or leave the role out with --roles";
            return Err(CliError::usage("a chunk server needs a disk").with_hint(hint));
        }
        if !roles.contains(&ServerRole::Chunk) && !self.disks.is_empty() {
            return Err(CliError::usage(
                "--disk needs the role chunk-server, which the token or --roles leaves out",
            ));
        }
        if self.disks.len() > MAX_DISKS as usize {
            return Err(CliError::usage(format!(
                "one command takes at most {MAX_DISKS} disks: add the others with a second token"
            )));
        }
        let disks = self.disks.resolve()?;
        let metadata_dir = match DiskLayout::of(&disks).members.first() {
            Some(disk) if self.is_alone => disk_layout::member_dir(disk),
            _ => METADATA_DIR.into(),
        };
        let mut wanted = vec![(ServerRole::Metadata, Some(metadata_dir)), (ServerRole::Gateway, None)];
        wanted.retain(|(role, _)| roles.contains(role));
        wanted.extend(disks.into_iter().map(|disk| (ServerRole::Chunk, Some(disk))));
        Ok(wanted)
    }

    /// `cluster` is None if it does not exist yet.
    pub async fn plan(
        &self,
        user: ServiceUser,
        staged: &StagedKeys,
        cluster: Option<ClusterId>,
        offer: &v1::JoinOffer,
        roles: &[ServerRole],
    ) -> Result<MachinePlan, CliError> {
        if self.is_alone && cluster_health::machines::disk_number(&offer.machine).is_some() {
            let error = CliError::usage(format!("the name {} looks like that of a disk", offer.machine));
            return Err(error.with_hint("give this machine another one, as NAME=HOST"));
        }
        let present = servers_of(cluster)?;
        let mut allocator =
            PortAllocator::new(&offer.host, present.iter().flat_map(|(server, _)| server.ports()).collect())
                .await?;
        let mut dirs: Vec<PathBuf> = present
            .iter()
            .filter(|(server, _)| server.member_disk().is_none())
            .filter_map(|(server, _)| server.data_dir.clone())
            .collect();
        let mut servers: Vec<PlannedServer> = Vec::new();
        for (role, data_dir) in self.wanted(roles)? {
            let number = servers.iter().filter(|server| server.role == role).count();
            let key = staged.server_key(&format!("{}-{number}", role.word()))?;
            let earlier =
                present.iter().find(|(_, certificate)| certificate.fingerprint == key.public().fingerprint());
            if let Some((server, _)) = earlier
                && role == ServerRole::Metadata
                && server.master_key_command != self.master_key_command
            {
                let message = format!(
                    "an earlier run has written {} with another source of the master key",
                    server.file.display()
                );
                return Err(conflict(
                    message,
                    "give --master-key-command as that file has it, or leave it out if it has none",
                ));
            }
            let mut adopts = None;
            let ports = match earlier {
                Some((server, _)) if server.data_dir == data_dir && !server.ports().is_empty() => {
                    server.ports()
                }
                Some((server, _)) => {
                    let message =
                        format!("an earlier run has written {} for another disk", server.file.display());
                    return Err(conflict(message, "name the same disks in the same order"));
                }
                None => {
                    must_be_first(role)?;
                    match &data_dir {
                        Some(dir) if role == ServerRole::Chunk => {
                            adopts = check_disk(dir, cluster, &dirs)?;
                            disks::must_be_reachable(dir, user)?;
                            dirs.push(dir.clone());
                        }
                        Some(dir) => check_metadata_dir(dir, cluster, &mut dirs)?,
                        None => {}
                    }
                    self.ports(role, offer, &mut allocator)?
                }
            };
            servers.push(PlannedServer {
                role,
                key,
                data_dir,
                ports,
                is_installed: earlier.is_some(),
                adopts,
            });
        }
        if let Some(port) =
            servers.iter().filter(|server| !server.is_installed).find_map(|server| server.ports.first())
        {
            allocator.must_be_reached_at(&offer.host, *port).await?;
        }
        Ok(MachinePlan {
            user,
            listen_ip: allocator.listen_ip,
            servers,
            key_command: self.master_key_command.clone(),
        })
    }

    fn ports(
        &self,
        role: ServerRole,
        offer: &v1::JoinOffer,
        allocator: &mut PortAllocator,
    ) -> Result<Vec<u16>, CliError> {
        Ok(match role {
            // The cluster refuses this join, and records that.
            ServerRole::Metadata if offer.metadata_port == 0 => Vec::new(),
            ServerRole::Metadata => vec![
                allocator.take(offer.metadata_port as u16, "where the machine is named: NAME=HOST:PORT")?,
            ],
            ServerRole::Gateway => {
                let usual = if self.has_ports_of_serve { WEB_PORT_OF_SERVE } else { WEB_PORT };
                let s3 = allocator.take_for_gateway(self.s3_port, "with --s3-port")?;
                let web = allocator.take_for_gateway(self.web_port.unwrap_or(usual), "with --web-port")?;
                // An operator who names the web port may have opened the console's usual one to the public.
                let usual =
                    (self.has_ports_of_serve && self.web_port.is_none()).then_some(CONSOLE_PORT_OF_SERVE);
                let console = self.console_port.or(usual).filter(|port| *port != 0);
                let console = console
                    .map(|port| allocator.take_for_gateway(port, "with --console-port"))
                    .transpose()?;
                [s3].into_iter().chain(console).chain([web]).collect()
            }
            ServerRole::Chunk | ServerRole::Unspecified => vec![allocator.take_for_chunk_server()?],
        })
    }
}

/// Returns the node whose chunks it has.
fn check_disk(
    dir: &Path,
    cluster: Option<ClusterId>,
    taken: &[PathBuf],
) -> Result<Option<dfs_types::NodeId>, CliError> {
    let adopts = super::adoption::node_in(dir, cluster)?;
    disks::must_not_overlap(dir, taken)?;
    let is_own = |label: MemberLabel| cluster.is_some_and(|own| own.to_string() == label.cluster_id);
    match adopts {
        Some(_) => {}
        // An earlier run has begun with the metadata server.
        None if MemberLabel::read(dir)?.is_some_and(is_own) => {
            disks::must_be_empty(dir, &[disk_layout::FOLDER])?
        }
        None => disks::must_be_vacant(dir, &[])?,
    }
    Ok(adopts)
}

fn check_metadata_dir(
    dir: &Path,
    cluster: Option<ClusterId>,
    taken: &mut Vec<PathBuf>,
) -> Result<(), CliError> {
    // Also if the new state goes elsewhere: what is here may be the only one of these disks.
    disks::must_be_mounted(Path::new(METADATA_DIR))?;
    disks::must_be_vacant(Path::new(METADATA_DIR), taken)?;
    taken.push(METADATA_DIR.into());
    if let Some(disk) = disk_layout::disk_of(dir) {
        super::adoption::node_in(disk, cluster)?;
        disks::must_be_vacant(dir, &[])?;
    }
    Ok(())
}

/// The servers that this machine has. All must be of this cluster.
fn servers_of(cluster: Option<ClusterId>) -> Result<Vec<(InstalledServer, Certificate)>, CliError> {
    let mut all = Vec::new();
    for file in installed::settings_files()? {
        let leftover =
            |error: CliError| error.with_hint(format!("if {} is left over, remove it", file.display()));
        let server = InstalledServer::read(&file).map_err(leftover)?;
        let (identity, certificate) =
            Certificate::read(text_file::read(&server.cert).map_err(leftover)?.as_bytes())?;
        if Some(identity.cluster) != cluster {
            let message = format!(
                "this machine belongs to cluster {} already: it has {}",
                identity.cluster,
                file.display()
            );
            return Err(conflict(
                message,
                "`dfsctl disk add` adds a disk to that cluster, and `dfsctl leave` takes this machine out of it",
            ));
        }
        all.push((server, certificate));
    }
    Ok(all)
}

/// A machine has one unit for a metadata server, and one for a gateway.
fn must_be_first(role: ServerRole) -> Result<(), CliError> {
    let file = Path::new(super::SETTINGS_DIR).join(format!("{}.toml", role.word()));
    if role != ServerRole::Chunk && file.exists() {
        let message = format!("this machine has a {} already: {}", role.word(), file.display());
        return Err(conflict(
            message,
            "`dfsctl cluster status` shows whether it has joined; --roles leaves a role out. A metadata server that has only lost \
             its data needs no join: start it, and run `dfsctl cluster members add NAME HOST:PORT` on the first machine",
        ));
    }
    Ok(())
}
