//! The command lines of the servers, and which of them run. Further settings come from `DFS_*` variables.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use cluster_health::METADATA_DISK_VARIABLE;
use dfs_client::v1::ServerRole;
use dfs_types::NodeId;
use futures::future::join_all;
use rustix::process::Signal;
use server_kit::sizing::transfer_memory_bytes;
use server_kit::{Resources, pinned_dir};
use tokio::time::{Instant, timeout};

use super::disk::{Disk, LABEL};
use super::instance::Instance;
use super::kit::{MASTER_KEY, key_command};
use super::manifest::{LocalServer, Phase, is_metadata_disk};
use super::network::LOOPBACK;
use super::{metadata_disks, minio_variables, variable, variables};
use crate::CliError;
use crate::dev::restart::{Invocation, Supervised};
use crate::dev::spawn::{TRANSFER_MEMORY_VARIABLE, find_program};
use crate::machine::disk_layout::member_dir;

/// Chunks leave little more than a member's usual reserve of up to 1 GiB, below which one full disk would stop all puts. This
/// is the least that holds its flushes and compactions.
pub(super) const MEMBER_RESERVE_BYTES: u64 = 512 << 20;
const DRAIN_VARIABLE: &str = "DFS_DRAIN_SECONDS";
/// Docker kills a container ten seconds after SIGTERM. The gateway takes a second longer than this, and the others one together.
const GATEWAY_DRAIN_SECONDS: &str = "3";
/// After so much of a stop, the last backup is given up.
const LAST_BACKUP_DEADLINE: Duration = Duration::from_secs(8);
/// It has this long also after a drain that the operator has made longer.
const LAST_BACKUP_MINIMUM: Duration = Duration::from_secs(3);
const DEFAULTS: [(&str, &str); 3] =
    [("DFS_LOG_LEVEL", "warn"), ("DFS_LOG_FORMAT", "plain"), (server_kit::supervisor::VARIABLE, "serve")];
/// What is meant for `serve`, what would found a cluster, and what servers cannot share.
const WITHHELD: [&str; 7] = [
    "NOTIFY_SOCKET",
    "DFS_SERVE_HOST",
    "DFS_SERVE_KIT",
    metadata_disks::VARIABLE,
    "DFS_INITIAL_MEMBERS",
    "DFS_METRICS_LISTEN",
    "DFS_CONFIG",
];

pub(super) struct Process {
    pub role: ServerRole,
    pub supervised: Supervised,
    /// The disk from which it has read its certificate.
    disk: PathBuf,
}

impl Instance {
    /// Starts the servers of this role whose disks are there, and ends the others.
    pub fn run_servers(&mut self, role: ServerRole) -> Result<(), CliError> {
        let mut wanted = self.manifest.servers();
        wanted.retain(|server| {
            server.role == role && server.disk.is_none_or(|disk| self.disks.contains_key(&disk))
        });
        self.processes
            .retain(|name, process| process.role != role || wanted.iter().any(|one| one.name == *name));
        for server in wanted {
            let disk = server.disk.map_or_else(|| self.home(), |number| Ok(&self.disks[&number]))?;
            let (invocation, disk) = (self.invocation(&server, disk)?, disk.path.clone());
            match self.processes.get(&server.name) {
                Some(process) => process.supervised.update(invocation),
                None => {
                    let supervised = Supervised::start(server.name.clone(), invocation, self.output);
                    self.processes.insert(server.name, Process { role, supervised, disk });
                }
            }
        }
        Ok(())
    }

    /// Has a server read its certificates again. A gateway that has outlived their disk must restart for that.
    pub fn reload(&mut self, name: &str) {
        let home = self.home().map(|disk| disk.path.clone());
        let (Ok(home), Some(process)) = (home, self.processes.get_mut(name)) else { return };
        let has_its_files = self.disks.values().any(|disk| disk.path == process.disk && disk.is_writable);
        if has_its_files || process.role != ServerRole::Gateway {
            process.supervised.signal(Signal::HUP);
        } else {
            process.disk = home;
            process.supervised.signal(Signal::TERM);
        }
    }

    /// The gateway first, whose last requests need the others.
    pub async fn stop(&mut self) -> Result<(), CliError> {
        let (mut outcome, begun) = (Ok(()), Instant::now());
        for role in [ServerRole::Gateway, ServerRole::Chunk, ServerRole::Metadata] {
            if role == ServerRole::Metadata {
                let limit = LAST_BACKUP_DEADLINE.saturating_sub(begun.elapsed()).max(LAST_BACKUP_MINIMUM);
                let backed_up = timeout(limit, self.last_backup()).await.unwrap_or_else(|_| {
                    Err(CliError::failed(
                        "the servers have stopped, but the last backup of the metadata did not end in time",
                    )
                    .with_hint("the backup before it is whole, and the next start renews it"))
                });
                outcome = outcome.and(backed_up);
            }
            let ending = self.processes.extract_if(.., |_, process| process.role == role);
            let ended = join_all(ending.map(|(_, process)| process.supervised.stop())).await;
            outcome = outcome.and(ended.into_iter().collect());
        }
        outcome
    }

