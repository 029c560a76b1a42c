//! Replaces a small file so that a crash leaves its old content or its new one. `OVERVIEW.md` has the rules.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

#[derive(Clone, Copy, Debug)]
pub struct Options<'a> {
    /// Appended to the path for the temporary file. A file that has that name is removed.
    pub suffix: &'a str,
    /// The exact mode of the new file. None: 0666 less the umask.
    pub mode: Option<u32>,
    /// False: after a power loss the file may have its old content again.
    pub sync_dir: bool,
}

impl Default for Options<'_> {
    fn default() -> Self {
        Self { suffix: ".new", mode: None, sync_dir: true }
    }
}

/// Gives `path` this content. For one writer at a time. Blocks.
///
/// # Errors
/// Those of the file system. The file then has all of its old content or all of the new.
pub fn replace(path: &Path, bytes: &[u8], options: Options<'_>) -> io::Result<()> {
    fs::rename(stage(path, bytes, options)?, path)?;
    // The parent of a bare file name is the empty path, which cannot be opened.
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    if options.sync_dir { sync_dir(dir) } else { Ok(()) }
}

/// The first step of [`replace`]: writes and syncs the temporary file, and returns its path.
///
/// # Errors
/// Those of the file system.
pub fn stage(path: &Path, bytes: &[u8], options: Options<'_>) -> io::Result<PathBuf> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(options.suffix);
    match fs::remove_file(&temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let first_mode = if options.mode.is_some() { 0o600 } else { 0o666 };
    let mut file = File::options().write(true).create_new(true).mode(first_mode).open(&temporary)?;
    if let Some(mode) = options.mode {
        // Unlike the mode of `open`, this one is not subject to the umask.
        file.set_permissions(Permissions::from_mode(mode))?;
    }
    file.write_all(bytes)?;
    file.sync_all()?;
    Ok(temporary.into())
}

/// Makes the entries of a directory durable.
///
/// # Errors
/// Those of the file system.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode_of(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o7777
    }

    #[test]
    fn the_mode_is_what_was_asked_and_leftovers_do_no_harm() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        fs::write(dir.path().join("key.new"), "half").unwrap();
        for (text, mode) in [("one", 0o600), ("two", 0o660), ("three", 0o400), ("four", 0o600)] {
            replace(&path, text.as_bytes(), Options { mode: Some(mode), ..Options::default() }).unwrap();
            assert_eq!((fs::read_to_string(&path).unwrap().as_str(), mode_of(&path)), (text, mode));
        }
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn without_a_mode_the_file_is_like_any_other() {
        let dir = tempfile::tempdir().unwrap();
        let (path, other) = (dir.path().join("file"), dir.path().join("other"));
        fs::write(&other, "").unwrap();
        replace(&path, b"", Options::default()).unwrap();
        assert_eq!(mode_of(&path), mode_of(&other));
    }

    #[test]
    fn a_link_at_the_temporary_name_is_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let (path, other) = (dir.path().join("file"), dir.path().join("file.new"));
        fs::write(&other, "other").unwrap();
        std::os::unix::fs::symlink(&other, dir.path().join("file.tmp")).unwrap();
        replace(&path, b"new", Options { suffix: ".tmp", ..Options::default() }).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::read(&other).unwrap(), b"other");
    }

    #[test]
    fn a_failed_write_leaves_the_old_content() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        replace(&path, b"old", Options::default()).unwrap();
        fs::create_dir(dir.path().join("file.new")).unwrap();
        replace(&path, b"new", Options::default()).unwrap_err();
        assert_eq!(fs::read(&path).unwrap(), b"old");
    }
}
