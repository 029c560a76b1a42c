//! Serials: which file a version belongs to. A file id names a history, which a new file under an old name continues and a rename
//! can leave. A serial follows the file instead, as an inode number does.
//!
//! Serials are stored, and every member computes them, so these hashes never change (docs/reference/formats.md). No serial is 0.

use crate::v1::{FeedEntryRow, FileChange, FileChangeKind, FileInfo, HeadRow};

/// The length of `Edit.seed`.
pub const SEED_BYTES: usize = 16;

/// The serial of a version that is written with this `Edit.seed`. It is a hash so that no writer can choose another file's serial.
pub fn of_seed(seed: &[u8; SEED_BYTES]) -> u64 {
    hash(&[b"dfs serial v1 seed\0", seed])
}

/// The serial of all versions with this file id that were written below feature level 12.
pub fn of_history(file_id: &[u8]) -> u64 {
    hash(&[b"dfs serial v1 history\0", file_id])
}

/// The serial of a file that the command at this position begins. The time tells apart the positions that a rollback uses again.
pub fn of_birth(file_id: &[u8], position: u64, unix_ms: u64) -> u64 {
    hash(&[b"dfs serial v1 birth\0", file_id, &position.to_be_bytes(), &unix_ms.to_be_bytes()])
}

/// The serial of a row or a response that may have none. 0 if it has no file id either, as the entry of a damaged row.
pub fn or_derived(serial: u64, file_id: &[u8]) -> u64 {
    if serial != 0 || file_id.is_empty() { serial } else { of_history(file_id) }
}

/// The same for `born_unix_ms`.
pub fn born_or_created(born_unix_ms: u64, created_unix_ms: u64) -> u64 {
    if born_unix_ms == 0 { created_unix_ms } else { born_unix_ms }
}

fn hash(parts: &[&[u8]]) -> u64 {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(part);
    }
    let mut first = [0; 8];
    first.copy_from_slice(&hasher.finalize().as_bytes()[..8]);
    u64::from_be_bytes(first).max(1)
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

impl FeedEntryRow {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Arguments as _, v1};

    #[test]
    fn the_vectors_of_the_formats() {
        assert_eq!(of_seed(&[1; 16]), 0x1c3b_a2c9_fab1_f7a9);
        assert_eq!(of_history(&[2; 16]), 0xc932_3c8d_41a1_b9f6);
        assert_eq!(of_birth(&[2; 16], 65536, 1000), 0x9e19_1354_ca3d_16d0);
    }

    #[test]
    fn a_client_derives_what_an_older_server_leaves_out() {
        let old = FileInfo { file_id: vec![2; 16].into(), created_unix_ms: 7, ..Default::default() };
        assert_eq!(
            (old.serial(), old.born_unix_ms(), old.has_derived_serial()),
            (of_history(&[2; 16]), 7, true)
        );
        let new = FileInfo { serial: 5, born_unix_ms: 9, ..old };
        assert_eq!((new.serial(), new.born_unix_ms(), new.has_derived_serial()), (5, 9, false));
    }

    /// A leader of release 1.0.0-rc.1 drops the seed. Its successor must still know the retry of a request that it has run.
    #[test]
    fn the_fingerprint_of_a_request_leaves_out_what_chooses_the_serial() {
        let arguments = |edit| {
            let mutation = Some(v1::Mutation::default());
            v1::RenameRequest { mutation, edit: Some(edit), ..Default::default() }.arguments()
        };
        let seeded = v1::Edit { seed: vec![1; 16].into(), ..Default::default() };
        assert_eq!(arguments(seeded), arguments(v1::Edit::default()));
        assert_ne!(
            arguments(v1::Edit { keeps_attributes: true, ..Default::default() }),
            arguments(v1::Edit::default())
        );
    }
}
