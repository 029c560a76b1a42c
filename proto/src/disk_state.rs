//! When a chunk server's disk is full, and the words for its states.

use dfs_types::limits::{CHUNK_BYTES_FIRST, MIB};

use crate::v1::DiskState;

/// With less, an ordinary chunk with its tags and headers may not fit.
const FULL_BELOW_BYTES: u64 = CHUNK_BYTES_FIRST + MIB;

impl DiskState {
    /// Of a disk that takes writes, and has so many bytes for new chunks.
    pub fn with_free(bytes: u64) -> Self {
        if bytes < FULL_BELOW_BYTES { Self::Full } else { Self::Ok }
    }

    /// As JSON has it.
    pub fn word(self) -> &'static str {
        match self {
            Self::Unspecified => "unknown",
            Self::Ok => "ok",
            Self::Full => "full",
            Self::ReadOnly => "read-only",
        }
    }
}
