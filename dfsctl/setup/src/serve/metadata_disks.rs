//! `--metadata-disk`: disks with a member and no chunk server, and the slips in naming them. [`super::membership`] places the members.
//!
//! A disk keeps its kind for life. The command line must agree with it, so that no forgotten or misplaced option moves anything.

use std::path::{Path, PathBuf};

use server_kit::device::backing_of;

use super::instance::Instance;
use super::manifest::{DiskRecord, Label, Manifest, MemberState, Phase, is_metadata_disk};
use crate::CliError;
use crate::dev::conflict;
use crate::interrupted::quoted;
use crate::machine::disk_layout::{FOLDER, MEMBERS, member_dir};

pub(super) const VARIABLE: &str = "DFS_SERVE_METADATA_DISKS";

/// Those of the option, or else of the variable. That has spaces between them, as the unit's `DISKS` has. Commas are split later,
/// as for all folders.
pub(super) fn named(given: Vec<PathBuf>, variable: Option<String>) -> Vec<PathBuf> {
    match variable.filter(|_| given.is_empty()) {
        Some(one) if Path::new(&one).exists() => vec![one.into()],
        Some(list) => list.split_whitespace().map(PathBuf::from).collect(),
        None => given,
    }
}

impl Manifest {
    /// Those in use, also if they are missing.
    pub fn metadata_disks(&self) -> impl Iterator<Item = (u32, &DiskRecord)> {
        let all = self.disks.iter().map(|(number, record)| (*number, record));
        all.filter(|(number, record)| is_metadata_disk(*number) && !record.removed)
    }

    /// The metadata disk that has the cluster's only member.
    pub fn lone_metadata_disk(&self) -> Option<&DiskRecord> {
        let mut members = self.own_members();
        let (number, _) = members.next().filter(|(number, _)| is_metadata_disk(*number))?;
        (members.next().is_none() && self.remote_members().next().is_none()).then(|| &self.disks[&number])
    }

    /// Nothing runs on it from now on, and nothing is written to it.
    pub fn retire_metadata_disk(&mut self, number: u32) {
        let record = self.disks.entry(number).or_default();
        record.removed = true;
        record.member.iter_mut().for_each(|member| member.state = MemberState::Removed);
    }
}

impl Instance {
    pub fn is_named_for_metadata(&self, path: &Path) -> bool {
        self.metadata_paths.iter().any(|named| named == path)
    }

    /// Refuses `path` as disk `number` if it is named as the other kind.
    pub fn must_keep_kind(&self, path: &Path, number: u32) -> Result<(), CliError> {
        if self.manifest.disks.get(&number).is_some_and(|record| record.removed) {
            return Ok(());
        }
        let shown = path.display();
        match (is_metadata_disk(number), self.is_named_for_metadata(path)) {
            (true, false) => Err(conflict(format!("{shown} is a metadata disk, and is named as a data folder"))
                .with_hint(format!("nothing was changed. Name it as `{}`", option(path)))),
            (false, true) => Err(conflict(format!("{shown} is a data disk, and is named with --metadata-disk"))
                .with_hint("nothing was changed. Name it among the data folders. A new metadata disk needs an empty folder at another path")),
            _ => Ok(()),
        }
    }

    /// At a start, once the known disks are attached.
    pub fn must_agree_with_options(&self) -> Result<(), CliError> {
        for (number, disk) in &self.disks {
            self.must_keep_kind(&disk.path, *number)?;
        }
        for (number, record) in self.missing_disks() {
            let path = &record.path;
            if self.paths.contains(path) {
                if self.disks.values().all(|disk| disk.path != *path) {
                    self.must_keep_kind(path, number)?;
                }
            } else if is_metadata_disk(number) && self.has_label_of(path, number) {
                let message =
                    format!("{} is a metadata disk of this server, and is not named", path.display());
                return Err(conflict(message).with_hint(format!(
                    "nothing was changed. Add `{}`, or list it in {VARIABLE}. If that disk is failing, unmount it",
                    option(path)
                )));
            }
        }
        Ok(())
    }

    fn has_label_of(&self, path: &Path, number: u32) -> bool {
        Label::read_either(&path.join(FOLDER)).is_ok_and(|Label { disk, manifest, .. }| {
            disk == number
                && manifest.cluster_id == self.manifest.cluster_id
                && manifest.restore_id == self.manifest.restore_id
        })
    }

