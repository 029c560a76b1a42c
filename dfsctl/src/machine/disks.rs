//! Which directories a set-up may give to a server: only named, empty ones that no other server has.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use super::system::ServiceUser;
use crate::{CliError, Exit};

/// `ProtectHome`, `PrivateTmp` and `PrivateDevices` of the units.
const HIDDEN: [&str; 6] = ["/home", "/root", "/run/user", "/tmp", "/var/tmp", "/dev"];

fn refuse(dir: &Path, why: impl std::fmt::Display, hint: &str) -> CliError {
    CliError { exit: Exit::Conflict, ..CliError::failed(format!("{} {why}", dir.display())) }.with_hint(hint)
}

/// The directory is not made: a missing one is usually a disk that is not mounted.
pub(super) fn resolve(named: &Path) -> Result<PathBuf, CliError> {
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
pub(super) fn must_be_vacant(dir: &Path, taken: &[PathBuf]) -> Result<(), CliError> {
    if let Some(other) = taken.iter().find(|other| other.starts_with(dir) || dir.starts_with(other)) {
        let why = format!("overlaps {}, the data directory of another server", other.display());
        return Err(refuse(dir, why, "name each disk once, and none that this machine uses already"));
    }
    let entries = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(|error| CliError::io(dir.display(), error))?,
    };
    for entry in entries {
        let name = entry.map_err(|error| CliError::io(dir.display(), error))?.file_name();
        if name != "lost+found" {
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
