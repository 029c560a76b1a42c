//! Which directories a set-up may give to a server: only named, empty ones that no other server has.

use std::collections::BTreeMap;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use server_kit::mounts;
use server_kit::system_entries::is_system_entry;

use super::system::ServiceUser;
use crate::{CliError, Exit};

/// `ProtectHome`, `PrivateTmp` and `PrivateDevices` of the units.
const HIDDEN: [&str; 6] = ["/home", "/root", "/run/user", "/tmp", "/var/tmp", "/dev"];

fn refuse(dir: &Path, why: impl std::fmt::Display, hint: &str) -> CliError {
    CliError { exit: Exit::Conflict, ..CliError::failed(format!("{} {why}", dir.display())) }.with_hint(hint)
}

/// For an error that may have the path of a [`server_kit::PinnedDir`].
pub(crate) fn with_named_paths(error: CliError) -> CliError {
    let named = |text: String| server_kit::pinned_dir::shown(&text).into_owned();
    CliError { message: named(error.message), hint: error.hint.map(named), ..error }
}

/// The values of `--disk`. It is no plain list with a delimiter, because a directory may have a comma in its name.
#[derive(Debug)]
pub(super) struct DiskList(pub Vec<PathBuf>);

impl DiskList {
    pub fn resolve(&self) -> Result<Vec<PathBuf>, CliError> {
        self.iter().map(|disk| resolve(disk)).collect()
    }
}

impl std::ops::Deref for DiskList {
    type Target = [PathBuf];

    fn deref(&self) -> &[PathBuf] {
        &self.0
    }
}

impl clap::Args for DiskList {
    fn augment_args(command: clap::Command) -> clap::Command {
        let help =
            "An empty directory for chunks, usually the mount point of a disk. Repeat it, or write /a,/b";
        let disk = clap::Arg::new("disk").long("disk").value_name("DIR").help(help);
        command.arg(disk.action(clap::ArgAction::Append).value_parser(clap::value_parser!(PathBuf)))
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }
}

impl clap::FromArgMatches for DiskList {
    fn from_arg_matches(matches: &clap::ArgMatches) -> Result<Self, clap::Error> {
        let typed: Vec<PathBuf> =
            matches.get_many::<PathBuf>("disk").into_iter().flatten().cloned().collect();
        Ok(Self(split(&typed)))
    }

    fn update_from_arg_matches(&mut self, matches: &clap::ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|list| *self = list)
    }
}

/// `/a,/b` is two directories, unless there is one of that name.
pub fn split(typed: &[PathBuf]) -> Vec<PathBuf> {
    let parts = |path: &PathBuf| -> Vec<PathBuf> {
        if path.exists() {
            return vec![path.clone()];
        }
        let parts = path.as_os_str().as_bytes().split(|byte| *byte == b',').map(<[u8]>::trim_ascii);
        parts.filter(|part| !part.is_empty()).map(|part| std::ffi::OsStr::from_bytes(part).into()).collect()
    };
    typed.iter().flat_map(parts).collect()
}

fn file_system(dir: &Path) -> Option<u64> {
    dir.metadata().ok().map(|found| found.dev())
}

pub(super) fn is_on_root(dir: &Path) -> bool {
    file_system(dir) == file_system(Path::new("/"))
}

/// What is allowed about the `new` disks, and rarely meant. `old`: those that the machine has.
pub(super) fn warnings(new: &[PathBuf], old: &[PathBuf]) -> Vec<String> {
    let mut seen: BTreeMap<u64, &PathBuf> =
        old.iter().filter_map(|dir| Some((file_system(dir)?, dir))).collect();
    let mut warnings = Vec::new();
    for dir in new {
        let shown = dir.display();
        if is_on_root(dir) {
            warnings.push(format!(
                "{shown} is on the root file system, which its chunks can fill. If a disk belongs there, it is not mounted"
            ));
        }
        if let Some(other) = file_system(dir).and_then(|number| seen.insert(number, dir)) {
            warnings.push(format!(
                "{shown} and {} are on one file system: they fail together, and count as one disk",
                other.display()
            ));
        }
    }
    warnings
}

/// A new file system is root's.
pub(super) fn give_to(user: ServiceUser, dir: &Path) -> Result<(), CliError> {
    std::os::unix::fs::chown(dir, Some(user.uid), Some(user.gid))
        .map_err(|error| CliError::io(format!("giving {} to dfs", dir.display()), error))
}

/// Refuses a path at or below a mount point of fstab or of a mount unit on which nothing is mounted. It need not exist.
pub(crate) fn must_be_mounted(dir: &Path) -> Result<(), CliError> {
    let missing = mounts::missing_mount(dir, Path::new(mounts::FSTAB), &mounts::UNIT_DIRS.map(Path::new))
        .map_err(|error| CliError::io(format!("finding out whether {} is mounted", dir.display()), error))?;
    let Some(mount) = missing else { return Ok(()) };
    let (point, named_in) = (mount.point.display(), mount.named_in.display());
    let why = format!("is on a disk that is not mounted: {named_in} expects one at {point}");
    Err(refuse(
        dir,
        why,
        "nothing was written there. Mount the disk. If none belongs there any more, remove that entry or unit",
    ))
}

