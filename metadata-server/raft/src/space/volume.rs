//! The file systems under the data directory: how much room they have, and the ballast file. Tests use one of their
//! own.
//!
//! Owner: [`super::Space`]. After a crash the ballast may have any size. It holds no data, and one of the wrong size is
//! replaced.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::fs::{FallocateFlags, fallocate};

/// Bytes of a file system: those an ordinary user may still take, and all.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Disk {
    pub free: u64,
    pub total: u64,
}

pub trait Volume: Send + Sync {
    /// The file systems of the ballast, the log and the state, in this order. If there is only one, it has all three.
    fn disks(&self) -> io::Result<Vec<Disk>>;
    /// Bytes that the ballast file reserves, 0 if there is none.
    fn ballast(&self) -> io::Result<u64>;
    /// Makes a ballast file that takes `bytes` on the first disk.
    fn make_ballast(&self, bytes: u64) -> io::Result<()>;
    fn drop_ballast(&self) -> io::Result<()>;
    /// Bytes that all files take on the disk. An estimate for people, because files come and go meanwhile.
    fn used(&self) -> u64;
    /// A write of no bytes. It waits while the file system is frozen, but reaches no device.
    fn probe(&self) {}
}

/// The real file systems. Log and state may be mounts of their own.
pub struct DataDir {
    dir: PathBuf,
    /// This process has made the ballast. ZFS counts the blocks of a new file only seconds later, and until then it must not
    /// pass for a sparse one.
    made: AtomicBool,
}

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;
const BALLAST: &str = "ballast";
const PARTS: [&str; 2] = ["log", "state"];
const PIECE_BYTES: usize = 64 * 1024;

impl DataDir {
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self { dir: dir.into(), made: AtomicBool::new(false) }
    }

    fn path(&self) -> PathBuf {
        self.dir.join(BALLAST)
    }
}

fn disk(directory: &Path) -> io::Result<Disk> {
    let stat = rustix::fs::statvfs(directory)?;
    Ok(Disk {
        free: stat.f_bavail.saturating_mul(stat.f_frsize),
        total: stat.f_blocks.saturating_mul(stat.f_frsize),
    })
}

impl Volume for DataDir {
    fn disks(&self) -> io::Result<Vec<Disk>> {
        let mut disks = vec![disk(&self.dir)?];
        for part in PARTS {
            match disk(&self.dir.join(part)) {
                Ok(disk) => disks.push(disk),
                // Not formatted yet.
                Err(error) if error.kind() == io::ErrorKind::NotFound => disks.push(disks[0]),
                Err(error) => return Err(error),
            }
        }
        Ok(disks)
    }

    fn ballast(&self) -> io::Result<u64> {
        match fs::metadata(self.path()) {
            Ok(found) if self.made.load(Ordering::Relaxed) || !is_sparse(&found) => Ok(found.len()),
            Ok(found) => Ok(found.blocks() * BLOCK_BYTES),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            Err(error) => Err(error),
        }
    }

    fn make_ballast(&self, bytes: u64) -> io::Result<()> {
        let file = fs::File::create(self.path())?;
        let made = match fallocate(&file, FallocateFlags::empty(), 0, bytes) {
            Ok(()) if file.metadata().is_ok_and(|found| !is_sparse(&found)) => Ok(()),
            // This file system cannot allocate. ZFS reports success, and makes a sparse file.
            Ok(()) | Err(rustix::io::Errno::OPNOTSUPP) => write_incompressible(file, bytes),
            Err(error) => Err(error.into()),
        };
        self.made.store(made.is_ok(), Ordering::Relaxed);
        if made.is_err() {
            self.drop_ballast()?;
        }
        made
    }

