//! The folder of a backup:
//!
//! ```text
//! backup.json      what the backup consists of; written last, replaced whole
//! backup.json.copy the same, read only if that is damaged
//! lock             held while a backup is made
//! files/HASH       the files of the metadata's state, by their BLAKE3
//! ```
//!
//! Files of the state never change, so the next backup fetches only new ones. After a crash the last backup is as it
//! was: a file gets its name when it is complete and fsynced, `backup.json` is replaced after that, and old files are
//! removed last. The next backup uses what an interrupted one had fetched.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use dfs_types::ids::hex;

use super::fetch::StateSink;
use super::manifest::{Backup, StateFile};
use tool_kit::checked_json::{self, spare_of};
use tool_kit::safe_write::{NewFile, Root};
use tool_kit::{CliError, Exit};

const LIST: &str = "backup.json";
const FILES: &str = "files";
const LOCK: &str = "lock";
const FORMAT: u32 = 1;
/// Only the owner can read it.
const OWNER: u32 = 0o600;

pub struct BackupFolder {
    path: PathBuf,
    root: Root,
    /// While a backup is made: another one would remove files that only this one needs.
    _lock: Option<File>,
}

fn damaged(path: &Path, why: &str) -> CliError {
    CliError {
        exit: Exit::Integrity,
        code: "integrity",
        message: format!("{}: {why}", path.display()),
        hint: None,
        advice: None,
    }
}

impl BackupFolder {
    /// Opens a folder that has a backup, or makes one for the first.
    pub fn open_or_make(path: &Path) -> Result<Self, CliError> {
        let made = || -> io::Result<Root> {
            // The backup has names of buckets and files that are not encrypted, as on the servers' disks.
            DirBuilder::new().recursive(true).mode(0o700).create(path.join(FILES))?;
            Root::open(path)
        };
        if !path.join(LIST).exists()
            && !spare_of(&path.join(LIST)).exists()
            && fs::read_dir(path).is_ok_and(|mut inside| inside.any(|entry| !is_ours(&entry)))
        {
            return Err(CliError::usage(format!("{} is not empty and holds no backup", path.display())));
        }
        let root = made().map_err(|error| CliError::io(format!("making {}", path.display()), error))?;
        Ok(Self { path: path.to_owned(), root, _lock: lock(path)? })
    }

    /// The last complete backup.
    pub fn last(&self) -> Result<Option<Backup>, CliError> {
        // Without its manifest, nothing shows that a new backup has all that this one has.
        Self::manifest(&self.path).map_err(|error| match error.exit {
            Exit::Integrity => CliError {
                message: format!(
                    "{}. For a new backup in its place, first rename that folder",
                    error.message
                ),
                ..error
            },
            _ => error,
        })
    }

