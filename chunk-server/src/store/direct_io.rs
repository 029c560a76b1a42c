//! Reads and writes that bypass the page cache (`O_DIRECT`). A check that reads from the cache says nothing about the disk, and
//! one that reads through it evicts what users need. `segment/direct.rs` says what is written like this.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};

use rustix::fs::OFlags;

/// Offset, length and memory of a direct read or write must be multiples of the device's logical block size.
pub(super) const ALIGNMENT: usize = 4096;

/// Memory that begins at a multiple of [`ALIGNMENT`].
#[derive(Default)]
pub(super) struct AlignedBuffer {
    memory: Vec<u8>,
    padding: usize,
}

impl AlignedBuffer {
    pub fn new(length: usize) -> Self {
        let mut memory = vec![0u8; length + ALIGNMENT];
        let padding = memory.as_ptr().addr().wrapping_neg() % ALIGNMENT;
        memory.truncate(padding + length);
        Self { memory, padding }
    }

    pub fn bytes_mut(&mut self) -> &mut [u8] {
        &mut self.memory[self.padding..]
    }
}

/// A second descriptor of the file, for direct I/O.
///
/// # Errors
/// `Unsupported` if there is none, whatever the reason.
pub(super) fn reopen(file: &File, access: &mut OpenOptions) -> io::Result<File> {
    // Duplicates of a descriptor share its flags, so the file is opened again. This path works after an unlink too.
    access
        .custom_flags(OFlags::DIRECT.bits().cast_signed())
        .open(format!("/proc/self/fd/{}", file.as_raw_fd()))
        .map_err(|_| io::ErrorKind::Unsupported.into())
}

/// Fills `buffer` from any offset.
///
/// # Errors
/// `Unsupported` if the file cannot be read that way, which says nothing about its bytes. `UnexpectedEof`, and the disk's.
pub(super) fn read_exact_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    let direct = reopen(file, OpenOptions::new().read(true))?;
    let skipped = (offset % ALIGNMENT as u64) as usize;
    let needed = skipped + buffer.len();
    let mut memory = AlignedBuffer::new(needed.next_multiple_of(ALIGNMENT));
    let blocks = memory.bytes_mut();
    let mut filled = 0;
    while filled < needed {
        match direct.read_at(&mut blocks[filled..], offset - skipped as u64 + filled as u64) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(count) => filled += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            // Larger blocks, or a short read has left the offset unaligned.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                return Err(io::ErrorKind::Unsupported.into());
            }
            Err(error) => return Err(error),
        }
    }
    buffer.copy_from_slice(&blocks[skipped..needed]);
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt as _;
    use std::sync::Arc;

    use dfs_types::{Incarnation, OsEntropy};

    use super::super::check::{Verdict, verify};
    use super::super::disk::{Disk as _, FsDisk, read_exact_direct, write_all_at};
    use super::super::segment::{SegmentStore, Settings};
    use super::super::suite::Sample;
    use super::super::watched::WatchedStore;
    use super::{ALIGNMENT, File, io};

    #[test]
    fn direct_reads_take_any_range_and_notice_the_end() {
        let folder = tempfile::tempdir().unwrap();
        let disk = FsDisk::open(folder.path()).unwrap();
        let (file, bytes) = (disk.create("a").unwrap(), Sample::new(1, 3 * ALIGNMENT + 5).bytes);
        write_all_at(file.as_ref(), &bytes, 0).unwrap();
        disk.remove("a").unwrap();
        let edges = [0, 1, ALIGNMENT - 1, ALIGNMENT, ALIGNMENT + 1, 3 * ALIGNMENT, bytes.len()];
        for from in edges {
            for to in edges.into_iter().filter(|to| *to >= from) {
                let mut read = vec![0; to - from];
                read_exact_direct(file.as_ref(), &mut read, from as u64).unwrap();
                assert!(read == bytes[from..to], "{from}..{to}");
            }
            let mut too_much = vec![0; bytes.len() + 1 - from];
            let error = read_exact_direct(file.as_ref(), &mut too_much, from as u64).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof, "from {from}");
        }
    }

    /// Bytes that this thread has fetched from block devices during `work`.
    fn fetched_by(work: impl FnOnce()) -> u64 {
        let fetched = || {
            let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap_or_default();
            let count = counters.lines().find_map(|line| line.strip_prefix("read_bytes: "));
            count.map_or(0, |count| count.parse::<u64>().unwrap())
        };
        let before = fetched();
        work();
        fetched() - before
    }

    /// A chunk in the page cache passed its check whatever the disk held.
    #[test]
    fn a_check_reads_the_disk_although_the_chunk_is_cached() {
        let folder = tempfile::tempdir().unwrap();
        let sample = Sample::new(1, 1_500_000);
        let control = folder.path().join("control");
        std::fs::write(&control, &sample.bytes).unwrap();
        let control = Arc::new(File::open(control).unwrap());
        control.sync_all().unwrap();
        rustix::fs::fadvise(&control, 0, None, rustix::fs::Advice::DontNeed).unwrap();
        // 0 where no block device is below the folder, as on tmpfs.
        let expected = fetched_by(|| control.read_exact_at(&mut vec![0; 1 << 20], 0).unwrap()).min(1 << 20);

        let settings = Settings::new(Incarnation([1; 16])).with_segment_bytes(4 << 20);
        let settings = Settings { ballast: false, ..settings };
        let (store, _) = SegmentStore::open_directory(folder.path(), Arc::new(OsEntropy), settings).unwrap();
        let (store, _watch) = WatchedStore::new(Arc::new(store), control, Default::default());
        sample.put(&store, 5).unwrap();
        for round in 0..2 {
            let fetched = fetched_by(|| assert_eq!(verify(&store, &sample.key), Ok(Verdict::Good)));
            assert!(fetched >= expected, "round {round}: {fetched} bytes came from the disk");
        }
    }
}
