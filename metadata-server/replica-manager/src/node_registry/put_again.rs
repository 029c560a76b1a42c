//! Chunks in the trash that a put is storing again, as the retry of a failed one does. A purge before its next page would void its
//! receipts, and a gateway no longer has the bytes to send them again. So the purge waits. No data depends on this.

use dfs_proto::v1;
use dfs_types::MonotonicMillis;
use metadata_core::rows::ChunkKey;

use super::registry::NodeRegistry;

const MAX_NOTED: usize = 65_536;
/// Plans alone keep a chunk for at most so many trash periods.
const MAX_PERIODS: u64 = 5;

/// When a chunk was planned first and last during one stay in the trash.
pub(super) struct PlanTimes {
    first: MonotonicMillis,
    last: MonotonicMillis,
}

impl NodeRegistry {
    /// `since` is the position at which the chunk got into the trash.
    pub fn note_put_again(&self, since: u64, key: ChunkKey, now: MonotonicMillis) {
        let noted = &mut self.lock().put_again;
        if noted.len() >= MAX_NOTED {
            noted.pop_first();
        }
        noted.entry((since, key)).or_insert(PlanTimes { first: now, last: now }).last = now;
    }

    /// Takes out those that were planned within the last period. Says whether there were any.
    pub fn spare_put_again(
        &self,
        due: &mut Vec<v1::TrashedChunk>,
        period_ms: u64,
        now: MonotonicMillis,
    ) -> bool {
        let (known, count) = (self.lock(), due.len());
        let is_awaited = |times: &PlanTimes| {
            now.saturating_sub(times.last) < period_ms
                && now.saturating_sub(times.first) / MAX_PERIODS < period_ms
        };
        due.retain(|trashed| {
            let key = trashed
                .chunk
                .as_ref()
                .and_then(|key| ChunkKey::from_slices(&key.realm_id, &key.chunk_id).ok());
            !key.and_then(|key| known.put_again.get(&(trashed.since, key))).is_some_and(is_awaited)
        });
        due.len() < count
    }
}

#[cfg(test)]
mod tests {
    use dfs_types::{ChunkId, RealmId};

    use super::*;

    #[test]
    fn a_plan_delays_the_purge_for_a_bounded_time() {
        let (registry, key) =
            (NodeRegistry::default(), ChunkKey { realm: RealmId([1; 16]), chunk: ChunkId([2; 32]) });
        let is_spared = |since, now| {
            registry.spare_put_again(&mut vec![v1::TrashedChunk { chunk: Some(key.into()), since }], 100, now)
        };
        registry.note_put_again(7, key, 1000);
        assert_eq!([is_spared(7, 1099), is_spared(7, 1100), is_spared(8, 1099)], [true, false, false]);
        registry.note_put_again(7, key, 1450);
        assert_eq!([is_spared(7, 1499), is_spared(7, 1500)], [true, false]);
    }
}