    /// The same without a look at its files, and without a lock.
    pub fn manifest(path: &Path) -> Result<Option<Backup>, CliError> {
        let path = path.join(LIST);
        let error = match checked_json::read_either(&path, FORMAT) {
            Ok(backup @ Backup { format: FORMAT, .. }) => return Ok(Some(backup)),
            Ok(_) => return Err(damaged(&path, "is damaged: no release writes its format")),
            Err(error) => error,
        };
        match error.kind() {
            io::ErrorKind::NotFound if !spare_of(&path).exists() => Ok(None),
            io::ErrorKind::Unsupported => {
                Err(damaged(&path, "has a format that this dfsctl does not know: use a newer one"))
            }
            io::ErrorKind::NotFound | io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                Err(damaged(&path, &format!("is damaged: {error}")))
            }
            _ => Err(CliError::io(format!("reading {}", path.display()), error)),
        }
    }

    pub fn path_of(&self, file: &StateFile) -> PathBuf {
        self.path.join(FILES).join(&file.blake3)
    }

    /// The hashes of all files that are there. `verify`: each is read, and left out if it is damaged.
    pub fn have(&self, verify: bool) -> Result<Vec<[u8; 32]>, CliError> {
        let folder = self.path.join(FILES);
        let look = || -> io::Result<Vec<[u8; 32]>> {
            let mut have = Vec::new();
            for entry in fs::read_dir(&folder)? {
                let entry = entry?;
                let name = entry.file_name();
                let Some(hash) = name.to_str().and_then(|name| blake3::Hash::from_hex(name).ok()) else {
                    continue;
                };
                match if verify { hash_of(&entry.path()) } else { Ok(hash) } {
                    Ok(found) if found == hash => have.push(*hash.as_bytes()),
                    // It stays until it is fetched again, because the cluster may turn out not to continue this backup.
                    _ => {}
                }
            }
            Ok(have)
        };
        look().map_err(|error| CliError::io(format!("reading {}", folder.display()), error))
    }

    pub fn create(&self, hash: &[u8]) -> io::Result<NewFile> {
        self.root.create(&[FILES, &hex(hash)])
    }

    /// Makes `backup` the last one, and removes what only earlier ones needed.
    pub fn finish(&self, backup: &Backup) -> Result<(), CliError> {
        let folder = self.path.join(FILES);
        let failed = |error| CliError::io(format!("writing {}", folder.display()), error);
        for file in &backup.files {
            let there = fs::metadata(self.path_of(file)).map_err(failed)?.len();
            if there != file.length {
                return Err(damaged(&self.path_of(file), "is not as long as it was")
                    .with_hint("`dfsctl cluster backup --verify` replaces it"));
            }
        }
        File::open(&folder).and_then(|folder| folder.sync_all()).map_err(failed)?;
        let (list, text) = (self.path.join(LIST), checked_json::encode(backup));
        for list in [&list, &spare_of(&list)] {
            let options = atomic_file::Options { suffix: ".new", mode: Some(OWNER), sync_dir: true };
            atomic_file::replace(list, text.as_bytes(), options)
                .map_err(|error| CliError::io(format!("writing {}", list.display()), error))?;
        }
        let needed: BTreeSet<&str> = backup.files.iter().map(|file| file.blake3.as_str()).collect();
        for entry in fs::read_dir(&folder).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            if entry.file_name().to_str().is_some_and(|name| is_fetched(name) && !needed.contains(name)) {
                fs::remove_file(entry.path()).map_err(failed)?;
            }
        }
        Ok(())
    }

    /// The backup in `path`, which must have all its files.
    pub fn whole(path: &Path) -> Result<(Self, Backup), CliError> {
        // Before the folder is opened, which would make a missing one.
        let Some(backup) = Self::manifest(path)? else {
            return Err(CliError::usage(format!("{} holds no backup", path.display())));
        };
        let root =
            Root::open(path).map_err(|error| CliError::io(format!("opening {}", path.display()), error))?;
        let folder = Self { path: path.to_owned(), root, _lock: None };
        for file in &backup.files {
            let there = fs::metadata(folder.path_of(file)).map(|there| there.len()).unwrap_or(u64::MAX);
            if there != file.length {
                return Err(damaged(&folder.path_of(file), "is missing or damaged"));
            }
        }
        Ok((folder, backup))
    }
}

impl StateSink for BackupFolder {
    type File = NewFile;

    fn begin(&mut self, hash: &[u8]) -> Result<NewFile, CliError> {
        self.create(hash).map_err(write_failed)
    }

    async fn write(&mut self, file: &mut NewFile, data: &[u8]) -> Result<(), CliError> {
        file.write(data).map_err(write_failed)
    }

    async fn keep(&mut self, file: NewFile) -> Result<(), CliError> {
        file.keep().map_err(write_failed)
    }
}

fn write_failed(error: std::io::Error) -> CliError {
    CliError::io("writing the backup", error)
}

/// One backup at a time goes into a folder. None on a file system without locks, such as some network shares.
fn lock(path: &Path) -> Result<Option<File>, CliError> {
    let at = path.join(LOCK);
    let mut options = fs::OpenOptions::new();
    let file = options.write(true).create(true).truncate(false).mode(OWNER).open(&at);
    let file = file.map_err(|error| CliError::io(format!("opening {}", at.display()), error))?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(fs::TryLockError::WouldBlock) => {
            let message = format!("another backup into {} is under way", path.display());
            Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) })
        }
        Err(fs::TryLockError::Error(_)) => Ok(None),
    }
}

/// Whether an interrupted first backup, or the file system, made this entry.
fn is_ours(entry: &io::Result<fs::DirEntry>) -> bool {
    let Ok(entry) = entry else { return false };
    if entry.file_name() == FILES {
        // People have folders with this name too.
        let is_own = |file: io::Result<fs::DirEntry>| {
            file.is_ok_and(|file| file.file_name().to_str().is_some_and(is_fetched))
        };
        return fs::read_dir(entry.path()).is_ok_and(|mut inside| inside.all(is_own));
    }
    [LOCK, "backup.json.new", "lost+found"].iter().any(|name| entry.file_name() == *name)
}

/// Whether a backup gives this name to a file that it has fetched, or has begun to fetch.
fn is_fetched(name: &str) -> bool {
    blake3::Hash::from_hex(name).is_ok() || (name.starts_with(".dfs-") && name.ends_with(".part"))
}

