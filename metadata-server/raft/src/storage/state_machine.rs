//! The state as openraft uses it: apply, snapshot, install. This only translates, and [`StateStore`] does the work.
//!
//! A snapshot that Raft holds has no files. It says up to which entry the state is flushed, so that the log may be purged.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use futures::{Stream, TryStreamExt as _};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, RaftSnapshotBuilder};

use super::install::PendingSnapshot;
use super::snapshot::SnapshotHandle;
use super::state_store::{StateError, StateStore};
use crate::space::{Database, Space};
use crate::types::{Entry, LogId, Results, Snapshot, SnapshotMeta, StoredMembership, TypeConfig};

#[derive(Clone)]
pub struct StateMachine {
    store: Arc<StateStore>,
    /// The newest snapshot, built or installed.
    latest: Arc<Mutex<Option<SnapshotMeta>>>,
    space: Arc<Space>,
}

impl StateMachine {
    pub fn new(store: Arc<StateStore>, space: Arc<Space>) -> Self {
        Self { store, latest: Arc::default(), space }
    }

    /// Runs `work` where it may block. Any error ends this member, and those who wait for the state get to know it.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&StateStore) -> Result<T, StateError> + Send + 'static,
    ) -> io::Result<T> {
        let store = Arc::clone(&self.store);
        let done = tokio::task::spawn_blocking(move || work(&store)).await;
        done.unwrap_or_else(|panic| Err(StateError::Apply(panic.to_string()))).map_err(|error| {
            self.store.fail();
            self.space.failed(&error);
            io::Error::other(error.to_string())
        })
    }

    pub async fn apply_entries(&self, entries: Vec<Entry>) -> io::Result<Vec<Results>> {
        let space = Arc::clone(&self.space);
        let apply = move |store: &StateStore| {
            space.before_write(Database::State, || store.db().buffered_bytes());
            store.apply(&entries)
        };
        self.blocking(apply).await
    }

    fn latest(&self) -> Option<SnapshotMeta> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the newest snapshot. One that was installed while `meta` was being built stays: the log is purged up to it.
    fn keep(&self, meta: SnapshotMeta) -> SnapshotMeta {
        let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        let newer = latest.take().filter(|latest| latest.last_log_id > meta.last_log_id);
        latest.insert(newer.unwrap_or(meta)).clone()
    }

    fn without_files(&self, meta: SnapshotMeta) -> Snapshot {
        Snapshot { meta, snapshot: self.store.no_files() }
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotHandle;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        self.blocking(|store| store.applied_state()).await
    }

    async fn apply<S>(&mut self, mut committed: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let (mut entries, mut responders) = (Vec::new(), Vec::new());
        while let Some((entry, responder)) = committed.try_next().await? {
            entries.push(entry);
            responders.push(responder);
        }
        for (responder, results) in responders.into_iter().zip(self.apply_entries(entries).await?) {
            if let Some(responder) = responder {
                responder.send(results);
            }
        }
        Ok(())
    }

    /// Nothing is applied during this call, but openraft runs the builder in a task of its own.
    async fn get_snapshot_builder(&mut self) -> Builder {
        // While the state stands still, openraft asks for a newer snapshot after each entry.
        if self.store.stands_still() && self.latest().is_some() {
            return Builder { machine: self.clone(), pending: None };
        }
        let pending = self.blocking(|store| store.begin_snapshot()).await;
        Builder { machine: self.clone(), pending: Some(pending) }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotHandle) -> io::Result<()> {
        let head = meta.clone();
        // The received files go with their handle. The new state has links of its own.
        self.blocking(move |store| store.install(&head, snapshot.path())).await?;
        self.keep(meta.clone());
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.latest().map(|meta| self.without_files(meta)))
    }
}

pub struct Builder {
    machine: StateMachine,
    /// None: the last snapshot still holds.
    pending: Option<io::Result<PendingSnapshot>>,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotHandle;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let machine = &self.machine;
        let meta = match self.pending.take() {
            Some(pending) => {
                let pending = pending?;
                let finish = move |store: &StateStore| store.finish_snapshot(pending);
                machine.blocking(finish).await?
            }
            None => machine.latest().unwrap_or_default(),
        };
        Ok(machine.without_files(machine.keep(meta)))
    }
}
