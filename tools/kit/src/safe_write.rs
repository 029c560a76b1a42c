//! Writing files below a directory without ever leaving it: every step is relative to an open
//! directory and follows no symbolic link, so neither a hostile key nor a link that was planted (even
//! while we run) leads outside. A file appears under its name only when it is whole and fsynced;
//! until then, and after a crash, there is at most a `.dfs-*.part`, which is removed when writing fails.

use std::fs::{File, Metadata};
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::fchown;
use std::path::Path;

use dfs_types::ids::hex;
use dfs_types::{Entropy, OsEntropy};
use rustix::fs::{
    AtFlags, FileType, Mode, OFlags, RenameFlags, fsync, mkdirat, open, openat, renameat, renameat_with,
    statat, unlinkat,
};
use rustix::io::Errno;

/// An open directory below which files are written.
pub struct Root {
    dir: OwnedFd,
}

impl Root {
    /// Opens `path`, which the caller chose and may be a link, and makes it if it is missing.
    pub fn open(path: &Path) -> io::Result<Self> {
        std::fs::create_dir_all(path)?;
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        Ok(Self { dir: open(path, flags, Mode::empty())? })
    }

    /// Begins the file at `parts`, which must be plain names (`address::local_parts`). Directories on
    /// the way are made; one that is a link is an error. The file is as private as the one that it replaces.
    pub fn create(&self, parts: &[&str]) -> io::Result<NewFile> {
        self.create_within(parts, None)
    }

    /// The same, and from its first moment on the file gives group and others no right that `mode` lacks.
    pub fn create_within(&self, parts: &[&str], mode: Option<u32>) -> io::Result<NewFile> {
        let (name, directories) = split_name(parts)?;
        let dir = self.make(directories)?;
        let replaced = statat(&dir, name, AtFlags::SYMLINK_NOFOLLOW).ok();
        let replaced = replaced.filter(|old| FileType::from_raw_mode(old.st_mode) == FileType::RegularFile);
        let mode = replaced.map_or(0o666, |old| old.st_mode) & widest(mode);
        let temporary = format!(".dfs-{}.part", hex(&OsEntropy.array::<8>()));
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let file = openat(&dir, temporary.as_str(), flags, Mode::from_raw_mode(mode))?;
        if let Some(old) = replaced {
            // Without this, root would lock out the owner of a private file. Others than root may not do it.
            let _ = fchown(&file, Some(old.st_uid), Some(old.st_gid));
        }
        Ok(NewFile { dir, temporary, name: name.to_owned(), file: File::from(file), kept: false })
    }

    /// Makes the directory at `parts`, which must be plain names, and those on the way. Gives it back open.
    pub fn make(&self, parts: &[&str]) -> io::Result<OwnedFd> {
        self.make_within(parts, None)
    }

    /// The same, and a new one gives group and others no right that `mode` lacks.
    pub fn make_within(&self, parts: &[&str], mode: Option<u32>) -> io::Result<OwnedFd> {
        self.descend(parts, |dir, name| match mkdirat(dir, name, Mode::from_raw_mode(widest(mode))) {
            Ok(()) | Err(Errno::EXIST) => Ok(()),
            Err(error) => Err(error.into()),
        })
    }

    /// Opens the regular file at `parts` for reading.
    pub fn open_file(&self, parts: &[&str]) -> io::Result<File> {
        let (dir, name) = self.parent(parts)?;
        // NONBLOCK: a pipe in its place must not wait for a writer.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = File::from(openat(&dir, name, flags, Mode::empty())?);
        if file.metadata()?.is_file() { Ok(file) } else { Err(io::Error::other("it is no regular file")) }
    }

