//! The uncommitted changes of one file, as a journal in the spool: lines of JSON, and behind each `write` its bytes.
//!
//! Each change is in the journal before its call returns, so it survives the death of the mount. It survives a power loss
//! once a commit has failed, which syncs the journal. Only a commit or an unlink removes it; dropping a [`Draft`] does not.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tokio::runtime::{Handle, RuntimeFlavor};

use crate::extents::{Extent, Extents};
use crate::spool::{EXTENT_COST, Spool};
use crate::store::{Labels, Lease, Object};

const MAX_LINE_BYTES: u64 = 1 << 20;

/// Where the commit goes. What is new to the format becomes a field of this, because an older release would cut the journal off
/// at a record that it does not know.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Target {
    pub key: String,
    /// The version that the commit must find there.
    pub if_version: u64,
    /// That the commit carries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease: Option<Lease>,
    /// None: they stay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub labels: Option<Labels>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_crash_safe: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub database_version: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<FolderProof>,
}

/// The witness that a draft's directory had when the draft was begun. While it is beside the draft's key, that is the same folder.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct FolderProof {
    /// Relative to the directory. Empty for the marker.
    pub key: String,
    pub serial: u64,
    pub seen_at: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Record {
    Target(Target),
    /// The file is the first `bytes` of this version. Only before any write.
    Inherit {
        base: Option<Object>,
        bytes: u64,
        labels: Labels,
    },
    Write {
        offset: u64,
        length: u64,
    },
    Resize {
        size: u64,
    },
    /// The file is whole, and a commit begins.
    Close {
        labels: Labels,
        boot_id: String,
    },
    /// The commit failed, and all before this record is on the disk.
    Fail {
        error: String,
    },
    /// The file has no name any more.
    Unlink,
}

/// What the records add up to.
#[derive(Default)]
pub(crate) struct Journal {
    pub key: String,
    pub if_version: u64,
    pub lease: Option<Lease>,
    /// Its program recovers from a stop after any write, so it counts as whole.
    pub is_crash_safe: bool,
    /// For a write-ahead log, the version of the database that it continues.
    pub database_version: Option<u64>,
    /// None in the mount's root, and in a spool of 1.0.0-rc.1.
    pub folder: Option<FolderProof>,
    /// A version of this file, or its staged fragment. In a spool of 1.0.0-rc.1 it can be the source of a copy.
    pub base: Option<Object>,
    /// So many bytes at the start are those of `base`, unless they were written. Other unwritten bytes are zero.
    pub inherited: u64,
    pub size: u64,
    pub extents: Extents,
    pub labels: Labels,
    /// The boot in which the file was closed, if it has not changed since.
    closed_in: Option<String>,
    pub error: Option<String>,
    is_unlinked: bool,
    /// Of the valid records.
    length: u64,
}

