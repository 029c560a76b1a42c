//! When copies were last verified. It follows from the scrub progress in heartbeats, so the state has no row for it.

use std::collections::BTreeMap;

use dfs_proto::v1;
use dfs_types::NodeId;
use metadata_core::query::{ChunkView, CopyView};
use metadata_core::rows::ChunkKey;

use super::registry::NodeRegistry;

/// A time further in the future comes from a wrong clock, and says nothing.
const MAX_CLOCK_SKEW_MS: u64 = 60_000;

/// The times for one request. It looks each node up once.
pub struct VerifiedTimes {
    registry: NodeRegistry,
    now_unix_ms: u64,
    /// By incarnation number.
    progress: BTreeMap<u32, Option<v1::ScrubProgress>>,
}

impl VerifiedTimes {
    pub fn new(registry: NodeRegistry, now_unix_ms: u64) -> Self {
        Self { registry, now_unix_ms, progress: BTreeMap::new() }
    }

    /// The oldest time of the chunk's copies on nodes that are not down. 0: unknown for one of them, or there is none.
    pub fn of_chunk(&mut self, chunk: &ChunkView) -> u64 {
        let readable = chunk.pieces().filter(|(_, copy)| copy.holder.is_read());
        readable.map(|(key, copy)| self.of_copy(&key, copy)).min().unwrap_or(0)
    }

    fn of_copy(&mut self, key: &ChunkKey, copy: &CopyView) -> u64 {
        let progress = self.progress.entry(copy.holder.number).or_insert_with(|| {
            let life = self.registry.life(&NodeId::new(copy.holder.node_id.as_str()).ok()?)?;
            life.scrub.filter(|_| life.incarnation == copy.holder.incarnation)
        });
        let verified = progress.as_ref().map_or(0, |progress| progress.verified_unix_ms(key));
        let is_credible = !copy.doubted && verified <= self.now_unix_ms.saturating_add(MAX_CLOCK_SKEW_MS);
        if is_credible { verified.min(self.now_unix_ms) } else { 0 }
    }
}
