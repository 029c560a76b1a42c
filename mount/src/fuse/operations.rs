//! Each request of the kernel as a call of the file system. Extended attributes and hard links are left to the defaults,
//! which refuse them.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use fuser::asynchronous::{
    AsyncFilesystem, AttrResponse, DirEntList, DirEntListBuilder, DirEntPlusList, DirEntPlusListBuilder,
    EntryResponse, LockResponse, OpenResponse, ReadResponse, RequestContext, Result, SetAttr, StatfsResponse,
    WriteData,
};
use fuser::{
    CopyFileRangeFlags, Errno, FallocateFlags, FileHandle, FileType, FopenFlags, Forget, INodeNo, InitFlags,
    KernelConfig, LockOwner, LockType, Mode, OpenAccMode, OpenFlags, Owner, RenameFlags, SecurityContext,
    TimeOrNow, WriteFlags,
};

use super::Adapter;
use super::convert::{BLOCK_BYTES, IO_BYTES, TTL, attr, entry, kind, new_node, opened, text};
use super::dispatch::{Holdings, Listed};
use super::locks::{mode_of, type_of};
use crate::attr::{now_ns, unix_ns};
use crate::error;
use crate::fs::{Access, AttrChange, FileSystem, Stat};
use crate::lock_table::LockOwner::{Flock, Posix};
use crate::lock_table::{Lock, LockRange};

/// What `statfs` shows as free without a quota.
const PLENTY: u64 = 1 << 50;

impl AsyncFilesystem for Adapter {
    async fn init(&self, config: &mut KernelConfig) -> io::Result<()> {
        // Each is an optimization that an old kernel may lack. The writeback cache stays off.
        for capability in
            [InitFlags::FUSE_ATOMIC_O_TRUNC, InitFlags::FUSE_DO_READDIRPLUS, InitFlags::FUSE_PARALLEL_DIROPS]
        {
            let _ = config.add_capabilities(capability);
        }
        for capability in [InitFlags::FUSE_POSIX_LOCKS, InitFlags::FUSE_FLOCK_LOCKS] {
            if config.add_capabilities(capability).is_err() {
                tracing::warn!(
                    ?capability,
                    "the kernel keeps these locks itself: they exclude only programs of this mount"
                );
            }
        }
        // With it, the parts of one large direct write could arrive out of order.
        config.remove_capabilities(InitFlags::FUSE_ASYNC_DIO);
        let _ = config.set_max_write(1 << 20);
        // Releases are background requests, and wait for commits. A few must not stop all read-ahead.
        let _ = config.set_max_background(256);
        Ok(())
    }

    async fn lookup(&self, context: &RequestContext, parent: INodeNo, name: &OsStr) -> Result<EntryResponse> {
        let (name, thread) = (text(name)?, context.pid());
        let call = move |fs: Arc<FileSystem>| async move { fs.walk(parent.0, &name, thread).await };
        Ok(entry(&self.run_holding(context, "lookup", call, Holdings::of).await?))
    }

    async fn forget(&self, forgets: &[Forget]) {
        forgets.iter().for_each(|forget| self.fs.forget(forget.ino().0, forget.nlookup()));
    }

    async fn getattr(
        &self,
        context: &RequestContext,
        ino: INodeNo,
        _: Option<FileHandle>,
    ) -> Result<AttrResponse> {
        let stat = self.run(context, "getattr", move |fs| async move { fs.getattr(ino.0).await }).await?;
        Ok(AttrResponse::new(TTL, attr(&stat)))
    }

    async fn setattr(
        &self,
        context: &RequestContext,
        ino: INodeNo,
        changes: SetAttr,
        handle: Option<FileHandle>,
        _: bool,
    ) -> Result<AttrResponse> {
        let change = AttrChange {
            mode: changes.mode.map(|mode| u32::from(mode.bits())),
            uid: changes.uid,
            gid: changes.gid,
            size: changes.size,
            mtime_ns: changes.mtime.map(|time| match time {
                TimeOrNow::SpecificTime(time) => unix_ns(time),
                TimeOrNow::Now => now_ns(),
            }),
        };
        let handle = handle.map_or(0, |handle| handle.0);
        let stat = self
            .run(context, "setattr", move |fs| async move { fs.setattr(ino.0, handle, change).await })
            .await?;
        Ok(AttrResponse::new(TTL, attr(&stat)))
    }

    async fn readlink(&self, context: &RequestContext, ino: INodeNo) -> Result<PathBuf> {
        let thread = context.pid();
        let target =
            self.run(context, "readlink", move |fs| async move { fs.readlink(ino.0, thread).await }).await?;
        Ok(OsString::from_vec(target.to_vec()).into())
    }

