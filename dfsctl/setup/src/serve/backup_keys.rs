//! Which master keys the metadata backups on a server's disks need, so that `dfsctl key prune` removes none of them.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use dfs_transfer::backup::Backup;

use super::disk::LABEL;
use super::manifest::Label;
use crate::CliError;
use crate::dev::conflict;
use crate::interrupted::quoted;
use crate::machine::disk_layout::{FOLDER, backup_dir};

/// The ids, in hex. None are needed where there is no backup.
pub(super) fn needed_keys(backup: &Path) -> Result<Vec<String>, CliError> {
    let list = backup.join("backup.json");
    let read = std::fs::read(&list).and_then(|bytes| Ok(serde_json::from_slice::<Backup>(&bytes)?));
    match read {
        Ok(backup) => Ok([vec![backup.master_key_id], backup.other_master_key_ids].concat()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(CliError::io(format!("reading which keys {} needs", list.display()), error)),
    }
}

/// The folder `metadata` of the disk that has this file, directly or in its recovery kit.
fn metadata_folder(file: &Path) -> Option<PathBuf> {
    let paths = [std::path::absolute(file), file.canonicalize()].into_iter().flatten();
    let mut folders = paths.filter_map(|path| {
        path.ancestors().skip(1).take(2).find(|folder| folder.join(LABEL).exists()).map(Path::to_owned)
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

/// Refuses if a backup on a disk of `serve` needs one of the keys with these ids. The key file names the server, and so does the
/// dfsctl.toml in use, because a kit may lie anywhere.
pub fn backups_must_not_need(ids: &[String], key_file: &Path, config: Option<&Path>) -> Result<(), CliError> {
    let mut disks = BTreeSet::new();
    for folder in std::iter::once(key_file).chain(config).filter_map(metadata_folder) {
        let file = folder.join(LABEL);
        let label = std::fs::read(&file).and_then(|bytes| Ok(serde_json::from_slice::<Label>(&bytes)?));
        let label = label.map_err(|error| CliError::io(format!("reading {}", file.display()), error))?;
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
