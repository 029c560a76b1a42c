//! Opens the files of segments. On a hard disk that takes seeks, so the store's lock is never held meanwhile.
//!
//! Compaction may remove a segment at any moment of this. A file that was opened before keeps its bytes, and one that was not
//! is `NotFound`, after which a reader finds a newer row.

use std::io;
use std::sync::Arc;

use super::state::{Phase, segment_name};
use super::{Core, io_error};
use crate::store::StoreError;
use crate::store::disk::{DiskFile, is_media_error};

impl Core {
    /// The file of a segment, which stays open for the next call. Calls that come at once may each open it.
    pub fn file(&self, id: u32) -> io::Result<Arc<dyn DiskFile>> {
        let open = self.lock().segments.get(&id).ok_or(io::ErrorKind::NotFound)?.file.clone();
        if let Some(file) = open {
            return Ok(file);
        }
        let file = self.disk.open(&segment_name(id))?;
        self.lock().keep_open(id, &file);
        Ok(file)
    }

    /// For checks, which go by the name: an open file can still be read when it is missing from its folder. It also keeps the
    /// scrub from closing the files of readers.
    pub fn file_to_check(&self, id: u32) -> io::Result<Arc<dyn DiskFile>> {
        let opened = self.disk.open(&segment_name(id));
        if opened.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
            let mut state = self.lock();
            // The copies that replace its chunks must not be written to it.
            if state.active.take_if(|active| *active == id).is_some() {
                state.segment(id).phase = Phase::Closing;
            }
        }
        opened
    }
}

/// Only a file that is missing or damaged says something about its chunks. A lack of file descriptors does not.
pub fn open_error(id: u32, error: &io::Error) -> StoreError {
    if error.kind() == io::ErrorKind::NotFound || is_media_error(error) {
        io_error(id, error)
    } else {
        StoreError::Inaccessible(format!("segment {id}: {error}"))
    }
}
