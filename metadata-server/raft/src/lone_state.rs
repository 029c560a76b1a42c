//! A member's state without its log and without other members. `examples/state_growth.rs` measures with it what
//! applying an entry costs.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use bytes::Bytes;
use dfs_proto::v1;
use openraft::EntryPayload;

use super::storage::files;
use super::storage::identity::DirectoryLock;
use super::storage::machine::Machine;
use super::storage::state_store::{StateError, StateStore};
use super::types::{Entry, EntryData, log_id};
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

    /// Makes the database look like that of a large state: it gets so many blob files with one value each.
    pub fn add_blob_files(&self, count: u64, options: &StoreOptions) -> Result<(), StateError> {
        Ok(self.store.db().add_blob_files(count, options)?)
    }

    pub fn database_files(&self) -> io::Result<usize> {
        Ok(files::list(&self.store.path())?.0.len())
    }

    /// Takes a snapshot as a member does: apply waits for this call, and not for the thread.
    pub fn snapshot(&self) -> Result<JoinHandle<Result<(), StateError>>, StateError> {
        let (store, pending) = (Arc::clone(&self.store), self.store.begin_snapshot()?);
        Ok(thread::spawn(move || store.finish_snapshot(pending).map(drop)))
    }

    /// Applies an encoded `v1::Entry`, as a member does when the entry is committed.
    pub fn apply(&self, index: u64, entry: Bytes) -> Result<Vec<v1::CommandResult>, StateError> {
        let payload = EntryPayload::Normal(EntryData { bytes: entry, reached_log: None });
        let log_id = log_id(1, RAFT_ID, index);
        let results = self.store.apply(&[Entry { log_id, payload }])?;
        Ok(results.into_iter().flat_map(|results| results.0).collect())
    }
}