    /// Of the entry at `parts` itself, also if it is a link. None: its directory has no such entry.
    pub fn metadata(&self, parts: &[&str]) -> io::Result<Option<Metadata>> {
        let (dir, name) = self.parent(parts)?;
        match openat(&dir, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty()) {
            Ok(entry) => File::from(entry).metadata().map(Some),
            Err(Errno::NOENT) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Gives the file at `parts` another name in its directory. The name must be free.
    pub fn rename(&self, parts: &[&str], new_name: &str) -> io::Result<()> {
        check_plain(new_name)?;
        let (dir, name) = self.parent(parts)?;
        rename_new(&dir, name, new_name)
    }

    /// Removes the directory at `parts`, which must be empty.
    pub fn remove_directory(&self, parts: &[&str]) -> io::Result<()> {
        let (dir, name) = self.parent(parts)?;
        Ok(unlinkat(&dir, name, AtFlags::REMOVEDIR)?)
    }

    /// Removes the file at `parts`.
    pub fn remove(&self, parts: &[&str]) -> io::Result<()> {
        let (dir, name) = self.parent(parts)?;
        Ok(unlinkat(&dir, name, AtFlags::empty())?)
    }

    fn parent<'p>(&self, parts: &[&'p str]) -> io::Result<(OwnedFd, &'p str)> {
        let (name, directories) = split_name(parts)?;
        Ok((self.descend(directories, |_, _| Ok(()))?, name))
    }

    /// Opens the directory at `parts`. `prepare` runs before each step.
    fn descend(
        &self,
        parts: &[&str],
        prepare: impl Fn(&OwnedFd, &str) -> io::Result<()>,
    ) -> io::Result<OwnedFd> {
        parts.iter().try_for_each(|part| check_plain(part))?;
        let mut dir = self.dir.try_clone()?;
        for directory in parts {
            prepare(&dir, directory)?;
            let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            dir = openat(&dir, *directory, flags, Mode::empty()).map_err(|error| match error {
                Errno::LOOP | Errno::NOTDIR => io::Error::other(format!(
                    "{directory:?} on the way is a link or no directory; not followed"
                )),
                other => other.into(),
            })?;
        }
        Ok(dir)
    }
}

/// The widest mode of a copy of what has this mode. Its owner keeps all rights.
pub fn widest(mode: Option<u32>) -> u32 {
    mode.map_or(0o777, |mode| (mode & 0o077) | 0o700)
}

/// Whether this path is that of a file which is being written, or which a crash has left.
pub fn is_unfinished(path: &str) -> bool {
    path.rsplit('/').next().is_some_and(|name| name.starts_with(".dfs-") && name.ends_with(".part"))
}

/// A rename that replaces nothing.
fn rename_new(dir: &OwnedFd, from: &str, to: &str) -> io::Result<()> {
    Ok(match renameat_with(dir, from, dir, to, RenameFlags::NOREPLACE) {
        // NFS and many FUSE file systems take no flags.
        Err(Errno::INVAL | Errno::NOSYS) => match statat(dir, to, AtFlags::SYMLINK_NOFOLLOW) {
            Err(Errno::NOENT) => renameat(dir, from, dir, to),
            found => found.and(Err(Errno::EXIST)),
        },
        renamed => renamed,
    }?)
}

fn split_name<'a, 'p>(parts: &'a [&'p str]) -> io::Result<(&'p str, &'a [&'p str])> {
    let Some((name, directories)) = parts.split_last() else {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "a file needs a name"));
    };
    check_plain(name)?;
    Ok((name, directories))
}

/// The caller has checked names already. If one is wrong, the file must still stay below the directory.
fn check_plain(name: &str) -> io::Result<()> {
    if name.is_empty() || name == "." || name == ".." || name.contains(['/', '\0']) {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "not a plain name"));
    }
    Ok(())
}

/// A file being written. Dropped before [`NewFile::keep`], it leaves nothing.
pub struct NewFile {
    dir: OwnedFd,
    temporary: String,
    name: String,
    file: File,
    kept: bool,
}

