//! What an import means for a bucket and for the time that a version shows.

use crate::v1;

impl v1::FileInfo {
    /// `Last-Modified`: when the version was written, which for an imported one was at its source. Whatever deletes or
    /// restores by age uses `updated_unix_ms`, the time of its arrival here.
    pub fn last_modified_ms(&self) -> u64 {
        self.origin.as_ref().map_or(self.updated_unix_ms, |origin| origin.unix_ms)
    }
}

impl v1::BucketRow {
    /// The bucket's import, until it is finished.
    pub fn open_import(&self) -> Option<&v1::BucketImport> {
        self.import.as_ref().filter(|import| !import.finished)
    }
}
