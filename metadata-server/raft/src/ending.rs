//! How a member ends: because it is asked to, or because it has lost data.

use std::time::Duration;

use tokio::sync::mpsc;

use super::consensus::Consensus;
use super::members::hand_off;
use super::storage::open::is_marked_lost;

/// Longest wait for both databases to be closed.
pub(super) const CLOSE_LIMIT: Duration = Duration::from_secs(10);
/// Longest wait until a damaged member has given its data up. If it leads, it passes the lead on first, and then the next
/// leader takes it out of the voters.
const GIVE_UP_LIMIT: Duration = Duration::from_secs(8);

impl Consensus {
    /// Whether this member found damage in its own database. It stops as soon as the others need it no more
    /// (`members/damage.rs`).
    pub fn is_damaged(&self) -> bool {
        self.inner.local.greeter.damaged.borrow().is_some()
    }

    /// Whether this member gave up its data for good. When it is started again, it is blank.
    pub fn has_given_up(&self) -> bool {
        is_marked_lost(&self.inner.local.data_dir)
    }

    /// To be called before the process ends because of an error. If the reason is damage, the next start would meet it
    /// again, so this waits a little until the member has given up its raft id. If Raft has stopped, the member cannot hear
    /// that the others need it no more, so this does not wait.
    pub async fn give_up_first(&self) {
        let has_raft = self.inner.local.raft.metrics().borrow().running_state.is_ok();
        if has_raft && self.is_damaged() {
            let mut lost = self.inner.local.lost.subscribe();
            let _ = tokio::time::timeout(GIVE_UP_LIMIT, lost.wait_for(Option::is_some)).await;
        }
    }

    /// Resolves with the reason when the Raft core has stopped for good (a disk that fails, lost
    /// entries): the process should log it and end. After [`Self::shutdown`] it resolves too.
    pub async fn stopped(&self) -> String {
        let mut metrics = self.inner.local.raft.metrics();
        let reason = match metrics.wait_for(|metrics| metrics.running_state.is_err()).await {
            Ok(metrics) => metrics.running_state.as_ref().err().map(|error| error.to_string()),
            Err(_) => None,
        };
        let lost = self.inner.local.lost.borrow().clone();
        lost.or(reason).unwrap_or_else(|| "Raft stopped".to_owned())
    }

    /// Before this member leaves for good: proposes nothing from here on, stands for no election, and, if it
    /// leads, hands the lead to a voter that has everything. Takes at most
    /// [`HAND_OFF_MS`](dfs_types::limits::HAND_OFF_MS). False: the others will have to elect.
    pub async fn hand_off(&self) -> bool {
        self.tick_if_overdue().await;
        let local = &self.inner.local;
        hand_off::give(&local.raft, &self.inner.peers, &local.leaving).await
    }

    /// Stops taking part. What waits is answered `unknown_outcome` or `unavailable`.
    pub async fn shutdown(&self) {
        for task in &self.inner.tasks {
            task.abort();
        }
        if let Err(error) = self.inner.local.raft.shutdown().await {
            tracing::warn!(%error, "Raft did not stop in order");
        }
        self.inner.peers.close_lanes();
    }

    /// Gives this handle up and returns when the directory is free for another process. Other clones, and the
    /// service, must be gone or go: a call that is just ending may hold one a moment longer. They are
    /// waited for 10 s.
    pub async fn close(self) {
        self.shutdown().await;
        let (_, empty) = mpsc::channel(1);
        let mut closed = std::mem::replace(&mut *self.inner.closed.lock().await, empty);
        drop(self.inner);
        if tokio::time::timeout(CLOSE_LIMIT, closed.recv()).await.is_err() {
            tracing::warn!("the data directory is still in use by this process");
        }
    }
}
