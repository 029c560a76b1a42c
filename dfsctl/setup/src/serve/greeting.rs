//! What a start says when the server is ready: to the operator, and to systemd.

use std::collections::BTreeSet;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;

use dfs_client::Client;
use serde_json::json;
use tokio::time::timeout;

use super::default_code;
use super::disk::is_volatile;
use super::instance::Instance;
use super::kit::{self, MASTER_KEY};
use super::network::LOOPBACK;
use super::root_key::RootKey;
use crate::interrupted::quoted;
use crate::machine::disk_layout::DiskLayout;
use crate::machine::protection;
use crate::{CliError, Context};

/// The subject under which the last statement is kept.
const PROTECTION: &str = "protection";

impl Instance {
    pub async fn greet(
        &mut self,
        access_key: Option<&str>,
        client: &Client,
        context: &Context,
    ) -> Result<(), CliError> {
        let protection =
            self.assess_protection(client).await.unwrap_or_else(|| protection::UNKNOWN.to_owned());
        self.warnings.insert(PROTECTION.to_owned(), protection.clone());
        let status = timeout(protection::CALL_LIMIT, client.status())
            .await
            .ok()
            .and_then(Result::ok)
            .unwrap_or_default();
        let redundancy = timeout(protection::CALL_LIMIT, default_code::describe(client)).await.ok().flatten();
        let (home, endpoint) = (self.home()?, &self.endpoint);
        let (config, s3_env) = (home.file("dfsctl.toml"), home.file("s3.env"));
        let (ca, kit) = (endpoint.ca_of_ports(&home.file("ca.pem")), self.kit_dir(home));
        let mut lines = vec![
            "Ready.".to_owned(),
            format!("  S3          {}", endpoint.s3_url),
            format!("  Console     {}", endpoint.console_url.as_deref().unwrap_or("off")),
            format!("  HTTP files  {}", endpoint.files_url),
            format!("  REST        {}", self.rest_url()),
        ];
        lines.extend(access_key.map(|key| match RootKey::is_saved(key, &s3_env) {
            true => format!("  Key pair    {key}, with its secret in {}", s3_env.display()),
            false => format!("  Key pair    {key}, whose secret is not in {}", s3_env.display()),
        }));
        lines.push(format!("  API key     {}", home.file("admin.key").display()));
        lines.extend(ca.iter().map(|ca| format!("  CA          {}", ca.display())));
        if !context.config_file().is_ok_and(|found| found == config) {
            lines.push(format!("  dfsctl      export DFSCTL_CONFIG={}", quoted(&config.to_string_lossy())));
        }
        let key_file = kit::key_command().is_none().then(|| kit.join(MASTER_KEY));
        lines.extend(if key_file.is_some() {
            self.about_key_file(&kit)
        } else {
            self.about_key_command(&kit)
        });
        for disk in self.disks.values().filter(|disk| is_volatile(&disk.path)) {
            self.output.warning(format!(
                "{} is no volume or disk: its files end with this container, or at a reboot",
                disk.path.display()
            ));
        }
        self.warn_of_shared_metadata_disks();
        lines.extend(redundancy);
        lines.extend(cluster_health::storable::sentence(&status));
        lines.push(protection.clone());
        if self.manifest.commits_wait_for_data_disk() {
            lines.push("The metadata stays on three disks, so each write waits for a data disk. A second --metadata-disk ends that.".into());
        }
        if self.manifest.host == LOOPBACK {
            lines.push("Other machines can join only if --host names an address of this one.".into());
        }
        let value = json!({
            "cluster_id": self.manifest.cluster_id,
            "s3_url": endpoint.s3_url,
            "console_url": endpoint.console_url,
            "web_url": endpoint.web_url,
            "files_url": endpoint.files_url,
            "rest_url": self.rest_url(),
            "access_key": access_key,
            "ca": ca,
            "config": config,
            "s3_env": s3_env,
            "master_key": key_file,
            "protection": protection,
            "default_code": status.default_redundancy.and_then(|policy| policy.erasure()).map(|code| code.to_string()),
            "storable_bytes": status.health.and_then(|health| health.storable).map(|space| space.bytes),
        });
        if let Err(error) = notify_systemd() {
            self.output.warning(format!("systemd was not told that the server is ready: {error}"));
        }
        context.output.result(&value, || lines.join("\n"))
    }

