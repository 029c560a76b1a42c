//! Which folder is which disk: one that is known, a new one, or the replacement of one that is missing.

use std::path::Path;

use super::disk::{self, Contents, Disk};
use super::files::make_folder;
use super::instance::Instance;
use super::manifest::{DiskRecord, Label, MemberState, is_metadata_disk};
use crate::CliError;
use crate::dev::conflict;
use crate::machine::adoption;
use crate::machine::disk_layout::FOLDER;

impl Instance {
    /// The number of the disk in `path`, if it is one of this machine.
    pub fn recognize(&self, path: &Path, contents: &Contents) -> Result<Option<u32>, CliError> {
        let number = match contents {
            Contents::Labelled(label) if label.manifest.cluster_id == self.manifest.cluster_id => {
                if label.manifest.restore_id != self.manifest.restore_id {
                    let message =
                        format!("{} and another folder are from before and after a restore", path.display());
                    return Err(conflict(message).with_hint(
                        "nothing was changed. Name only the restored folders, or only the former ones, which may have newer files",
                    ));
                }
                Some(label.disk)
            }
            Contents::Labelled(label) => {
                let (theirs, ours) = (&label.manifest.cluster_id, &self.manifest.cluster_id);
                let message =
                    format!("{} is of cluster {theirs}, and another folder of {ours}", path.display());
                return Err(conflict(message).with_hint(
                    "nothing was changed. Serve each by itself; `dfsctl mirror` copies buckets between them",
                ));
            }
            // It may only have lost its label.
            Contents::Unusable(_) => {
                let by_node =
                    adoption::node_in(path, Some(self.kit.cluster)).ok().flatten().and_then(|node| {
                        self.manifest
                            .disks
                            .keys()
                            .copied()
                            .find(|number| self.manifest.node_name(*number) == node.as_str())
                    });
                by_node.or_else(|| self.metadata_disk_by_key(path))
            }
            Contents::Empty | Contents::NoFolder => None,
        };
        match number.and_then(|number| self.disks.get(&number)) {
            Some(twin) => Err(conflict(format!(
                "{} and {} are the same disk: one is a copy, or was replaced by the other",
                twin.path.display(),
                path.display()
            ))
            .with_hint("name only the one that was in use last")),
            None => Ok(number),
        }
    }

    /// Locks the folder that was found to be disk `number`, or to be empty. Another disk may have been mounted there since.
    pub async fn lock_as(&self, path: &Path, number: Option<u32>) -> Result<Disk, CliError> {
        let disk = Disk::lock(path).await?;
        let contents = disk.inspect()?;
        let is_same = match number {
            Some(_) => self.recognize(disk.root.path(), &contents)? == number,
            None => matches!(contents, Contents::Empty),
        };
        let message =
            format!("{} has just been replaced, or taken by another `dfsctl serve`", path.display());
        if is_same { Ok(disk) } else { Err(conflict(message)) }
    }

    pub fn attach(&mut self, number: u32, disk: Disk) {
        if let Some(error) = Label::damage(&disk.pinned("")) {
            let file = disk.file(disk::LABEL);
            self.output.warning(format!("{} is damaged ({error}): an intact copy stands in", file.display()));
        }
        if is_metadata_disk(number) && !self.manifest.disks.contains_key(&number) {
            self.manifest.single_member =
                self.manifest.metadata_disks().next().is_none() && self.manifest.own_members().count() <= 1;
        }
        let record = self.manifest.disks.entry(number).or_default();
        (record.path, record.mount_depth) = (disk.path.clone(), disk::mount_depth(&disk.path));
        self.disks.insert(number, disk);
    }

    pub fn present_data_disks(&self) -> impl Iterator<Item = (u32, &Disk)> {
        self.manifest.data_disks().filter_map(|(number, _)| Some((number, self.disks.get(&number)?)))
    }

    pub fn missing_disks(&self) -> impl Iterator<Item = (u32, &DiskRecord)> {
        let all = self.manifest.disks.iter().map(|(number, record)| (*number, record));
        all.filter(|(number, record)| !record.removed && !self.disks.contains_key(number))
    }

