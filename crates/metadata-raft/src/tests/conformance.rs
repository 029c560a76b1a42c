//! openraft's storage suite over our stores.

use std::io;
use std::sync::Arc;

use openraft::testing::{StoreBuilder, Suite};
use tempfile::TempDir;

use super::toy::Toy;
use crate::kv::{Compression, StoreOptions};
use crate::space::Space;
use crate::storage::identity::DirectoryLock;
use crate::storage::log_store::{LogStore, PurgeGate};
use crate::storage::raw_log::RawLog;
use crate::storage::state_machine::StateMachine;
use crate::storage::state_store::StateStore;
use crate::storage::witness::{Witness, WitnessFile};
use crate::types::{LogId, StorageError, TypeConfig};

/// The suite purges logs that no state ever applied.
struct Open;

#[async_trait::async_trait]
impl PurgeGate for Open {
    async fn durable(&self, _: LogId) -> io::Result<()> {
        Ok(())
    }
}

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError> {
        let dir = tempfile::tempdir().unwrap();
        let options = StoreOptions::new(Compression::None, 4 << 20);
        let (lock, _) = DirectoryLock::take(dir.path()).unwrap().unwrap();
        let raw = RawLog::create(&dir.path().join("log"), &options, 1).unwrap();
        let witness_file = WitnessFile::create(&dir.path().join("slots"), Witness::default()).unwrap();
        let state = StateStore::create(dir.path(), &options, 1, Arc::new(Toy), Arc::new(lock)).unwrap();
        let log = LogStore::new(raw, witness_file, Arc::new(Open), Arc::new(Space::unwatched())).unwrap();
        Ok((dir, log, StateMachine::new(state, Arc::new(Space::unwatched()))))
    }
}

#[test]
fn openrafts_storage_suite_passes() {
    Suite::test_all(Builder).unwrap();
}