impl Journal {
    /// Reads up to the first record that is not whole.
    pub fn read(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let total = file.metadata()?.len();
        let (mut reader, mut journal, mut line) = (BufReader::new(file), Self::default(), Vec::new());
        loop {
            line.clear();
            reader.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut line)?;
            let record = serde_json::from_slice::<Record>(&line).ok().filter(|_| line.ends_with(b"\n"));
            let Some(record) = record else { return Ok(journal) };
            let at = journal.length + line.len() as u64;
            if let Record::Write { offset, length } = record {
                if at.saturating_add(length) > total || offset.checked_add(length).is_none() {
                    return Ok(journal);
                }
                reader.seek_relative(length as i64)?;
            }
            journal.apply(record, at);
        }
    }

    /// False if the next mount has nothing to save: the file was deleted, or only opened.
    pub fn is_wanted(&self) -> bool {
        let has_foreign_bytes =
            self.inherited > 0 && self.base.as_ref().is_some_and(|base| base.version != self.if_version);
        let has_news =
            self.is_closed() || self.is_crash_safe || has_foreign_bytes || !self.extents.is_empty();
        !self.is_unlinked && !self.key.is_empty() && has_news
    }

    /// The record that changes nothing.
    pub fn target(&self) -> Target {
        let Self { if_version, lease, is_crash_safe, database_version, .. } = *self;
        let (key, folder) = (self.key.clone(), self.folder.clone());
        Target { key, if_version, lease, labels: None, is_crash_safe, database_version, folder }
    }

    pub fn is_closed(&self) -> bool {
        self.closed_in.is_some()
    }

    /// Whether the file is crash-safe, was closed in this boot, or was synced after it was closed.
    pub fn is_whole(&self, boot_id: &str) -> bool {
        let is_this_boot = |boot: &str| !boot.is_empty() && boot == boot_id;
        self.is_crash_safe
            || self.closed_in.as_deref().is_some_and(|boot| self.error.is_some() || is_this_boot(boot))
    }

    /// Whether the file has bytes of `base`. One that was overwritten as a whole does not need it.
    pub fn needs_base(&self) -> bool {
        self.extents.unwritten(0, self.inherited).is_some()
    }

    /// The version whose content the file has, unchanged.
    pub fn copy_of(&self) -> Option<&Object> {
        let is_untouched = self.extents.is_empty() && self.inherited == self.size;
        self.base.as_ref().filter(|base| is_untouched && base.size == self.size && self.size > 0)
    }

    /// The version that the commit replaces, if the file begins with all of its bytes.
    pub fn appends_to(&self) -> Option<&Object> {
        let is_kept = self.size > 0 && self.extents.within(0, self.inherited).next().is_none();
        self.base
            .as_ref()
            .filter(|base| is_kept && base.version == self.if_version && base.size == self.inherited)
    }

    /// `at`: where the record's line ends.
    fn apply(&mut self, record: Record, at: u64) {
        self.length = at;
        match record {
            Record::Target(Target {
                key,
                if_version,
                lease,
                labels,
                is_crash_safe,
                database_version,
                folder,
            }) => {
                (self.key, self.if_version, self.lease) = (key, if_version, lease);
                (self.is_crash_safe, self.database_version, self.folder) =
                    (is_crash_safe, database_version, folder);
                if let Some(labels) = labels {
                    self.labels = labels;
                }
            }
            Record::Inherit { base, bytes, labels } => {
                (self.base, self.inherited, self.size, self.labels) = (base, bytes, bytes, labels);
                self.closed_in = None;
            }
            Record::Write { offset, length } => {
                self.extents.insert(Extent { start: offset, end: offset + length, at });
                (self.size, self.closed_in) = (self.size.max(offset + length), None);
                self.length += length;
            }
            Record::Resize { size } => {
                self.extents.remove(size, u64::MAX);
                (self.size, self.inherited, self.closed_in) = (size, self.inherited.min(size), None);
            }
            Record::Close { labels, boot_id } => {
                (self.labels, self.closed_in, self.error) = (labels, Some(boot_id), None);
            }
            Record::Fail { error } => self.error = Some(error),
            Record::Unlink => self.is_unlinked = true,
        }
    }
}

/// It keeps no descriptor, because a full quota can leave thousands of drafts.
pub(crate) struct Draft {
    pub journal: Journal,
    spool: Arc<Spool>,
    path: PathBuf,
    /// What the spool counts for it.
    pub cost: u64,
}

impl Draft {
    pub fn create(spool: &Arc<Spool>, records: [Record; 2]) -> io::Result<Self> {
        let path = spool.new_path();
        OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
        let mut draft = Self { journal: Journal::default(), spool: Arc::clone(spool), path, cost: 0 };
        match records.into_iter().try_for_each(|record| draft.note(record)) {
            Ok(()) => Ok(draft),
            Err(error) => {
                draft.remove();
                Err(error)
            }
        }
    }

    /// None if the file has nothing to save.
    pub fn recover(spool: &Arc<Spool>, path: PathBuf) -> io::Result<Option<Self>> {
        let mut draft = Self { journal: Journal::read(&path)?, spool: Arc::clone(spool), path, cost: 0 };
        if !draft.journal.is_wanted() {
            draft.remove();
            return Ok(None);
        }
        draft.open()?.set_len(draft.journal.length)?;
        draft.account();
        Ok(Some(draft))
    }

    /// Whether the next mount may commit it under its own name.
    pub fn is_whole(&self) -> bool {
        self.journal.is_whole(&self.spool.boot_id)
    }

    pub fn note(&mut self, record: Record) -> io::Result<()> {
        self.append(record, &[])
    }

    pub fn retarget(&mut self, key: &str, if_version: u64) -> io::Result<()> {
        self.note(Record::Target(Target { key: key.to_owned(), if_version, ..self.journal.target() }))
    }

    /// To a new name, which no lock guards.
    pub fn divert(&mut self, key: &str) -> io::Result<()> {
        self.note(Record::Target(Target {
            key: key.to_owned(),
            if_version: 0,
            lease: None,
            database_version: None,
            ..self.journal.target()
        }))
    }

