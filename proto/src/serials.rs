//! Serials: which file a version belongs to. A file id names a history, which a new file under an old name continues and a rename
//! can leave. A serial follows the file instead, as an inode number does.
//!
//! Serials are stored, and every member computes them, so these hashes never change. No serial is 0.

use crate::v1::{FileChange, FileChangeKind, FileInfo, HeadRow};

/// The length of `Edit.seed`.
pub const SEED_BYTES: usize = 16;

/// The serial of a version that is written with this `Edit.seed`. It is a hash so that no writer can choose another file's serial.
pub fn of_seed(seed: &[u8; SEED_BYTES]) -> u64 {
    hash(b's', &[seed])
}

/// The serial of all versions with this file id that were written below feature level 12.
pub fn of_history(file_id: &[u8]) -> u64 {
    hash(b'h', &[file_id])
}

/// The serial of a file that the command at this position begins. The time tells apart the positions that a rollback uses again.
pub fn of_birth(file_id: &[u8], position: u64, unix_ms: u64) -> u64 {
    hash(b'b', &[&position.to_le_bytes(), &unix_ms.to_le_bytes(), file_id])
}

/// The serial of a row or a response that may have none. 0 if it has no file id either, as the entry of a damaged row.
pub fn or_derived(serial: u64, file_id: &[u8]) -> u64 {
    if serial != 0 || file_id.is_empty() { serial } else { of_history(file_id) }
}

/// The same for `born_unix_ms`.
pub fn born_or_created(born_unix_ms: u64, created_unix_ms: u64) -> u64 {
    if born_unix_ms == 0 { created_unix_ms } else { born_unix_ms }
}

fn hash(domain: u8, parts: &[&[u8]]) -> u64 {
    let mut hasher = blake3::Hasher::new();
    hasher.update(b"dfs serial ").update(&[domain]);
    for part in parts {
        hasher.update(part);
    }
    let mut first = [0; 8];
    first.copy_from_slice(&hasher.finalize().as_bytes()[..8]);
    u64::from_le_bytes(first).max(1)
}

impl FileInfo {
    /// The serial, also in the response of a server that knows none.
    pub fn serial(&self) -> u64 {
        or_derived(self.serial, &self.file_id)
    }

    /// When the file began, also in the response of a server that knows no serials.
    pub fn born_unix_ms(&self) -> u64 {
        born_or_created(self.born_unix_ms, self.created_unix_ms)
    }

    /// Whether the serial only stands for the file id. Below feature level 12 a put keeps such a serial, and a rename may change it.
    pub fn has_derived_serial(&self) -> bool {
        self.serial() == of_history(&self.file_id)
    }
}

impl FileChange {
    /// As [`FileInfo::serial`].
    pub fn serial(&self) -> u64 {
        or_derived(self.serial, &self.file_id)
    }

    /// As [`FileInfo::has_derived_serial`].
    pub fn has_derived_serial(&self) -> bool {
        self.serial() == of_history(&self.file_id)
    }

    /// If the change is part of a folder's rename: the old prefix of a delete, or the new prefix of a put.
    pub fn renamed_folder(&self) -> Option<&str> {
        self.key.get(..self.folder_bytes as usize).filter(|prefix| !prefix.is_empty())
    }
}

impl crate::v1::FeedEntryRow {
    /// `FileChange.folder_bytes` of this entry's changes of one kind.
    pub fn folder_bytes(&self, kind: FileChangeKind) -> u32 {
        if kind == FileChangeKind::Delete { self.from_folder_bytes } else { self.to_folder_bytes }
    }
}

impl HeadRow {
    /// The serial, also of a row from below feature level 12.
    pub fn serial(&self) -> u64 {
        or_derived(self.serial, &self.file_id)
    }

    /// When the file began, also of a row from below feature level 12.
    pub fn born_unix_ms(&self) -> u64 {
        born_or_created(self.born_unix_ms, self.created_unix_ms)
    }
}
