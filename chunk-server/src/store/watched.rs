//! A store that can be closed while callers still hold it. After the first answer that says "the index is damaged" it
//! refuses all calls. The keeper (`server/keeper.rs`) hears of that, and also when nobody holds the store any more, so that
//! it can be opened again. The keeper hears too when the store stops taking changes, and decides when to close it.
//! Its writes are tracked, so that the node can report one that stalls. Compaction is not, because a step may take long.
//!
//! Crash promise: that of the store inside. A refused call did nothing.

use std::fs::File;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use dfs_types::Position;
use server_kit::write_stalls::{PendingWrite, WriteStalls};
use tokio::sync::{Notify, oneshot};

use super::check::{Scrub, SweepCursor};
use super::{Change, Changed, ChunkKey, ChunkMeta, ChunkStore, ChunkWriter, Compaction, StoreError, Usage};

/// Behind a write that has been stalled for so long, others are refused. They would hang too, and leave no thread for reads.
const REFUSE_AFTER: Duration = Duration::from_secs(10);

/// The store as its callers see it.
pub struct WatchedStore {
    shared: Arc<Shared>,
}

/// The keeper's end.
pub struct Watch {
    signal: Arc<Signal>,
    gone: oneshot::Receiver<()>,
}

#[derive(Default)]
struct Signal {
    /// All calls are refused.
    closed: AtomicBool,
    stopped: AtomicBool,
    notify: Notify,
}

/// What the keeper must do something about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Trouble {
    /// The index is damaged; the store is closed.
    Damaged,
    /// The store takes no changes, and can still be read.
    Stopped,
}

/// Held by the store and by every writer. Fields drop in this order: the store is closed before another process may
/// open the directory, and before anybody hears that it is gone.
struct Shared {
    store: Arc<dyn ChunkStore>,
    signal: Arc<Signal>,
    stalls: WriteStalls,
    _lock: Arc<File>,
    _gone: oneshot::Sender<()>,
}

struct WatchedWriter {
    inner: Box<dyn ChunkWriter>,
    shared: Arc<Shared>,
}

impl WatchedStore {
    /// Takes the only handle on `store`, and holds the lock of its directory as long as somebody uses it.
    pub fn new(store: Arc<dyn ChunkStore>, lock: Arc<File>, stalls: WriteStalls) -> (Self, Watch) {
        let signal = Arc::new(Signal::default());
        let (sender, gone) = oneshot::channel();
        let shared = Arc::new(Shared { store, signal: signal.clone(), stalls, _lock: lock, _gone: sender });
        (Self { shared }, Watch { signal, gone })
    }
}

impl Watch {
    /// Waits until an answer says that the index is damaged, or that the store takes no changes. Every further answer of
    /// the second kind is reported again.
    pub async fn trouble(&self) -> Trouble {
        loop {
            if self.signal.closed.load(Ordering::Acquire) {
                return Trouble::Damaged;
            }
            if self.signal.stopped.swap(false, Ordering::AcqRel) {
                return Trouble::Stopped;
            }
            self.signal.notify.notified().await;
        }
    }

    /// From now on the store refuses all calls.
    pub fn close(&self) {
        self.signal.closed.store(true, Ordering::Release);
    }

    /// Waits until the store and all its writers are dropped. That is soon, because each further step of a call is refused.
    pub async fn gone(self) {
        // The sender is never used, only dropped.
        let _ = self.gone.await;
    }
}

impl Shared {
    fn call<T>(&self, work: impl FnOnce(&dyn ChunkStore) -> Result<T, StoreError>) -> Result<T, StoreError> {
        self.open()?;
        self.heard(work(self.store.as_ref()))
    }

    fn admit_write(&self) -> Result<PendingWrite, StoreError> {
        match self.stalls.stalled_for().filter(|age| *age >= REFUSE_AFTER) {
            Some(age) => {
                Err(StoreError::Io(format!("an earlier write has been stalled for {} s", age.as_secs())))
            }
            None => Ok(self.stalls.begin()),
        }
    }

