//! The few calls that the stores make to the disk, on one directory of files. [`FsDisk`] is the real disk. Tests use
//! the one in `faulty.rs`, which loses what was not synced.
//!
//! What an implementation has to promise: bytes survive a power loss once `sync` has returned `Ok`, and names once
//! `sync_dir` has. Anything else may survive or not, in any order.

use std::fs::{File, OpenOptions};
use std::io::{self, IoSlice};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileExt, MetadataExt as _};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustix::fs::{Advice, AtFlags, FallocateFlags, FileType, Mode, OFlags, StatVfsMountFlags};

/// A directory of files. Names are plain, without a slash, unless it is a [`DiskTree`].
pub trait Disk: Send + Sync {
    /// Names of all entries, in no order.
    fn list(&self) -> io::Result<Vec<String>>;
    /// A new empty file. Fails if the name is taken. The name is durable only after `sync_dir`.
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;
    /// An existing regular file. Links, pipes and devices are refused, never followed.
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes creations and removals durable.
    fn sync_dir(&self) -> io::Result<()>;
    fn space(&self) -> io::Result<DiskSpace>;
}

/// The folder of a [`DiskTree`] in which all others are.
pub const TOP: &str = ".";

/// A directory with folders. Names are paths below it.
pub trait DiskTree: Disk {
    /// Names of all entries, in no order. A link in the folder's place is refused.
    fn list_folder(&self, folder: &str) -> io::Result<Vec<String>>;
    /// Fails with `AlreadyExists` if the name is taken. The name is durable only after the sync of its parent.
    fn create_folder(&self, folder: &str) -> io::Result<()>;
    /// Fails unless it is empty.
    fn remove_folder(&self, folder: &str) -> io::Result<()>;
    /// Makes creations, removals and renames in this one folder durable.
    fn sync_folder(&self, folder: &str) -> io::Result<()>;
    /// Replaces `to`, which after a crash is the old file or the new one.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
}

/// One open file. Calls may come from several threads.
pub trait DiskFile: Send + Sync {
    fn length(&self) -> io::Result<u64>;
    /// May return fewer bytes; 0 means the end.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Fills `buffer`, bypassing the page cache. Fails with `Unsupported` where the file system cannot do that.
    fn read_direct(&self, _buffer: &mut [u8], _offset: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Begins to read exactly this range into the page cache.
    fn prefetch(&self, _range: Range<u64>) {}
    /// May take fewer bytes.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize>;
    /// The same from several slices, of which the first is not empty.
    fn write_vectored_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        self.write_at(&slices[0], offset)
    }
    /// A second handle, whose writes bypass the page cache and fail with `InvalidInput` unless offset, length and memory are
    /// aligned. They are durable after `sync`, like any others. Fails with `Unsupported` where the file system cannot do that.
    fn open_direct(&self) -> io::Result<Arc<dyn DiskFile>> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Whether a read may bring more into the page cache than it asks for. At first it may.
    fn set_readahead(&self, _allowed: bool) {}
    /// Takes disk space for a range and extends the file over it with zeros.
    fn allocate(&self, offset: u64, len: u64) -> io::Result<()>;
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Gives the disk space of a range back; it reads as zeros, and the length stays. Fails with `Unsupported`
    /// where the file system cannot do that.
    fn punch(&self, offset: u64, len: u64) -> io::Result<()>;
    /// Disk space that the file takes: less than its length if it has holes.
    fn taken(&self) -> io::Result<u64>;
    /// Makes everything written before this call durable, the length included.
    fn sync(&self) -> io::Result<()>;
}

/// Bytes of the file system below.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskSpace {
    pub total: u64,
    pub available: u64,
    /// Another file can be made: there are inodes left.
    pub new_files: bool,
    /// The file system takes no writes at all, as after errors of its own.
    pub read_only: bool,
}

