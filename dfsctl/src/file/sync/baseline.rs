//! What both sides were when they were last found equal. With it a sync needs only the two listings, and knows which side
//! was edited. It is one file in dfsctl's state directory for each pair of directories, whatever the direction.
//!
//! A baseline that is lost or stale costs comparisons and perhaps a needless conflict copy. Without one, the source wins.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use dfs_client::{Client, config};
use serde::{Deserialize, Serialize};

use crate::Output;
use crate::file::address::Address;

/// Changes whenever a local file does. `ctime_ns` shows an edit by a program that sets the old time again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct FileStamp {
    pub size: u64,
    pub mtime_ns: i128,
    pub ctime_ns: i128,
    pub mode: u32,
}

impl FileStamp {
    pub fn of(meta: &Metadata) -> Self {
        let ns = |seconds: i64, nanos: i64| i128::from(seconds) * 1_000_000_000 + i128::from(nanos);
        Self {
            size: meta.len(),
            mtime_ns: ns(meta.mtime(), meta.mtime_nsec()),
            ctime_ns: ns(meta.ctime(), meta.ctime_nsec()),
            mode: meta.mode() & 0o777,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct BaselineEntry {
    pub version: u64,
    pub local: FileStamp,
}

/// By key.
pub(super) type Entries = BTreeMap<String, BaselineEntry>;

/// Is saved when it is dropped, so also after Ctrl-C.
pub(super) struct Baseline {
    /// None: it is not saved.
    file: Option<PathBuf>,
    /// None: these directories were never synced.
    loaded: Option<Entries>,
    entries: Mutex<Entries>,
    output: Output,
}

impl Baseline {
    /// `is_valid`: the local directory is the one of which a stored baseline is.
    pub fn load(
        client: &Client,
        local: &Path,
        remote: &Address,
        output: Output,
        is_valid: bool,
        read_only: bool,
    ) -> Self {
        let file = file_for(client, local, remote);
        let stored = file.as_ref().filter(|_| is_valid).and_then(|file| std::fs::read(file).ok());
        let loaded: Option<Entries> = stored.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let entries = Mutex::new(loaded.clone().unwrap_or_default());
        Self { file: file.filter(|_| !read_only), loaded, entries, output }
    }

    /// As the last sync left it. None: there was none.
    pub fn last(&self) -> Option<&Entries> {
        self.loaded.as_ref()
    }

    /// None: the file is gone from both sides.
    pub fn set(&self, key: &str, entry: Option<BaselineEntry>) {
        match entry {
            Some(entry) => self.entries().insert(key.to_owned(), entry),
            None => self.entries().remove(key),
        };
    }

    pub fn retain(&self, exists: impl Fn(&str) -> bool) {
        self.entries().retain(|key, _| exists(key));
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn save(&self, file: &Path) -> io::Result<()> {
        let entries = self.entries();
        if self.loaded.as_ref().map_or(entries.is_empty(), |loaded| *loaded == *entries) {
            return Ok(());
        }
        std::fs::create_dir_all(file.parent().unwrap_or(file))?;
        // Two syncs of one pair may end together.
        let suffix = format!(".{}", std::process::id());
        let options = atomic_file::Options { suffix: &suffix, mode: Some(0o600), sync_dir: false };
        atomic_file::replace(file, &serde_json::to_vec(&*entries)?, options)
    }
}

impl Drop for Baseline {
    fn drop(&mut self) {
        if let Some(file) = &self.file
            && let Err(error) = self.save(file)
        {
            let file = file.display();
            self.output.warning(format!(
                "the next sync cannot tell edits in DST, because {file} cannot be written: {error}"
            ));
        }
    }
}

fn file_for(client: &Client, local: &Path, remote: &Address) -> Option<PathBuf> {
    let mut hash = blake3::Hasher::new();
    hash.update(local.canonicalize().ok()?.as_os_str().as_encoded_bytes()).update(b"\0");
    hash.update(remote.folder().as_bytes()).update(b"\0").update(client.config().cluster_id.as_bytes());
    Some(config::state_dir()?.join("sync").join(format!("{}.json", &hash.finalize().to_hex()[..32])))
}
