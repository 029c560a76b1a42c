//! `serve --restore`: the way back when the disks of all members are lost, and another disk is left.
//!
//! A start never does this by itself, because the disk may only be unmounted, and has newer metadata than any backup.

use std::path::Path;

use dfs_transfer::backup::{BackupFolder, StateSource};
use serde_json::json;

use super::disk::Disk;
use super::instance::Instance;
use super::manifest::{MemberState, Phase};
use crate::cluster::restore::fill_founder;
use crate::dev::conflict;
use crate::interrupted::quoted;
use crate::machine::disk_layout::{backup_dir, member_dir};
use crate::{CliError, Context, Exit, format, pki};

impl Instance {
    fn disk_with_metadata(&self) -> Option<&Disk> {
        let voters = self.manifest.own_members().filter(|(_, member)| member.state == MemberState::Voter);
        voters.filter_map(|(number, _)| self.disks.get(&number)).find(|disk| disk.has_member_data())
    }

    pub fn must_have_metadata(&self) -> Result<(), CliError> {
        match self.manifest.phase {
            Phase::Restoring { .. } => {
                Err(conflict("a restore was interrupted").with_hint("give the command with --restore again"))
            }
            Phase::Running
                if self.disk_with_metadata().is_none() && self.manifest.remote_members().next().is_none() =>
            {
                Err(self.metadata_is_missing())
            }
            _ => Ok(()),
        }
    }

    pub fn metadata_is_missing(&self) -> CliError {
        let places = self
            .manifest
            .own_members()
            .map(|(number, _)| self.manifest.disks[&number].path.display().to_string());
        let backups = self.disks.values().map(|disk| backup_dir(&disk.path));
        let backups = backups.filter_map(|dir| Some((BackupFolder::whole(&dir).ok()?.1, dir)));
        let way_back = match backups.max_by_key(|(backup, _)| backup.position) {
            Some((backup, dir)) => {
                format!(
                    "`--restore {}`, which loses the changes since {}",
                    quoted(&dir.to_string_lossy()),
                    backup.taken
                )
            }
            None => "`--restore BACKUP`".to_owned(),
        };
        conflict(format!("the metadata is missing; it was on {}", places.collect::<Vec<_>>().join(", "))).with_hint(format!(
            "mount that disk and name it. Only if it is lost for good, give the command once with {way_back}"
        ))
    }

    pub fn begin_restore(&mut self, dir: &Path) -> Result<(), CliError> {
        let (_, backup) = BackupFolder::whole(dir)?;
        if backup.cluster_id != format::id(self.kit.cluster.as_bytes()) {
            return Err(conflict(format!("{} is a backup of another cluster", dir.display())));
        }
        if matches!(self.manifest.phase, Phase::Restoring { .. }) {
            return Ok(());
        }
        if let Some(address) = self.manifest.remote_members().next() {
            return Err(conflict(format!(
                "nothing was restored, because the cluster has a member at {address}"
            ))
            .with_hint("start without --restore, or see docs/operations/disaster-recovery.md"));
        }
        if let Some(disk) = self.disks.values().find(|disk| disk.has_member_data()) {
            let message =
                format!("nothing was restored, because {} has metadata", member_dir(&disk.path).display());
            return Err(conflict(message)
                .with_hint("start without --restore. If it is damaged, rename that folder first"));
        }
        let founding_key = pki::draw_admin_key().trim().to_owned();
        self.manifest.phase = Phase::Restoring { founding_key, position: backup.position };
        self.manifest.members.clear();
        Ok(())
    }

    /// Beside the backup only if no other disk is there.
    pub fn place_restored_member(&mut self, backup: &Path) {
        let backup = backup.canonicalize().unwrap_or_default();
        let rank = |(number, disk): &(&u32, &Disk)| {
            let has_backup = disk.path.canonicalize().is_ok_and(|path| backup.starts_with(path));
            (!disk.has_member_data(), self.manifest.disks[*number].removed, has_backup)
        };
        let Some((&number, _)) = self.disks.iter().min_by_key(rank) else { return };
        let former: Vec<_> =
            self.manifest.disks.values_mut().filter_map(|record| record.member.take()).collect();
        self.manifest.add_member(number);
        if let (Some(member), Some(old)) =
            (&mut self.manifest.disks.entry(number).or_default().member, former.first())
        {
            (member.port, member.state) = (old.port, MemberState::Voter);
        }
    }

    pub async fn restore(&mut self, dir: &Path, context: &Context) -> Result<(), CliError> {
        let Phase::Restoring { founding_key, position } = self.manifest.phase.clone() else { return Ok(()) };
        let (folder, backup) = BackupFolder::whole(dir)?;
        let (taken, files) = (format::printable(&backup.taken), backup.user_files);
        self.await_leader().await?;
        let client = self.connect(&founding_key).await?;
        match client.status().await.map_err(CliError::from) {
            Ok(status) => {
                self.manifest.phase = Phase::Restoring { founding_key, position: backup.position };
                self.save()?;
                fill_founder(&client, &status.leader, &StateSource::Folder(folder, backup), context).await?;
            }
            Err(error) if error.exit != Exit::Denied => return Err(error),
            Err(_) if position == backup.position => {}
            Err(_) => {
                return Err(conflict("an earlier run has restored another backup").with_hint("name that one"));
            }
        }
        self.manifest.phase = Phase::Running;
        self.save()?;
        context.output.result(&json!({ "taken": taken, "files": files }), || {
            format!(
                "The metadata is as it was at {taken}, with {files} files. So are users and keys.\nStart the server without \
                 --restore. Unless the lost disk may turn up, then run:\n\n  dfsctl cluster end-recovery"
            )
        })
    }
}
