//! Changes of files that survive a power loss: a file is synced before it is renamed, and the directory afterwards.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use atomic_file::Options;
pub use atomic_file::sync_dir;

/// Held by [`replace`], because two replacements of one file write to the same temporary name.
static REPLACING: Mutex<()> = Mutex::new(());

/// Replaces the content of `dir/name`. After a crash the file has either all of the old content or all of the new.
pub fn replace(dir: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let _one_at_a_time = REPLACING.lock().unwrap_or_else(PoisonError::into_inner);
    atomic_file::replace(&dir.join(name), bytes, Options::default())
}

/// Removes a directory with everything in it. It need not exist.
pub fn remove_tree(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Removes a file or a directory. It need not exist.
pub fn remove_entry(path: &Path) -> io::Result<()> {
    if path.is_file() { fs::remove_file(path) } else { remove_tree(path) }
}

/// Makes sure that the directory `dir` exists and has nothing but, at most, `kept`.
pub fn empty_except(dir: &Path, kept: &str) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name() != kept {
            remove_entry(&entry.path())?;
        }
    }
    Ok(())
}

/// Names and paths in order of name, and the sum of the lengths.
pub type Listing = (Vec<(String, PathBuf)>, u64);

/// What is in `dir`. A file that is deleted meanwhile counts as empty.
pub fn list(dir: &Path) -> io::Result<Listing> {
    let mut names = Vec::new();
    let mut total = 0;
    for file in fs::read_dir(dir)? {
        let file = file?;
        let name =
            file.file_name().into_string().map_err(|_| io::Error::other("a file name is not UTF-8"))?;
        match file.metadata() {
            Ok(metadata) => total += metadata.len(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        names.push((name, file.path()));
    }
    names.sort();
    Ok((names, total))
}

/// The same for a directory that need not exist.
pub fn list_if_present(dir: &Path) -> io::Result<Listing> {
    if dir.try_exists()? { list(dir) } else { Ok(Listing::default()) }
}

/// The length and the BLAKE3 of a file.
pub fn hash(path: &Path) -> io::Result<(u64, blake3::Hash)> {
    let mut hasher = blake3::Hasher::new();
    hasher.update_reader(File::open(path)?)?;
    Ok((hasher.count(), hasher.finalize()))
}

/// Whether this is a table or a blob file, which RocksDB never changes.
pub fn is_immutable(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "sst" || extension == "blob")
}

/// Copies a checkpoint into the new directory `to`. Tables and blobs never change, so they become hard links; all other
/// files are copied. The files are durable when it returns, but the entry of `to` in its parent directory is not.
pub fn clone_checkpoint(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for file in fs::read_dir(from)? {
        let file = file?;
        let target = to.join(file.file_name());
        if !is_immutable(&target) || fs::hard_link(file.path(), &target).is_err() {
            fs::copy(file.path(), &target)?;
        }
        File::open(&target)?.sync_all()?;
    }
    sync_dir(to)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replacing_leaves_one_file_with_the_new_content() {
        let dir = tempfile::tempdir().unwrap();
        replace(dir.path(), "f", b"one").unwrap();
        replace(dir.path(), "f", b"two").unwrap();
        assert_eq!(fs::read(dir.path().join("f")).unwrap(), b"two");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    /// Two tasks found out at once that a member had lost data, and one of them could not note it: its temporary file
    /// had already been renamed by the other.
    #[test]
    fn one_file_can_be_replaced_from_two_threads() {
        let dir = tempfile::tempdir().unwrap();
        let replace_often = |content: &[u8]| (0..100).try_for_each(|_| replace(dir.path(), "f", content));
        std::thread::scope(|scope| {
            let other = scope.spawn(|| replace_often(b"other"));
            replace_often(b"one").unwrap();
            other.join().unwrap().unwrap();
        });
        let content = fs::read(dir.path().join("f")).unwrap();
        assert!(content == b"one" || content == b"other", "{content:?}");
    }
}