    /// For a folder that has lost its label: the metadata disk whose member has its key there.
    pub fn metadata_disk_by_key(&self, path: &Path) -> Option<u32> {
        let has_key = |name: &str| {
            let key = std::fs::read_to_string(path.join(FOLDER).join(format!("servers/{name}.key")));
            key.is_ok_and(|key| self.manifest.credentials.get(name).is_some_and(|own| own.key == key))
        };
        let mut members = self.manifest.own_members().filter(|(number, _)| is_metadata_disk(*number));
        members.find(|(_, member)| has_key(&member.name)).map(|(number, _)| number)
    }

    /// Refuses a further metadata disk that would get no member.
    pub fn must_have_use_for(&self, path: &Path) -> Result<(), CliError> {
        let (why, hint) = if self.manifest.remote_members().next().is_some() {
            ("other machines have metadata servers", "leave it out")
        } else if self.manifest.metadata_disks().count() >= MEMBERS {
            (
                "a server has at most three",
                "leave it out. To replace one, first take its metadata server out with `dfsctl machine remove`",
            )
        } else {
            return Ok(());
        };
        Err(conflict(format!("{} cannot become a metadata disk, because {why}", path.display()))
            .with_hint(hint))
    }

    /// A folder is easily named while its SSD is not mounted.
    pub fn warn_of_shared_metadata_disks(&self) {
        let device = |path: &Path| backing_of(path).device;
        for (_, record) in
            self.manifest.metadata_disks().filter(|(number, _)| self.disks.contains_key(number))
        {
            let own = device(&record.path);
            let shared = match self.present_data_disks().find(|(_, disk)| device(&disk.path) == own) {
                Some((_, disk)) => format!("the device of {}", disk.path.display()),
                None if own == device(Path::new("/")) => "the system's device".to_owned(),
                None => continue,
            };
            self.output.warning(format!(
                "the metadata disk {} is on {shared}, and is lost with it",
                record.path.display()
            ));
        }
    }

    /// Those that are neither named nor there.
    pub fn left_out_metadata_disks(&self) -> Vec<u32> {
        let missing = self.missing_disks().filter(|(number, _)| is_metadata_disk(*number));
        missing.filter(|(_, record)| !self.paths.contains(&record.path)).map(|(number, _)| number).collect()
    }

    /// Fails if a metadata disk that a restore has left out is back before the end of the recovery, whether it is named or not.
    pub fn must_not_have_returned(&self, number: u32) -> Result<(), CliError> {
        let record = &self.manifest.disks[&number];
        let is_recovering = self.manifest.restored_from.is_some() || self.manifest.phase != Phase::Running;
        let has_metadata = || match self.disks.get(&number) {
            Some(disk) => disk.has_member_data(),
            None => {
                self.has_label_of(&record.path, number) && member_dir(&record.path).join("identity").exists()
            }
        };
        if !(is_metadata_disk(number) && record.removed && is_recovering && has_metadata()) {
            return Ok(());
        }
        let path = record.path.display();
        Err(conflict(format!("{path} has the metadata from before the restore, which may name files that the restore has lost"))
            .with_hint(
                "this server cannot go on from it, because the restore moves the metadata to another disk. `dfsctl cluster \
                 end-recovery` deletes the chunks of those files. Keep the folder until you accept that",
            ))
    }

    /// A restore must not go onto a data disk only because the new metadata disk is not mounted.
    pub fn must_have_named_metadata_disks(&self) -> Result<(), CliError> {
        let is_usable = |path: &PathBuf| {
            self.manifest
                .metadata_disks()
                .any(|(number, record)| record.path == *path && self.disks.contains_key(&number))
        };
        let Some(path) = self.metadata_paths.iter().find(|path| !is_usable(path)) else { return Ok(()) };
        for (number, _) in self.manifest.disks.iter().filter(|(_, record)| record.path == *path) {
            self.must_not_have_returned(*number)?;
        }
        Err(conflict(format!("nothing was restored, because {} cannot take the metadata", path.display())).with_hint(format!(
            "mount an empty disk there. To restore onto a data disk instead, leave it out of --metadata-disk and {VARIABLE}"
        )))
    }
}

/// As it is typed.
pub(super) fn option(path: &Path) -> String {
    format!("--metadata-disk {}", quoted(&path.to_string_lossy()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_option_replaces_the_variable_whose_spaces_part_folders_unless_it_is_one() {
        let dir = tempfile::Builder::new().prefix("with space").tempdir().unwrap();
        let paths = |names: &[&str]| names.iter().map(PathBuf::from).collect::<Vec<_>>();
        assert_eq!(named(paths(&["/a"]), Some("/b".into())), paths(&["/a"]));
        assert_eq!(named(Vec::new(), Some("/no/a  /no/b".into())), paths(&["/no/a", "/no/b"]));
        assert_eq!(named(Vec::new(), Some(dir.path().display().to_string())), [dir.path()]);
    }
}
