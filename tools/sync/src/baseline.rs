//! What both sides were when they were last found equal. With it a sync needs only the two listings, and knows which side
//! was edited. It is one file in dfsctl's state directory for each pair of directories, whatever the direction, and
//! another one for `--watch`. [`super::journal`] has its format.
//!
//! A baseline that is lost or stale costs comparisons and perhaps a needless conflict copy.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::UNIX_EPOCH;

use dfs_client::attributes::Attributes;
use dfs_client::{Client, config};
use serde::{Deserialize, Serialize};

use super::journal::{Journal, Record};
use tool_kit::Reporter;
use tool_kit::address::Address;

/// Changes whenever a local file does. `ctime_ns` shows an edit by a program that sets the old time again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct FileStamp {
    pub size: u64,
    pub mtime_ns: i128,
    pub ctime_ns: i128,
    pub mode: u32,
    #[serde(default, skip_serializing_if = "Inode::is_unknown")]
    pub inode: Inode,
}

/// Follows a file through renames. The birth time is mixed in, because a new file often gets the number of a deleted one.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Inode(pub u64);

impl Inode {
    fn of(meta: &Metadata) -> Self {
        let born = meta.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        Self(meta.ino().rotate_left(32) ^ born.map_or(0, |time| time.as_nanos() as u64))
    }

    /// Baselines up to release 1.0.0-rc.2 have none.
    pub fn is_unknown(&self) -> bool {
        self.0 == 0
    }
}

/// It is no part of the comparison of two stamps: some file systems number their files anew at each mount.
impl PartialEq for Inode {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Inode {}

impl FileStamp {
    /// Without the mode if the file system has made it up.
    pub fn metadata(&self, keeps_modes: bool) -> BTreeMap<String, String> {
        Attributes { mtime_ns: Some(self.mtime_ns), mode: keeps_modes.then_some(self.mode) }.metadata()
    }

    pub fn of(meta: &Metadata) -> Self {
        let ns = |seconds: i64, nanos: i64| i128::from(seconds) * 1_000_000_000 + i128::from(nanos);
        Self {
            size: meta.len(),
            mtime_ns: ns(meta.mtime(), meta.mtime_nsec()),
            ctime_ns: ns(meta.ctime(), meta.ctime_nsec()),
            mode: meta.mode() & 0o777,
            inode: Inode::of(meta),
        }
    }

    /// Equals the stamp of no file, so the next sync compares the content.
    pub fn unverified(self) -> Self {
        Self { ctime_ns: 0, ..self }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct BaselineEntry {
    pub version: u64,
    /// As in [`RemoteFile`](crate::plan::RemoteFile). Baselines of release 0.10 lack it.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub attributes_position: u64,
    pub local: FileStamp,
    /// The [`short_hash`] of the content, if the cluster has told it.
    pub hash: Option<u128>,
}

impl BaselineEntry {
    /// Equals no file and no version, so both sides count as edited.
    pub const UNMATCHED: Self = Self {
        version: 0,
        attributes_position: 0,
        local: FileStamp { size: u64::MAX, mtime_ns: 0, ctime_ns: 0, mode: 0, inode: Inode(0) },
        hash: None,
    };
}

fn is_zero(position: &u64) -> bool {
    *position == 0
}

/// The marker of a directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct DirectoryEntry {
    /// Its [`revision`](crate::directories::revision).
    pub version: u64,
    pub mode: Option<u32>,
}

/// The first half of a BLAKE3 hash. None if it is empty.
pub(crate) fn short_hash(hash: &[u8]) -> Option<u128> {
    hash.first_chunk().copied().map(u128::from_be_bytes)
}

/// Tells a directory from another one at the same path. Device numbers are left out, because they change at a reboot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct FolderId {
    pub inode: u64,
    pub created_ns: Option<u128>,
}

impl FolderId {
    /// Of a one-way sync, which takes the folder as it is.
    pub const NONE: Self = Self { inode: 0, created_ns: None };
}

/// The two sides of which the entries speak. While the cluster has the history, it has lost nothing that was recorded before.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    pub folder: FolderId,
    pub bucket_id: String,
    pub cursor: u64,
    /// A `HistoryMark`. Older releases write none, and older servers give none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<String>,
}

