//! Opens and closes files. All handles of an inode share one state, as they share its page cache.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use dfs_types::limits::MAX_INLINE_BYTES;

use super::FileSystem;
use super::commit::Patience;
use super::fragments::StagedFragment;
use super::orphans::DirectoryId;
use super::send::Stream;
use crate::attr::Attr;

use crate::draft::Draft;
use crate::error::{Errno, Result};
use crate::store::{Content, Object, Seed, StoreResult};

#[derive(Default)]
pub(crate) struct FileState {
    /// The version that this mount has last read or committed.
    pub(super) base: Option<Arc<Object>>,
    /// The content that the draft inherits, or else that of `base`. None until it is needed.
    pub(super) pin: Option<Arc<dyn Content>>,
    pub(super) draft: Option<Draft>,
    /// An upload that has the beginning of the draft.
    pub(super) stream: Option<Stream>,
    /// The draft is not streamed: it was not written in order, or its stream has failed.
    pub(super) is_random: bool,
    /// The handles that may write.
    pub(super) writers: BTreeMap<u64, WriteHandle>,

    /// The beginning of a draft that has outgrown the spool.
    pub(super) staged: Option<StagedFragment>,
    /// Where earlier fragments of it may lie, after renames.
    pub(super) left_fragments: Vec<StagedFragment>,
    /// In which the draft was begun.
    pub(super) directory: DirectoryId,
    /// A stop has given the inode the name of a fragment.
    pub(super) is_set_aside: bool,
    /// The handle that made the last change.
    pub(super) writer: u64,
    /// The draft also has changes of another one.
    pub(super) has_several_writers: bool,
    /// The next close commits. A file that was only created or truncated waits for its release: a shell closes a
    /// duplicate of the descriptor before `>` has written anything.
    pub(super) is_due: bool,
    /// The handle for which `base` was committed. Its next commit drops that version.
    pub(super) interim: Option<u64>,

    /// The bucket keeps the version of the last commit for good.
    pub(super) is_versioned: bool,
    /// For a file that this mount has made, the time of that or of its last commit.
    pub(super) made_at: Option<Instant>,
    /// Of a new file, until its first commit.
    pub(super) seed: Option<Seed>,
    /// The handle that has made it.
    pub(super) creator: u64,
    /// A program has synced it, and may have told others of it since.
    pub(super) was_synced: bool,
    /// Its name and mode are those of a temporary file of rsync.
    pub(super) is_temporary: bool,
    /// The attributes that the cluster has, while newer ones wait for a rename.
    pub(super) stored_attr: Option<Attr>,
    /// A call has named the mode, owner or group of the draft, perhaps as it was.
    pub(super) has_own_access: bool,
    /// It is a copy with the type and the tags of its source.
    pub(super) has_source_labels: bool,
    /// A commit of the draft may have been applied without a response.
    pub(super) is_in_doubt: bool,
    /// Where the draft is being salvaged, so that a retry makes no second copy.
    pub(super) partial_key: Option<String>,
    /// `base` is a partial copy. Its zeros are not what the handles have opened, so they cannot read.
    pub(super) is_partial: bool,
}

#[derive(Default)]
pub(super) struct WriteHandle {
    /// The draft has changes by it.
    pub has_changed: bool,
    /// Since the last commit began, it has changed the file otherwise than by `O_APPEND`.
    pub has_edited: bool,
    /// Its content was saved as a conflict copy. Each `close` and `fsync` reports that, so that a child cannot swallow it.
    pub has_lost: bool,
}

impl FileState {
    /// The draft is half a file, and must not replace a whole one. Appends are whole at any time.
    pub(super) fn is_unfinished(&self) -> bool {
        self.writers.values().any(|writer| writer.has_edited)
    }

    pub(super) fn note_edit(&mut self, handle: u64) {
        if let Some(writer) = self.writers.get_mut(&handle) {
            writer.has_edited = true;
        }
    }

