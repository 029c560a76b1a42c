//! Writes the bytes of a large chunk past the page cache, if `Settings::direct_writes` asks for it.
//!
//! Records are aligned to 64 bytes and share blocks. So only the whole blocks inside a chunk's bytes are written directly, through a
//! second descriptor. Its edges, like headers, trailers and marks, go through the page cache. No page is written both ways, and
//! the segment has no readahead until it is sealed, which could bring a page of both kinds into the cache as one.
//!
//! Crash promise: the same as without. A direct write is not durable before the segment's fsync, and all of them have returned
//! when the last byte of the chunk was taken, so before its trailer is written.

use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use dfs_types::limits::{INGEST_BATCH_BYTES, KIB, MIB};

use crate::store::direct_io::AlignedBuffer;
use crate::store::disk::{DiskFile, write_all_at};

/// A direct write waits for the device before the fsync does, and saves little on a short chunk.
const MIN_DIRECT_BYTES: u64 = MIB;
/// A multiple of the page size on x86-64 and arm64, and so of the block size of a device.
const BLOCK_BYTES: u64 = 64 * KIB;
/// What is written at once.
const BUFFER_BYTES: usize = INGEST_BATCH_BYTES;
/// Chunks that are written directly at one time. Further ones go through the page cache.
pub(super) const MAX_DIRECT_BUFFERS: usize = 32;
const _: () =
    assert!((BUFFER_BYTES as u64).is_multiple_of(BLOCK_BYTES) && MIN_DIRECT_BYTES >= 2 * BLOCK_BYTES);

/// A cheap handle. Clones share the buffers, which are made when they are first needed.
#[derive(Clone, Default)]
pub struct DirectBuffers(Arc<Mutex<Pool>>);

#[derive(Default)]
struct Pool {
    spare: Vec<AlignedBuffer>,
    in_use: usize,
}

/// Takes the bytes of one chunk, in order.
pub struct DirectWriter {
    buffered: Arc<dyn DiskFile>,
    direct: Arc<dyn DiskFile>,
    /// The whole blocks among the chunk's bytes, as offsets in the file.
    interior: Range<u64>,
    /// Where the next byte belongs.
    next: u64,
    /// Has the `filled` bytes before `next`.
    buffer: AlignedBuffer,
    filled: usize,
    home: DirectBuffers,
}

impl DirectBuffers {
    /// A writer for this range of the file. None if the range is short, the file system has no direct I/O, or no buffer is free.
    pub fn writer(&self, file: &Arc<dyn DiskFile>, range: Range<u64>) -> Option<DirectWriter> {
        if range.end - range.start < MIN_DIRECT_BYTES {
            return None;
        }
        let direct = file.open_direct().ok()?;
        Some(DirectWriter {
            buffer: self.take()?,
            buffered: file.clone(),
            direct,
            interior: range.start.next_multiple_of(BLOCK_BYTES)..range.end - range.end % BLOCK_BYTES,
            next: range.start,
            filled: 0,
            home: self.clone(),
        })
    }

    fn take(&self) -> Option<AlignedBuffer> {
        let mut pool = self.lock();
        if pool.in_use == MAX_DIRECT_BUFFERS {
            return None;
        }
        pool.in_use += 1;
        let spare = pool.spare.pop();
        drop(pool);
        Some(spare.unwrap_or_else(|| AlignedBuffer::new(BUFFER_BYTES)))
    }

    fn lock(&self) -> MutexGuard<'_, Pool> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl DirectWriter {
    /// Appends. Nothing stays in the buffer once the end of the range was given. After an error the writer is of no use.
    pub fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let taken =
                if self.interior.contains(&self.next) { self.gather(bytes)? } else { self.edge(bytes)? };
            bytes = &bytes[taken..];
        }
        Ok(())
    }

    /// Writes bytes before or behind the interior, and says how many.
    fn edge(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let before = self.interior.start.checked_sub(self.next);
        let taken = before.map_or(bytes.len(), |before| bytes.len().min(before as usize));
        write_all_at(self.buffered.as_ref(), &bytes[..taken], self.next)?;
        self.next += taken as u64;
        Ok(taken)
    }

    /// Copies bytes of the interior into the buffer, and says how many. Writes it when it is full or the interior ends.
    fn gather(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(BUFFER_BYTES - self.filled).min((self.interior.end - self.next) as usize);
        self.buffer.bytes_mut()[self.filled..][..taken].copy_from_slice(&bytes[..taken]);
        self.filled += taken;
        self.next += taken as u64;
        if self.filled == BUFFER_BYTES || self.next == self.interior.end {
            let (blocks, at) = (&self.buffer.bytes_mut()[..self.filled], self.next - self.filled as u64);
            match write_all_at(self.direct.as_ref(), blocks, at) {
                // The file system wants another alignment, or a short write has left the offset unaligned.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                    write_all_at(self.buffered.as_ref(), blocks, at)?;
                }
                written => written?,
            }
            self.filled = 0;
        }
        Ok(taken)
    }
}

impl Drop for DirectWriter {
    fn drop(&mut self) {
        let mut pool = self.home.lock();
        pool.in_use -= 1;
        pool.spare.push(std::mem::take(&mut self.buffer));
    }
}
