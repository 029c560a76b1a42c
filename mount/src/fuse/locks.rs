//! Lock requests: waits for a lock, and makes the kernel forget what it has cached from before it.

use std::sync::Arc;
use std::time::Duration;

use fuser::asynchronous::{RequestContext, Result};
use fuser::{Errno, INodeNo, LockType};

use super::Adapter;
use super::convert::TTL;
use crate::fs::FileSystem;
use crate::lock_table::{Lock, LockRange};
use crate::store::LockMode;

/// A `flock` ends at the release of its file, for which `close` does not wait. So `LOCK_NB` tries again after these pauses: it
/// must not fail for a holder that has ended.
const RELEASE_PAUSES: [Duration; 3] =
    [Duration::from_millis(2), Duration::from_millis(15), Duration::from_millis(50)];

/// None: an unlock.
pub(super) fn mode_of(lock_type: LockType) -> Option<LockMode> {
    match lock_type {
        LockType::Read => Some(LockMode::Shared),
        LockType::Write => Some(LockMode::Exclusive),
        LockType::Unlock => None,
    }
}

pub(super) fn type_of(mode: LockMode) -> LockType {
    match mode {
        LockMode::Shared => LockType::Read,
        LockMode::Exclusive => LockType::Write,
    }
}

impl Adapter {
    pub(super) async fn set_lock(
        &self,
        context: &RequestContext,
        (number, handle, pid): (u64, u64, u32),
        range: LockRange,
        lock_type: LockType,
        non_blocking: bool,
    ) -> Result<()> {
        // The kernel sends mapped pages at a `close`, but not at an unlock. Later they would overwrite the next holder's commit.
        if lock_type != LockType::Write && self.fs.may_have_mapped_writes(number, range) {
            let _ = self.drop_pages(number).await;
        }
        let Some(mode) = mode_of(lock_type) else {
            return self
                .run(context, "unlock", move |fs| async move { fs.unlock(number, handle, range).await })
                .await;
        };
        let wanted = Lock { range, mode, handle, pid };
        let mut pauses = RELEASE_PAUSES.into_iter().filter(|_| range.owner.is_flock());
        for attempts in 0.. {
            let call = move |fs: Arc<FileSystem>| async move { fs.lock(number, wanted).await };
            match self.run_change(context, "lock", call).await {
                Ok(()) => break,
                Err(errno) if errno != Errno::EAGAIN => return Err(errno),
                Err(errno) if non_blocking => tokio::time::sleep(pauses.next().ok_or(errno)?).await,
                // Any signal ends this wait. The kernel repeats the call if the handler asks for that.
                Err(_) => context
                    .interruptible(self.fs.wait_for_lock(number, wanted, attempts))
                    .await?
                    .map_err(|errno| Errno::from_i32(errno.0))?,
            }
        }
        if self.fs.has_pages_from_before_lock(number) {
            let _ = self.drop_pages(number).await;
            self.fs.note_pages_dropped(number);
        }

        self.fs.wait_for_invalidations(TTL).await;
        Ok(())
    }

    /// Writes the dirty ones first, and also drops the attributes.
    /// The kernel waits for the reads and writes of those pages, so the caller must not be one.
    pub(super) fn drop_pages(&self, number: u64) -> tokio::task::JoinHandle<()> {
        let notifier = Arc::clone(&self.notifier);
        tokio::task::spawn_blocking(move || {
            if let Some(notifier) = notifier.get() {
                // It fails if the kernel does not have the inode.
                let _ = notifier.inval_inode(INodeNo(number), 0, 0);
            }
        })
    }
}
