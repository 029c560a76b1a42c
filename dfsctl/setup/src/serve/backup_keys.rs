//! What `dfsctl key` must know of the disks of a `serve`: which master keys they have, and which their folders need.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use chunk_format::keys::Masters;
use dfs_client::v1;
use dfs_transfer::backup::BackupFolder;
use dfs_types::ids::hex;
use dfsctl_kit::machine_config::SETTINGS_DIR;

use super::disk::{LABEL, real_path};
use super::kit::{self, MASTER_KEY};
use super::manifest::{DiskRecord, Label, Manifest};
use crate::dev::conflict;
use crate::interrupted::quoted;
use crate::machine::disk_layout::{FOLDER, backup_dir, member_dir};
use crate::machine::installed::{InstalledServer, settings_files};
use crate::{CliError, text_file};

/// The ids, in hex. None are needed where there is no backup.
pub(super) fn needed_keys(backup: &Path) -> Result<Vec<String>, CliError> {
    let last = BackupFolder::manifest(backup)?;
    Ok(last.map_or_else(Vec::new, |last| [vec![last.master_key_id], last.other_master_key_ids].concat()))
}

/// The same for the data directory of a metadata server.
pub(super) fn needed_by_member(dir: &Path) -> Vec<String> {
    #[derive(serde::Deserialize)]
    struct KeyRequirement {
        key_ids: Vec<Vec<u8>>,
    }
    let read = std::fs::read(dir.join("needed-keys")).ok();
    let needed = read.and_then(|bytes| serde_json::from_slice::<KeyRequirement>(&bytes).ok());
    needed.iter().flat_map(|needed| &needed.key_ids).map(|id| hex(id)).collect()
}

/// The folder `metadata` of the disk that has this file, directly or in its recovery kit.
fn metadata_folder(file: &Path) -> Option<PathBuf> {
    let paths = [std::path::absolute(file), file.canonicalize()].into_iter().flatten();
    let mut folders = paths.filter_map(|path| {
        path.ancestors().skip(1).take(3).find(|folder| folder.join(LABEL).exists()).map(Path::to_owned)
    });
    folders.next()
}

/// Whether `serve` itself gives what is added to this file to its servers. `config`: the dfsctl.toml in use.
pub fn is_served_key_file(key_file: &Path, config: Option<&Path>) -> bool {
    // With --kit, the disks have a link to the file.
    let linked = config.and_then(metadata_folder).map(|folder| folder.join(super::kit::MASTER_KEY));
    let real = linked.and_then(|link| link.canonicalize().ok());
    metadata_folder(key_file).is_some() || (real.is_some() && real == key_file.canonicalize().ok())
}

/// The disks of the server to which a key file or a dfsctl.toml belongs.
pub struct ServedDisks {
    /// The newest that they have.
    manifest: Manifest,
    /// That of the file.
    disk: u32,
    /// False for a copy, and for a disk that is mounted elsewhere than `serve` has seen it.
    is_in_place: bool,
}

impl ServedDisks {
    pub fn of(file: &Path) -> Option<Self> {
        let folder = metadata_folder(file)?;
        let Label { disk, manifest, .. } = Label::read(&folder).ok()?;
        let labels = manifest.disks.values().filter_map(|record| Label::read(&record.path.join(FOLDER)).ok());
        let is_same = |other: &Manifest| {
            other.cluster_id == manifest.cluster_id && other.restore_id == manifest.restore_id
        };
        let newest = labels.map(|label| label.manifest).filter(is_same).max_by_key(|other| other.generation);
        let manifest = newest.filter(|newest| newest.generation > manifest.generation).unwrap_or(manifest);
        let recorded = manifest.disks.get(&disk).map(|record| real_path(&record.path.join(FOLDER)));
        Some(Self { is_in_place: recorded == Some(real_path(&folder)), manifest, disk })
    }

    fn in_use(&self) -> impl Iterator<Item = (&u32, &DiskRecord)> {
        self.manifest.disks.iter().filter(|(_, record)| !record.removed && record.path.is_absolute())
    }

    /// None if the disk is missing, or another server's disk is at its path.
    fn kit_on(&self, record: &DiskRecord) -> Option<PathBuf> {
        let label = Label::read(&record.path.join(FOLDER)).ok()?;
        (label.manifest.cluster_id == self.manifest.cluster_id)
            .then(|| record.path.join(FOLDER).join(kit::FOLDER))
    }

    fn masters_on(&self, record: &DiskRecord) -> Option<Masters> {
        Masters::parse(&text_file::read(&self.kit_on(record)?.join(MASTER_KEY)).ok()?).ok()
    }

    /// One that `serve` keeps up to date.
    pub fn kit_dir(&self) -> Option<PathBuf> {
        self.manifest.kit.clone().or_else(|| self.in_use().find_map(|(_, record)| self.kit_on(record)))
    }

    /// The dfsctl.toml of a disk whose node is not among these.
    pub(crate) fn config_beside(&self, nodes: &[String]) -> Option<PathBuf> {
        let mut others =
            self.in_use().filter(|(number, _)| !nodes.contains(&self.manifest.node_name(**number)));
        others.find_map(|(_, record)| self.kit_on(record)).map(|kit| kit.with_file_name("dfsctl.toml"))
    }

