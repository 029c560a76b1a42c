//! Reads and changes the content of files. A change goes into the file's draft, which lies over its pinned version.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use dfs_client::{DfsError, ErrorCode, Writer};
use dfs_types::limits::{MAX_INLINE_BYTES, MAX_VERSION_BYTES};
use metrics::counter;

use super::calls::take_effect;
use super::commit::Patience;
use super::edits::labels_by_name;
use super::{FileState, FileSystem};
use crate::attr::now_ns;
use crate::draft::{Draft, Record, Target};
use crate::error::{Errno, Result, of_spool};
use crate::path;
use crate::spool::EXTENT_COST;
use crate::store::{Content, StoreResult};
use crate::telemetry::{READ_BYTES, WRITTEN_BYTES};

impl FileSystem {
    /// Fewer bytes only at the end of the file.
    pub async fn read(&self, number: u64, offset: u64, length: u64) -> Result<Bytes> {
        let bytes = match self.read_once(number, offset, length).await {
            // A commit may have dropped the version under the read. That of another mount serves if it only appends.
            Err(Errno(libc::ESTALE)) => {
                self.refresh(number, &mut *self.state(number).await?).await;
                self.read_once(number, offset, length).await?
            }
            bytes => bytes?,
        };
        counter!(READ_BYTES).increment(bytes.len() as u64);
        Ok(bytes)
    }

    pub async fn write(&self, number: u64, handle: u64, offset: u64, data: &[u8]) -> Result<()> {
        self.write_at(number, handle, Some(offset), data).await
    }

    /// A write with `O_APPEND`.
    pub async fn append(&self, number: u64, handle: u64, data: &[u8]) -> Result<()> {
        self.write_at(number, handle, None, data).await
    }

    /// No offset: at the end.
    async fn write_at(&self, number: u64, handle: u64, at: Option<u64>, data: &[u8]) -> Result<()> {
        if data.is_empty() {
            return Ok(());
        }
        self.make_room(number, data.len() as u64 + EXTENT_COST).await?;
        let _claim = self.claim(number).await;
        let mut state = self.state(number).await?;
        self.recognize_commit(number, &mut state).await;
        let offset = at.unwrap_or(self.attr(number)?.size);
        let end = offset.checked_add(data.len() as u64).filter(|end| *end <= MAX_VERSION_BYTES);
        let end = end.ok_or(Errno(libc::EFBIG))?;
        self.pin(&self.path(number)?, &mut state).await?;
        self.copy_log_header(number, &mut state, handle).await?;
        state.unstream(offset);
        self.change(number, &mut state, handle, |draft| draft.write(offset, data))?;
        state.is_due = true;
        if at.is_some() {
            state.note_edit(handle);
        }
        counter!(WRITTEN_BYTES).increment(data.len() as u64);
        self.stream(number, &mut state, end).await;
        Ok(())
    }

    /// `fallocate`: the file is at least so long. No space is reserved.
    pub async fn extend(&self, number: u64, handle: u64, size: u64) -> Result<()> {
        let _claim = self.claim(number).await;
        let mut state = self.state(number).await?;
        if size > self.attr(number)?.size {
            self.recognize_commit(number, &mut state).await;
            self.resize(number, &mut state, handle, size).await?;
        }
        Ok(())
    }

    /// Comes before the kernel copies the start of a file by reads and writes. `mv` copies the files of a folder that cannot move
    /// in one step, so a new, empty file with the name of its source takes that one's type, tags and metadata.
    ///
    /// The draft gets the bytes, and no reference to their version: the cluster may drop that before the commit.
    pub async fn begin_copy(&self, from: u64, to: u64, handle: u64) -> Result<()> {
        let _claim = self.claim_all(vec![(from, None), (to, None)]).await;
        if from == to || path::split(&self.path(from)?).1 != path::split(&self.path(to)?).1 {
            return Ok(());
        }
        let Some(source) = self.state(from).await?.base.clone() else { return Ok(()) };
        let mut state = self.state(to).await?;
        let attr = self.attr(to)?;
        if state.is_new() && state.creator == handle && attr.size == 0 {
            self.change(to, &mut state, handle, |draft| draft.relabel(attr.label(&source.labels)))?;
            state.has_source_labels = true;
        }
        Ok(())
    }

    pub(super) async fn resize(
        &self,
        number: u64,
        state: &mut FileState,
        handle: u64,
        size: u64,
    ) -> Result<()> {
        if size > MAX_VERSION_BYTES {
            return Err(Errno(libc::EFBIG));
        }
        if size > 0 {
            self.pin(&self.path(number)?, state).await?;
        }
        state.unstream(size);
        self.change(number, state, handle, |draft| draft.note(Record::Resize { size }))?;
        state.note_edit(handle);
        Ok(())
    }

