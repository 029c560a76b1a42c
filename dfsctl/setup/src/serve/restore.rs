//! `serve --restore`: the way back when the disks of all members are lost. If no other disk is left, [`super::refill`] follows.
//!
//! A start never does this by itself, because the disk may only be unmounted, and has newer metadata than any backup.

use std::path::Path;

use dfs_types::ids::hex;
use dfs_types::{Entropy as _, OsEntropy};
use serde_json::json;

use super::disk::Disk;
use super::instance::Instance;
use super::kit::{Kit, key_command};
use super::manifest::{Manifest, MemberState, Phase, is_metadata_disk};
use super::network::LOOPBACK;
use crate::cluster::content_report::{integrity, report_chunks};
use crate::cluster::revived_access;
use crate::cluster::topology::only_machine;
use crate::dev::conflict;
use crate::interrupted::quoted;
use crate::machine::disk_layout::member_dir;
use crate::machine::restore::source::Source;
use crate::pki::kit::RecoveryKit;
use crate::{CliError, Context, Exit, format, pki};

impl Instance {
    fn disk_with_metadata(&self) -> Option<&Disk> {
        let voters = self.manifest.own_members().filter(|(_, member)| member.state == MemberState::Voter);
        voters.filter_map(|(number, _)| self.disks.get(&number)).find(|disk| disk.has_member_data())
    }

    /// Whether a blank member may be added by other machines. A disk that was put back does not know that they have joined, and its
    /// operator was told to move the member's data aside.
    fn may_rejoin(&self) -> bool {
        let has_its_disk = self.manifest.own_members().any(|(number, _)| self.disks.contains_key(&number));
        self.manifest.remote_members().next().is_some() || (has_its_disk && self.manifest.host != LOOPBACK)
    }

