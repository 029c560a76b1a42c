//! `DISK/metadata/member.json`: which member has its state on this disk. With it and the recovery kit, a machine that has lost
//! `/etc/dfs` starts that member again. It has no secret.

use std::os::unix::fs::{PermissionsExt as _, lchown};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::disk_layout::{FOLDER, member_dir};
use super::system::{self, ServiceUser, make_dir, write_public};
use crate::{CliError, text_file};

#[derive(Serialize, Deserialize)]
pub(super) struct MemberLabel {
    pub cluster_id: String,
    pub name: String,
    pub address: String,
}

fn file(disk: &Path) -> PathBuf {
    disk.join(FOLDER).join("member.json")
}

/// Whether a metadata server has formatted its directory on this disk.
pub(super) fn has_state(disk: &Path) -> bool {
    member_dir(disk).join("identity").exists()
}

impl MemberLabel {
    pub fn read(disk: &Path) -> Result<Option<Self>, CliError> {
        let file = file(disk);
        if !file.exists() {
            return Ok(None);
        }
        serde_json::from_str(&text_file::read(&file)?)
            .map_err(|error| CliError::failed(format!("{}: {error}", file.display())))
    }

    /// Also makes the member's directory, which its unit cannot.
    pub fn write(&self, disk: &Path, user: ServiceUser) -> Result<(), CliError> {
        let (folder, dir) = (disk.join(FOLDER), member_dir(disk));
        // The service user owns the disk, and must not lead root elsewhere.
        if folder.is_symlink() {
            return Err(CliError::failed(format!("{} is a link, and must be a folder", folder.display())));
        }
        make_dir(&folder, 0o755)?;
        write_public(&file(disk), &serde_json::to_string(self).expect("strings always encode"))?;
        make_dir(&dir, 0o700)?;
        super::disks::give_to(user, disk)?;
        // A backup may have made the folder, for root alone.
        std::fs::set_permissions(&folder, std::fs::Permissions::from_mode(0o755))
            .and_then(|()| lchown(&dir, Some(user.uid), Some(user.gid)))
            .map_err(|error| CliError::io(format!("giving {} to dfs", dir.display()), error))
    }

    /// For a member that the cluster has removed. Its state stays.
    pub fn remove(disk: &Path) -> Result<(), CliError> {
        system::remove_file(&file(disk))
    }
}