    /// Attaches the folder, or says why not. Nothing is written to it before the next save.
    pub async fn take(&mut self, path: &Path) -> Result<(), CliError> {
        let (contents, shown) = (disk::inspect(path)?, path.display());
        if let Some(number) = self.recognize(path, &contents)? {
            let has_label =
                matches!(contents, Contents::Labelled(_)) && path.join(FOLDER).join(disk::LABEL).exists();
            if !has_label && self.warnings.contains_key(&format!("lost {number}")) {
                // It may be in the midst of being wiped.
                return Err(conflict(format!("{shown} has lost its label: the next start writes it again")));
            }
            // The next save would overwrite its label. Only a start chooses among labels.
            if let Contents::Labelled(label) = &contents
                && (label.manifest.generation > self.saved.generation
                    || label.manifest.disks.len() > self.manifest.disks.len())
            {
                let message =
                    format!("{shown} has newer settings than the other disks, which went back in time");
                return Err(conflict(message).with_hint("restart `dfsctl serve`"));
            }
            self.must_keep_kind(path, number)?;
            self.attach(number, self.lock_as(path, Some(number)).await?);
            self.output.note(format!("{shown} is back"));
            return Ok(());
        }
        let former = self.manifest.disks.iter().rev().find(|(_, record)| record.path == path);
        let replaced = self.missing_disks().find(|(_, record)| record.path == path).map(|(number, _)| number);
        let is_for_metadata = self.is_named_for_metadata(path);
        match replaced {
            Some(number) => self.must_keep_kind(path, number)?,
            None if is_for_metadata => self.must_have_use_for(path)?,
            None => {}
        }
        match (contents, former) {
            (Contents::Unusable(error), _) => return Err(error),
            (Contents::NoFolder, None) if self.missing_disks().next().is_none() => make_folder(path, 0o755)?,
            (Contents::NoFolder, _) => return Err(conflict(format!("{shown} does not exist"))),
            _ => {}
        }
        // Locked first: if the disk is unmounted after this test, the folder that was locked is not in place.
        let locked = self.lock_as(path, None).await;
        if former.is_some_and(|(_, old)| disk::mount_depth(path) < old.mount_depth) {
            return Err(conflict(format!("{shown} is empty, and no disk is mounted there any more")));
        }
        rustix::fs::access(path, rustix::fs::Access::WRITE_OK).map_err(|error| {
            let user = rustix::process::geteuid().as_raw();
            CliError::io(format!("user {user} cannot write to {shown}"), error.into())
                .with_hint(format!("hand the folder over with `chown {user}`, or run this as its owner"))
        })?;
        let disk = locked?;
        let number = replaced.unwrap_or_else(|| self.manifest.next_number(is_for_metadata));
        if let Some(record) = self.manifest.disks.get_mut(&number) {
            // After `dfsctl cluster recover`, the members of the lost disks are no longer listed.
            let is_listed =
                record.active_member().is_some_and(|member| self.manifest.members.contains_key(&member.name));
            if is_listed && self.manifest.members.len() == 1 {
                return Err(self.metadata_is_missing());
            }
            record.member.take_if(|member| member.state == MemberState::Removed);
            self.output.note(format!(
                "{shown} is empty: it replaces the disk of {}",
                self.manifest.server_on(number)
            ));
        }
        self.attach(number, disk);
        Ok(())
    }

    /// Lets go of the disks that have gone, and takes those that have come. Returns whether there were any.
    pub async fn follow_disks(&mut self) -> bool {
        let mut has_changed = false;
        for path in self.paths.clone() {
            if self.disks.values().all(|disk| disk.path != path) {
                let taken = self.take(&path).await;
                has_changed |= self.report(&path.to_string_lossy(), taken).is_some();
            }
        }
        if has_changed {
            return true;
        }
        let before = self.disks.len();
        self.disks.retain(|_, disk| disk.is_in_place());
        self.report_missing_disks();
        self.disks.len() != before
    }

    pub fn report_missing_disks(&mut self) {
        for (number, record) in self.manifest.disks.clone() {
            let (name, path) = (self.manifest.server_on(number), record.path.display());
            let option = if is_metadata_disk(number) { " with --metadata-disk" } else { "" };
            let state = match (record.removed, self.disks.contains_key(&number)) {
                (false, false) if self.manifest.lone_metadata_disk() == Some(&record) => {
                    Err(self.metadata_is_missing())
                }
                (false, false) => Err(conflict(format!("the disk of {name} is missing; it was at {path}")).with_hint(format!(
                    "mount it or an empty one there, and name that folder{option}. `dfsctl machine remove {name}` goes on without it"
                ))),
                (true, true) if record.has_left() => {
                    Err(conflict(format!("{name} was removed from the cluster: leave {path} out")))
                }
                // One of more members is about to be removed too.
                (true, true) if self.manifest.needs_removed_members() => {
                    Err(conflict(format!("{name} was removed from the cluster, but {path} still has a metadata server"))
                        .with_hint("keep that folder until a metadata server on another disk takes its place: add a folder"))
                }
                _ => Ok(()),
            };
            self.report(&format!("lost {number}"), self.must_not_have_returned(number).and(state));
        }
    }
}