    pub fn must_have_metadata(&self) -> Result<(), CliError> {
        match self.manifest.phase {
            Phase::Restoring { .. } | Phase::Refilling { .. } => {
                Err(conflict("a restore was interrupted").with_hint("give the command with --restore again"))
            }
            Phase::Running if self.disk_with_metadata().is_none() && !self.may_rejoin() => {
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
        let way_back = match self.newest_backup(|_| true) {
            Some((backup, dir)) => {
                format!(
                    "`--restore {}`, which loses the changes since {}",
                    quoted(&dir.to_string_lossy()),
                    backup.taken
                )
            }
            None => "`--restore BACKUP`".to_owned(),
        };
        let target = match self.manifest.metadata_disks().next() {
            Some(_) => {
                ". A metadata disk is named with --metadata-disk. The restore goes onto an empty one that you name, or else \
                        onto a data disk. Only an empty one at the old path lets you go back to the old disk, should it work again"
            }
            None => "",
        };
        conflict(format!("the metadata is missing; it was on {}", places.collect::<Vec<_>>().join(", "))).with_hint(format!(
            "mount that disk and name it. Only if it is lost for good, give the command once with {way_back}{target}"
        ))
    }

    pub fn begin_restore(&mut self, source: &Source<'_>) -> Result<(), CliError> {
        let position = source.backup.position;
        // The member of a retired disk would pass for one on another machine.
        let remote = self.manifest.remote_members().next().cloned();
        // No command could remove them later, because the restored cluster does not have their members.
        for number in self.left_out_metadata_disks() {
            self.manifest.retire_metadata_disk(number);
        }
        match self.manifest.phase {
            Phase::Restoring { .. } => return Ok(()),
            Phase::Refilling { position: restored } if restored != position => {
                return Err(has_another_backup());
            }
            Phase::Refilling { .. } if self.disks.values().any(Disk::has_member_data) => return Ok(()),
            Phase::Refilling { .. } => {
                return Err(conflict("the folder with the restored metadata is missing").with_hint(
                    "name all folders of the interrupted restore, or begin again with empty ones",
                ));
            }
            Phase::Founding | Phase::Running => {}
        }
        if let Some(address) = remote {
            return Err(conflict(format!(
                "nothing was restored, because the cluster has a member at {address}"
            ))
            .with_hint("start without --restore, or see docs/operations/disaster-recovery.md"));
        }
        let was_removed = |number: &u32| {
            self.manifest.disks[number]
                .member
                .as_ref()
                .is_some_and(|member| member.state == MemberState::Removed)
        };
        let (removed, in_use): (Vec<_>, Vec<_>) = self
            .disks
            .iter()
            .filter(|(_, disk)| disk.has_member_data())
            .partition(|(number, _)| was_removed(number));
        if let Some((_, disk)) = in_use.first() {
            let message =
                format!("nothing was restored, because {} has metadata", member_dir(&disk.path).display());
            return Err(conflict(message)
                .with_hint("start without --restore. If it is damaged, rename that folder first"));
        }
        for (_, disk) in removed {
            self.set_member_aside(disk)?;
        }
        let founding_key = pki::draw_admin_key().trim().to_owned();
        self.manifest.phase = Phase::Restoring { founding_key, position, needs_refill: false };
        self.manifest.members.clear();
        Ok(())
    }

    /// On a metadata disk if there is one, and beside the backup only if no other disk is there.
    pub fn place_restored_member(&mut self, backup: &Path) -> Result<(), CliError> {
        self.must_have_named_metadata_disks()?;
        let backup = backup.canonicalize().unwrap_or_default();
        let rank = |(number, disk): &(&u32, &Disk)| {
            let has_backup = disk.path.canonicalize().is_ok_and(|path| backup.starts_with(path));
            (
                !disk.has_member_data(),
                self.manifest.disks[*number].removed,
                !is_metadata_disk(**number),
                has_backup,
            )
        };
        let Some((&number, _)) = self.disks.iter().min_by_key(rank) else { return Ok(()) };
        let former: Vec<_> =
            self.manifest.disks.values_mut().filter_map(|record| record.member.take()).collect();
        self.manifest.add_member(number);
        if let Some(member) = &mut self.manifest.disks.entry(number).or_default().member {
            (member.port, member.state) = (former.first().map_or(0, |old| old.port), MemberState::Voter);
        }
        Ok(())
    }

    pub async fn restore(&mut self, source: &Source<'_>, context: &Context) -> Result<(), CliError> {
        source.warn_of_newer_backup(&self.paths, self.output);
        self.restore_metadata(source, context).await?;
        let is_all_new = matches!(self.manifest.phase, Phase::Refilling { .. });
        let chunks = if is_all_new { self.refill(source).await? } else { None };
        let lacks_content = is_all_new && chunks.is_none() && self.has_lost_chunks().await?;
        self.manifest.phase = Phase::Running;
        self.manifest.restored_from = Some(source.backup.mark().to_string());
        self.save()?;

        let (taken, files) = (format::printable(&source.backup.taken), source.backup.user_files);
        let mut text =
            format!("The metadata is as it was at {taken}, with {files} files. So are users and keys.");
        if is_all_new {
            text += &self.about_new_folders();
        }
        let lacks_chunks = chunks.as_ref().is_none_or(|done| done.unreadable_chunks > 0);
        text += &self.next_steps((source.has_content() && lacks_chunks).then(|| source.chunks_command()))?;
        let value = json!({ "taken": taken, "files": files });
        match &chunks {
            Some(done) => report_chunks(done, value, &format!("\n{text}"), context.output)?,
            None => context.output.result(&value, || text)?,
        }
        if lacks_content {
            return Err(integrity("the content of files is missing, because this backup has only the metadata".to_owned()).with_hint(
                "after the start, `dfsctl cluster fsck` names them, and `dfsctl cluster restore s3://BUCKET --chunks-only` takes it \
                 from a content backup. If a disk is left, restore again with that one and empty folders",
            ));
        }
        Ok(())
    }

    async fn restore_metadata(&mut self, source: &Source<'_>, context: &Context) -> Result<(), CliError> {
        let Phase::Restoring { founding_key, position: sent, needs_refill } = self.manifest.phase.clone()
        else {
            return Ok(());
        };
        let position = source.backup.position;
        self.await_leader().await?;
        let client = self.connect(&founding_key).await?;
        match client.status().await.map_err(CliError::from) {
            Ok(status) => {
                self.manifest.phase = Phase::Restoring { founding_key, position, needs_refill };
                self.save()?;
                source.restore_into(&client, &status.leader, context).await?;
                self.await_restored(&client).await?;
            }
            Err(error) if error.exit != Exit::Denied => return Err(error),
            Err(_) if sent == position => {}
            Err(_) => return Err(has_another_backup()),
        }
        if needs_refill {
            self.manifest.phase = Phase::Refilling { position };
            self.save()?;
        }
        Ok(())
    }

    fn about_new_folders(&self) -> String {
        let mut text = "\nClients keep their keys and ca.pem. To have the key pair in s3.env again, set DFS_ROOT_USER and \
                        DFS_ROOT_PASSWORD."
            .to_owned();
        if self.missing_disks().next().is_some() {
            text += "\nThere are fewer disks than before, and the default redundancy stays. Name more folders, or run \
                     `dfsctl bucket set BUCKET --copies N` for each bucket with more copies or shards than disks. \
                     `dfsctl cluster default-redundancy --copies N` does so for new buckets.";
        }
        if let Some(kit) = &self.manifest.kit {
            text += &format!(
                "\nEvery start needs the recovery kit in {}: keep another copy off this machine.",
                kit.display()
            );
        }
        text
    }

    /// `chunks`: the arguments of dfsctl for those that are still to be restored.
    fn next_steps(&self, chunks: Option<String>) -> Result<String, CliError> {
        let config = quoted(&self.home()?.file("dfsctl.toml").to_string_lossy());
        let mut text = format!(
            "\n\nStart the server, with your usual options:\n\n  {}\n\nWhile it runs, and unless a lost disk or a newer \
             backup may turn up:\n",
            self.command()
        );
        let lost = self.missing_disks().filter(|(_, record)| !record.path.is_absolute());
        let lost: Vec<_> = lost.map(|(number, _)| self.manifest.node_name(number)).collect();
        let removal = (!lost.is_empty()).then(|| format!("machine remove {}", lost.join(" ")));
        for command in chunks.into_iter().chain(["cluster end-recovery".to_owned()]).chain(removal) {
            text += &format!("\n  dfsctl --config {config} {command}");
        }
        Ok(text
            + "\n\n"
            + &revived_access::notice(&format!("dfsctl --config {config}"), revived_access::BACKUP))
    }
}

/// Makes `manifest` that of the backup's server, without a disk. It writes nothing.
pub(super) async fn adopt_cluster(manifest: &mut Manifest, source: &Source<'_>) -> Result<Kit, CliError> {
    let Some(dir) = manifest.kit.clone() else {
        return Err(conflict("none of these folders is a disk of `dfsctl serve`").with_hint(
            "name those that are left. If all are lost, name a copy of the recovery kit with --kit, where it then stays",
        ));
    };
    let (backup, keys) = (&source.backup, RecoveryKit::open_with(&dir, key_command().as_deref())?);
    source.must_open_with(&keys).await?;
    let Some(machine) = only_machine(backup) else {
        return Err(conflict("nothing was restored, because this is not the backup of one machine")
            .with_hint("`dfsctl cluster restore BACKUP --list` shows its machines, and the command that restores them"));
    };
    source.must_have_no_survivor(&keys).await?;
    let kit = Kit::read(std::slice::from_ref(&dir), &backup.cluster_id)?;
    let founding_key = pki::draw_admin_key().trim().to_owned();
    *manifest = Manifest {
        generation: manifest.generation,
        cluster_id: backup.cluster_id.clone(),
        restore_id: hex(&OsEntropy.array::<8>()),
        // The restored cluster refuses it, and the kit then gives another.
        admin_key: founding_key.clone(),
        phase: Phase::Restoring { founding_key, position: backup.position, needs_refill: true },
        machine: machine.to_owned(),
        kit: Some(dir),
        ..Manifest::default()
    };
    Ok(kit)
}

pub(super) fn of_another_cluster(source: &Source<'_>) -> CliError {
    conflict(format!("{} is a backup of another cluster than these folders have", source.path.display()))
        .with_hint("nothing was changed. Name the backup of this one, or empty folders")
}

fn has_another_backup() -> CliError {
    conflict("an earlier run has restored another backup").with_hint("name that one")
}
