//! A store that is only read, because its disk takes no writes. It opens as any other does: what it would write
//! to the segments is taken and forgotten, and what it would write to the index stays in memory.
//!
//! Crash promise: nothing on the disk changes. The store refuses all changes, so it never
//! confirms one that was not stored.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use dfs_types::Entropy;

use super::{OpenReport, SegmentStore, Settings};
use crate::store::StoreError;
use crate::store::disk::{Disk, DiskFile, DiskSpace};
use crate::store::index::layered::LayeredIndex;
use crate::store::index::rocks::RocksIndex;

/// Opens a store for reading only.
///
/// # Errors
/// When the disk or the index fails, or when the index must be rebuilt and does not fit into memory.
pub fn open(
    disk: &Arc<dyn Disk>,
    index: &Path,
    entropy: &Arc<dyn Entropy>,
    settings: &Settings,
    why: &StoreError,
) -> Result<(SegmentStore, OpenReport), StoreError> {
    let open = |below: Option<RocksIndex>| {
        let disk = Arc::new(ReadOnly(disk.clone()));
        let index = Arc::new(LayeredIndex::new(below.map(|index| Box::new(index) as _)));
        SegmentStore::open(disk, index, entropy.clone(), settings.clone())
    };
    let opened =
        RocksIndex::open_to_read(index).map_err(StoreError::from).and_then(|below| open(Some(below)));
    let (store, report) = match opened {
        Err(error @ (StoreError::IndexDamaged(_) | StoreError::IndexUnreadable(_))) => {
            tracing::error!(%error, "a scan of all segments takes the place of the chunk index");
            open(None)?
        }
        opened => opened?,
    };
    store.core.lock().break_down(format!("it was opened for reading only: {why}"));
    Ok((store, report))
}

struct ReadOnly(Arc<dyn Disk>);

impl Disk for ReadOnly {
    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn create(&self, _: &str) -> io::Result<Arc<dyn DiskFile>> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(ReadOnlyFile(self.0.open(name)?)))
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        Ok(())
    }

    fn sync_dir(&self) -> io::Result<()> {
        Ok(())
    }

    fn space(&self) -> io::Result<DiskSpace> {
        self.0.space()
    }
}

struct ReadOnlyFile(Arc<dyn DiskFile>);

impl DiskFile for ReadOnlyFile {
    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }

    fn read_direct(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_direct(buffer, offset)
    }

    fn prefetch(&self, range: Range<u64>) {
        self.0.prefetch(range);
    }

    fn write_at(&self, bytes: &[u8], _: u64) -> io::Result<usize> {
        Ok(bytes.len())
    }

    fn allocate(&self, _: u64, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn punch(&self, _: u64, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn taken(&self) -> io::Result<u64> {
        self.0.taken()
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