    fn invocation(&self, server: &LocalServer, disk: &Disk) -> Result<Invocation, CliError> {
        let mut changes: Vec<(String, Option<OsString>)> =
            variables::names().chain(WITHHELD.map(str::to_owned)).map(|name| (name, None)).collect();
        let defaults = DEFAULTS.into_iter().map(|(name, value)| (name, OsString::from(value)));
        let sockets = self.socket_dir().filter(|_| server.role != ServerRole::Metadata);
        let memory =
            (server.role == ServerRole::Chunk).then(|| (TRANSFER_MEMORY_VARIABLE, self.transfer_memory()));
        for (name, value) in defaults.chain(sockets.map(|dir| ("DFS_SOCKET_DIR", dir.into()))).chain(memory) {
            changes.extend(variable(name).is_none().then(|| (name.to_owned(), Some(value))));
        }
        let is_on_metadata_disk = server.disk.is_some_and(is_metadata_disk);
        changes.push((METADATA_DISK_VARIABLE.to_owned(), is_on_metadata_disk.then(|| "1".into())));
        if server.role == ServerRole::Gateway {
            changes.extend(minio_variables::translated(&|name| std::env::var_os(name)));
        }
        // The server opens its data directory through this one, which keeps the lock for as long as the server runs.
        let dir = match server.role {
            ServerRole::Metadata => Some(disk.metadata_dir()),
            ServerRole::Chunk => Some(&disk.root),
            ServerRole::Gateway | ServerRole::Unspecified => None,
        };
        match dir {
            Some(dir) => {
                changes.push((
                    pinned_dir::STDIN_VARIABLE.to_owned(),
                    Some(pinned_dir::named(dir.path()).into()),
                ));
            }
            None if variable(DRAIN_VARIABLE).is_none() => {
                changes.push((DRAIN_VARIABLE.to_owned(), Some(GATEWAY_DRAIN_SECONDS.into())));
            }
            None => {}
        }
        Ok(Invocation {
            program: find_program(server.role.word())?,
            arguments: self.arguments(server, disk),
            variables: changes,
            requires: disk.file(LABEL),
            lock: dir.map(|dir| dir.file().clone()),
        })
    }

    /// One chunk server's share of the machine. Those whose disks are missing count too, because they may come back.
    fn transfer_memory(&self) -> OsString {
        let nodes = self.manifest.servers().iter().filter(|server| server.role == ServerRole::Chunk).count();
        transfer_memory_bytes(Resources::detect(), nodes).to_string().into()
    }

    /// On no disk, because any may die. Without it the gateway reaches the chunk servers by TLS.
    fn socket_dir(&self) -> Option<PathBuf> {
        let longest = NodeId::new(self.manifest.node_name(999)).ok()?;
        transport::local::checked_dir(Some(&self.note.as_ref()?.socket_dir()?), Some(&longest)).ok()?
    }

    fn arguments(&self, server: &LocalServer, disk: &Disk) -> Vec<OsString> {
        let LocalServer { name, role, port, .. } = server;
        let mut arguments: Vec<OsString> = Vec::new();
        let mut add = |option: &str, value: OsString| arguments.extend([format!("--{option}").into(), value]);
        add("id", name.into());
        add("ca", disk.file("ca.pem").into());
        add("cert", disk.file(&format!("servers/{name}.pem")).into());
        add("key", disk.file(&format!("servers/{name}.key")).into());
        if *role != ServerRole::Gateway {
            add("listen", SocketAddr::new(self.listen_ip(), *port).to_string().into());
            add("advertise", self.manifest.address(*port).into());
        }
        if *role != ServerRole::Metadata {
            add("metadata", self.metadata_addresses().join(",").into());
            add("domain", self.manifest.machine.as_str().into());
        }
        match role {
            ServerRole::Metadata => {
                add("data-dir", member_dir(&disk.path).into());
                if key_command().is_none() {
                    add("master-key-file", self.kit_dir(disk).join(MASTER_KEY).into());
                }
                let size =
                    rustix::fs::statvfs(disk.root.path()).map_or(0, |found| found.f_blocks * found.f_frsize);
                if size / 50 > MEMBER_RESERVE_BYTES && variable("DFS_RESERVE_BYTES").is_none() {
                    add("reserve-bytes", MEMBER_RESERVE_BYTES.to_string().into());
                }
                if server.disk.is_some_and(|number| self.manifest.avoids_leading(number)) {
                    add("avoid-leading", "true".into());
                }
                let key = match self.manifest.phase {
                    Phase::Founding => Some("admin.key"),
                    Phase::Restoring { .. } => Some("servers/founding.key"),
                    Phase::Running | Phase::Refilling { .. } => None,
                };
                // One member founds the cluster, which needs no election. The others are added like later ones.
                if let Some(key) = key.filter(|_| *name == self.manifest.first_member_name()) {
                    add("admin-key-file", disk.file(key).into());
                    add("initial-members", format!("{name}={}", self.manifest.address(*port)).into());
                    // Members on other machines, which the manifest may not know, get the time to call.
                    if self.manifest.phase == Phase::Founding || self.manifest.host == LOOPBACK {
                        add("founding-pause-ms", "0".into());
                    }
                }
            }
            ServerRole::Chunk => {
                add("data-dir", disk.path.as_path().into());
                // The disk has its label, so it is mounted. The cluster still refuses this while the node has chunks.
                arguments.push("--format-empty".into());
            }
            ServerRole::Gateway | ServerRole::Unspecified => {
                arguments.extend(self.endpoint.gateway_arguments().into_iter().map(OsString::from));
            }
        }
        arguments
    }
}
