//! Writes the manifest, and the files that follow from it, to every disk in use. A file that is right already is not touched.

use std::fs::{self, DirBuilder, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use super::disk::{Disk, LABEL};
use super::instance::Instance;
use super::kit::{self, MASTER_KEY, key_command};
use super::manifest::{Label, Phase};
use crate::http_environment::HttpEnvironment;
use crate::pki::kit_client;
use crate::{CliError, private_file};

/// In [`super::manifest::Manifest::s3_env`].
pub(super) const CA_PLACEHOLDER: &str = "export AWS_CA_BUNDLE={ca.pem}";

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Durability {
    Synced,
    /// The next start writes it again if a crash has damaged it.
    Derived,
}

impl Instance {
    /// Fails only if no disk takes the files. A new cluster needs all of them.
    pub fn save(&mut self) -> Result<(), CliError> {
        if self.manifest != self.saved {
            self.manifest.generation += 1;
            self.saved = self.manifest.clone();
        }
        // Not even the manifest goes to a retired disk, because it has keys too.
        let in_use = self.disks.iter().filter(|(number, _)| !self.manifest.is_retired(**number));
        let outcomes: Vec<_> =
            in_use.map(|(number, disk)| (*number, self.write_disk(*number, disk))).collect();
        for (_, disk) in self.disks.iter_mut().filter(|(number, _)| self.manifest.is_retired(**number)) {
            (disk.is_writable, disk.is_new) = (false, disk.is_new && !disk.pinned(LABEL).exists());
        }
        let is_fatal = self.manifest.phase != Phase::Running || outcomes.iter().all(|(_, one)| one.is_err());
        for (number, outcome) in outcomes {
            self.disks.entry(number).and_modify(|disk| {
                (disk.is_writable, disk.is_new) = (outcome.is_ok(), disk.is_new && outcome.is_err())
            });
            if is_fatal && outcome.is_err() {
                return outcome;
            }
            self.report(&format!("write {number}"), outcome);
        }
        // The operator may keep that folder read-only. Then it has no API key of ours.
        if let Some(dir) = self.manifest.kit.clone().filter(|dir| is_writable_kit(dir)) {
            let written = self.kit.write_root(&dir).and_then(|()| self.write_kit_client(&dir));
            self.report("write kit", written);
        }
        Ok(())
    }

    fn write_kit_client(&self, dir: &Path) -> Result<(), CliError> {
        let Some(api_key) = &self.kit.api_key else { return Ok(()) };
        kit_client::write(dir, &self.kit.root, api_key, &self.metadata_addresses(), &self.endpoint.web_url)
    }

    /// A new master key waits until the cluster has said that the disk is still its own. Only members cannot wait for that.
    fn may_get_kit(&self, number: u32, disk: &Disk) -> bool {
        let record = &self.manifest.disks[&number];
        let has_member = record.active_member().is_some();
        if record.removed {
            // One of more members is about to be removed too.
            return has_member && self.manifest.needs_removed_members();
        }
        self.knows_removals || has_member || !disk.pinned(kit::FOLDER).join(MASTER_KEY).exists()
    }

    fn write_disk(&self, number: u32, disk: &Disk) -> Result<(), CliError> {
        if !disk.is_in_place() {
            return Err(CliError::failed(format!("the disk at {} has gone", disk.path.display())));
        }
        let manifest = &self.manifest;
        disk.write_label(&Label::new(number, manifest.clone()))?;
        if manifest.kit.is_none() && self.may_get_kit(number, disk) {
            for generation in self.kit.write(&disk.pinned(kit::FOLDER))? {
                self.output.warning(format!(
                    "{} had another key as generation {generation} than the other disks. That key is a comment in the file now, and \
                     theirs has replaced it. A copy of that file may open no backup: copy the recovery kit again",
                    disk.file(kit::FOLDER).join(MASTER_KEY).display()
                ));
            }
            self.write_kit_client(&disk.pinned(kit::FOLDER))?;
        }
        let derive = |name: &str, text: &str| write(&disk.pinned(name), text, Durability::Derived);
        derive("ca.pem", self.kit.root.cert_pem())?;
        derive("admin.key", &format!("{}\n", manifest.admin_key))?;
        derive("dfsctl.toml", &self.client_settings())?;
        if !manifest.s3_env.is_empty() {
            let for_curl = HttpEnvironment {
                rest_url: &self.rest_url(),
                files_url: &self.endpoint.files_url,
                ca_file: &disk.file("ca.pem"),
                api_key_file: &disk.file("admin.key"),
            };
            derive("s3.env", &(manifest.s3_env.replace(CA_PLACEHOLDER, &ca_line(disk)) + &for_curl.lines()))?;
        }
        let servers = disk.pinned("servers");
        let made = DirBuilder::new().recursive(true).mode(0o700).create(&servers);
        made.map_err(|error| CliError::io(format!("making {}", servers.display()), error))?;
        for server in manifest.servers().iter().filter(|server| server.disk.is_none_or(|own| own == number)) {
            if let Some(credential) = manifest.credentials.get(&server.name) {
                derive(&format!("servers/{}.key", server.name), &credential.key)?;
                derive(&format!("servers/{}.pem", server.name), &credential.chain)?;
            }
        }
        derive(super::health::PROBE_FILE, &self.probe_arguments())?;
        if let Phase::Restoring { founding_key, .. } = &manifest.phase {
            derive("servers/founding.key", founding_key)?;
        }
        if manifest.disks[&number].active_member().is_some() {
            make_folder(&disk.pinned("member"), 0o700)?;
        }
        // `dfsctl cluster approve` looks beside dfsctl.toml. Without links, it takes --master-key-file.
        let target = manifest.kit.as_deref().unwrap_or(Path::new(kit::FOLDER)).join(MASTER_KEY);
        let link = disk.pinned(MASTER_KEY);
        // With a command, an approval must not find a file whose key it would send.
        let is_wanted = key_command().is_none();
        if link.read_link().is_ok_and(|old| old != target || !is_wanted) {
            let _ = fs::remove_file(&link);
        }
        if is_wanted {
            let _ = std::os::unix::fs::symlink(target, link);
        }
        Ok(())
    }

    fn client_settings(&self) -> String {
        format!(
            "# Written by `dfsctl serve`, which undoes changes.\ncluster_id = \"{}\"\nmetadata = {}\nca = \"ca.pem\"\n\
             api_key_file = \"admin.key\"\nweb_url = {}\n",
            self.manifest.cluster_id,
            toml::Value::from(self.metadata_addresses()),
            toml::Value::from(self.endpoint.web_url.as_str()),
        )
    }
}

pub(super) fn is_writable_kit(dir: &Path) -> bool {
    dir.join("ca.key").exists() && rustix::fs::access(dir, rustix::fs::Access::WRITE_OK).is_ok()
}

/// The line of s3.env that names the ca.pem of this disk.
pub(super) fn ca_line(disk: &Disk) -> String {
    use dfsctl_kit::s3_environment::{CA, Environment};
    let ca = Some(disk.file("ca.pem").display().to_string());
    let lines = Environment { access_key: "", secret_key: "", endpoint: None, ca }.lines();
    lines.lines().find(|line| line.contains(CA)).unwrap_or(CA_PLACEHOLDER).to_owned()
}

pub(crate) fn make_folder(path: &Path, mode: u32) -> Result<(), CliError> {
    if path.is_dir() {
        return Ok(());
    }
    let made = DirBuilder::new().recursive(true).mode(mode).create(path);
    made.and_then(|()| path.parent().map_or(Ok(()), atomic_file::sync_dir))
        .map_err(|error| CliError::io(format!("making {}", path.display()), error))
}

/// Only the owner can read the file, unless it is a ca.pem.
pub(super) fn write(path: &Path, text: &str, durability: Durability) -> Result<(), CliError> {
    let mode = if path.ends_with("ca.pem") { 0o644 } else { private_file::OWNER };
    let is_current = fs::read(path).is_ok_and(|old| old == text.as_bytes());
    if !is_current && durability == Durability::Synced {
        return private_file::replace(path, text.as_bytes(), mode);
    }
    let update = || -> io::Result<()> {
        if !is_current {
            let new = path.with_extension("new");
            let mut file =
                OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(&new)?;
            file.write_all(text.as_bytes())?;
            fs::rename(new, path)?;
        }
        // Kubernetes opens a volume's files to a group, and servers refuse such keys.
        if path.metadata()?.permissions().mode() & 0o777 != mode {
            fs::set_permissions(path, Permissions::from_mode(mode))?;
        }
        Ok(())
    };
    update().map_err(|error| CliError::io(format!("writing {}", path.display()), error))
}