    fn about_key_file(&self, kit: &Path) -> Vec<String> {
        let mut lines = vec![format!("  Master key  {}\n", kit.join(MASTER_KEY).display())];
        lines.push(format!(
            "No file can be read without the master key: keep a copy of {} off this machine.",
            kit.display()
        ));
        if self.manifest.kit.is_none() {
            lines.push("It lies on every disk. To keep it apart from the data, move that folder and name it with --kit.".into());
        } else {
            let copies = self.disks.values().map(|disk| disk.file(kit::FOLDER));
            for copy in copies.filter(|copy| copy.exists()) {
                let advice = match (self.kit.covers(&copy), is_volatile(kit)) {
                    (false, _) => "has a master key that --kit lacks: keep it",
                    (true, true) => {
                        "still has a copy. Keep it: the folder of --kit may not outlast a restart"
                    }
                    (true, false) => "still has a copy, which is not needed",
                };
                lines.push(format!("{} {advice}.", copy.display()));
            }
        }
        lines
    }

    fn about_key_command(&self, kit: &Path) -> Vec<String> {
        let mut lines = vec![format!("  Master key  from {}\n", kit::KEY_COMMAND_VARIABLE)];
        let kits = self.disks.values().map(|disk| disk.file(kit::FOLDER)).chain([kit.to_owned()]);
        let copies: BTreeSet<_> = kits.map(|dir| dir.join(MASTER_KEY)).filter(|file| file.exists()).collect();
        let advice = "is not used. Move it off this machine: older backups may need a key that only it has";
        lines.extend(copies.iter().map(|file| format!("{} {advice}.", file.display())));
        lines
    }

    /// Says what the death of a disk would cost, whenever that has changed.
    pub async fn follow_protection(&mut self, client: &Client) {
        if let Some(text) = self.assess_protection(client).await
            && self.warnings.insert(PROTECTION.to_owned(), text.clone()).as_ref() != Some(&text)
        {
            if self.unprotected_metadata().is_some() {
                self.output.warning(text)
            } else {
                self.output.note(text)
            }
        }
    }

    /// What the death of a disk would cost. None if the cluster cannot tell now.
    async fn assess_protection(&mut self, client: &Client) -> Option<String> {
        let is_missing = self.missing_disks().next().is_some();
        let missing =
            is_missing.then(|| "A disk is missing: the loss of another one may lose files.".to_owned());
        let dangers: Vec<_> = missing.into_iter().chain(self.unprotected_metadata()).collect();
        if !dangers.is_empty() {
            return Some(dangers.join(" "));
        }
        if self.manifest.has_peers {
            return Some("Other machines have joined: `dfsctl cluster status` says what may fail.".into());
        }
        let path = |number: u32| self.manifest.disks[&number].path.clone();
        let members: Vec<_> = self.manifest.own_members().map(|(number, _)| path(number)).collect();
        if members.len() == 2 {
            return Some(
                "The metadata needs both of its disks: the loss of either one stops the server.".into(),
            );
        }
        let backup = self.backup_plan().filter(|_| members.len() == 1).map(|(number, _)| path(number));
        let is_apart = self.manifest.lone_metadata_disk().is_some();
        let emptied = self.present_data_disks().filter(|(_, disk)| !disk.has_chunk_store());
        let emptied: Vec<_> = emptied.map(|(number, _)| self.manifest.node_name(number)).collect();
        protection::describe(&DiskLayout { members, backup, is_apart }, &emptied, client, &mut self.buckets)
            .await
    }
}

fn notify_systemd() -> std::io::Result<()> {
    let Some(socket) = super::variable("NOTIFY_SOCKET") else { return Ok(()) };
    let address = match socket.strip_prefix('@') {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(&socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(b"READY=1", &address).map(drop)
}
