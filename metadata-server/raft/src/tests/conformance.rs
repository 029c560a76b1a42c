//! openraft's storage suite over our stores.

use std::io;
use std::sync::Arc;

use futures::Stream;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{OptionalSend, StorageError};
use server_kit::test_folder::TestFolder;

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
use crate::types::{LogId, Snapshot, SnapshotMeta, StoredMembership, TypeConfig};

/// The suite purges logs that no state ever applied.
struct Open {
    /// The folder stays until the log is closed.
    _lock: Arc<DirectoryLock>,
}

#[async_trait::async_trait]
impl PurgeGate for Open {
    async fn durable(&self, _: LogId) -> io::Result<()> {
        Ok(())
    }
}

/// The suite installs one machine's snapshot in another. This gives it the files that a transfer would bring.
struct Exporting(StateMachine, Arc<StateStore>);

impl RaftStateMachine<TypeConfig> for Exporting {
    type SnapshotData = SnapshotHandle;
    type SnapshotBuilder = state_machine::Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        self.0.applied_state().await
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        self.0.apply(entries).await
    }

    async fn get_snapshot_builder(&mut self) -> state_machine::Builder {
        self.0.get_snapshot_builder().await
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotHandle) -> io::Result<()> {
        self.0.install_snapshot(meta, snapshot).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let current = self.0.get_current_snapshot().await?;
        Ok(current.map(|current| Snapshot { meta: current.meta, snapshot: self.1.checkpoint().unwrap().1 }))
    }
}

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, Exporting, TestFolder> for Builder {
    async fn build(&self) -> Result<(TestFolder, LogStore, Exporting), StorageError<TypeConfig>> {
        let dir = TestFolder::create();
        let options = StoreOptions::new(Compression::None, 4 << 20);
        let lock = Arc::new(DirectoryLock::take(dir.path()).unwrap().unwrap().0);
        let gate = Arc::new(Open { _lock: Arc::clone(&lock) });
        let raw = RawLog::create(&dir.path().join("log"), &options, 1).unwrap();
        let witness_file = WitnessFile::create(&dir.path().join("slots"), Witness::default()).unwrap();
        let state = StateStore::create(dir.path(), &options, 1, Arc::new(Toy), lock).unwrap();
        let log = LogStore::new(raw, witness_file, gate, Arc::new(Space::unwatched())).unwrap();
        let machine = StateMachine::new(Arc::clone(&state), Arc::new(Space::unwatched()));
        Ok((dir, log, Exporting(machine, state)))
    }
}

#[tokio::test]
async fn openrafts_storage_suite_passes() {
    Suite::test_all(Builder).await.unwrap();
}
