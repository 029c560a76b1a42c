//! Frees the disk of the content of deleted small files.
//!
//! One blob file has the content of thousands of files, and RocksDB deletes it only when no row refers to it any more. So
//! a few files that stay would hold the room of all others for ever. RocksDB moves them into a new blob file when half of
//! what the oldest blob files have is garbage (`options.rs`). But the oldest files may be an archive, while everything
//! that is deleted is newer. So while more than half of everything is garbage, all blob files count as the oldest. Then
//! never more is moved than was deleted.
//!
//! Content that is moved takes its space twice until its old blob file is gone, and one merge can move all that the oldest
//! files have. So on a disk that runs short, only so many count as the oldest as there is space for. If much is garbage there,
//! the oldest file alone is moved, again and again, until the files with the garbage have had their turn.
//!
//! Owner: the state database. `reclaim.rs` has it look.

use std::ffi::CStr;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{fs, io};

use rocksdb::{ColumnFamily, DB};

use super::headroom::Headroom;

const BYTES: &CStr = c"rocksdb.live-blob-file-size";
const GARBAGE_BYTES: &CStr = c"rocksdb.live-blob-file-garbage-size";

/// Which content RocksDB moves into new blob files.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Relocation {
    /// The share of blob files that count as the oldest. Every merge moves the content of its rows out of them.
    pub oldest: f64,
    /// If this share of what they have is garbage, their rows are merged for that alone.
    pub garbage: f64,
}

impl Relocation {
    pub const USUAL: Self = Self { oldest: 0.25, garbage: 0.5 };
    pub const NONE: Self = Self { oldest: 0.0, ..Self::USUAL };
    const ALL: Self = Self { oldest: 1.0, ..Self::USUAL };

    /// For a disk without the space to move everything.
    fn limited(files: &BlobFiles, (bytes, garbage): (u64, u64), headroom: Headroom) -> Self {
        // RocksDB rounds the number of files down.
        let share_of = |count: u64| (count as f64 + 0.5) / files.count.max(1) as f64;
        let fits = files.largest < headroom.free / 2 && !files.oldest_is_linked;
        if fits && garbage > files.largest && headroom.is_worth(garbage, bytes) {
            return Self { oldest: share_of(1).min(1.0), garbage: 0.0 };
        }
        match headroom.ample / files.largest.max(1) {
            0 => Self::NONE,
            count => Self { oldest: share_of(count).min(Self::USUAL.oldest), ..Self::USUAL },
        }
    }

    /// Whether content is moved without end.
    fn is_endless(&self) -> bool {
        self.garbage == 0.0
    }
}

#[derive(Default)]
struct BlobFiles {
    count: u64,
    largest: u64,
    /// A checkpoint has it too, so moving its content would free nothing.
    oldest_is_linked: bool,
}

impl BlobFiles {
    fn list(dir: &Path) -> io::Result<Self> {
        let (mut files, mut oldest) = (Self::default(), u64::MAX);
        for entry in fs::read_dir(dir)?.flatten() {
            let name = entry.file_name();
            let number = name.to_str().and_then(|name| name.strip_suffix(".blob")?.parse::<u64>().ok());
            // A file may be deleted meanwhile.
            let Some((number, found)) = number.and_then(|number| Some((number, entry.metadata().ok()?)))
            else {
                continue;
            };
            files.count += 1;
            files.largest = files.largest.max(found.len());
            if number < oldest {
                (oldest, files.oldest_is_linked) = (number, found.nlink() > 1);
            }
        }
        Ok(files)
    }
}

/// What RocksDB was told last.
pub(super) struct DeletedContent(Mutex<Relocation>);

impl DeletedContent {
    pub fn new(first: Relocation) -> Self {
        Self(Mutex::new(first))
    }

    fn told(&self) -> MutexGuard<'_, Relocation> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Compares garbage, content and free space, and tells RocksDB if there is something new to do. It works in the background.
    pub fn look(&self, db: &DB, inline: &ColumnFamily, headroom: Headroom) -> io::Result<()> {
        let mut told = self.told();
        let (bytes, garbage) = sizes(db, inline).map_err(io::Error::other)?;
        let wanted = match headroom.is_ample_for(bytes) {
            true if garbage > bytes / 2 => Relocation::ALL,
            true => Relocation::USUAL,
            false => Relocation::limited(&BlobFiles::list(db.path())?, (bytes, garbage), headroom),
        };
        tell(db, inline, &mut told, wanted);
        Ok(())
    }

    /// Ends a relocation that would go on without end. None begins before the result is dropped.
    pub fn pause(&self, db: &DB, inline: &ColumnFamily) -> MutexGuard<'_, Relocation> {
        let mut told = self.told();
        if told.is_endless() {
            tell(db, inline, &mut told, Relocation::NONE);
        }
        told
    }
}

fn tell(db: &DB, inline: &ColumnFamily, told: &mut Relocation, wanted: Relocation) {
    if std::mem::replace(told, wanted) == wanted {
        return;
    }
    let (oldest, garbage) = (wanted.oldest.to_string(), wanted.garbage.to_string());
    let options = [
        ("blob_garbage_collection_age_cutoff", oldest.as_str()),
        ("blob_garbage_collection_force_threshold", garbage.as_str()),
    ];
    // They take effect before RocksDB writes them into a file, which nobody reads.
    if let Err(error) = db.set_options_cf(inline, &options) {
        tracing::warn!(%error, "cannot record the options of the state");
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
        let content = DeletedContent::new(Relocation::USUAL);
        content.look(&db, inline, Headroom::UNLIMITED).unwrap();
        let after = garbage();
        content.look(&db, inline, Headroom::UNLIMITED).unwrap();
        assert_eq!(*content.told(), Relocation::USUAL, "merges would go on moving all content");
        [before, after]
    }

    #[test]
    fn no_more_is_moved_than_the_disk_has_space_for() {
        let files = BlobFiles { count: 100, largest: 10, oldest_is_linked: false };
        let moved = |files: &BlobFiles, garbage, free, ample| {
            let relocation = Relocation::limited(files, (1000, garbage), Headroom { free, ample });
            ((relocation.oldest * 100.0) as u64, relocation.is_endless())
        };
        assert_eq!(moved(&files, 0, 2000, 900), (25, false));
        assert_eq!(moved(&files, 100, 500, 70), (7, false));
        assert_eq!(moved(&files, 300, 500, 70), (1, true));
        assert_eq!(moved(&files, 20, 100, 0), (0, false));
        assert_eq!(moved(&files, 100, 100, 0), (1, true));
        assert_eq!(moved(&files, 100, 15, 0), (0, false));
        assert_eq!(moved(&BlobFiles { oldest_is_linked: true, ..files }, 100, 100, 0), (0, false));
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
