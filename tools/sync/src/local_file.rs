//! Replaces and removes local files that another program may be editing. File systems have no conditional write, so the old file
//! first gets the name of a conflict copy, and is removed only if it is then unchanged and no program has it open for writing.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;

use super::baseline::FileStamp;
use tool_kit::safe_write::{NewFile, Root};

/// Linux tells only the owner of a file, and root, whether a program has it open.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OtherOwners {
    /// A file of theirs counts as open.
    MayWrite,
    Ignored,
}

/// Gives `new` the name of the file `scanned`. Returns whether that one stays, under the key `copy`.
pub(crate) fn replace(
    root: &Root,
    parts: &[&str],
    new: NewFile,
    scanned: Option<FileStamp>,
    copy: &str,
    keeps_edit: bool,
    owners: OtherOwners,
) -> io::Result<bool> {
    if scanned.is_none() {
        let is_special = root.metadata(parts)?.is_some_and(|meta| !meta.is_file());
        return if is_special { new.keep() } else { new.keep_new() }.map(|()| false);
    }
    let copy: Vec<&str> = copy.split('/').collect();
    new.keep_with_backup(name(&copy))?;
    let stays = keeps_edit || check_idle(root, &copy, scanned, owners).is_err();
    if !stays {
        root.remove(&copy)?;
    }
    Ok(stays)
}

/// Removes the file `scanned`. `copy` is a free key beside it.
pub(crate) fn remove(
    root: &Root,
    parts: &[&str],
    scanned: Option<FileStamp>,
    copy: &str,
    owners: OtherOwners,
) -> io::Result<()> {
    let copy: Vec<&str> = copy.split('/').collect();
    check_idle(root, parts, scanned, owners)?;
    root.rename(parts, name(&copy))?;
    match check_idle(root, &copy, scanned, owners) {
        Ok(()) => root.remove(&copy),
        Err(error) => root.rename(&copy, name(parts)).and(Err(error)),
    }
}

pub(crate) fn hash(root: &Root, parts: &[&str], scanned: FileStamp) -> io::Result<blake3::Hash> {
    Ok(blake3::Hasher::new().update_reader(open_unchanged(root, parts, scanned)?)?.finalize())
}

pub(crate) fn open_unchanged(root: &Root, parts: &[&str], scanned: FileStamp) -> io::Result<File> {
    let file = root.open_file(parts)?;
    if FileStamp::of(&file.metadata()?) == scanned { Ok(file) } else { Err(changed_meanwhile()) }
}

/// `scanned` is None if no regular file was there. `is_strict`: the ctime counts, which also changes when the file is renamed or
/// another hard link of it is replaced.
pub(crate) fn check_unchanged(
    root: &Root,
    parts: &[&str],
    scanned: Option<FileStamp>,
    is_strict: bool,
) -> io::Result<()> {
    let now = root.metadata(parts)?.filter(std::fs::Metadata::is_file);
    let facts = |stamp: FileStamp| (stamp.size, stamp.mtime_ns, is_strict.then_some(stamp.ctime_ns));
    if now.map(|meta| facts(FileStamp::of(&meta))) == scanned.map(facts) {
        Ok(())
    } else {
        Err(changed_meanwhile())
    }
}

fn name<'p>(parts: &[&'p str]) -> &'p str {
    parts.last().copied().unwrap_or_default()
}

fn changed_meanwhile() -> io::Error {
    io::Error::other("it was changed during the sync, and is left as it is: sync again")
}

fn check_idle(
    root: &Root,
    parts: &[&str],
    scanned: Option<FileStamp>,
    owners: OtherOwners,
) -> io::Result<()> {
    match root.open_file(parts).and_then(has_writer) {
        Ok(true) => Err(io::Error::other("a program has it open for writing, so it is left as it is")),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied && owners == OtherOwners::MayWrite => {
            Err(io::Error::other(
                "it is another user's, who may have it open, so it is left as it is: remove it yourself, or give --overwrite",
            ))
        }
        _ => check_unchanged(root, parts, scanned, false),
    }
}

