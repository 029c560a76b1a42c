//! Copies of a data directory whose databases may be open.

use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use server_kit::test_folder::TestFolder;
use tokio::time::Instant;

use crate::tests::group::{copy_all, soon};

/// The files as they were at one moment. RocksDB's own threads cannot be frozen, so this copies until none has changed meanwhile.
pub(super) fn of(dir: &Path) -> TestFolder {
    let deadline = soon();
    loop {
        let image = TestFolder::create();
        let is_whole = listing(dir).and_then(|before| {
            copy_all(dir, image.path())?;
            Ok(listing(dir)? == before)
        });
        if matches!(is_whole, Ok(true)) {
            return image;
        }
        assert!(Instant::now() < deadline, "no image of {}: {is_whole:?}", dir.display());
    }
}

fn listing(dir: &Path) -> io::Result<Vec<(PathBuf, u64, SystemTime)>> {
    let mut all = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let found = fs::metadata(&path)?;
        if found.is_dir() {
            all.extend(listing(&path)?);
        }
        all.push((path, found.len(), found.modified()?));
    }
    Ok(all)
}