/// Fills `buffer`, or fails with `UnexpectedEof`.
pub fn read_exact_at(file: &dyn DiskFile, mut buffer: &mut [u8], mut offset: u64) -> io::Result<()> {
    while !buffer.is_empty() {
        match file.read_at(buffer, offset) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(count) => {
                buffer = &mut buffer[count..];
                offset += count as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// [`read_exact_at`] that bypasses the page cache where the file system allows it.
pub fn read_exact_direct(file: &dyn DiskFile, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    match file.read_direct(buffer, offset) {
        Err(error) if error.kind() == io::ErrorKind::Unsupported => read_exact_at(file, buffer, offset),
        result => result,
    }
}

/// Writes all of `bytes`, over short writes.
pub fn write_all_at(file: &dyn DiskFile, bytes: &[u8], offset: u64) -> io::Result<()> {
    write_all_vectored_at(file, &mut [IoSlice::new(bytes)], offset)
}

/// Writes all of `slices`, one behind the other, over short writes.
pub fn write_all_vectored_at(
    file: &dyn DiskFile,
    mut slices: &mut [IoSlice<'_>],
    mut offset: u64,
) -> io::Result<()> {
    // Drops empty slices at the front.
    IoSlice::advance_slices(&mut slices, 0);
    while !slices.is_empty() {
        match file.write_vectored_at(slices, offset) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(count) => {
                IoSlice::advance_slices(&mut slices, count);
                offset += count as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Whether the error only says that there is no room: on the disk, in a quota, or under the limit of a
/// file's length that the process was given.
pub fn is_no_space(error: &io::Error) -> bool {
    use io::ErrorKind as K;
    matches!(error.kind(), K::StorageFull | K::QuotaExceeded | K::FileTooLarge)
}

/// Whether the error says that the disk has damaged what was asked for. ext4 and XFS report bad metadata with the last two.
pub fn is_media_error(error: &io::Error) -> bool {
    use rustix::io::Errno;
    matches!(Errno::from_io_error(error), Some(Errno::IO | Errno::UCLEAN | Errno::BADMSG))
}

/// Whether the process or the machine lacks file descriptors or memory, which is not the fault of the disk.
pub fn is_out_of_handles(error: &io::Error) -> bool {
    use rustix::io::Errno;
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM))
}

/// Inodes below which no new chunk is taken.
pub const FEW_INODES: u64 = 16;

/// A directory of the machine's file system.
pub struct FsDisk {
    directory: OwnedFd,
}

impl FsDisk {
    /// Opens `path`, which must exist.
    pub fn open(path: &Path) -> io::Result<Self> {
        let flags = OFlags::DIRECTORY | OFlags::CLOEXEC | OFlags::RDONLY;
        Ok(Self { directory: rustix::fs::open(path, flags, Mode::empty())? })
    }

    fn open_file(&self, name: &str, how: OFlags) -> io::Result<Arc<dyn DiskFile>> {
        // With NONBLOCK, opening a pipe that somebody put here does not hang. It is refused below.
        let flags = OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK | how;
        let file = rustix::fs::openat(&self.directory, name, flags, Mode::RUSR | Mode::WUSR)?;
        if !FileType::from_raw_mode(rustix::fs::fstat(&file)?.st_mode).is_file() {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, format!("{name} is not a regular file")));
        }
        Ok(Arc::new(FsFile::new(File::from(file))))
    }

    fn open_folder(&self, folder: &str) -> io::Result<OwnedFd> {
        let flags = OFlags::DIRECTORY | OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::RDONLY;
        Ok(rustix::fs::openat(&self.directory, folder, flags, Mode::empty())?)
    }
}

impl DiskTree for FsDisk {
    fn list_folder(&self, folder: &str) -> io::Result<Vec<String>> {
        Self { directory: self.open_folder(folder)? }.list()
    }

    fn create_folder(&self, folder: &str) -> io::Result<()> {
        Ok(rustix::fs::mkdirat(&self.directory, folder, Mode::RWXU)?)
    }

    fn remove_folder(&self, folder: &str) -> io::Result<()> {
        Ok(rustix::fs::unlinkat(&self.directory, folder, AtFlags::REMOVEDIR)?)
    }

    fn sync_folder(&self, folder: &str) -> io::Result<()> {
        Ok(rustix::fs::fsync(self.open_folder(folder)?)?)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        Ok(rustix::fs::renameat(&self.directory, from, &self.directory, to)?)
    }
}

impl Disk for FsDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in rustix::fs::Dir::read_from(&self.directory)? {
            // A name that is not UTF-8 is none of ours.
            if let Ok(name) = entry?.file_name().to_str()
                && name != "."
                && name != ".."
            {
                names.push(name.to_owned());
            }
        }
        Ok(names)
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.open_file(name, OFlags::RDWR | OFlags::CREATE | OFlags::EXCL)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        match self.open_file(name, OFlags::RDWR) {
            // The file can still be read.
            Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem => {
                self.open_file(name, OFlags::RDONLY)
            }
            result => result,
        }
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        Ok(rustix::fs::unlinkat(&self.directory, name, AtFlags::empty())?)
    }

    fn sync_dir(&self) -> io::Result<()> {
        Ok(rustix::fs::fsync(&self.directory)?)
    }

    fn space(&self) -> io::Result<DiskSpace> {
        let stat = rustix::fs::fstatvfs(&self.directory)?;
        let total = stat.f_blocks.saturating_mul(stat.f_frsize);
        // Some file systems count no inodes. The index needs a few beside the next segment.
        let new_files = stat.f_files == 0 || stat.f_favail >= FEW_INODES;
        let available = stat.f_bavail.saturating_mul(stat.f_frsize);
        let read_only = stat.f_flag.contains(StatVfsMountFlags::RDONLY);
        Ok(DiskSpace { total, available, new_files, read_only })
    }
}

/// A shorter write ends before it would pay to sleep for it.
const LONG_WRITE_BYTES: usize = 256 * 1024;

struct FsFile {
    file: File,
    /// The kernel lets one thread at a time write a file's page cache, and the others spin meanwhile. Here they sleep instead.
    long_write: Mutex<()>,
}

impl FsFile {
    fn new(file: File) -> Self {
        Self { file, long_write: Mutex::new(()) }
    }

    fn turn_to_write(&self, bytes: usize) -> Option<MutexGuard<'_, ()>> {
        (bytes >= LONG_WRITE_BYTES).then(|| self.long_write.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl DiskFile for FsFile {
    fn length(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        FileExt::read_at(&self.file, buffer, offset)
    }

    fn read_direct(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        super::direct_io::read_exact_at(&self.file, buffer, offset)
    }

    fn prefetch(&self, range: Range<u64>) {
        // The kernel cuts each call to the device's readahead or its longest request, and this is the default of the former.
        const STEP: u64 = 128 << 10;
        for offset in range.clone().step_by(STEP as usize) {
            let length = NonZeroU64::new(STEP.min(range.end - offset));
            let _ = rustix::fs::fadvise(&self.file, offset, length, Advice::WillNeed);
        }
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        let _turn = self.turn_to_write(bytes.len());
        FileExt::write_at(&self.file, bytes, offset)
    }

    fn write_vectored_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        match slices {
            [only] => self.write_at(only, offset),
            _ => {
                let _turn = self.turn_to_write(slices.iter().map(|slice| slice.len()).sum());
                Ok(rustix::io::pwritev(&self.file, slices, offset)?)
            }
        }
    }

    fn open_direct(&self) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(Self::new(super::direct_io::reopen(&self.file, OpenOptions::new().write(true))?)))
    }

    fn set_readahead(&self, allowed: bool) {
        // Only advice. The kernel fails a write or an fsync if it cannot keep the cache in step with a direct write.
        let _ =
            rustix::fs::fadvise(&self.file, 0, None, if allowed { Advice::Normal } else { Advice::Random });
    }

    fn allocate(&self, offset: u64, len: u64) -> io::Result<()> {
        match rustix::fs::fallocate(&self.file, FallocateFlags::empty(), offset, len) {
            // Without it a full disk is noticed at the write. That is later, and just as safe.
            Err(rustix::io::Errno::OPNOTSUPP) => Ok(()),
            result => Ok(result?),
        }
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn punch(&self, offset: u64, len: u64) -> io::Result<()> {
        // btrfs frees an extent only as a whole. A hole in one lowers the file's count of blocks and frees none, so the
        // space would look reclaimed, and compaction would never get it.
        const BTRFS_SUPER_MAGIC: u32 = 0x9123_683e;
        if rustix::fs::fstatfs(&self.file)?.f_type as u32 == BTRFS_SUPER_MAGIC {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let how = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        match rustix::fs::fallocate(&self.file, how, offset, len) {
            Err(rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS) => {
                Err(io::ErrorKind::Unsupported.into())
            }
            result => Ok(result?),
        }
    }

    fn taken(&self) -> io::Result<u64> {
        let metadata = self.file.metadata()?;
        Ok(metadata.len().min(metadata.blocks().saturating_mul(512)))
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_slices_than_one_call_takes_are_written_in_order() {
        let folder = tempfile::tempdir().unwrap();
        let file = FsDisk::open(folder.path()).unwrap().create("a").unwrap();
        let bytes: Vec<u8> = (0..9000).map(|at| (at % 251) as u8).collect();
        let mut slices: Vec<_> =
            bytes.chunks(3).flat_map(|piece| [&piece[..0], piece]).map(IoSlice::new).collect();
        write_all_vectored_at(file.as_ref(), &mut slices, 5).unwrap();
        let mut read = vec![0; bytes.len()];
        read_exact_at(file.as_ref(), &mut read, 5).unwrap();
        assert!(read == bytes);
    }

    #[test]
    fn links_pipes_and_taken_names_are_refused() {
        let folder = tempfile::tempdir().unwrap();
        let disk = FsDisk::open(folder.path()).unwrap();
        let file = disk.create("a").unwrap();
        assert!(disk.create("a").is_err());
        write_all_at(file.as_ref(), b"hello", 3).unwrap();
        file.allocate(0, 100).unwrap();
        assert_eq!(file.length().unwrap(), 100);
        write_all_at(file.as_ref(), &[7; 16 << 10], 0).unwrap();
        let before = file.taken().unwrap();
        match file.punch(4096, 8192) {
            Err(error) => assert_eq!(error.kind(), io::ErrorKind::Unsupported),
            Ok(()) => assert_eq!((file.taken().unwrap(), file.length().unwrap()), (before - 8192, 16 << 10)),
        }
        std::os::unix::fs::symlink("a", folder.path().join("link")).unwrap();
        assert!(disk.open("link").is_err());
        rustix::fs::mkfifoat(rustix::fs::CWD, folder.path().join("pipe"), Mode::RUSR).unwrap();
        assert!(disk.open("pipe").is_err());
        let mut names = disk.list().unwrap();
        names.sort();
        assert_eq!(names, ["a", "link", "pipe"]);
        disk.remove("a").unwrap();
        disk.sync_dir().unwrap();
        assert!(disk.open("a").is_err());
        assert!(disk.space().unwrap().total > 0);
    }
}
