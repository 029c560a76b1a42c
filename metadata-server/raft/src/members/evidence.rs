//! What a member has found out about disks that went back in time: its own, and those on the other side of a fork.
//!
//! It is kept in the file `rollback`, because the members that showed it may be stopped when it is needed. The file is replaced as
//! a whole and counts for one raft id. If it is missing or unreadable, the next Hello finds the same again.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use dfs_proto::v1;
use prost::Message;

use super::rollback_guard::RollbackGuard;
use super::unknown_members::UnknownMembers;
use crate::storage::files;

const FILE: &str = "rollback";

/// Clones share it.
#[derive(Clone)]
pub struct Evidence {
    known: Arc<Mutex<v1::RollbackEvidence>>,
    writing: Arc<Mutex<()>>,
    pub unknown_members: UnknownMembers,
}

impl Evidence {
    pub fn open(dir: &Path, raft_id: u64) -> Self {
        let bytes = std::fs::read(dir.join(FILE)).unwrap_or_default();
        let known = v1::RollbackEvidence::decode(&bytes[..]).ok().filter(|known| known.raft_id == raft_id);
        let known = known.unwrap_or_else(|| v1::RollbackEvidence { raft_id, ..Default::default() });
        Self {
            known: Arc::new(Mutex::new(known)),
            writing: Arc::default(),
            unknown_members: UnknownMembers::open(dir),
        }
    }

    fn lock(&self) -> MutexGuard<'_, v1::RollbackEvidence> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Why this raft id must not vote again.
    pub fn went_back(&self) -> Option<String> {
        Some(self.lock().went_back.clone()).filter(|why| !why.is_empty())
    }

    /// The members on the other side of a fork, by name.
    pub fn forked(&self) -> Vec<String> {
        self.lock().forks.iter().map(|fork| fork.member.clone()).collect()
    }

    pub fn fork_with(&self, member: &str) -> Option<v1::Fork> {
        self.lock().forks.iter().find(|fork| fork.member == member).cloned()
    }
}

impl RollbackGuard {
    pub(crate) async fn note_went_back(&self, why: String) {
        self.evidence.lock().went_back = why;
        self.save().await;
    }

    pub(super) async fn note_fork(&self, fork: v1::Fork) {
        {
            let forks = &mut self.evidence.lock().forks;
            forks.retain(|known| known.member != fork.member);
            forks.push(fork);
            forks.sort_by(|a, b| a.member.cmp(&b.member));
        }
        self.save().await;
    }

    pub(super) async fn forget_forks(&self, is_over: impl Fn(&str) -> bool) {
        if self.evidence.forked().iter().any(|member| is_over(member)) {
            self.evidence.lock().forks.retain(|fork| !is_over(&fork.member));
            self.save().await;
        }
    }

    async fn save(&self) {
        // The clone holds the log, and so the lock of the directory.
        let guard = self.clone();
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || guard.write()).await {
            tracing::warn!(%error, "cannot write down what is known of a rollback");
        }
    }

    fn write(&self) -> std::io::Result<()> {
        let _turn = self.evidence.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let bytes = self.evidence.lock().encode_to_vec();
        files::replace(&self.data_dir, FILE, &bytes)
    }
}
