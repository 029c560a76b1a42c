//! What operators ask of consensus: to change the members, to go on after a majority was lost, and backups.

use std::collections::{BTreeMap, BTreeSet};

use dfs_proto::v1;
use dfs_types::{DfsError, Position};
use metadata_core::kv::KvRead;
use tokio::time::Instant;
use tonic::Streaming;

use super::api::{Formation, MemberStatus};
use super::consensus::Consensus;
use super::recovery::backup::{self, ReceivedBackup, StateCopy};
use super::recovery::lost_majority::{self, Recovered, Survey};

impl Consensus {
    /// Forms a new cluster of `initial` (name -> address, this server among them) if every one is
    /// blank, or returns as soon as this server is part of one. Waits as long as it takes.
    pub async fn form_cluster(&self, initial: &BTreeMap<String, String>) -> Result<Formation, DfsError> {
        self.inner.membership.form(initial).await
    }

    /// All members and learners by name, each asked whether it answers.
    pub async fn members(&self) -> Vec<MemberStatus> {
        self.inner.membership.list().await
    }

    /// Leader only. Adds the member called `name`, which must answer at `address`: as a learner until it
    /// has caught up, then as a voter in place of the raft id that had its name before; or moves its address.
    /// Asked again after a failure it goes on where it stopped. Its build must know `feature_level`.
    pub async fn add_member(
        &self,
        name: &str,
        address: &str,
        feature_level: u32,
        deadline: Instant,
    ) -> Result<(), DfsError> {
        // A blank server would take the place of a disk that may only be unmounted.
        let is_blank = |status: &MemberStatus| status.member.name == name && status.waits_to_be_added;
        if self.ensure_no_rollback().is_err() && self.members().await.iter().any(is_blank) {
            self.ensure_nothing_newer(name).await?;
        }
        self.tick_if_overdue().await;
        self.inner.membership.add(name, address, feature_level, deadline).await
    }

    /// Leader only; a leader that removes itself leads until that is committed. Refused for a member that may have what a
    /// rollback took from the others.
    pub async fn remove_member(&self, name: &str, deadline: Instant) -> Result<(), DfsError> {
        self.ensure_nothing_newer(name).await?;
        self.tick_if_overdue().await;
        self.inner.membership.remove(name, deadline).await
    }

    /// Which of the other members answer, and what each has. Takes seconds if one is silent.
    pub async fn survey(&self) -> Survey {
        lost_majority::survey(&self.inner.local).await
    }

    /// Makes a group of this member alone, because those named are lost for good. `first` is the first entry of
    /// its history. It takes effect when this server starts again, which must be at once.
    ///
    /// # Errors
    /// `failed_precondition` if a majority answers, or the others are not as the caller says.
    pub async fn recover(
        &self,
        lost: &BTreeSet<String>,
        first: v1::Entry,
        unix_ms: u64,
    ) -> Result<Recovered, DfsError> {
        lost_majority::recover(&self.inner.local, lost, first, unix_ms).await
    }

    /// The same after a rollback, for the only member or the heir. The new log begins far above the index `reached`.
    ///
    /// # Errors
    /// `failed_precondition` if this member is neither.
    pub async fn recover_from_rollback(
        &self,
        reached: u64,
        first: v1::Entry,
        unix_ms: u64,
    ) -> Result<Recovered, DfsError> {
        lost_majority::recover_from_rollback(&self.inner.local, reached, first, unix_ms).await
    }

    /// A copy of the state for a backup, with everything up to `least`.
    ///
    /// # Errors
    /// `unavailable` if this server does not have it by `deadline`; `io` if the copy is damaged.
    pub async fn copy_state(&self, least: Position, deadline: Instant) -> Result<StateCopy, DfsError> {
        backup::copy(&self.inner.local, &self.inner.options, least, deadline).await
    }

    /// Receives the files of a backup. They are deleted when the result is dropped.
    ///
    /// # Errors
    /// `no_space`; what is wrong with the files.
    pub async fn receive_backup(
        &self,
        total_bytes: u64,
        stream: &mut Streaming<v1::SnapshotPart>,
    ) -> Result<ReceivedBackup, DfsError> {
        backup::receive(&self.inner.local, total_bytes, stream).await
    }

    /// Makes a group of this member alone out of the files of a backup. Takes effect like [`Self::recover`]. Meanwhile
    /// this server takes no commands.
    ///
    /// # Errors
    /// What `accept` says of the state in the backup, and `may_go` of the present one.
    pub async fn restore(
        &self,
        received: ReceivedBackup,
        accept: impl FnOnce(&dyn KvRead) -> Result<v1::Entry, DfsError> + Send + 'static,
        may_go: impl FnOnce(&dyn KvRead) -> Result<(), DfsError> + Send + 'static,
        unix_ms: u64,
    ) -> Result<Recovered, DfsError> {
        backup::restore(&self.inner.local, received, accept, may_go, unix_ms).await
    }
}
