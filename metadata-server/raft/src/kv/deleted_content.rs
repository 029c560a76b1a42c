//! Frees the disk of the content of deleted small files.
//!
//! One blob file has the content of thousands of files, and RocksDB deletes it only when no row refers to it any more. So
//! a few files that stay would hold the room of all others for ever. RocksDB moves them into a new blob file when half of
//! what the oldest blob files have is garbage (`options.rs`). But the oldest files may be an archive, while everything
//! that is deleted is newer. So while more than half of everything is garbage, all blob files count as the oldest. Then
//! never more is moved than was deleted.
//!
//! Owner: the state database, which looks before each snapshot.

use std::ffi::CStr;
use std::sync::atomic::{AtomicBool, Ordering};

use rocksdb::{ColumnFamily, DB};

/// The share of blob files that RocksDB takes for the oldest. Every merge moves the content of its rows out of them.
pub(super) const OLDEST: f64 = 0.25;

const BYTES: &CStr = c"rocksdb.live-blob-file-size";
const GARBAGE_BYTES: &CStr = c"rocksdb.live-blob-file-garbage-size";

/// Whether all blob files count as the oldest now.
#[derive(Default)]
pub(super) struct DeletedContent(AtomicBool);

impl DeletedContent {
    /// Compares garbage and content, and tells RocksDB if there is something new to do. It works in the background.
    pub fn look(&self, db: &DB, inline: &ColumnFamily) -> Result<(), rocksdb::Error> {
        let (bytes, garbage) = sizes(db, inline)?;
        let all = garbage > bytes / 2;
        if all != self.0.load(Ordering::Relaxed) {
            let share = if all { 1.0 } else { OLDEST };
            db.set_options_cf(inline, &[("blob_garbage_collection_age_cutoff", &share.to_string())])?;
            self.0.store(all, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// The bytes of all blob files, and how many of them are garbage.
fn sizes(db: &DB, inline: &ColumnFamily) -> Result<(u64, u64), rocksdb::Error> {
    let bytes = db.property_int_value_cf(inline, BYTES)?;
    let garbage = db.property_int_value_cf(inline, GARBAGE_BYTES)?;
    Ok((bytes.unwrap_or_default(), garbage.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use rocksdb::{WaitForCompactOptions, WriteBatch};

    use super::*;
    use crate::kv::options::{state_families, state_options};
    use crate::kv::{Compression, StoreOptions};

    const BLOB_FILES: u64 = 32;
    const FILES_IN_EACH: u64 = 500;
    const FILE_BYTES: u64 = 1_000;

    /// Puts files, deletes nine of ten in all blob files but the oldest, and says how much is garbage then and later.
    fn garbage_of(whole_blob_files: u64) -> [f64; 2] {
        let dir = tempfile::tempdir().unwrap();
        let options = StoreOptions::new(Compression::None, 1 << 20);
        let db = state_options(&options, true);
        let db = DB::open_cf_descriptors(&db, dir.path(), state_families(&options)).unwrap();
        let inline = db.cf_handle("inline").unwrap();
        for first in (0..BLOB_FILES).map(|blob_file| blob_file * FILES_IN_EACH) {
            let mut puts = WriteBatch::default();
            for file in first..first + FILES_IN_EACH {
                puts.put_cf(inline, file.to_be_bytes(), [7; FILE_BYTES as usize]);
            }
            db.write(puts).unwrap();
            db.flush_cf(inline).unwrap();
        }
        let files = whole_blob_files * FILES_IN_EACH..BLOB_FILES * FILES_IN_EACH;
        let mut deletions = WriteBatch::default();
        for file in files.filter(|file| file % 10 != 0) {
            deletions.delete_cf(inline, file.to_be_bytes());
        }
        db.write(deletions).unwrap();
        db.flush_cf(inline).unwrap();
        // Only a merge of the deletions shows RocksDB what is garbage.
        db.compact_range_cf(inline, None::<&[u8]>, None::<&[u8]>);

        let garbage = || {
            db.wait_for_compact(&WaitForCompactOptions::default()).unwrap();
            let (bytes, garbage) = sizes(&db, inline).unwrap();
            assert!(bytes - garbage > BLOB_FILES * FILES_IN_EACH * FILE_BYTES / 10, "content is missing");
            garbage as f64 / bytes as f64
        };
        let before = garbage();
        let content = DeletedContent::default();
        content.look(&db, inline).unwrap();
        let after = garbage();
        content.look(&db, inline).unwrap();
        assert!(!content.0.load(Ordering::Relaxed), "merges would go on moving all content");
        [before, after]
    }

    /// Each tenth file stayed, and the content of all others stayed with it for ever.
    #[test]
    fn a_few_files_that_stay_do_not_hold_the_room_of_all_others() {
        let [_, after] = garbage_of(0);
        assert!(after <= 0.5, "{after} of the blob files is garbage");
    }

    #[test]
    fn deleted_content_is_freed_behind_an_archive_too() {
        let [before, after] = garbage_of(BLOB_FILES / 4);
        assert!(before > 0.5, "this test would not see the fault: {before}");
        assert!(after <= 0.5, "{after} of the blob files is garbage");
    }
}
