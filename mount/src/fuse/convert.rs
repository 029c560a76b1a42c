//! Converts names, modes and attributes between the types of FUSE and those of the file system.

use std::ffi::OsStr;
use std::time::{Duration, UNIX_EPOCH};

use fuser::asynchronous::{EntryResponse, OpenResponse, Result};
use fuser::{Errno, FileAttr, FileHandle, FileType, FopenFlags, Generation, INodeNo, Mode, Owner};

use crate::attr::Kind;
pub(super) use crate::fs::TTL;
use crate::fs::{NewNode, Stat};

pub(super) const BLOCK_BYTES: u32 = 4096;
/// What programs take as the size of their buffers.
pub(super) const IO_BYTES: u32 = 128 << 10;

/// Keys are UTF-8.
pub(super) fn text(name: &OsStr) -> Result<String> {
    name.to_str().map(str::to_owned).ok_or(Errno::EILSEQ)
}

/// The kernel has applied the umask.
pub(super) fn new_node(mode: Mode, owner: &Owner) -> NewNode {
    NewNode { mode: mode.bits().into(), uid: owner.uid, gid: owner.gid }
}

pub(super) fn opened(handle: u64, keeps_pages: bool) -> OpenResponse {
    OpenResponse::new(
        FileHandle(handle),
        if keeps_pages { FopenFlags::FOPEN_KEEP_CACHE } else { FopenFlags::empty() },
    )
}

pub(super) fn entry(stat: &Stat) -> EntryResponse {
    let ttl = if stat.is_fresh { TTL } else { Duration::ZERO };
    EntryResponse::new(ttl, ttl, attr(stat), Generation(0))
}

pub(super) fn kind(stat: &Stat) -> FileType {
    match stat.attr.kind {
        Kind::File => FileType::RegularFile,
        Kind::Directory => FileType::Directory,
        Kind::Symlink => FileType::Symlink,
    }
}

pub(super) fn attr(stat: &Stat) -> FileAttr {
    let time = |ns: i128| {
        let distance = Duration::from_nanos(u64::try_from(ns.abs()).unwrap_or(u64::MAX));
        if ns < 0 { UNIX_EPOCH - distance } else { UNIX_EPOCH + distance }
    };
    let mtime = time(stat.attr.mtime_ns);
    FileAttr {
        ino: INodeNo(stat.number),
        size: stat.attr.size,
        blocks: stat.attr.size.div_ceil(512),
        atime: mtime,
        mtime,
        ctime: time(stat.attr.ctime_ns),
        crtime: mtime,
        kind: kind(stat),
        perm: stat.attr.mode as u16,
        nlink: stat.links,
        uid: stat.uid,
        gid: stat.gid,
        rdev: 0,
        blksize: IO_BYTES,
        flags: 0,
    }
}
