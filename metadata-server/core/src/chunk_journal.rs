//! The keys of the chunk rows that were written last. With them, the result of a pass over all chunks can be kept true without
//! another pass. It is memory of the store's owner, and no part of the state.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Mutex, PoisonError};

use dfs_types::Position;

use crate::kv::{Space, WriteSet};
use crate::rows::chunks::Chunks;
use crate::rows::meta::{AppliedMeta, Field};
use crate::rows::{self, ChunkKey};

/// 7 MiB at most. The leader reads the journal every second.
const CAPACITY: usize = 1 << 17;

#[derive(Default)]
pub struct ChunkJournal(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    /// Oldest first, each with the last position of its batch.
    written: VecDeque<(u64, ChunkKey)>,
    evicted_through: u64,
}

impl ChunkJournal {
    /// To be called for each batch of applied entries, before any view shows it.
    pub fn record(&self, writes: &WriteSet) {
        let mut keys = rows::written::<Chunks>(writes)
            .filter_map(|(key, _)| rows::decode_key::<Chunks>(key).ok())
            .peekable();
        let Some(position) = keys.peek().and_then(|_| last_position(writes)) else { return };
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for key in keys {
            if entries.written.len() == CAPACITY
                && let Some((evicted, _)) = entries.written.pop_front()
            {
                entries.evicted_through = evicted;
            }
            entries.written.push_back((position, key));
        }
    }

    /// The rows that may differ between two views of this store, given by [`crate::query::applied`]. None: some were evicted.
    pub fn between(&self, older: Position, newer: Position) -> Option<BTreeSet<ChunkKey>> {
        let entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if entries.evicted_through > older.0 {
            return None;
        }
        let end_of = |view: Position| entries.written.partition_point(|(position, _)| *position <= view.0);
        let found = entries.written.range(..end_of(newer)).skip(end_of(older));
        let keys: Vec<ChunkKey> = found.map(|(_, key)| *key).collect();
        // Apply does not wait for the sorting.
        drop(entries);
        Some(BTreeSet::from_iter(keys))
    }
}

fn last_position(writes: &WriteSet) -> Option<u64> {
    let key = rows::key_bytes::<AppliedMeta>(&Field);
    let (_, applied) = rows::decode::<AppliedMeta>(&key, writes.get(Space::State, &key)??).ok()?;
    Some(applied.position)
}

#[cfg(test)]
mod tests {
    use dfs_types::{ChunkId, RealmId};

    use super::*;
    use crate::kv::{MemoryKv, Overlay};

    #[test]
    fn it_has_every_write_between_two_views_or_says_that_it_has_not() {
        let (journal, kv) = (ChunkJournal::default(), MemoryKv::new());
        let record = |position, chunks: u8| {
            let mut batch = Overlay::new(&kv);
            let mut applied = rows::get::<AppliedMeta>(&kv, &Field).unwrap().unwrap_or_default();
            applied.position = position;
            rows::put::<AppliedMeta>(&mut batch, &Field, &applied);
            for chunk in 0..chunks {
                rows::delete::<Chunks>(
                    &mut batch,
                    &ChunkKey::new(RealmId([chunks; 16]), ChunkId([chunk; 32])),
                );
            }
            journal.record(batch.writes());
        };
        let count = |older, newer| journal.between(Position(older), Position(newer)).map(|keys| keys.len());
        record(1, 1);
        record(2, 2);
        assert_eq!([count(0, 2), count(0, 1), count(1, 2), count(2, 1)], [3, 1, 2, 0].map(Some));
        (3..).take(CAPACITY / 128).for_each(|position| record(position, 128));
        assert_eq!([count(1, 3), count(2, 3)], [None, Some(128)]);
    }
}
