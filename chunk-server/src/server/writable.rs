//! Finds out whether a data directory takes writes. It writes a small file, because a disk may say that it has room and
//! still refuse.
//!
//! Crash promise: the file is removed, or overwritten the next time.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use rustix::fs::{Mode, OFlags, StatVfsMountFlags};

use crate::store::disk::FEW_INODES;
use crate::store::segment::ballast_bytes;

const PROBE: &str = "PROBE";
const PROBE_BYTES: usize = 64 << 10;

/// # Errors
/// If the disk refuses, or has too little room to open the store.
pub(super) fn writable(directory: &Path) -> io::Result<()> {
    let stat = rustix::fs::statvfs(directory)?;
    if stat.f_flag.contains(StatVfsMountFlags::RDONLY) {
        return Err(io::ErrorKind::ReadOnlyFilesystem.into());
    }
    let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
    let inodes = stat.f_files == 0 || stat.f_favail >= FEW_INODES;
    // Opening the store takes room for its index. The ballast, when it was removed, is enough.
    if bytes(stat.f_bavail) < ballast_bytes(bytes(stat.f_blocks)) / 2 || !inodes {
        return Err(io::ErrorKind::StorageFull.into());
    }
    let path = directory.join(PROBE);
    let written = (|| {
        let mut file = OpenOptions::new()
            .create(true)
            .write(true)
            .truncate(true)
            .mode((Mode::RUSR | Mode::WUSR).bits())
            .custom_flags(OFlags::NOFOLLOW.union(OFlags::NONBLOCK).bits().cast_signed())
            .open(&path)?;
        // A file system may store zeros without using a block.
        file.write_all(&[0xA5; PROBE_BYTES])?;
        file.sync_all()
    })();
    match fs::remove_file(&path) {
        Err(error) if written.is_ok() => Err(error),
        _ => written,
    }
}
