//! openraft's storage suite over our stores.

use std::io;
use std::sync::Arc;

use openraft::storage::RaftStateMachine;
use openraft::testing::{StoreBuilder, Suite};
use openraft::{OptionalSend, Snapshot};
use tempfile::TempDir;

use super::toy::Toy;
use crate::kv::{Compression, StoreOptions};
use crate::space::Space;
use crate::storage::identity::DirectoryLock;
use crate::storage::log_store::{LogStore, PurgeGate};
use crate::storage::raw_log::RawLog;
use crate::storage::snapshot::SnapshotHandle;
use crate::storage::state_machine::{self, StateMachine};
use crate::storage::state_store::StateStore;
use crate::storage::witness::{Witness, WitnessFile};
use crate::types::{Entry, LogId, Results, SnapshotMeta, StorageError, StoredMembership, TypeConfig};

/// The suite purges logs that no state ever applied.
struct Open;

#[async_trait::async_trait]
impl PurgeGate for Open {
    async fn durable(&self, _: LogId) -> io::Result<()> {
        Ok(())
    }
}

/// The suite installs one machine's snapshot in another. This gives it the files that a transfer would bring.
struct Exporting(StateMachine, Arc<StateStore>);

impl RaftStateMachine<TypeConfig> for Exporting {
    type SnapshotBuilder = state_machine::Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), StorageError> {
        self.0.applied_state().await
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Results>, StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.0.apply(entries).await
    }

    async fn get_snapshot_builder(&mut self) -> state_machine::Builder {
        self.0.get_snapshot_builder().await
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<SnapshotHandle>, StorageError> {
        self.0.begin_receiving_snapshot().await
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: Box<SnapshotHandle>,
    ) -> Result<(), StorageError> {
        self.0.install_snapshot(meta, snapshot).await
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<TypeConfig>>, StorageError> {
        let current = self.0.get_current_snapshot().await?;
        Ok(current.map(|current| Snapshot {
            meta: current.meta,
            snapshot: Box::new(self.1.checkpoint().unwrap().1),
        }))
    }
}

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, Exporting, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, Exporting), StorageError> {
        let dir = tempfile::tempdir().unwrap();
        let options = StoreOptions::new(Compression::None, 4 << 20);
        let (lock, _) = DirectoryLock::take(dir.path()).unwrap().unwrap();
        let raw = RawLog::create(&dir.path().join("log"), &options, 1).unwrap();
        let witness_file = WitnessFile::create(&dir.path().join("slots"), Witness::default()).unwrap();
        let state = StateStore::create(dir.path(), &options, 1, Arc::new(Toy), Arc::new(lock)).unwrap();
        let log = LogStore::new(raw, witness_file, Arc::new(Open), Arc::new(Space::unwatched())).unwrap();
        let machine = StateMachine::new(Arc::clone(&state), Arc::new(Space::unwatched()));
        Ok((dir, log, Exporting(machine, state)))
    }
}

#[test]
fn openrafts_storage_suite_passes() {
    Suite::test_all(Builder).unwrap();
}
