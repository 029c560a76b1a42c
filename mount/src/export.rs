//! Copies what a spool holds into plain files: the way out for data that the cluster will never take.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Component, Path, PathBuf};

use crate::draft::Journal;
use crate::spool::{boot_id, drafts_in, pending_in};

/// A file that [`export_spool`] has written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportedFile {
    pub path: PathBuf,
    /// False: it was never closed, a power loss may have damaged it, or it is an edit and has zeros for the bytes that only the
    /// cluster has. Its name then ends in `.partial`.
    pub is_whole: bool,
}

/// Writes each waiting file below `to`, which must not exist, under its path in the mount. The spool stays as it is. Blocks.
///
/// # Errors
/// Those of the file system, and if a newer release has written the spool.
pub fn export_spool(spool_dir: &Path, to: &Path) -> io::Result<Vec<ExportedFile>> {
    // This also checks the spool's format.
    if pending_in(spool_dir)?.is_empty() {
        return Ok(Vec::new());
    }
    DirBuilder::new().mode(0o700).create(to)?;
    let mut exported = Vec::new();
    for (number, draft) in drafts_in(spool_dir)? {
        let journal = Journal::read(&draft)?;
        if !journal.is_wanted() {
            continue;
        }
        let is_whole = journal.is_whole(&boot_id()) && !journal.needs_base();
        let ending = if is_whole { "" } else { ".partial" };
        // A key can have several drafts, and with the ending its name can be too long.
        let (path, mut file) = create(to, &format!("{}{ending}", journal.key))
            .or_else(|_| create(to, &format!("draft-{number}{ending}")))?;
        let mut source = File::open(&draft)?;
        for extent in journal.extents.within(0, journal.size) {
            source.seek(SeekFrom::Start(extent.at))?;
            file.seek(SeekFrom::Start(extent.start))?;
            io::copy(&mut (&source).take(extent.end - extent.start), &mut file)?;
        }
        file.set_len(journal.size)?;
        file.sync_all()?;
        path.ancestors()
            .skip(1)
            .take_while(|folder| folder.starts_with(to))
            .try_for_each(atomic_file::sync_dir)?;
        exported.push(ExportedFile { path, is_whole });
    }
    Ok(exported)
}

fn create(folder: &Path, name: &str) -> io::Result<(PathBuf, File)> {
    if !Path::new(name).components().all(|part| matches!(part, Component::Normal(_))) {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    let path = folder.join(name);
    // As private as the spool, also when they are moved out of the folder.
    DirBuilder::new().recursive(true).mode(0o700).create(path.parent().unwrap_or(folder))?;
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
    Ok((path, file))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::draft::{Draft, Record, Target};
    use crate::spool::{Identity, Spool};
    use crate::store::Labels;

    #[test]
    fn every_draft_comes_out_and_an_edit_is_marked() {
        let folder = tempfile::tempdir().unwrap();
        let (spool_dir, to) = (folder.path().join("spool"), folder.path().join("out"));
        let identity = Identity::new("cluster".to_owned(), "bucket".to_owned(), "prefix/".to_owned());
        let (spool, _) = Spool::open(&spool_dir, &identity).unwrap();
        for (key, bytes, content) in [("a/new", 0, b"one"), ("a/new", 0, b"two"), ("edited", 5, b"six")] {
            let target = Record::Target(Target { key: key.to_owned(), ..Target::default() });
            let inherit = Record::Inherit { base: None, bytes, labels: Labels::default() };
            let mut draft = Draft::create(&spool, [target, inherit]).unwrap();
            draft.write(1, content).unwrap();
            draft.close(&Labels::default()).unwrap();
        }
        let exported = export_spool(&spool_dir, &to).unwrap();
        let wanted =
            [("a/new", true, "\0one"), ("draft-1", true, "\0two"), ("edited.partial", false, "\0six\0")];
        assert_eq!(exported.len(), wanted.len());
        for (file, (name, is_whole, content)) in exported.iter().zip(wanted) {
            assert_eq!(*file, ExportedFile { path: to.join(name), is_whole });
            assert_eq!(fs::read_to_string(&file.path).unwrap(), content);
        }
        assert_eq!(pending_in(&spool_dir).unwrap().len(), 3);
        assert_eq!(export_spool(&spool_dir, &to).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
    }

    #[test]
    fn a_file_that_was_not_synced_before_a_reboot_is_marked() {
        let folder = tempfile::tempdir().unwrap();
        let spool_dir = folder.path().join("spool");
        let identity = Identity::new("cluster".to_owned(), "bucket".to_owned(), String::new());
        let (spool, _) = Spool::open(&spool_dir, &identity).unwrap();
        let target = Record::Target(Target { key: "file".to_owned(), ..Target::default() });
        let close = Record::Close { labels: Labels::default(), boot_id: "earlier".to_owned() };
        let mut draft = Draft::create(&spool, [target, close]).unwrap();
        let is_whole = |to: &str| export_spool(&spool_dir, &folder.path().join(to)).unwrap()[0].is_whole;
        assert!(!is_whole("unsynced"));
        draft.park("an outage").unwrap();
        assert!(is_whole("synced"));
    }
}