/// By key.
pub(crate) type Entries = BTreeMap<String, BaselineEntry>;

/// Is saved when it is dropped, so also after Ctrl-C.
pub(crate) struct Baseline {
    state: Mutex<BaselineState>,
    /// None: it is not saved.
    journal: Option<Mutex<Journal>>,
    local: PathBuf,
    /// These directories were synced before.
    pub was_stored: bool,
    reporter: Arc<dyn Reporter>,
}

#[derive(Default)]
struct BaselineState {
    entries: Entries,
    directories: BTreeMap<String, DirectoryEntry>,
    umasked: BTreeMap<String, u32>,
    mounts: BTreeSet<String>,
    checkpoint: Option<Checkpoint>,
    was_downloaded: bool,
    /// The keys whose version was recorded after the checkpoint.
    unvouched: BTreeSet<String>,
    unsaved: Vec<Record>,
}

impl BaselineState {
    fn apply(&mut self, record: Record) {
        match record {
            Record::File(key, Some(entry)) => {
                let is_new = self.entries.get(&key).is_none_or(|old| old.version != entry.version);
                if is_new && self.checkpoint.is_some() {
                    self.unvouched.insert(key.clone());
                }
                self.entries.insert(key, entry);
            }
            Record::File(key, None) => _ = self.entries.remove(&key),
            Record::Checkpoint(checkpoint) => {
                (self.checkpoint, self.unvouched) = (Some(checkpoint), BTreeSet::new())
            }
            Record::Directory(key, Some(entry)) => _ = self.directories.insert(key, entry),
            Record::Directory(key, None) => _ = self.directories.remove(&key),
            Record::Umasked(key, Some(mode)) => _ = self.umasked.insert(key, mode),
            Record::Umasked(key, None) => _ = self.umasked.remove(&key),
            Record::Mount(key, true) => _ = self.mounts.insert(key),
            Record::Mount(key, false) => _ = self.mounts.remove(&key),
            Record::Downloaded(was) => self.was_downloaded = was,
        }
    }

    fn record(&mut self, record: Record) {
        self.unsaved.push(record.clone());
        self.apply(record);
    }

    fn snapshot(&self) -> Vec<Record> {
        let files = |is_vouched: bool| {
            let entries =
                self.entries.iter().filter(move |(key, _)| self.unvouched.contains(*key) != is_vouched);
            entries.map(|(key, entry)| Record::File(key.clone(), Some(*entry)))
        };
        let directories =
            self.directories.iter().map(|(key, entry)| Record::Directory(key.clone(), Some(*entry)));
        let mounts = self.mounts.iter().map(|key| Record::Mount(key.clone(), true));
        files(true)
            .chain(directories)
            .chain(self.umasked.iter().map(|(key, mode)| Record::Umasked(key.clone(), Some(*mode))))
            .chain(mounts)
            .chain(self.was_downloaded.then_some(Record::Downloaded(true)))
            .chain(self.checkpoint.clone().map(Record::Checkpoint))
            .chain(files(false))
            .collect()
    }
}

impl Baseline {
    /// Blocks. `is_valid`: the local directory is the one of which a stored baseline is.
    pub fn load(
        file: Option<PathBuf>,
        local: &Path,
        reporter: Arc<dyn Reporter>,
        is_valid: bool,
        read_only: bool,
    ) -> Self {
        let stored = file.as_deref().filter(|_| is_valid).and_then(|file| {
            Journal::read(file).unwrap_or_else(|error| {
                reporter.warning(&format!("syncing as for the first time: {}: {error}", file.display()));
                None
            })
        });
        let (mut state, was_stored) = (BaselineState::default(), stored.is_some());
        stored.into_iter().flatten().for_each(|record| state.apply(record));
        let journal = file.filter(|_| !read_only).map(|file| Mutex::new(Journal::new(file)));
        Self { state: Mutex::new(state), journal, local: local.to_owned(), was_stored, reporter }
    }

