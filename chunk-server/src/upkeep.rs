//! Background work on the store. Compaction gives space back. Scrub reads everything again and again, so that damaged
//! chunks are found while other copies are good. Both are slow on purpose, and wait while callers use the disk.

mod scrubber;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use dfs_types::DfsError;
use server_kit::{Next, Work};

use crate::blocking::BlockingPool;
use crate::node::Node;
use crate::store::check::{self, Verdict};
use crate::store::{ChunkKey, ChunkStore, ChunkStoreExt, StoreError};
use crate::telemetry;
pub use scrubber::{SWEEP_UNIT_BYTES, Scrubber};

pub const SCRUB_PERIOD_DAYS: u64 = 14;

/// How fast, and how often. Bytes per second.
#[derive(Clone, Debug)]
pub struct Pace {
    pub compact_bytes_per_sec: u64,
    /// Between two looks that found nothing to compact.
    pub compact_idle: Duration,
    /// Within which every chunk is read once.
    pub scrub_period: Duration,
    /// None: what the period needs.
    pub scrub_bytes_per_sec: Option<u64>,
    /// Between the end of one pass over everything and the next.
    pub scrub_idle: Duration,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            compact_bytes_per_sec: 64 << 20,
            compact_idle: Duration::from_secs(10),
            scrub_period: Duration::from_secs(SCRUB_PERIOD_DAYS * 86_400),
            scrub_bytes_per_sec: None,
            scrub_idle: Duration::from_secs(3600),
        }
    }
}

const WHILE_OPENING: Duration = Duration::from_millis(200);

pub struct Compactor {
    pub node: Arc<Node>,
    pub pool: BlockingPool,
    pub pace: Pace,
}

impl Work for Compactor {
    /// One unit: at most one segment.
    async fn step(&mut self) -> Result<Next, DfsError> {
        let Some(store) = self.node.opened_store() else { return Ok(Next::After(WHILE_OPENING)) };
        let done = self.pool.run(move || store.compact()).await?;
        for key in &done.quarantined {
            telemetry::fault_found(true);
            self.node.faults.report(*key, true);
        }
        if done.bytes_freed == 0 {
            return Ok(Next::After(self.pace.compact_idle));
        }
        telemetry::compacted(done.bytes_freed);
        tracing::info!(copied = done.bytes_copied, freed = done.bytes_freed, "compacted");
        Ok(Next::After(spread(done.bytes_copied, self.pace.compact_bytes_per_sec)))
    }
}

/// Reads and hashes one chunk that is not quarantined yet. If it is bad or cannot be read, it is quarantined, durably.
pub fn quarantine_if_damaged(store: &dyn ChunkStore, key: &ChunkKey) -> Result<bool, StoreError> {
    let Verdict::Bad(why) = check::verify(store, key)? else { return Ok(false) };
    let is_bad = quarantine_if_still_bad(store, key)?;
    if is_bad {
        tracing::error!(chunk = %key, why, "a stored chunk is damaged, and now quarantined");
    }
    Ok(is_bad)
}

/// Quarantines a chunk that was found to be bad, unless it is good now. A put may have quarantined and replaced the copy
/// meanwhile, and the new one can be the only copy of an acknowledged file. Only a quarantined copy is replaced, so it is
/// enough that one caller at a time reads again and decides.
fn quarantine_if_still_bad(store: &dyn ChunkStore, key: &ChunkKey) -> Result<bool, StoreError> {
    static DECIDING: Mutex<()> = Mutex::new(());
    let _alone = DECIDING.lock().unwrap_or_else(PoisonError::into_inner);
    if store.get(key)?.is_some_and(|meta| meta.quarantined) {
        return Ok(true);
    }
    let is_bad = matches!(check::verify(store, key)?, Verdict::Bad(_));
    if is_bad {
        store.quarantine(key)?;
    }
    Ok(is_bad)
}

/// The pause after `bytes` that keeps the speed at `per_sec`.
fn spread(bytes: u64, per_sec: u64) -> Duration {
    Duration::from_millis(bytes.saturating_mul(1000) / per_sec.max(1))
}