    /// Whether the last `close` of this handle commits. That of a `touch` does not publish what another handle is writing.
    fn is_due_for(&self, handle: u64) -> bool {
        let has_changed = self.writers.get(&handle).is_some_and(|writer| writer.has_changed);
        self.is_due && (has_changed || self.writers.values().all(|writer| !writer.has_changed))
    }

    pub(super) fn check_not_lost(&self, handle: u64) -> Result<()> {
        let has_lost = self.writers.get(&handle).is_some_and(|writer| writer.has_lost);
        if has_lost { Err(Errno(libc::ESTALE)) } else { Ok(()) }
    }

    pub fn of(base: Option<Arc<Object>>) -> Self {
        Self { base, ..Self::default() }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Access {
    Read,
    Write,
    /// `O_TRUNC`.
    Truncate,
}

impl FileSystem {
    /// Pins the current version, and returns a handle.
    ///
    /// # Errors
    /// `ESTALE` if the inode has another version, or has lost the name. The kernel then looks the name up again.
    pub async fn open(&self, number: u64, access: Access, thread: u32) -> Result<u64> {
        let writes = access != Access::Read;
        let path = self.path(number)?;

        if writes {
            self.check_writable()?;
            self.lease_for(number)?;
            self.check_may_write(&path).await?;
        }
        self.notice_rename(number).await;
        let _claim = self.claim(number).await;
        let mut state = self.state(number).await?;
        let first_try = self.first_try(number, thread)?;
        if state.is_partial {
            return Err(Errno(libc::ESTALE));
        }
        self.recognize_commit(number, &mut state).await;
        if access != Access::Truncate {
            self.end_blank_draft(number, &mut state).await?;
        }
        let (is_removed, opens) =
            self.tree().inodes.get(number).map(|inode| (inode.is_removed, inode.opens))?;
        // The name may have gone while this call waited. What it wrote would then be dropped, or land in another file.
        let has_lost_name = if is_removed {
            // A deleted file that is open can be opened again, through `/proc`.
            opens == 0
        } else if state.draft.is_some() {
            self.tree().inodes.at(&path) != Some(number)
        } else {
            // Whether the cluster still has it there is checked below.
            self.path(number)? != path
        };
        if writes && has_lost_name {
            return Err(Errno(libc::ESTALE));
        }
        if is_removed {
            // It has no name to compare.
        } else if state.draft.is_none() {
            self.pin_current(number, &mut state, thread, first_try).await?;
        } else if has_lost_name && first_try.is_none() {
            return Err(self.repeat_open(thread, path, number, None));
        } else if access == Access::Truncate {
            self.renew_truncation(number, &mut state).await?;
        }
        let handle = self.new_handle(writes);
        if access == Access::Truncate {
            let is_unborn = self.tree().inodes.get(number)?.is_unborn();
            self.resize(number, &mut state, handle, 0).await?;
            // An empty file must not replace a whole one, also if a failed commit has left this set. A new file replaces none,
            // and has to exist after the `close` of a handle that has written it.
            state.is_due &= is_unborn && state.writers.values().any(|writer| writer.has_changed);
        }
        self.tree().inodes.get(number)?.opens += 1;
        if writes {
            let truncates = access == Access::Truncate;
            state.writers.insert(
                handle,
                WriteHandle { has_changed: truncates, has_edited: truncates, has_lost: false },
            );
        }
        Ok(handle)
    }

    /// Each `close` of a descriptor, of which a handle can have many. `is_last` is awaited only if there is something to commit.
    pub async fn flush(&self, number: u64, handle: u64, is_last: impl Future<Output = bool>) -> Result<()> {
        if let Ok(inode) = self.tree().inodes.get(number) {
            // The kernel has finished this open, and so has dropped the pages.
            inode.has_stale_pages &= inode.opens > 1;
        }
        if !writes(handle) {
            return self.check_not_fenced(handle);
        }
        let _claim = self.claim(number).await;
        let mut state = self.state(number).await?;
        if state.is_due_for(handle) && is_last.await {
            self.commit(number, &mut state, Patience::Caller).await?;
        }
        self.check_not_fenced(handle).and(state.check_not_lost(handle))
    }

    pub async fn fsync(&self, number: u64, handle: u64) -> Result<()> {
        let _claim = self.claim(number).await;
        let mut state = self.state(number).await?;
        state.was_synced = true;
        self.commit(number, &mut state, Patience::Caller).await?;
        self.send_attributes(number, &mut state).await?;
        self.check_not_fenced(handle).and(state.check_not_lost(handle))
    }

    /// The end of a handle. No caller waits for it, and the kernel may have forgotten the inode already.
    pub async fn release(&self, number: u64, handle: u64) {
        self.unlock_handle(number, handle).await;
        let _claim = self.claim(number).await;
        let Ok(mut state) = self.state(number).await else { return };
        if writes(handle) {
            let has_edited = state.writers.remove(&handle).is_some_and(|writer| writer.has_edited);
            let is_finished = has_edited && !state.is_unfinished();
            let is_untried = state.draft.as_ref().is_some_and(|draft| !draft.journal.is_closed());
            if is_untried && (state.writers.is_empty() || state.writer == handle || is_finished) {
                // A failure is logged, and the commit is retried.
                let _ = self.commit(number, &mut state, Patience::Background).await;
            }
        }
        let (is_last, is_removed) = self.tree().inodes.get(number).map_or((false, false), |inode| {
            inode.opens = inode.opens.saturating_sub(1);
            inode.copied_from.take_if(|_| inode.opens == 0);
            (inode.opens == 0, inode.is_removed)
        });
        if is_last && is_removed {
            self.discard(number, &mut state);
            self.remove_fragment(&mut state).await;
        }
        if is_last && state.draft.is_none() {
            state.pin = None;
        }
        self.forget(number, 0);
    }

    /// The content below the draft, or of the version. It is pinned now if it was not.
    pub(super) async fn pin(
        &self,
        path: &str,
        state: &mut FileState,
    ) -> StoreResult<Option<Arc<dyn Content>>> {
        let wanted = match &state.draft {
            // `needs_base` walks all extents, which is too slow for each write.
            Some(Draft { journal, .. }) if state.pin.is_some() => {
                journal.base.as_ref().filter(|_| journal.inherited > 0)
            }
            Some(Draft { journal, .. }) => journal.base.as_ref().filter(|_| journal.needs_base()),
            None => state.base.as_deref().filter(|base| base.size > 0),
        };
        let Some(wanted) = wanted else { return Ok(None) };
        if state.pin.is_none() {
            state.pin = Some(self.open_object(path, wanted).await?);
        }
        Ok(state.pin.clone())
    }

    /// Pins the version of an open file while it is current. Once it is replaced, that takes the History right.
    pub(super) async fn hold(&self, number: u64, state: &mut FileState) {
        let path = self
            .tree()
            .inodes
            .get(number)
            .ok()
            .filter(|inode| inode.opens > 0)
            .map(|inode| inode.path.clone());
        if let Some(path) = path {
            // The next read tries again, and has a caller for the error.
            let _ = self.pin(&path, state).await;
        }
    }

    /// The file has a new version with the same content. The old pin serves on if the new one cannot be had.
    pub(super) async fn repin(&self, number: u64, state: &mut FileState) {
        if state.base.as_ref().is_some_and(|base| base.size > MAX_INLINE_BYTES as u64) {
            let old = state.pin.take();
            self.hold(number, state).await;
            state.pin = state.pin.take().or(old);
        }
    }

    pub(super) fn attr(&self, number: u64) -> Result<Attr> {
        Ok(self.tree().inodes.get(number)?.attr)
    }
}

fn writes(handle: u64) -> bool {
    handle & 1 == 1
}