    pub fn read<T>(&self, read: impl FnOnce(&Entries) -> T) -> T {
        read(&self.state().entries)
    }

    pub fn get(&self, key: &str) -> Option<BaselineEntry> {
        self.state().entries.get(key).copied()
    }

    /// None: the file is gone from both sides.
    pub fn set(&self, key: &str, entry: Option<BaselineEntry>) {
        if self.get(key) != entry {
            self.state().record(Record::File(key.to_owned(), entry));
        }
    }

    pub fn retain(&self, keeps: impl Fn(&str, &BaselineEntry) -> bool) {
        let BaselineState { entries, unsaved, .. } = &mut *self.state();
        let dropped = entries.extract_if(.., |key, entry| !keeps(key, entry));
        unsaved.extend(dropped.map(|(key, _)| Record::File(key, None)));
    }

    /// Moves the entries at and below a local name. Their content is compared at the next sync.
    pub fn rename(&self, from: &str, to: &str) {
        let mut state = self.state();
        let moved = |key: &str| {
            let rest = key.strip_prefix(from).filter(|rest| rest.is_empty() || rest.starts_with('/'));
            rest.map(|rest| format!("{to}{rest}"))
        };
        let mut records = Vec::new();
        for (key, entry) in
            state.entries.range(from.to_owned()..).take_while(|(key, _)| key.starts_with(from))
        {
            if let Some(new) = moved(key) {
                let entry = BaselineEntry { local: entry.local.unverified(), ..*entry };
                records.extend([Record::File(key.clone(), None), Record::File(new, Some(entry))]);
            }
        }
        records.into_iter().for_each(|record| state.record(record));
    }

    pub fn directory(&self, key: &str) -> Option<DirectoryEntry> {
        self.state().directories.get(key).copied()
    }

    pub fn directories(&self) -> BTreeMap<String, DirectoryEntry> {
        self.state().directories.clone()
    }

    /// Whether a directory inside this `directory/` is `wanted`.
    pub fn has_directory_below(&self, directory: &str, wanted: impl Fn(&str) -> bool) -> bool {
        let state = self.state();
        let from_here = state.directories.range(directory.to_owned()..).map(|(key, _)| key);
        from_here.take_while(|key| key.starts_with(directory)).any(|key| key != directory && wanted(key))
    }

    pub fn set_directory(&self, key: &str, entry: Option<DirectoryEntry>) {
        if self.directory(key) != entry {
            self.state().record(Record::Directory(key.to_owned(), entry));
        }
    }

    /// The mode of a directory that `--watch` has made under a strict umask. It stands for the usual mode, and is no local change.
    pub fn umasked(&self, key: &str) -> Option<u32> {
        self.state().umasked.get(key).copied()
    }

    pub fn set_umasked(&self, key: &str, mode: Option<u32>) {
        if self.umasked(key) != mode {
            self.state().record(Record::Umasked(key.to_owned(), mode));
        }
    }

    /// The markers, and an entry of version 0 for each [`umasked`](Self::umasked) directory that has none.
    pub fn directories_to_scan(&self) -> BTreeMap<String, DirectoryEntry> {
        let state = self.state();
        let unmarked =
            |(key, mode): (&String, &u32)| (key.clone(), DirectoryEntry { version: 0, mode: Some(*mode) });
        state.umasked.iter().map(unmarked).chain(state.directories.clone()).collect()
    }

    /// `forgets` gets the key and the version of each marker.
    pub fn forget_markers(&self, forgets: impl Fn(&str, u64) -> bool) {
        for (key, entry) in self.directories() {
            if forgets(&key, entry.version) {
                self.set_directory(&key, None);
            }
        }
    }

