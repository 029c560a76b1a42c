//! Writes the keys and settings of planned servers, enables their units, and waits until they are ready.
//!
//! No settings file keeps `initial_members` or gets `format_empty`: a server that finds its disk empty later must not begin anew.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster_health::machines::disk_of_member;
use dfs_client::v1::{self, ServerRole};
use dfs_proto::join::address;
use dfs_types::NodeId;
use serde::Serialize;
use tokio::time::{Instant, sleep};
use transport::{Dialer, Expect, Tls};
use zeroize::Zeroizing;

use super::disk_layout::disk_of;
use super::member_label::MemberLabel;
use super::plan::{MachinePlan, PlannedServer};
use super::system::{self, RENEWAL_TIMER, make_dir, systemctl, write_public};
use super::{SETTINGS_DIR, installed};
use crate::{CliError, Exit, Output, format, table};

/// `dfsctl pki renew` rewrites a line that ends with this.
pub(super) const MANAGED_MARK: &str = "# kept up to date by `dfsctl pki renew`";
/// The `RuntimeDirectory` of the chunk servers' units.
const SOCKET_DIR: &str = "/run/dfs-sockets";
const READY_LIMIT: Duration = Duration::from_secs(120);
const READY_POLL: Duration = Duration::from_millis(200);

/// A plan, and what the cluster has given for it.
pub(super) struct Installation {
    pub plan: MachinePlan,
    pub offer: v1::JoinOffer,
    /// Name and PEM chain of each planned server.
    pub certificates: Vec<(NodeId, String)>,
    pub root_pem: String,
    pub metadata: Vec<String>,
    /// For a metadata server that is still to be installed, unless the plan has a command.
    pub master_key: Zeroizing<String>,
}

/// A server that runs, for the command's result.
#[derive(Serialize)]
pub(super) struct StartedServer {
    pub role: &'static str,
    pub id: String,
    pub address: String,
    pub unit: String,
    pub settings: PathBuf,
}

pub(super) fn key_dir(name: &NodeId) -> PathBuf {
    Path::new(SETTINGS_DIR).join(name.as_str())
}

pub(super) fn settings_file(server: &PlannedServer, name: &NodeId) -> PathBuf {
    let (role, is_on_disk) = (server.role, server.data_dir.as_deref().and_then(disk_of).is_some());
    let is_instance = role == ServerRole::Chunk || (is_on_disk && disk_of_member(name.as_str()).is_some());
    let instance = if is_instance { format!("-{name}") } else { String::new() };
    Path::new(SETTINGS_DIR).join(format!("{}{instance}.toml", role.word()))
}

fn unit(server: &PlannedServer, name: &NodeId) -> String {
    installed::unit_of(&settings_file(server, name)).unwrap_or_default()
}

pub(super) fn setting(name: &str, value: impl Into<toml::Value>) -> String {
    format!("{name} = {}\n", value.into())
}

pub(super) fn metadata_setting(addresses: &[String]) -> String {
    format!("{} {MANAGED_MARK}\n", setting("metadata", addresses.to_vec()).trim_end())
}

impl Installation {
    fn servers(&self) -> impl Iterator<Item = (&PlannedServer, &NodeId, &String)> {
        self.plan.servers.iter().zip(&self.certificates).map(|(server, (name, chain))| (server, name, chain))
    }