    fn drop_ballast(&self) -> io::Result<()> {
        match fs::remove_file(self.path()) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    fn used(&self) -> u64 {
        used(&self.dir)
    }

    fn probe(&self) {
        // An error is no stall, and the next entry meets it.
        let lock = fs::OpenOptions::new().write(true).open(self.dir.join("LOCK"));
        drop(lock.and_then(|file| file.write_at(&[], 0)));
    }
}

/// Some hundreds of files at most.
fn used(directory: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(directory) else { return 0 };
    let one = |entry: fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() => used(&entry.path()),
        Ok(found) => found.blocks() * BLOCK_BYTES,
        Err(_) => 0,
    };
    entries.filter_map(Result::ok).map(one).sum()
}

fn is_sparse(file: &fs::Metadata) -> bool {
    file.blocks() * BLOCK_BYTES < file.len() / 2
}

/// Zeros would take no space on a file system that compresses, and equal bytes of two servers none on one that deduplicates.
fn write_incompressible(mut file: fs::File, bytes: u64) -> io::Result<()> {
    // After a crash, the length shows that the file is incomplete.
    file.set_len(0)?;
    let found = file.metadata()?;
    let seed = format!("{} {} {}", found.dev(), found.ino(), found.mtime_nsec());
    let mut stream = blake3::Hasher::new().update(seed.as_bytes()).finalize_xof();
    let mut buffer = vec![0; PIECE_BYTES];
    let mut left = bytes;
    while left > 0 {
        let piece = &mut buffer[..left.min(PIECE_BYTES as u64) as usize];
        stream.fill(piece);
        file.write_all(piece)?;
        left -= piece.len() as u64;
    }
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ballast_takes_its_bytes_and_gives_them_back() {
        let dir = tempfile::tempdir().unwrap();
        let volume = DataDir::new(dir.path());
        assert_eq!(volume.disks().unwrap().len(), 3);
        fs::create_dir(dir.path().join("state")).unwrap();
        let disks = volume.disks().unwrap();
        assert_eq!((disks.len(), disks[0].total), (3, disks[2].total));
        assert_eq!(volume.ballast().unwrap(), 0);
        volume.make_ballast(3 << 20).unwrap();
        assert_eq!(volume.ballast().unwrap(), 3 << 20);
        let blocks = fs::metadata(dir.path().join(BALLAST)).unwrap().blocks();
        assert!(blocks * 512 >= 3 << 20, "sparse: {blocks} blocks");
        volume.make_ballast(1 << 20).unwrap();
        assert_eq!(volume.ballast().unwrap(), 1 << 20);
        volume.drop_ballast().unwrap();
        volume.drop_ballast().unwrap();
        assert_eq!(volume.ballast().unwrap(), 0);
        assert!(DataDir::new(dir.path().join("not/there")).disks().is_err());
    }

    #[test]
    fn a_written_ballast_can_be_neither_compressed_nor_deduplicated() {
        let dir = tempfile::tempdir().unwrap();
        let mut blocks = std::collections::BTreeSet::new();
        for name in ["one", "two"] {
            let path = dir.path().join(name);
            write_incompressible(fs::File::create(&path).unwrap(), 40 * 4096).unwrap();
            blocks.extend(fs::read(path).unwrap().chunks(4096).map(<[u8]>::to_vec));
        }
        assert_eq!(blocks.len(), 80);
        let values = |block: &Vec<u8>| block.iter().collect::<std::collections::BTreeSet<_>>().len();
        assert!(blocks.iter().all(|block| block.len() == 4096 && values(block) > 200));
    }

    /// As `fallocate` leaves it on ZFS, or a copy of the directory on any file system.
    #[test]
    fn a_sparse_ballast_counts_as_what_it_takes() {
        let dir = tempfile::tempdir().unwrap();
        fs::File::create(dir.path().join(BALLAST)).unwrap().set_len(1 << 20).unwrap();
        let volume = DataDir::new(dir.path());
        assert!(volume.ballast().unwrap() < 1 << 19);
        volume.make_ballast(1 << 20).unwrap();
        assert_eq!(volume.ballast().unwrap(), 1 << 20);
    }
}