/// Linux refuses a read lease with EAGAIN while the file is open for writing, and with EACCES for another user's file. False on
/// network file systems, which refuse a lease for other reasons too.
fn has_writer(file: File) -> io::Result<bool> {
    const F_SETSIG: libc::c_int = 10;
    const NFS_CIFS_SMB2: [u32; 3] = [0x6969, 0xff53_4d42, 0xfe53_4d42];
    let fd = file.as_raw_fd();
    // A program that opens the file before we close it breaks the lease. SIGIO would end this process; SIGURG is ignored.
    // SAFETY: the descriptor is open, and both commands take an integer.
    #[allow(unsafe_code)]
    let is_refused = unsafe {
        libc::fcntl(fd, F_SETSIG, libc::SIGURG) == 0 && libc::fcntl(fd, libc::F_SETLEASE, libc::F_RDLCK) != 0
    };
    let error = io::Error::last_os_error();
    if !is_refused || NFS_CIFS_SMB2.contains(&(rustix::fs::fstatfs(&file)?.f_type as u32)) {
        return Ok(false);
    }
    if error.kind() == io::ErrorKind::WouldBlock { Ok(true) } else { Err(error) }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Write as _;

    use super::OtherOwners::MayWrite;
    use super::*;
    use dfs_client::conflict::{CONFLICT_MARK, conflict_key};

    /// A directory with the file `a` as it was scanned, and a finished download of it.
    fn downloaded() -> (tempfile::TempDir, Root, NewFile, Option<FileStamp>) {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("a"), "old").unwrap();
        let root = Root::open(dir.path()).unwrap();
        let mut new = root.create(&["a"]).unwrap();
        new.write(b"new").unwrap();
        let scanned = root.metadata(&["a"]).unwrap().as_ref().map(FileStamp::of);
        (dir, root, new, scanned)
    }

    fn contents(dir: &tempfile::TempDir) -> [String; 2] {
        ["a", "copy"].map(|name| fs::read_to_string(dir.path().join(name)).unwrap_or_default())
    }

    #[test]
    fn an_unchanged_file_leaves_no_copy() {
        let (dir, root, new, scanned) = downloaded();
        assert!(!replace(&root, &["a"], new, scanned, "copy", false, MayWrite).unwrap());
        assert_eq!(contents(&dir), ["new", ""]);
    }

    #[test]
    fn an_edit_after_the_last_check_is_kept() {
        let (dir, root, new, scanned) = downloaded();
        fs::write(dir.path().join("a"), "edited").unwrap();
        assert!(remove(&root, &["a"], scanned, "copy", MayWrite).is_err());
        assert!(replace(&root, &["a"], new, scanned, "copy", false, MayWrite).unwrap());
        assert_eq!(contents(&dir), ["new", "edited"]);
    }

    #[test]
    fn a_file_that_appeared_meanwhile_is_kept() {
        let (dir, root, new, _) = downloaded();
        assert!(replace(&root, &["a"], new, None, "copy", false, MayWrite).is_err());
        assert_eq!(contents(&dir), ["old", ""]);
    }

    #[test]
    fn a_later_write_to_an_open_file_is_kept() {
        let (dir, root, new, scanned) = downloaded();
        let mut writer = File::options().append(true).open(dir.path().join("a")).unwrap();
        assert!(remove(&root, &["a"], scanned, "copy", MayWrite).is_err());
        assert!(replace(&root, &["a"], new, scanned, "copy", false, MayWrite).unwrap());
        writer.write_all(b"er").unwrap();
        assert_eq!(contents(&dir), ["new", "older"]);
    }

    #[test]
    fn the_longest_name_has_a_conflict_copy() {
        for name in [format!("{}.txt", "ü".repeat(125)), format!("a.{}", "x".repeat(253))] {
            let copy = conflict_key(&name);
            assert!(copy.len() <= 255 && copy.contains(CONFLICT_MARK), "{copy}");
        }
    }
}