impl NewFile {
    pub fn file(&self) -> &File {
        &self.file
    }

    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)
    }

    /// Makes it durable and gives it its name, replacing a file or a link of that name.
    pub fn keep(mut self) -> io::Result<()> {
        fsync(&self.file)?;
        renameat(&self.dir, self.temporary.as_str(), &self.dir, self.name.as_str())?;
        self.kept = true;
        Ok(())
    }

    /// The same, but it fails if the name is taken.
    pub fn keep_new(mut self) -> io::Result<()> {
        fsync(&self.file)?;
        rename_new(&self.dir, &self.temporary, &self.name)?;
        self.kept = true;
        Ok(())
    }

    /// The same, and the file that has the name gets the name `backup`. It never has a temporary name, so a crash cannot hide it.
    pub fn keep_with_backup(mut self, backup: &str) -> io::Result<()> {
        check_plain(backup)?;
        fsync(&self.file)?;
        rename_new(&self.dir, &self.temporary, backup)?;
        if renameat_with(&self.dir, backup, &self.dir, self.name.as_str(), RenameFlags::EXCHANGE).is_err() {
            // Without an atomic exchange the name is missing for a moment.
            rename_new(&self.dir, backup, &self.temporary)?;
            rename_new(&self.dir, &self.name, backup)?;
            rename_new(&self.dir, &self.temporary, &self.name)?;
        }
        self.kept = true;
        Ok(())
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        if !self.kept {
            // If this fails, the unfinished file stays, and nothing more can be done.
            let _ = unlinkat(&self.dir, self.temporary.as_str(), AtFlags::empty());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    fn write(root: &Root, parts: &[&str], content: &[u8]) -> io::Result<()> {
        let mut file = root.create(parts)?;
        file.write(content)?;
        file.keep()
    }

    #[test]
    fn files_appear_whole_or_not_at_all() {
        let dir = tempfile::tempdir().unwrap();
        let root = Root::open(&dir.path().join("out")).unwrap();
        write(&root, &["a", "-rf", "ü b"], b"one").unwrap();
        write(&root, &["a", "-rf", "ü b"], b"two").unwrap();
        assert_eq!(std::fs::read(dir.path().join("out/a/-rf/ü b")).unwrap(), b"two");
        let mut dropped = root.create(&["a", "half"]).unwrap();
        dropped.write(b"x").unwrap();
        drop(dropped);
        assert_eq!(std::fs::read_dir(dir.path().join("out/a")).unwrap().count(), 1);
    }

    /// `get` over a file that only its owner could read made it readable for everybody.
    #[test]
    fn a_private_file_stays_private() {
        let dir = tempfile::tempdir().unwrap();
        let (root, path) = (Root::open(dir.path()).unwrap(), dir.path().join("a"));
        std::fs::write(&path, b"old").unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
        let mut new = root.create(&["a"]).unwrap();
        new.write(b"new").unwrap();
        assert_eq!(mode(&dir.path().join(&new.temporary)), 0o600, "also while it is written");
        new.keep().unwrap();
        assert_eq!((mode(&path), std::fs::read(&path).unwrap()), (0o600, b"new".to_vec()));
    }

    #[test]
    fn nothing_leads_outside() {
        let dir = tempfile::tempdir().unwrap();
        let outside = dir.path().join("outside");
        std::fs::create_dir(&outside).unwrap();
        std::fs::write(outside.join("target"), b"safe").unwrap();
        let root = Root::open(&dir.path().join("out")).unwrap();
        symlink(&outside, dir.path().join("out/link")).unwrap();
        symlink(outside.join("target"), dir.path().join("out/file")).unwrap();
        assert!(write(&root, &["link", "planted"], b"x").is_err());
        assert!(!outside.join("planted").exists());
        for parts in [&["..", "x"][..], &["a/b"], &["."], &[""], &["a\0"], &[]] {
            assert!(write(&root, parts, b"x").is_err(), "{parts:?}");
        }
        for parts in [&["link", "target"][..], &["file"], &["..", "outside", "target"]] {
            assert!(root.open_file(parts).is_err(), "{parts:?}");
        }
        assert!(root.remove(&["link", "target"]).is_err() && root.rename(&["link", "target"], "x").is_err());
        // A link in the place of the file is replaced, not written through.
        write(&root, &["file"], b"new").unwrap();
        assert_eq!(std::fs::read(outside.join("target")).unwrap(), b"safe");
        assert_eq!(std::fs::read(dir.path().join("out/file")).unwrap(), b"new");
    }
}