fn hash_of(path: &Path) -> io::Result<blake3::Hash> {
    let (mut hasher, mut file) = (blake3::Hasher::new(), File::open(path)?);
    let mut buffer = vec![0; 1 << 20];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hasher.finalize()),
            read => hasher.update(&buffer[..read]),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(folder: &BackupFolder, content: &[u8]) -> StateFile {
        let hash = blake3::hash(content);
        let mut file = folder.create(hash.as_bytes()).unwrap();
        file.write(content).unwrap();
        file.keep().unwrap();
        StateFile { name: "1.sst".into(), length: content.len() as u64, blake3: hash.to_hex().to_string() }
    }

    fn backup(files: Vec<StateFile>) -> Backup {
        Backup { format: FORMAT, files, ..Backup::default() }
    }

    /// The last backup must stay whole until the next is, whatever interrupts it.
    #[test]
    fn an_unfinished_backup_changes_nothing_but_is_gone_on_with() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("b");
        let folder = BackupFolder::open_or_make(&path).unwrap();
        let (a, b) = (put(&folder, b"one"), put(&folder, b"two"));
        folder.finish(&backup(vec![a.clone(), b.clone()])).unwrap();
        drop(folder);

        let folder = BackupFolder::open_or_make(&path).unwrap();
        let c = put(&folder, b"three");
        let mut half = folder.create(&[9; 32]).unwrap();
        half.write(b"ha").unwrap();
        drop(half);
        assert_eq!(BackupFolder::whole(&path).unwrap().1.files, [a.clone(), b]);
        assert_eq!(folder.have(false).unwrap().len(), 3);
        folder.finish(&backup(vec![a.clone(), c.clone()])).unwrap();
        assert_eq!(BackupFolder::whole(&path).unwrap().1.files, [a, c]);
        assert_eq!(fs::read_dir(path.join(FILES)).unwrap().count(), 2);
    }

    /// When two backups ran at once, each removed the files that only the other one needed. Then both failed,
    /// or the last backup named files that no longer existed.
    #[test]
    fn two_backups_at_once_do_not_meet_in_one_folder() {
        let dir = tempfile::tempdir().unwrap();
        let first = BackupFolder::open_or_make(dir.path()).unwrap();
        let second = BackupFolder::open_or_make(dir.path()).err().unwrap();
        assert!(second.exit == Exit::Conflict && second.message.contains("under way"), "{second}");
        drop(first);
        BackupFolder::open_or_make(dir.path()).unwrap();
    }

    /// Somebody had copied files to `/mnt/backup/files`. A backup into `/mnt/backup` took them for its own, and removed them.
    #[test]
    fn files_of_other_programs_are_not_removed() {
        let dir = tempfile::tempdir().unwrap();
        let folder = BackupFolder::open_or_make(dir.path()).unwrap();
        let [letter, half] = ["letter", ".dfs-00.part"].map(|name| dir.path().join(FILES).join(name));
        fs::write(&half, b"x").unwrap();
        drop(folder);
        // An interrupted first backup goes on.
        let folder = BackupFolder::open_or_make(dir.path()).unwrap();
        fs::write(&letter, b"x").unwrap();
        assert_eq!(BackupFolder::open_or_make(dir.path()).err().unwrap().exit, Exit::Usage);
        folder.finish(&backup(vec![put(&folder, b"one")])).unwrap();
        assert!(letter.exists() && !half.exists());
    }

    /// One flipped bit made the backup unreadable, and every later backup into its folder fail.
    #[test]
    fn no_flipped_bit_of_the_manifest_changes_the_backup() {
        let dir = tempfile::tempdir().unwrap();
        let folder = BackupFolder::open_or_make(dir.path()).unwrap();
        let (made, list) = (backup(vec![put(&folder, b"one")]), dir.path().join(LIST));
        folder.finish(&made).unwrap();
        let whole = fs::read(&list).unwrap();
        for bit in 0..whole.len() * 8 {
            let mut bytes = whole.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            fs::write(&list, bytes).unwrap();
            assert_eq!(BackupFolder::whole(dir.path()).unwrap().1, made, "bit {bit}");
        }
        fs::remove_file(&list).unwrap();
        assert_eq!(folder.last().unwrap(), Some(made));
    }

    #[test]
    fn damage_is_found() {
        let dir = tempfile::tempdir().unwrap();
        let folder = BackupFolder::open_or_make(dir.path()).unwrap();
        let a = put(&folder, b"one");
        folder.finish(&backup(vec![a.clone()])).unwrap();
        fs::write(folder.path_of(&a), b"onE").unwrap();
        assert_eq!(folder.have(false).unwrap().len(), 1);
        assert!(folder.have(true).unwrap().is_empty());
        assert_eq!(fs::read(folder.path_of(&a)).unwrap(), b"onE", "it may be the only copy");
        fs::write(folder.path_of(&a), b"on").unwrap();
        assert_eq!(BackupFolder::whole(dir.path()).err().unwrap().exit, Exit::Integrity);
        fs::write(dir.path().join(LIST), b"{").unwrap();
        fs::write(spare_of(&dir.path().join(LIST)), b"").unwrap();
        assert_eq!(folder.last().unwrap_err().exit, Exit::Integrity);
        let other = tempfile::tempdir().unwrap();
        fs::write(other.path().join("letter"), b"x").unwrap();
        assert!(BackupFolder::open_or_make(other.path()).is_err(), "somebody's folder");
    }
}