    fn open(&self) -> Result<(), StoreError> {
        if self.signal.closed.load(Ordering::Acquire) {
            return Err(StoreError::IndexDamaged("the store is closed and is opened again".to_owned()));
        }
        Ok(())
    }

    fn heard<T>(&self, result: Result<T, StoreError>) -> Result<T, StoreError> {
        match &result {
            Err(StoreError::IndexDamaged(why)) if !self.signal.closed.swap(true, Ordering::AcqRel) => {
                tracing::error!(why, "the chunk index is damaged: the store is closed and opened again");
                // If the keeper is not waiting yet, it gets this later.
                self.signal.notify.notify_one();
            }
            Err(StoreError::Broken(_)) => self.stopped(),
            _ => {}
        }
        result
    }

    fn stopped(&self) {
        self.signal.stopped.store(true, Ordering::Release);
        self.signal.notify.notify_one();
    }
}

impl ChunkStore for WatchedStore {
    fn begin(
        &self,
        key: &ChunkKey,
        sealed_length: u64,
        epoch: Position,
    ) -> Result<Box<dyn ChunkWriter>, StoreError> {
        let _pending = self.shared.admit_write()?;
        let inner = self.shared.call(|store| store.begin(key, sealed_length, epoch))?;
        Ok(Box::new(WatchedWriter { inner, shared: self.shared.clone() }))
    }

    fn get(&self, key: &ChunkKey) -> Result<Option<ChunkMeta>, StoreError> {
        self.shared.call(|store| store.get(key))
    }

    fn read(&self, key: &ChunkKey, offset: u64, len: usize) -> Result<Bytes, StoreError> {
        self.shared.call(|store| store.read(key, offset, len))
    }

    fn read_direct(&self, key: &ChunkKey, offset: u64, len: usize) -> Result<Bytes, StoreError> {
        self.shared.call(|store| store.read_direct(key, offset, len))
    }

    fn prefetch(&self, key: &ChunkKey, range: Range<u64>) {
        if self.shared.open().is_ok() {
            self.shared.store.prefetch(key, range);
        }
    }

    fn groups(&self, key: &ChunkKey) -> Result<Vec<[u8; 32]>, StoreError> {
        self.shared.call(|store| store.groups(key))
    }

    fn change(&self, key: &ChunkKey, change: Change) -> Result<Changed, StoreError> {
        let _pending = self.shared.admit_write()?;
        self.shared.call(|store| store.change(key, change))
    }

    fn list(&self, after: Option<&ChunkKey>, limit: usize) -> Result<Vec<(ChunkKey, ChunkMeta)>, StoreError> {
        self.shared.call(|store| store.list(after, limit))
    }

    fn sweep(
        &self,
        from: Option<SweepCursor>,
        budget_bytes: u64,
    ) -> Result<Option<Scrub<SweepCursor>>, StoreError> {
        self.shared.call(|store| store.sweep(from, budget_bytes))
    }

    fn usage(&self) -> Result<Usage, StoreError> {
        let usage = self.shared.call(|store| store.usage())?;
        if usage.stopped {
            self.shared.stopped();
        }
        Ok(usage)
    }

    fn compact(&self) -> Result<Compaction, StoreError> {
        self.shared.call(|store| store.compact())
    }
}

impl ChunkWriter for WatchedWriter {
    fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        self.shared.open()?;
        let _pending = self.shared.stalls.begin();
        let result = self.inner.write(bytes);
        self.shared.heard(result)
    }

    fn write_batch(&mut self, batch: &[Bytes]) -> Result<(), StoreError> {
        self.shared.open()?;
        let _pending = self.shared.stalls.begin();
        let result = self.inner.write_batch(batch);
        self.shared.heard(result)
    }

    fn finish(self: Box<Self>, groups: &[[u8; 32]]) -> Result<ChunkMeta, StoreError> {
        self.shared.open()?;
        let _pending = self.shared.stalls.begin();
        let Self { inner, shared } = *self;
        shared.heard(inner.finish(groups))
    }
}
