//! A member that is alone goes on serving reads when its disk becomes read-only, as a file system does after errors.
//!
//! Raft stops at the first write that fails, and a member normally ends then, so that others take over. One that is alone has no
//! successor, and cannot start again on that disk. But its state has everything that was acknowledged, and no other server can
//! change it, so reads of it stay linearizable. It is no leader for the workers, and cluster time stands still, as on a full disk.
//!
//! Crash promise: nothing is written. The entry that failed was not acknowledged, and the next start may or may not find it.

use std::fs::OpenOptions;
use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dfs_types::limits::DISK_LOOK_MS;
use dfs_types::{DfsError, ErrorCode};
use openraft::errors::Fatal;

use super::consensus::Consensus;

impl Consensus {
    /// Whether Raft has stopped, and this member serves reads all the same.
    pub fn is_read_only(&self) -> bool {
        self.inner.is_read_only.load(Ordering::Acquire)
    }

    /// # Errors
    /// `io`, with what an operator is to do.
    pub fn ensure_not_read_only(&self) -> Result<(), DfsError> {
        match self.is_read_only() {
            true => Err(DfsError::new(ErrorCode::Io, self.read_only_message())),
            false => Ok(()),
        }
    }

    fn read_only_message(&self) -> String {
        format!(
            "the disk of {}, the only metadata server, is read-only: files can be read until that server stops, and nothing can \
             be changed. Copy what you need, then repair or replace the disk",
            self.inner.local.name
        )
    }

    /// For the time after [`Self::stopped`]. Returns at once unless reads can go on, and else when the disk takes writes again,
    /// or fails in another way. Then the process should end.
    pub async fn serve_reads_while_read_only(&self) {
        while self.has_the_only_state() && self.is_disk_read_only().await {
            if !self.inner.is_read_only.swap(true, Ordering::AcqRel) {
                tracing::error!("{}", self.read_only_message());
            }
            tokio::time::sleep(Duration::from_millis(DISK_LOOK_MS)).await;
        }
        self.inner.is_read_only.store(false, Ordering::Release);
    }

    fn has_the_only_state(&self) -> bool {
        let local = &self.inner.local;
        let (metrics, progress) = (local.raft.metrics().borrow().clone(), *local.state.progress().borrow());
        let leader = metrics.vote.leader_id;
        // An entry of its own term shows that the state has all that earlier terms have committed.
        let has_led =
            leader.node_id == local.raft_id && progress.applied.is_some_and(|id| id.leader_id == leader);
        matches!(metrics.running_state, Err(Fatal::StorageError(_)))
            && metrics.membership_config.nodes().map(|(raft_id, _)| *raft_id).eq([local.raft_id])
            && has_led
            && !progress.stands_still
            && !self.is_damaged()
            && local.lost.borrow().is_none()
    }

    /// By a file that is opened for writing, because the mount flags of ext4 may not show it.
    async fn is_disk_read_only(&self) -> bool {
        let lock = self.inner.local.data_dir.join("LOCK");
        let opened = tokio::task::spawn_blocking(move || OpenOptions::new().write(true).open(lock)).await;
        matches!(opened, Ok(Err(error)) if error.kind() == io::ErrorKind::ReadOnlyFilesystem)
    }
}