    /// With `admin_key`, the metadata server founds the cluster, and [`Self::end_founding`] must follow.
    pub fn write(&self, admin_key: Option<&str>) -> Result<(), CliError> {
        let user = self.plan.user;
        for (server, name, chain) in self.servers().filter(|(server, ..)| !server.is_installed) {
            let (dir, key) = (key_dir(name), Zeroizing::new(server.key.pem()));
            let tls = Tls::server(self.root_pem.as_bytes(), chain.as_bytes(), key.as_bytes())?;
            tls.must_be(server.role.word().parse()?, name.as_str())?;
            let file = settings_file(server, name);
            if file.exists() {
                return Err(CliError::failed(format!("{} exists already, for another key", file.display()))
                    .with_hint("join with a token for another machine name"));
            }
            make_dir(&dir, 0o755)?;
            user.write_secret(&dir.join("key.pem"), &key)?;
            write_public(&dir.join("cert.pem"), chain)?;
            write_public(&dir.join("ca.pem"), &self.root_pem)?;
            let mut settings = self.settings(server, name);
            if server.role == ServerRole::Metadata {
                if self.plan.key_command.is_none() {
                    user.write_secret(&dir.join("master.key"), &self.master_key)?;
                }
                if let Some((admin_key, own)) = admin_key.zip(self.offer.metadata_address()) {
                    user.write_secret(&dir.join("admin.key"), admin_key)?;
                    settings += &setting("admin_key_file", dir.join("admin.key").display().to_string());
                    settings += &setting("initial_members", vec![format!("{name}={own}")]);
                }
                if let Some(dir) = &server.data_dir
                    && let Some(disk) = disk_of(dir)
                {
                    let address = address(&self.offer.host, server.ports[0].into());
                    MemberLabel { cluster_id: tls.cluster().to_string(), name: name.to_string(), address }
                        .write(disk, user)?;
                    open_in_sandbox(&unit(server, name), dir)?;
                }
            } else if let Some(disk) = &server.data_dir {
                super::disks::give_to(user, disk)?;
                open_in_sandbox(&unit(server, name), disk)?;
            }
            write_public(&file, &settings)?;
        }
        Ok(())
    }

    /// Takes from the first metadata server what it needed only to found the cluster.
    pub fn end_founding(&self) -> Result<(), CliError> {
        for (server, name, _) in self.servers().filter(|(server, ..)| server.role == ServerRole::Metadata) {
            write_public(&settings_file(server, name), &self.settings(server, name))?;
            system::remove_file(&key_dir(name).join("admin.key"))?;
        }
        Ok(())
    }

    fn settings(&self, server: &PlannedServer, name: &NodeId) -> String {
        let file = |file: &str| key_dir(name).join(file).display().to_string();
        let listen = |port: u16| SocketAddr::new(self.plan.listen_ip, port).to_string();
        let reached = |port: u16| address(&self.offer.host, port.into());
        let mut values = vec![
            ("id", name.to_string()),
            ("ca", file("ca.pem")),
            ("cert", file("cert.pem")),
            ("key", file("key.pem")),
        ];
        values.extend(server.data_dir.iter().map(|dir| ("data_dir", dir.display().to_string())));
        match server.ports[..] {
            [s3, web] => values.extend([("s3_listen", listen(s3)), ("web_listen", listen(web))]),
            [s3, console, web] => values.extend([
                ("s3_listen", listen(s3)),
                ("web_listen", listen(web)),
                ("console_listen", listen(console)),
            ]),
            [port] => values.extend([("listen", listen(port)), ("advertise", reached(port))]),
            _ => {}
        }
        match server.role {
            ServerRole::Metadata => values.push(match &self.plan.key_command {
                Some(line) => ("master_key_command", line.clone()),
                None => ("master_key_file", file("master.key")),
            }),
            ServerRole::Chunk => {
                values.extend([("domain", self.offer.domain.clone()), ("zone", self.offer.zone.clone())])
            }
            ServerRole::Gateway | ServerRole::Unspecified => {}
        }
        if server.role != ServerRole::Metadata {
            values.push(("socket_dir", SOCKET_DIR.to_owned()));
        }
        let mut text =
            format!("# You may edit this file; `{} --help` explains each setting.\n", server.role.word());
        text.extend(
            values
                .into_iter()
                .filter(|(_, value)| !value.is_empty())
                .map(|(name, value)| setting(name, value)),
        );
        if let [_, _console, _] = server.ports[..] {
            text += &setting("console_any_host", true);
        }
        if server.role != ServerRole::Metadata {
            text += &metadata_setting(&self.metadata);
        }
        text
    }

    /// Of a gateway that has a console. The table of servers has its port for S3.
    pub fn other_ports(&self) -> Option<String> {
        let url = |port: u16| format!("https://{}", address(&self.offer.host, port.into()));
        self.plan.servers.iter().find_map(|server| match server.ports[..] {
            [_, console, web] => Some(format!(
                "The console is at {}, and share links are served at {}.",
                url(console),
                url(web)
            )),
            _ => None,
        })
    }

