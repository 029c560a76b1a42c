//! Memory for what is read from the disk. A get reads one megabyte after the other. New memory for each of them would first be
//! filled with zeros, and often the system would have to make its pages. So a few buffers are used again and again.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use dfs_types::limits::{FRAME_BYTES, INGEST_BATCH_BYTES};

/// The most that a get reads at once: a batch, and with the last one the tags or the trailer behind it.
pub(crate) const MAX_READ_BYTES: usize = INGEST_BATCH_BYTES + FRAME_BYTES;
/// Buffers that are kept while nobody uses them.
const MOST_SPARE: usize = 8;

/// A cheap handle. Clones share the buffers.
#[derive(Clone, Default)]
pub(super) struct ReadBuffers {
    spare: Arc<Mutex<Vec<Box<[u8]>>>>,
}

/// Goes back to the others when it is dropped.
pub(super) struct ReadBuffer {
    bytes: Box<[u8]>,
    length: usize,
    /// None: it has another size than the others.
    home: Option<ReadBuffers>,
}

impl ReadBuffers {
    /// Memory for so many bytes. What an earlier read left there has to be written over.
    pub fn take(&self, length: usize) -> ReadBuffer {
        // A shorter read would hold on to much more than it needs.
        if !(INGEST_BATCH_BYTES / 2..=MAX_READ_BYTES).contains(&length) {
            return ReadBuffer { bytes: vec![0; length].into(), length, home: None };
        }
        let spare = self.spare().pop();
        let bytes = spare.unwrap_or_else(|| vec![0; MAX_READ_BYTES].into());
        ReadBuffer { bytes, length, home: Some(self.clone()) }
    }

    fn spare(&self) -> MutexGuard<'_, Vec<Box<[u8]>>> {
        self.spare.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ReadBuffer {
    /// All of it, to be filled.
    pub fn all_mut(&mut self) -> &mut [u8] {
        &mut self.bytes[..self.length]
    }
}

impl AsRef<[u8]> for ReadBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

impl Drop for ReadBuffer {
    fn drop(&mut self) {
        let Some(home) = &self.home else { return };
        let mut spare = home.spare();
        if spare.len() < MOST_SPARE {
            spare.push(std::mem::take(&mut self.bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_buffers_are_used_again_and_few_are_kept() {
        let buffers = ReadBuffers::default();
        let lengths = [MAX_READ_BYTES, MAX_READ_BYTES - 1, 5, MAX_READ_BYTES + 1];
        for length in lengths {
            let mut buffer = buffers.take(length);
            buffer.all_mut().fill(7);
            assert!(buffer.as_ref() == vec![7; length]);
        }
        assert_eq!(buffers.spare().len(), 1);
        let many: Vec<_> = (0..2 * MOST_SPARE).map(|_| buffers.take(MAX_READ_BYTES)).collect();
        assert!(buffers.spare().is_empty());
        drop(many);
        assert_eq!(buffers.spare().len(), MOST_SPARE);
    }
}
