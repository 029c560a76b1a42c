//! Changes a master key file: lines of `GENERATION:64 hex digits`. Comments and the file's mode stay as they are.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{Duration, Instant};

use chunk_format::keys::{Master, Masters, master_line, random_secret};
use dfs_types::OsEntropy;
use dfsctl_setup::pki::kit::SET_ASIDE;
use zeroize::Zeroizing;

use crate::{CliError, Exit, private_file, text_file};

/// The ending of the file while it is written. The folder is the operator's, who may keep a key in `FILE.new`. The name is
/// always the same, so that the next change removes the keys that a crash has left there.
const UNFINISHED: &str = ".dfsctl-unfinished";
const LOCK_PATIENCE: Duration = Duration::from_secs(5);

fn parse(file: &Path, text: &str) -> Result<Masters, CliError> {
    Masters::parse(text).map_err(|error| CliError::failed(format!("{}: {error}", file.display())))
}

fn write(file: &Path, text: &str) -> Result<(), CliError> {
    let mode = fs::metadata(file).map_or(private_file::OWNER, |found| found.permissions().mode() & 0o777);
    // Servers may read the file to which a link leads, so that one must change.
    let target =
        fs::canonicalize(file).map_err(|error| CliError::io(format!("writing {}", file.display()), error))?;
    private_file::replace_through(&target, UNFINISHED, text.as_bytes(), mode)
}

pub(super) fn read(file: &Path) -> Result<Masters, CliError> {
    parse(file, &text_file::read(file)?)
}

/// Keeps other commands and `dfsctl serve` from changing the file meanwhile, where folders can be locked.
fn lock(file: &Path) -> Option<fs::File> {
    let folder = fs::File::open(fs::canonicalize(file).ok()?.parent()?).ok()?;
    // Not for long: the folder may be a data directory, which its server has locked.
    let end = Instant::now() + LOCK_PATIENCE;
    while matches!(folder.try_lock(), Err(fs::TryLockError::WouldBlock)) && Instant::now() < end {
        std::thread::sleep(Duration::from_millis(10));
    }
    Some(folder)
}

/// Draws a new generation and adds it to the file. Its number is also above `taken`, the highest in other files.
pub(super) fn add(file: &Path, taken: u32) -> Result<Master, CliError> {
    let _lock = lock(file);
    let old = text_file::read(file)?;
    let newest = parse(file, &old)?.newest().generation.max(taken);
    let generation = newest.checked_add(1).ok_or_else(|| {
        CliError::failed(format!("{} already has the highest generation that is possible", file.display()))
    })?;
    let master = Master { generation, secret: random_secret(&OsEntropy) };
    let line = master_line(generation, &master.secret);
    let new = Zeroizing::new(format!("{}\n{}\n", old.trim_end(), *line));
    write(file, &new)?;
    Ok(master)
}

/// Removes all generations before this one, which must be in the file with this id. Returns those removed.
pub(super) fn prune(file: &Path, generation: u32, key_id: &[u8]) -> Result<Vec<u32>, CliError> {
    let _lock = lock(file);
    let old = text_file::read(file)?;
    let masters = parse(file, &old)?;
    if masters.get(generation).map_or(true, |master| master.id() != key_id) {
        let message = format!("{} lacks generation {generation}, which now wraps all keys", file.display());
        return Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) }
            .with_hint("copy the file of a metadata server that has it"));
    }
    let is_old = |line: &&str| {
        let line = line.strip_prefix(SET_ASIDE).unwrap_or(line);
        let number = line.trim().split_once(':').and_then(|(number, _)| number.parse::<u32>().ok());
        number.is_some_and(|number| number < generation)
    };
    let mut new = Zeroizing::new(String::with_capacity(old.len()));
    for line in old.lines().filter(|line| !is_old(line)) {
        new.push_str(line);
        new.push('\n');
    }
    let removed: Vec<u32> =
        masters.iter().map(|master| master.generation).filter(|number| *number < generation).collect();
    if !removed.is_empty() {
        write(file, &new)?;
    }
    Ok(removed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generations_come_and_go() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("master.key");
        fs::write(&file, format!("# of prod\n1:{}", "11".repeat(32))).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).unwrap();
        let second = add(&file, 0).unwrap();
        let third = add(&file, 0).unwrap();
        assert_eq!((second.generation, third.generation), (2, 3));
        assert!(prune(&file, 4, &third.id()).is_err());
        assert!(prune(&file, 2, &third.id()).is_err(), "another key under this number");
        assert_eq!(prune(&file, 2, &second.id()).unwrap(), [1]);
        assert_eq!(prune(&file, 3, &third.id()).unwrap(), [2]);
        assert_eq!(prune(&file, 3, &third.id()).unwrap(), Vec::<u32>::new());
        let left = fs::read_to_string(&file).unwrap();
        assert!(left.starts_with("# of prod\n3:") && left.lines().count() == 2);
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o640);
    }

    /// A link was once replaced by a file, so its target never got the new key and kept the old one. And a key that somebody
    /// kept in `master.key.new` was deleted.
    #[test]
    fn the_target_of_a_link_changes_and_no_other_file() {
        let dir = tempfile::tempdir().unwrap();
        let (file, link) = (dir.path().join("master.key"), dir.path().join("link"));
        fs::write(&file, format!("1:{}", "11".repeat(32))).unwrap();
        std::os::unix::fs::symlink("master.key", &link).unwrap();
        let others = ["master.key.new", "link.new"].map(|name| dir.path().join(name));
        for other in &others {
            fs::write(other, "another key").unwrap();
        }
        let second = add(&link, 0).unwrap();
        assert_eq!(read(&file).unwrap().newest().generation, 2);
        assert_eq!(prune(&link, 2, &second.id()).unwrap(), [1]);
        assert!(fs::read_to_string(&file).unwrap().starts_with("2:") && link.is_symlink());
        for other in &others {
            assert_eq!(fs::read_to_string(other).unwrap(), "another key");
        }
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 4);
    }
}
