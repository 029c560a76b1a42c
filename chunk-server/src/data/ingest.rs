//! Takes the bytes of one chunk into the store. They are hashed and written in batches while the next batch arrives. Puts
//! and copies both use this. A chunk that is in memory as a whole needs only its [`Target`].
//!
//! Crash promise: the chunk is not there before [`Ingest::finish`] has answered. If this is dropped before, nothing is
//! left.

use std::sync::Arc;

use bytes::Bytes;
use chunk_format::tree::{GROUP_BYTES, GroupHash, GroupHasher};
use dfs_types::limits::INGEST_BATCH_BYTES;
use dfs_types::{DfsError, ErrorCode, Position};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::blocking::BlockingPool;
use crate::node::faults::Faults;
use crate::store::{ChunkKey, ChunkStore, ChunkStoreExt as _, ChunkWriter};
use crate::telemetry;
use crate::upkeep::quarantine_if_damaged;

/// The writing end of one chunk. Holds at most two batches: one being written, one arriving.
pub struct Ingest {
    target: Target,
    pool: BlockingPool,
    received: u64,
    batch: Vec<Bytes>,
    batch_bytes: usize,
    /// The batch before, with the engine that will come back from it. None before the first.
    writing: Option<JoinHandle<Result<Engine, DfsError>>>,
}

#[derive(Clone)]
pub struct Target {
    pub store: Arc<dyn ChunkStore>,
    pub key: ChunkKey,
    pub sealed_length: u64,
    pub epoch: Position,
}

/// These block, so they run on the pool.
impl Target {
    /// Raises the epoch of the chunk, if the store has a good copy. False: its bytes are needed.
    ///
    /// The copy is read and hashed, because a receipt for a rotten one would make the writer drop its good bytes.
    pub fn touch_if_held(&self, faults: &Faults) -> Result<bool, DfsError> {
        match self.store.get(&self.key)? {
            // If the length is another one, the header is wrong.
            Some(meta) if !meta.quarantined && meta.sealed_length == self.sealed_length => {
                if quarantine_if_damaged(&*self.store, &self.key)? {
                    // This put may fail before it has replaced the copy.
                    telemetry::fault_found(true);
                    faults.report(self.key, true);
                    return Ok(false);
                }
                Ok(self.store.touch(&self.key, self.epoch)?)
            }
            _ => Ok(false),
        }
    }

    /// Makes the chunk durable, if these bytes hash to its id.
    pub fn store(&self, bytes: Bytes) -> Result<(), DfsError> {
        let mut engine = Engine::begin(self)?;
        engine.take(&[bytes])?;
        engine.finish(self)
    }

    /// Makes the chunk durable without hashing it. This process must have computed `groups` from these very bytes. The store
    /// checks that they make the id.
    pub fn store_hashed(&self, parts: &[Bytes], groups: &[GroupHash]) -> Result<(), DfsError> {
        let mut writer = self.store.begin(&self.key, self.sealed_length, self.epoch)?;
        writer.write_batch(parts)?;
        commit(writer, groups)
    }
}

fn commit(writer: Box<dyn ChunkWriter>, groups: &[GroupHash]) -> Result<(), DfsError> {
    let started = Instant::now();
    writer.finish(groups)?;
    telemetry::sync_finished(started.elapsed());
    Ok(())
}

struct Engine {
    writer: Box<dyn ChunkWriter>,
    hasher: GroupHasher,
}

impl Engine {
    /// This is called with the first batch, so that a small chunk needs a blocking thread only once.
    fn begin(target: &Target) -> Result<Self, DfsError> {
        let writer = target.store.begin(&target.key, target.sealed_length, target.epoch)?;
        Ok(Self { writer, hasher: GroupHasher::with_length(target.sealed_length) })
    }

    fn take(&mut self, batch: &[Bytes]) -> Result<(), DfsError> {
        for slice in batch {
            self.hasher.update(slice);
        }
        Ok(self.writer.write_batch(batch)?)
    }

    /// Makes the chunk durable, if its bytes hash to its id.
    fn finish(self, target: &Target) -> Result<(), DfsError> {
        let (id, groups) = self.hasher.finish();
        if id != target.key.chunk {
            return Err(DfsError::new(
                ErrorCode::Integrity,
                format!("the bytes sent for chunk {} do not hash to it", target.key.chunk),
            ));
        }
        commit(self.writer, &groups)
    }
}

impl Ingest {
    pub fn new(pool: BlockingPool, target: Target) -> Self {
        Self { target, pool, received: 0, batch: Vec::new(), batch_bytes: 0, writing: None }
    }

    /// Takes the next bytes. Waits while the disk is behind by more than a batch.
    ///
    /// # Errors
    /// `invalid_argument` for more bytes than announced; the store's, for an earlier batch.
    pub async fn push(&mut self, slice: Bytes) -> Result<(), DfsError> {
        self.received += slice.len() as u64;
        if self.received > self.target.sealed_length {
            return Err(self.wrong_length("more"));
        }
        self.batch_bytes += slice.len();
        self.batch.push(slice);
        // Most chunks are whole batches and a few tags, which go along with the last one.
        let is_last = self.target.sealed_length - self.received <= GROUP_BYTES;
        if self.batch_bytes < INGEST_BATCH_BYTES || is_last {
            return Ok(());
        }
        let engine = self.written().await?;
        self.batch_bytes = 0;
        let (batch, target, pool) = (std::mem::take(&mut self.batch), self.target.clone(), self.pool.clone());
        self.writing = Some(tokio::spawn(async move {
            pool.run(move || {
                let mut engine = engine.map_or_else(|| Engine::begin(&target), Ok)?;
                engine.take(&batch)?;
                Ok::<_, DfsError>(engine)
            })
            .await
        }));
        Ok(())
    }

    /// Checks length and hash, and makes the chunk durable.
    ///
    /// # Errors
    /// `invalid_argument` if bytes are missing, `integrity` if they do not hash to the chunk id, and
    /// the store's. After any error nothing is kept.
    pub async fn finish(mut self) -> Result<(), DfsError> {
        if self.received != self.target.sealed_length {
            return Err(self.wrong_length("fewer"));
        }
        let engine = self.written().await?;
        let Self { target, pool, batch, .. } = self;
        pool.run(move || {
            let mut engine = engine.map_or_else(|| Engine::begin(&target), Ok)?;
            engine.take(&batch)?;
            engine.finish(&target)
        })
        .await
    }

    async fn written(&mut self) -> Result<Option<Engine>, DfsError> {
        let Some(job) = self.writing.take() else { return Ok(None) };
        let engine =
            job.await.map_err(|_| DfsError::new(ErrorCode::Internal, "a disk task failed: see the log"))?;
        engine.map(Some)
    }

    fn wrong_length(&self, word: &str) -> DfsError {
        let Target { key, sealed_length, .. } = &self.target;
        DfsError::new(
            ErrorCode::InvalidArgument,
            format!("chunk {}: {word} bytes came than the {sealed_length} announced", key.chunk),
        )
    }
}