/// The directory is not made: a missing one is usually a disk that is not mounted.
pub(super) fn resolve(named: &Path) -> Result<PathBuf, CliError> {
    must_be_mounted(named)?;
    let hint =
        "make a file system on the disk, mount it, and name the mount point or an empty directory in it";
    let dir = named.canonicalize().map_err(|error| CliError::io(named.display(), error).with_hint(hint))?;
    if !dir.is_dir() {
        return Err(refuse(&dir, "is not a directory", hint));
    }
    if dir.to_str().is_none_or(|text| text.contains(|c: char| c.is_control() || "\"\\%$".contains(c))) {
        return Err(refuse(
            &dir,
            "has a character that a systemd unit would misread",
            "use a path without \" \\ % $",
        ));
    }
    Ok(dir)
}

pub(super) fn must_be_reachable(dir: &Path, user: ServiceUser) -> Result<(), CliError> {
    if let Some(hidden) = HIDDEN.iter().find(|hidden| dir.starts_with(hidden)) {
        return Err(refuse(
            dir,
            format!("is in {hidden}, which the servers' units hide"),
            "mount the disk below /srv or /mnt",
        ));
    }
    for parent in dir.ancestors().skip(1) {
        let found = parent.metadata().map_err(|error| CliError::io(parent.display(), error))?;
        let search = if found.uid() == user.uid {
            0o100
        } else if found.gid() == user.gid {
            0o010
        } else {
            0o001
        };
        if found.mode() & search == 0 {
            return Err(refuse(
                parent,
                "is closed to the user dfs",
                "let it pass, for example with `chmod o+x`",
            ));
        }
    }
    Ok(())
}

/// `taken`: the data directories of all other servers of this machine.
pub(super) fn must_not_overlap(dir: &Path, taken: &[PathBuf]) -> Result<(), CliError> {
    if let Some(other) = taken.iter().find(|other| other.starts_with(dir) || dir.starts_with(other)) {
        let why = format!("overlaps {}, the data directory of another server", other.display());
        return Err(refuse(dir, why, "name each disk once, and none that this machine uses already"));
    }
    Ok(())
}

pub(super) fn must_be_vacant(dir: &Path, taken: &[PathBuf]) -> Result<(), CliError> {
    must_not_overlap(dir, taken)?;
    must_be_empty(dir, &[]).map_err(|error| match super::adoption::way_to_keep(dir) {
        Some(hint) => error.with_hint(hint),
        None => error,
    })
}

pub(crate) fn must_be_empty(dir: &Path, except: &[&str]) -> Result<(), CliError> {
    let entries = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(|error| CliError::io(dir.display(), error))?,
    };
    for entry in entries {
        let name = entry.map_err(|error| CliError::io(dir.display(), error))?.file_name();
        if !is_system_entry(&name) && except.iter().all(|allowed| name != *allowed) {
            let hint = "nothing was changed. Check that this is the disk that you mean; only an empty directory is taken";
            return Err(refuse(dir, format!("is not empty: it has {name:?}"), hint));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comma_separates_disks_unless_it_is_in_a_name() {
        let tmp = tempfile::tempdir().unwrap();
        let with_comma = tmp.path().join("x,y");
        std::fs::create_dir(&with_comma).unwrap();
        let found = split(&["/no/a, /no/b,".into(), with_comma.clone()]);
        assert_eq!(found, ["/no/a".into(), "/no/b".into(), with_comma]);
    }

    #[test]
    fn the_root_file_system_and_a_shared_one_are_warned_of() {
        let of = |new: &[&str], old: &[&str]| {
            let [new, old] = [new, old].map(|dirs| dirs.iter().map(PathBuf::from).collect::<Vec<_>>());
            warnings(&new, &old).join("\n")
        };
        assert!(of(&["/"], &[]).contains("root file system"));
        assert_eq!(of(&["/proc"], &["/"]), "");
        assert!(of(&["/proc/self"], &["/proc"]).contains("count as one disk"));
    }

    #[test]
    fn only_an_empty_directory_of_no_other_server_is_taken() {
        let tmp = tempfile::tempdir().unwrap();
        let disk = tmp.path().join("my disk");
        assert!(resolve(&disk).is_err() && !disk.exists());
        std::fs::create_dir_all(disk.join("lost+found")).unwrap();
        std::os::unix::fs::symlink(&disk, tmp.path().join("link")).unwrap();
        let disk = resolve(&disk).unwrap();
        assert_eq!(resolve(&tmp.path().join("link/")).unwrap(), disk);
        must_be_vacant(&disk, &[disk.with_file_name("my disk 2")]).unwrap();
        for other in [disk.clone(), disk.join("inner"), disk.parent().unwrap().to_owned()] {
            assert!(must_be_vacant(&disk, &[other]).unwrap_err().message.contains("overlaps"));
        }
        std::fs::write(disk.join(".hidden"), "").unwrap();
        assert!(must_be_vacant(&disk, &[]).unwrap_err().message.contains(".hidden"));
        assert!(resolve(&disk.join(".hidden")).unwrap_err().message.contains("not a directory"));
    }
}