    /// The keys of the directories at which other file systems were mounted.
    pub fn mounts(&self) -> BTreeSet<String> {
        self.state().mounts.clone()
    }

    pub fn set_mount(&self, key: &str, is_mounted: bool) {
        let mut state = self.state();
        if state.mounts.contains(key) != is_mounted {
            state.record(Record::Mount(key.to_owned(), is_mounted));
        }
    }

    /// A download has begun to fill the folder. It may have been denied files, been cut short, or have excluded some. So a file that
    /// the folder lacks was deleted there only if it has an entry.
    pub fn was_downloaded(&self) -> bool {
        self.state().was_downloaded
    }

    /// Blocks, so that a killed download has left this. A failure is reported when the baseline is dropped.
    pub fn begin_download(&self) {
        if !self.was_downloaded() {
            self.state().record(Record::Downloaded(true));
            let _ = self.save();
        }
    }

    pub fn checkpoint(&self) -> Option<Checkpoint> {
        self.state().checkpoint.clone()
    }

    pub fn set_checkpoint(&self, checkpoint: Checkpoint) {
        let mut state = self.state();
        if state.checkpoint.as_ref() != Some(&checkpoint) || !state.unvouched.is_empty() {
            state.record(Record::Checkpoint(checkpoint));
        }
    }

    /// The keys of the entries that were recorded after the checkpoint.
    pub fn unvouched(&self) -> BTreeSet<String> {
        let state = self.state();
        state.unvouched.iter().filter(|key| state.entries.contains_key(*key)).cloned().collect()
    }

    /// Blocks until the changes are durable.
    pub fn save(&self) -> io::Result<()> {
        let Some(journal) = &self.journal else { return Ok(()) };
        let mut state = self.state();
        if state.unsaved.is_empty() {
            return Ok(());
        }
        if state.checkpoint.as_ref().is_some_and(|last| last.folder != FolderId::NONE) {
            self.sync_directories(&state.unsaved)?;
        }
        let mut journal = journal.lock().unwrap_or_else(PoisonError::into_inner);
        journal.write(&state.unsaved, || state.snapshot())?;
        state.unsaved = Vec::new();
        Ok(())
    }

    /// If a power loss took a file's name and left its entry, `--watch` would take that for a deletion.
    fn sync_directories(&self, records: &[Record]) -> io::Result<()> {
        let mut directories = BTreeSet::new();
        for record in records {
            if let Record::File(key, Some(_)) | Record::Directory(key, Some(_)) = record {
                directories.extend(Path::new(key).ancestors().skip(1));
            }
        }
        // One that is gone has no names to keep, and some file systems cannot sync a directory.
        let opened = directories.iter().filter_map(|path| File::open(self.local.join(path).join(".")).ok());
        let mut errors = opened.filter_map(|directory| directory.sync_all().err());
        errors.find(|error| error.kind() != io::ErrorKind::InvalidInput).map_or(Ok(()), Err)
    }

    fn state(&self) -> MutexGuard<'_, BaselineState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Baseline {
    fn drop(&mut self) {
        if let Err(error) = self.save() {
            self.reporter.warning(&format!("the next sync cannot tell which side was edited: {error}"));
        }
    }
}

/// That of `--watch`, beside the one-way baseline `file`.
pub(crate) fn watch_file(file: &Path) -> PathBuf {
    file.with_extension("watch.jsonl")
}

/// Where the baseline of these two directories is. `local` is canonical.
pub(crate) fn file_for(client: &Client, local: &Path, remote: &Address) -> Option<PathBuf> {
    let mut hash = blake3::Hasher::new();
    hash.update(local.as_os_str().as_encoded_bytes()).update(b"\0");
    hash.update(remote.folder().as_bytes()).update(b"\0").update(client.config().cluster_id.as_bytes());
    Some(config::state_dir()?.join("sync").join(format!("{}.jsonl", &hash.finalize().to_hex()[..32])))
}