    fn warn_of_disks(&self, output: Output) -> Result<(), CliError> {
        let chunk_servers = self.plan.servers.iter().filter(|server| server.role == ServerRole::Chunk);
        let new: Vec<PathBuf> = chunk_servers.filter_map(|server| server.data_dir.clone()).collect();
        let old: Vec<PathBuf> = installed::settings_files()?
            .iter()
            .filter_map(|file| {
                installed::InstalledServer::read(file).ok().filter(|old| !old.is_member())?.data_dir
            })
            .filter(|dir| !new.contains(dir))
            .collect();
        for warning in super::disks::warnings(&new, &old) {
            output.warning(warning);
        }
        Ok(())
    }

    /// Enables every unit before it waits for any, so that a slow server leaves no other one stopped.
    pub async fn start(&self, output: Output) -> Result<Vec<StartedServer>, CliError> {
        self.warn_of_disks(output)?;
        self.start_roles(&ServerRole::ALL, output).await
    }

    pub async fn start_roles(
        &self,
        roles: &[ServerRole],
        output: Output,
    ) -> Result<Vec<StartedServer>, CliError> {
        let servers = || self.servers().filter(|(server, ..)| roles.contains(&server.role));
        systemctl(&["daemon-reload"]).await?;
        let units: Vec<_> = servers().map(|(server, name, _)| unit(server, name)).collect();
        let enable = ["enable", "--now", RENEWAL_TIMER].into_iter().chain(units.iter().map(String::as_str));
        systemctl(&enable.collect::<Vec<_>>()).await.map_err(|error| {
            error.with_hint("`journalctl -u 'dfs-*'` has the cause; then give the same command again")
        })?;
        let dialer = Dialer::new(Tls::client(self.root_pem.as_bytes(), None)?);
        let mut started = Vec::new();
        for ((server, name, _), unit) in servers().zip(units) {
            output.note(format!("waiting for {name} to be ready"));
            let at = |port: Option<&u16>| address(&self.offer.host, port.copied().unwrap_or_default().into());
            let expect = Expect::server(server.role.word().parse()?, name.clone());
            await_ready(&dialer, &at(server.ports.last()), &expect).await.map_err(|why| {
                CliError {
                    exit: Exit::Unavailable,
                    ..CliError::failed(format!("{name} is not ready yet: {why}"))
                }
                .with_hint(format!("`journalctl -u {unit}` has its log. The same command waits again"))
            })?;
            let (role, settings) = (server.role.word(), settings_file(server, name));
            started.push(StartedServer {
                role,
                id: name.to_string(),
                address: at(server.ports.first()),
                unit,
                settings,
            });
        }
        Ok(started)
    }
}

/// The unit may write there, and runs only while that disk is mounted.
fn open_in_sandbox(unit: &str, data_dir: &Path) -> Result<(), CliError> {
    let (path, drop_ins) = (data_dir.display(), PathBuf::from(format!("/etc/systemd/system/{unit}.d")));
    make_dir(&drop_ins, 0o755)?;
    let text = format!(
        "[Unit]\nRequiresMountsFor=\"{path}\"\n\n[Service]\nEnvironment=\"DFS_DATA_DIR={path}\"\nReadWritePaths=\nReadWritePaths=\"{path}\"\n"
    );
    write_public(&drop_ins.join("disk.conf"), &text)
}

async fn await_ready(dialer: &Dialer, address: &str, expect: &Expect) -> Result<(), String> {
    let end = Instant::now() + READY_LIMIT;
    loop {
        let why = match transport::probe(dialer, address, expect, "/ready").await {
            Ok(response) if response.status == Some(200) => return Ok(()),
            Ok(response) => response.body,
            Err(error) => error.to_string(),
        };
        if Instant::now() >= end {
            return Err(why);
        }
        sleep(READY_POLL).await;
    }
}

pub(super) fn server_table(servers: &[StartedServer]) -> String {
    let row =
        |server: &StartedServer| [server.id.clone(), format::printable(&server.address), server.unit.clone()];
    table::table(["SERVER", "ADDRESS", "UNIT"], &["UNIT"], servers.iter().map(row))
}
