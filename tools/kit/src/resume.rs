//! Where a put notes how far it came, so that it can be resumed.

use std::path::{Path, PathBuf};

use dfs_client::{Client, config};
use dfs_types::ids::hex;
use rustix::fs::Access;

use crate::Reporter;
use crate::address::Address;

/// The folder for notes of how far puts came. If it cannot be written, this says so, and puts go on without notes.
pub fn notes_folder(reporter: &dyn Reporter) -> Option<PathBuf> {
    let folder = config::state_dir()?.join("puts");
    let writable = std::fs::create_dir_all(&folder)
        .and_then(|()| rustix::fs::access(&folder, Access::WRITE_OK).map_err(std::io::Error::from));
    if let Err(error) = writable {
        reporter.note(&format!(
            "if this put is interrupted, it begins from the start, because {} cannot be written: {error}",
            folder.display()
        ));
        return None;
    }
    Some(folder)
}

/// The file in this folder that notes how far this put came. Its name depends on source, destination and cluster.
pub fn resume_file(folder: &Path, client: &Client, source: &Path, target: &Address) -> Option<PathBuf> {
    let source = source.canonicalize().ok()?;
    if !source.is_file() {
        return None;
    }
    let mut hash = blake3::Hasher::new();
    hash.update(source.as_os_str().as_encoded_bytes()).update(b"\0");
    hash.update(target.to_string().as_bytes()).update(b"\0");
    hash.update(client.config().cluster_id.as_bytes());
    Some(folder.join(format!("{}.resume", hex(&hash.finalize().as_bytes()[..16]))))
}