    /// Applies a change to the draft, which is begun if there is none.
    pub(super) fn change(
        &self,
        number: u64,
        state: &mut FileState,
        handle: u64,
        change: impl FnOnce(&mut Draft) -> io::Result<()>,
    ) -> Result<()> {
        self.check_not_fenced(handle)?;
        let lease = self.lease_for(number)?;
        take_effect()?;
        let is_new = state.draft.is_none();
        let mut draft = match state.draft.take() {
            Some(draft) => draft,
            None => self.begin_draft(number, state)?,
        };
        let outcome = draft.fence(lease).and_then(|()| self.note_if_crash_safe(&mut draft));
        if let Err(error) = outcome.and_then(|()| change(&mut draft)) {
            if is_new {
                draft.remove();
            } else {
                state.draft = Some(draft);
            }
            return Err(of_spool(error).into());
        }
        let (size, lease, cost, time_ns) = (draft.journal.size, draft.journal.lease, draft.cost, now_ns());
        state.has_several_writers = !is_new && (state.has_several_writers || state.writer != handle);
        (state.draft, state.writer) = (Some(draft), handle);
        if let Some(writer) = state.writers.get_mut(&handle) {
            writer.has_changed = true;
        }
        let mut tree = self.tree();
        let inode = tree.inodes.get(number)?;
        (inode.attr.size, inode.attr.mtime_ns, inode.attr.ctime_ns) = (size, time_ns, time_ns);
        if !inode.is_removed {
            let backlog = tree.inodes.dirty.entry(number).or_default();
            (backlog.spool_bytes, backlog.lease) = (cost, lease);
            backlog.begun.get_or_insert_with(Instant::now);
        }
        Ok(())
    }

    /// A range of a draft, in a buffer that can be sealed in place.
    pub(super) async fn fill(
        &self,
        draft: &Draft,
        pin: Option<&Arc<dyn Content>>,
        offset: u64,
        length: u64,
    ) -> StoreResult<BytesMut> {
        let is_chunk = length > MAX_INLINE_BYTES as u64;
        let mut bytes = if is_chunk { Writer::buffer(length) } else { BytesMut::new() };
        bytes.resize(length as usize, 0);
        let journal = &draft.journal;
        if let Some((from, to)) = journal.extents.unwritten(offset, journal.inherited.min(offset + length)) {
            let pin = pin.ok_or_else(|| DfsError::new(ErrorCode::Internal, "a draft lacks its version"))?;
            let old = self.read_pinned(&journal.key, journal.base.as_ref(), pin, (from, to - from)).await?;
            bytes[(from - offset) as usize..(to - offset) as usize].copy_from_slice(&old);
        }
        draft.overlay(offset, &mut bytes).map_err(of_spool)?;
        Ok(bytes)
    }

    pub(super) async fn read_once(&self, number: u64, offset: u64, length: u64) -> Result<Bytes> {
        let mut state = self.state(number).await?;
        if state.is_partial {
            return Err(Errno(libc::ESTALE));
        }
        let length = length.min(self.attr(number)?.size.saturating_sub(offset));
        if length == 0 {
            return Ok(Bytes::new());
        }
        let path = self.path(number)?;
        let pin = self.pin(&path, &mut state).await?;
        if let Some(draft) = &state.draft {
            return Ok(self.fill(draft, pin.as_ref(), offset, length).await?.freeze());
        }
        let base = state.base.clone();
        // Reads of a committed version run side by side.
        drop(state);
        let pin = pin.ok_or(Errno(libc::EIO))?;
        Ok(self.read_pinned(&path, base.as_deref(), &pin, (offset, length)).await?)
    }

    fn begin_draft(&self, number: u64, state: &mut FileState) -> Result<Draft> {
        let (key, if_version, attr, is_removed) = {
            let mut tree = self.tree();
            let inode = tree.inodes.get(number)?;
            (inode.path.clone(), inode.version, inode.attr, inode.is_removed)
        };
        let (directory, folder) = self.tree().folder_of(&key);
        state.directory = directory;
        let base = state.base.as_deref().cloned();
        let labels =
            attr.label(&base.as_ref().map_or_else(|| labels_by_name(&key), |base| base.labels.clone()));
        let target = if is_removed {
            Record::Unlink
        } else {
            Record::Target(Target { key, if_version, folder, ..Target::default() })
        };
        let records = [target, Record::Inherit { base, bytes: attr.size, labels }];
        Ok(Draft::create(&self.spool, records).map_err(of_spool)?)
    }

    /// Commits or stages the largest drafts until the spool can take so many bytes more.
    async fn make_room(&self, writing: u64, bytes: u64) -> Result<()> {
        let mut stuck = Vec::new();
        while self.spool.used() + bytes > self.options.spool_bytes {
            let largest = {
                let tree = self.tree();
                let hopeful = tree.inodes.dirty.iter().filter(|(number, backlog)| {
                    (backlog.error.is_none() || **number == writing) && !stuck.contains(*number)
                });
                hopeful.max_by_key(|(_, backlog)| backlog.spool_bytes).map(|(number, _)| *number)
            };
            let Some(number) = largest else {
                let message =
                    "the spool is full of files that cannot be committed, or that are deleted and still open";
                return Err(DfsError::new(ErrorCode::NoSpace, message).into());
            };
            let _claim = self.claim(number).await;
            let Ok(mut state) = self.state(number).await else { continue };
            if self.spool.used() + bytes <= self.options.spool_bytes {
                break;
            }
            let outcome = if state.is_unfinished() {
                // Such a draft may be as small as it can get.
                if state.draft.as_ref().is_some_and(|draft| draft.journal.extents.is_empty()) {
                    stuck.push(number);
                }
                self.stage(number, &mut state).await
            } else {
                self.commit(number, &mut state, Patience::Caller).await
            };
            match outcome {
                // In an outage each further file would take the whole timeout.
                Err(errno) if number == writing || errno == Errno(libc::EIO) => return Err(errno),
                Err(_) => stuck.push(number),
                Ok(()) => {}
            }
        }
        Ok(())
    }
}
