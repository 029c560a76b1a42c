//! A member's state without its log and without other members. `examples/state_growth.rs` measures with it what
//! applying an entry costs.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use dfs_proto::v1;
use openraft::{EntryPayload, LeaderId};

use super::storage::identity::DirectoryLock;
use super::storage::machine::Machine;
use super::storage::state_store::{StateError, StateStore};
use super::types::{Entry, EntryData, LogId};
use crate::kv::StoreOptions;

/// The only member there is.
const RAFT_ID: u64 = 1;

pub struct LoneState {
    store: Arc<StateStore>,
}

impl LoneState {
    /// Makes an empty state in the folder `dir`.
    pub fn create(dir: &Path, options: &StoreOptions, machine: Arc<dyn Machine>) -> Result<Self, StateError> {
        let taken = DirectoryLock::take(dir)?;
        let (lock, _) = taken.ok_or_else(|| io::Error::other("another process uses the folder"))?;
        let store = StateStore::create(dir, options, RAFT_ID, machine, Arc::new(lock))?;
        Ok(Self { store })
    }

    /// Applies an encoded `v1::Entry`, as a member does when the entry is committed.
    pub fn apply(&self, index: u64, entry: Bytes) -> Result<Vec<v1::CommandResult>, StateError> {
        let payload = EntryPayload::Normal(EntryData { bytes: entry, reached_log: None });
        let log_id = LogId::new(LeaderId::new(1, RAFT_ID), index);
        let results = self.store.apply(&[Entry { log_id, payload }])?;
        Ok(results.into_iter().flat_map(|results| results.0).collect())
    }
}