    async fn mknod(
        &self,
        context: &RequestContext,
        parent: INodeNo,
        name: &OsStr,
        kind: FileType,
        mode: Mode,
        _: Mode,
        _: u32,
        owner: Owner,
        _: &[SecurityContext<'_>],
    ) -> Result<EntryResponse> {
        if kind != FileType::RegularFile {
            return Err(Errno::EPERM);
        }
        let (name, new) = (text(name)?, new_node(mode, &owner));
        let call = move |fs: Arc<FileSystem>| async move {
            let (stat, handle) = fs.create(parent.0, &name, new, true).await?;
            fs.release(stat.number, handle).await;
            Ok(stat)
        };
        Ok(entry(&self.run_holding(context, "create", call, Holdings::of).await?))
    }

    async fn mkdir(
        &self,
        context: &RequestContext,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        owner: Owner,
        _: &[SecurityContext<'_>],
    ) -> Result<EntryResponse> {
        let (name, new) = (text(name)?, new_node(mode, &owner));
        let call = move |fs: Arc<FileSystem>| async move { fs.mkdir(parent.0, &name, new).await };
        Ok(entry(&self.run_holding(context, "mkdir", call, Holdings::of).await?))
    }

    async fn symlink(
        &self,
        context: &RequestContext,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        owner: Owner,
        _: &[SecurityContext<'_>],
    ) -> Result<EntryResponse> {
        let (name, new) = (text(name)?, new_node(Mode::from_bits_truncate(0o777), &owner));
        let target = Bytes::copy_from_slice(target.as_os_str().as_bytes());
        let call = move |fs: Arc<FileSystem>| async move { fs.symlink(parent.0, &name, target, new).await };
        Ok(entry(&self.run_holding(context, "symlink", call, Holdings::of).await?))
    }

    async fn create(
        &self,
        context: &RequestContext,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        flags: OpenFlags,
        _: bool,
        owner: Owner,
        _: &[SecurityContext<'_>],
    ) -> Result<(EntryResponse, OpenResponse)> {
        let (name, new, is_exclusive) = (text(name)?, new_node(mode, &owner), flags.0 & libc::O_EXCL != 0);
        let call =
            move |fs: Arc<FileSystem>| async move { fs.create(parent.0, &name, new, is_exclusive).await };
        let holdings = |(stat, handle): &(Stat, u64)| Holdings {
            handle: Some((stat.number, *handle)),
            ..Holdings::of(stat)
        };
        let (stat, handle) = self.run_holding(context, "create", call, holdings).await?;
        self.callers.opened(stat.number, handle, context.pid());
        if let Ok(key) = self.fs.path(stat.number) {
            self.sources.forget(&key);
            self.sources.writes(context.pid(), handle, || Some(key));
        }
        Ok((entry(&stat), opened(handle, true)))
    }

    async fn unlink(&self, context: &RequestContext, parent: INodeNo, name: &OsStr) -> Result<()> {
        let name = text(name)?;
        self.run_change(context, "unlink", move |fs| async move { fs.unlink(parent.0, &name).await }).await
    }

    async fn rmdir(&self, context: &RequestContext, parent: INodeNo, name: &OsStr) -> Result<()> {
        let name = text(name)?;
        self.run_change(context, "rmdir", move |fs| async move { fs.rmdir(parent.0, &name).await }).await
    }

    async fn rename(
        &self,
        context: &RequestContext,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
    ) -> Result<()> {
        if !RenameFlags::RENAME_NOREPLACE.contains(flags) {
            return Err(Errno::EINVAL);
        }
        let (from, to) = (text(name)?, text(new_name)?);
        let call = move |fs: Arc<FileSystem>| async move {
            fs.rename((parent.0, &from), (new_parent.0, &to), flags.is_empty()).await
        };
        self.run_change(context, "rename", call).await
    }

    async fn open(
        &self,
        context: &RequestContext,
        ino: INodeNo,
        flags: OpenFlags,
        _: bool,
    ) -> Result<OpenResponse> {
        let access = match flags.acc_mode() {
            _ if flags.0 & libc::O_TRUNC != 0 => Access::Truncate,
            OpenAccMode::O_RDONLY => Access::Read,
            OpenAccMode::O_WRONLY | OpenAccMode::O_RDWR => Access::Write,
        };
        let thread = context.pid();
        let is_read_only = matches!(flags.acc_mode(), OpenAccMode::O_RDONLY);
        let call = move |fs: Arc<FileSystem>| async move {
            // With `O_RDONLY | O_TRUNC` the kernel checks for a running program only after this call has emptied the file.
            if access == Access::Truncate && is_read_only && fs.getattr(ino.0).await?.attr.size > 0 {
                return Err(error::Errno(libc::EINVAL));
            }
            fs.open(ino.0, access, thread).await
        };
        let holdings = move |handle: &u64| Holdings { lookups: Vec::new(), handle: Some((ino.0, *handle)) };
        let outcome = self.run_holding(context, "open", call, holdings).await;
        let is_stale = self.fs.has_stale_pages(ino.0);
        if let Some(notifier) = self.notifier.get().filter(|_| is_stale) {
            // With a negative offset only the attributes go, for which the kernel takes no lock that a call holds.
            let _ = notifier.inval_inode(ino, -1, 0);
        }
        let handle = outcome?;
        if access != Access::Read {
            self.callers.opened(ino.0, handle, thread);
        } else if let (Ok(key), Some(size)) = (self.fs.path(ino.0), self.fs.size(ino.0)) {
            self.sources.opened_for_reading(thread, handle, key, size);
        }
        if access == Access::Truncate {
            self.sources.writes(thread, handle, || self.fs.path(ino.0).ok());
        }
        Ok(opened(handle, !is_stale))
    }

    async fn release(
        &self,
        ino: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
    ) -> Result<()> {
        self.callers.released(ino.0, handle.0);
        self.sources.released(handle.0);
        self.fs.release(ino.0, handle.0).await;
        Ok(())
    }

    async fn read(
        &self,
        context: &RequestContext,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
    ) -> Result<ReadResponse> {
        let call = move |fs: Arc<FileSystem>| async move {
            fs.check_not_fenced(handle.0)?;
            fs.read(ino.0, offset, size.into()).await
        };
        Ok(ReadResponse::new(self.run(context, "read", call).await?))
    }

    async fn write(
        &self,
        context: &RequestContext,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        data: WriteData,
        write_flags: WriteFlags,
        flags: OpenFlags,
        _: Option<LockOwner>,
    ) -> Result<u32> {
        let length = data.len() as u32;
        // The kernel does not send a mapped page again, so its write must not end early.
        if write_flags.contains(WriteFlags::FUSE_WRITE_CACHE) {
            let outcome = self.fs.write(ino.0, handle.0, offset, &data).await;
            return outcome.map(|()| length).map_err(|errno| Errno::from_i32(errno.0));
        }
        self.callers.wrote(ino.0, handle.0, context.pid());
        self.sources.writes(context.pid(), handle.0, || self.fs.path(ino.0).ok());
        let appends = flags.0 & libc::O_APPEND != 0;
        let call = move |fs: Arc<FileSystem>| async move {
            if appends {
                fs.append(ino.0, handle.0, &data).await
            } else {
                fs.write(ino.0, handle.0, offset, &data).await
            }
        };
        self.run_change(context, "write", call).await?;
        // The kernel has appended at the size from before a lock, and so has these bytes in the wrong page.
        if appends && self.fs.size(ino.0) != Some(offset + u64::from(length)) {
            drop(self.drop_pages(ino.0));
        }
        Ok(length)
    }

    async fn flush(
        &self,
        context: &RequestContext,
        ino: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
    ) -> Result<()> {
        let (callers, thread) = (Arc::clone(&self.callers), context.pid());
        self.sources.closed(thread, handle.0);
        let is_last = async move { callers.is_last_close(ino.0, handle.0, thread).await };
        let call = move |fs: Arc<FileSystem>| async move {
            let flushed = fs.flush(ino.0, handle.0, is_last).await;
            // Any `close` ends the ranges of its process.
            flushed.and(fs.unlock(ino.0, handle.0, LockRange::whole(Posix(owner.0))).await)
        };
        self.run(context, "flush", call).await
    }

    async fn getlk(
        &self,
        context: &RequestContext,
        ino: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        first: u64,
        last: u64,
        lock_type: LockType,
    ) -> Result<Option<LockResponse>> {
        let (range, mode) =
            (LockRange { owner: Posix(owner.0), first, last }, mode_of(lock_type).ok_or(Errno::EINVAL)?);
        let wanted = Lock { range, mode, handle: handle.0, pid: 0 };
        let held = self
            .run(context, "test_lock", move |fs| async move { fs.test_lock(ino.0, wanted).await })
            .await?;
        Ok(held
            .map(|held| LockResponse::new(held.range.first, held.range.last, type_of(held.mode), held.pid)))
    }

    async fn setlk(
        &self,
        context: &RequestContext,
        ino: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        first: u64,
        last: u64,
        lock_type: LockType,
        pid: u32,
        non_blocking: bool,
    ) -> Result<()> {
        let range = LockRange { owner: Posix(owner.0), first, last };
        self.set_lock(context, (ino.0, handle.0, pid), range, lock_type, non_blocking).await
    }

    async fn flock(
        &self,
        context: &RequestContext,
        ino: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        lock_type: LockType,
        pid: u32,
        non_blocking: bool,
    ) -> Result<()> {
        self.set_lock(
            context,
            (ino.0, handle.0, pid),
            LockRange::whole(Flock(owner.0)),
            lock_type,
            non_blocking,
        )
        .await
    }

    async fn fsync(&self, context: &RequestContext, ino: INodeNo, handle: FileHandle, _: bool) -> Result<()> {
        self.run(context, "fsync", move |fs| async move { fs.fsync(ino.0, handle.0).await }).await
    }

    async fn opendir(&self, context: &RequestContext, ino: INodeNo, _: OpenFlags) -> Result<OpenResponse> {
        self.run(context, "opendir", move |fs| async move { fs.revalidate_directory(ino.0).await }).await?;
        Ok(OpenResponse::new(FileHandle(self.fs.opendir()), FopenFlags::empty()))
    }

    async fn readdir(
        &self,
        context: &RequestContext,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        mut builder: DirEntListBuilder,
    ) -> Result<DirEntList> {
        let capacity = builder.remaining_capacity();
        let add =
            |(next, name, stat): &Listed| builder.add(*next, name, INodeNo(stat.number), kind(stat)).is_ok();
        self.list(context, (ino.0, handle.0, offset), capacity, false, add).await?;
        Ok(builder.build())
    }

    async fn readdirplus(
        &self,
        context: &RequestContext,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        mut builder: DirEntPlusListBuilder,
    ) -> Result<DirEntPlusList> {
        let capacity = builder.remaining_capacity();
        let add = |(next, name, stat): &Listed| builder.add(*next, name, &entry(stat)).is_ok();
        self.list(context, (ino.0, handle.0, offset), capacity, true, add).await?;
        Ok(builder.build())
    }

    async fn releasedir(&self, _: INodeNo, handle: FileHandle, _: OpenFlags) -> Result<()> {
        self.fs.releasedir(handle.0);
        Ok(())
    }

    /// Changes of names are committed before their calls return.
    async fn fsyncdir(&self, _: &RequestContext, _: INodeNo, _: FileHandle, _: bool) -> Result<()> {
        Ok(())
    }

    async fn statfs(&self, _: &RequestContext, _: INodeNo) -> Result<StatfsResponse> {
        let (usage, block) = (self.fs.usage().await, u64::from(BLOCK_BYTES));
        let bytes = usage.max_bytes.unwrap_or(usage.bytes + PLENTY);
        let mut response = StatfsResponse::default();
        (response.bsize, response.frsize, response.blocks) = (BLOCK_BYTES, BLOCK_BYTES, bytes / block);
        response.bfree = bytes.saturating_sub(usage.bytes) / block;
        response.bavail = response.bfree;
        response.files = usage.max_files.unwrap_or(usage.files + PLENTY / u64::from(IO_BYTES));
        response.ffree = response.files.saturating_sub(usage.files);
        Ok(response)
    }

    async fn fallocate(
        &self,
        context: &RequestContext,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        length: u64,
        mode: FallocateFlags,
    ) -> Result<()> {
        if !mode.is_empty() {
            return Err(Errno::EOPNOTSUPP);
        }
        let size = offset.saturating_add(length);
        self.run(context, "fallocate", move |fs| async move { fs.extend(ino.0, handle.0, size).await }).await
    }

    async fn copy_file_range(
        &self,
        context: &RequestContext,
        from: INodeNo,
        _: FileHandle,
        offset: u64,
        to: INodeNo,
        handle: FileHandle,
        to_offset: u64,
        _: u64,
        _: CopyFileRangeFlags,
    ) -> Result<u64> {
        if (offset, to_offset) == (0, 0) {
            let call = move |fs: Arc<FileSystem>| async move { fs.begin_copy(from.0, to.0, handle.0).await };
            self.run(context, "copy_file_range", call).await?;
        }
        // The kernel then reads and writes. After `ENOSYS` it would not ask again.
        Err(Errno::EOPNOTSUPP)
    }
}
