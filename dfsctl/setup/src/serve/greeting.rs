//! What a start says when the server is ready: to the operator, and to systemd.

use std::collections::BTreeSet;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;

use dfs_client::Client;
use serde_json::json;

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
        let (home, endpoint) = (self.home()?, &self.endpoint);
        let (config, s3_env) = (home.file("dfsctl.toml"), home.file("s3.env"));
        let (ca, kit) = (endpoint.ca_of_ports(&home.file("ca.pem")), self.kit_dir(home));
        let mut lines = vec![
            "Ready.".to_owned(),
            format!("  S3          {}", endpoint.s3_url),
            format!("  Console     {}", endpoint.console_url),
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
        lines.push(protection.clone());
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
            self.output.note(text);
        }
    }

    /// What the death of a disk would cost. None if the cluster cannot tell now.
    async fn assess_protection(&self, client: &Client) -> Option<String> {
        if self.missing_disks().next().is_some() {
            return Some("A disk is missing: the loss of another one may lose files.".into());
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
        protection::describe(&DiskLayout { members, backup }, client).await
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