    /// 0 unless the disks have the kit.
    pub fn newest_generation(&self) -> u32 {
        let in_use = self.in_use().filter(|_| self.manifest.kit.is_none());
        let all = in_use.filter_map(|(_, record)| self.masters_on(record));
        all.map(|masters| masters.newest().generation).max().unwrap_or(0)
    }

    /// Refuses a key file on a disk from which `serve` takes no key.
    pub fn must_be_read(&self, key_file: &Path) -> Result<(), CliError> {
        let Some(used) = self.kit_dir().map(|dir| dir.join(MASTER_KEY)) else { return Ok(()) };
        let is_unused = self.manifest.kit.is_some() || self.manifest.is_retired(self.disk);
        if !self.is_in_place || !is_unused || real_path(key_file) == real_path(&used) {
            return Ok(());
        }
        Err(conflict(format!("`dfsctl serve` does not read {} any more", key_file.display())).with_hint(
            format!("nothing was changed. Run `dfsctl key add {}`", quoted(&used.to_string_lossy())),
        ))
    }

    /// Refuses unless every disk has this key, and could open the metadata and its backup after a rotation to it.
    pub fn must_all_have(&self, key: &v1::MasterKeyId, members: &[v1::Member]) -> Result<(), CliError> {
        let has_own_kits = self.manifest.kit.is_none()
            && members.iter().flat_map(|member| &member.keys).all(|keys| keys.source != "command");
        let is_member = |name: &str| members.iter().any(|member| member.name == name);
        if !self.is_in_place
            || !has_own_kits
            || !self.manifest.own_members().any(|(_, own)| is_member(&own.name))
        {
            return Ok(());
        }
        for (number, record) in self.in_use() {
            if self.masters_on(record).is_none_or(|masters| masters.with_id(&key.key_id).is_none()) {
                let (name, path) = (self.manifest.server_on(*number), record.path.display());
                let message = format!(
                    "the disk of {name} at {path} lacks generation {} of the master key",
                    key.generation
                );
                return Err(conflict(message).with_hint(format!(
                    "nothing was changed. If it is missing, mount it or an empty one there, or run `dfsctl machine remove {name}`. \
                     Otherwise the log of `dfsctl serve` says why. Then run `dfsctl key rotate` again"
                )));
            }
        }
        Ok(())
    }
}

/// The folders on this machine's disks that have metadata under another master key than `key_id`, and the kits of removed disks.
/// `files`: a key file or a dfsctl.toml, which lead to the disks of a `serve`.
pub fn folders_of_older_keys(key_id: &[u8], files: &[&Path]) -> Vec<PathBuf> {
    let (current, mut found) = (hex(key_id), BTreeSet::new());
    let is_installed = files.iter().any(|file| file.starts_with(SETTINGS_DIR));
    let installed = settings_files().ok().filter(|_| is_installed).unwrap_or_default();
    let installed = installed.iter().filter_map(|file| InstalledServer::read(file).ok()?.data_dir);
    let mut in_use: BTreeSet<_> = installed.collect();
    let mut disks = in_use.clone();
    for served in files.iter().filter_map(|file| ServedDisks::of(file)) {
        for record in served.manifest.disks.values() {
            let Some(kit) = served.kit_on(record) else { continue };
            found.extend(Some(kit).filter(|kit| record.has_left() && kit.join(MASTER_KEY).exists()));
            in_use.extend(record.active_member().map(|_| member_dir(&record.path)));
            disks.insert(record.path.clone());
        }
    }
    let entries =
        disks.iter().flat_map(|disk| std::fs::read_dir(disk.join(FOLDER)).into_iter().flatten().flatten());
    for folder in entries.map(|entry| entry.path()).filter(|path| path.is_dir() && !in_use.contains(path)) {
        let needed = [needed_by_member(&folder), needed_keys(&folder).unwrap_or_default()].concat();
        // A former member may not have erased its old logs.
        if folder.join("identity").exists() || needed.iter().any(|id| *id != current) {
            found.insert(folder);
        }
    }
    found.into_iter().collect()
}

/// Refuses if a backup on a disk of `serve` needs one of the keys with these ids. The key file names the server, and so does the
/// dfsctl.toml in use, because a kit may lie anywhere.
pub fn backups_must_not_need(ids: &[String], key_file: &Path, config: Option<&Path>) -> Result<(), CliError> {
    let mut disks = BTreeSet::new();
    for folder in std::iter::once(key_file).chain(config).filter_map(metadata_folder) {
        let label = Label::read(&folder)?;
        let in_use = label.manifest.disks.into_values().filter(|disk| !disk.has_left());
        disks.extend(in_use.map(|disk| disk.path).filter(|path| path.is_absolute()));
        // It may be mounted elsewhere than `serve` has seen it.
        disks.extend(folder.parent().filter(|_| folder.ends_with(FOLDER)).map(Path::to_owned));
    }
    for backup in disks.iter().map(|disk| backup_dir(disk)) {
        if needed_keys(&backup)?.iter().any(|id| ids.contains(id)) {
            let message = format!("the old master key is still needed by the backup in {}", backup.display());
            return Err(conflict(message).with_hint(format!(
                "nothing was changed. Wait for the next backup, which `dfsctl serve` begins within a minute of a rotation, and \
                 try again. If that folder is not renewed, run `dfsctl cluster backup {}`",
                quoted(&backup.to_string_lossy())
            )));
        }
    }
    Ok(())
}