    /// The first lease stays.
    pub fn fence(&mut self, lease: Option<Lease>) -> io::Result<()> {
        if lease.is_none() || self.journal.lease.is_some() {
            return Ok(());
        }
        self.note(Record::Target(Target { lease, ..self.journal.target() }))
    }

    pub fn relabel(&mut self, labels: Labels) -> io::Result<()> {
        if labels == self.journal.labels {
            return Ok(());
        }
        self.note(Record::Target(Target { labels: Some(labels), ..self.journal.target() }))
    }

    pub fn mark_crash_safe(&mut self, database_version: Option<u64>) -> io::Result<()> {
        if self.journal.is_crash_safe && self.journal.database_version == database_version {
            return Ok(());
        }
        self.note(Record::Target(Target { is_crash_safe: true, database_version, ..self.journal.target() }))
    }

    pub fn write(&mut self, offset: u64, data: &[u8]) -> io::Result<()> {
        let (length, end) = (data.len() as u64, offset + data.len() as u64);
        blocking(data.len(), || {
            if self.journal.is_closed() || self.journal.extents.unwritten(offset, end).is_some() {
                return self.append(Record::Write { offset, length }, data);
            }
            // In place, so that rewriting a page again and again does not fill the spool.
            let file = self.open()?;
            self.journal.extents.within(offset, end).try_for_each(|extent| {
                file.write_all_at(
                    &data[(extent.start - offset) as usize..(extent.end - offset) as usize],
                    extent.at,
                )
            })
        })
    }

    /// Lays what was written over `bytes`, which begin at `offset` of the file.
    pub fn overlay(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        blocking(bytes.len(), || {
            let file = self.open()?;
            self.journal.extents.within(offset, offset + bytes.len() as u64).try_for_each(|extent| {
                let range = (extent.start - offset) as usize..(extent.end - offset) as usize;
                file.read_exact_at(&mut bytes[range], extent.at)
            })
        })
    }

    pub fn close(&mut self, labels: &Labels) -> io::Result<()> {
        if self.journal.is_closed() && self.journal.labels == *labels {
            return Ok(());
        }
        self.note(Record::Close { labels: labels.clone(), boot_id: self.spool.boot_id.clone() })
    }

    /// Makes the draft durable, with the reason why it is still here.
    pub fn park(&mut self, error: &str) -> io::Result<()> {
        if self.journal.is_closed() && self.journal.error.as_deref() == Some(error) {
            return Ok(());
        }
        blocking(usize::MAX, || {
            let file = self.open()?;
            file.sync_data()?;
            self.note(Record::Fail { error: error.to_owned() })?;
            file.sync_data()?;
            atomic_file::sync_dir(&self.spool.folder)
        })
    }

    pub fn sync(&self) -> io::Result<()> {
        blocking(usize::MAX, || {
            self.open()?.sync_data()?;
            atomic_file::sync_dir(&self.spool.folder)
        })
    }

    pub fn remove(self) {
        if let Err(error) = blocking(self.cost as usize, || fs::remove_file(&self.path)) {
            tracing::warn!(path = %self.path.display(), %error, "cannot remove a file of the spool");
        }
        self.spool.account(self.cost, 0);
    }

    fn append(&mut self, record: Record, data: &[u8]) -> io::Result<()> {
        let mut line = serde_json::to_vec(&record)?;
        line.push(b'\n');
        let (file, start) = (self.open()?, self.journal.length);
        let at = start + line.len() as u64;
        if let Err(error) = file.write_all_at(&line, start).and_then(|()| file.write_all_at(data, at)) {
            // Otherwise a shorter record could be followed by these bytes, which would be read as records.
            file.set_len(start)?;
            return Err(error);
        }
        self.journal.apply(record, at);
        self.account();
        Ok(())
    }

    fn account(&mut self) {
        let cost = self.journal.length + EXTENT_COST * (1 + self.journal.extents.len() as u64);
        self.spool.account(std::mem::replace(&mut self.cost, cost), cost);
    }

    fn open(&self) -> io::Result<File> {
        OpenOptions::new().read(true).write(true).open(&self.path)
    }
}

/// Runs work on so many bytes. If that takes long, other tasks move to another thread meanwhile.
pub(crate) fn blocking<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    const SHORT_BYTES: usize = 256 << 10;
    let has_workers =
        || Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    if bytes > SHORT_BYTES && has_workers() { tokio::task::block_in_place(work) } else { work() }
}
