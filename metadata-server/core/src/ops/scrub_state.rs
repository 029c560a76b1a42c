//! ScrubState: reads the next slice of all rows from this member's store, and writes its digest.
//!
//! The state hash covers what was written, not what the store still has. This write carries a row that is missing or
//! different into the hash, where the other members see it. Every member reads at the same position of the log, so none has
//! to keep a view. The cursor is a row, so a pass over a large state outlasts leaders and restarts.

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::kv::{KvError, KvRead, Space, WriteSet};
use crate::rights::Operation;
use crate::rows::meta::{Field, Scrub};
use crate::rows::{Kind, successor};
use crate::rules::forms::Check;

/// A slice ends with the scan that reaches one of these bounds, because other commands wait behind it. Like the limits of
/// [`rows_per_scan`], they can change only with a feature level.
const SLICE_ROWS: usize = 2048;
const SLICE_BYTES: usize = 512 << 10;

pub(super) fn check(_: &v1::ScrubState) -> Check {
    Ok(())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, _: &v1::ScrubState) -> OpResult {
    ctx.require(Operation::Background)?;
    let mut row = ctx.get::<Scrub>(&Field)?.unwrap_or_default();
    let (digest, next) = match slice(ctx.kv(), &row.next) {
        Ok((rows, next)) => (rows.digest().to_vec(), next),
        // The store has noted the damage, and this member will be replaced. Until then the others may need it, so a row that
        // only the scrub reads must not stop its state.
        Err(error) if error.is_damage => (Vec::new(), Vec::new()),
        Err(error) => return Err(error.into()),
    };
    if next.is_empty() {
        row.finished_ms = ctx.clock.cluster_ms;
    }
    (row.digest, row.next) = (digest.into(), next.into());
    ctx.put::<Scrub>(&Field, &row);
    Ok(v1::CommandResult::default())
}

fn rows_per_scan(kind: Kind) -> usize {
    match kind {
        // These can have tens of KiB each.
        Kind::Page | Kind::Inline | Kind::PublishedPage | Kind::Change => 16,
        _ => 256,
    }
}

/// The rows from `cursor` on, and the next cursor, which is empty at the end of the state. Each kind has scans of its own,
/// because the store then skips the tombstones at the front of a queue.
fn slice(kv: &dyn KvRead, cursor: &[u8]) -> Result<(WriteSet, Vec<u8>), KvError> {
    let (mut rows, mut bytes) = (WriteSet::default(), 0);
    for space in Space::ALL {
        for kind in (0..=u8::MAX).filter_map(|byte| Kind::of(&[byte])) {
            let first = [space as u8, kind as u8];
            let (mut from, to) = (cursor.max(&first[..]).to_vec(), successor(&first));
            while from < to {
                if rows.len() >= SLICE_ROWS || bytes >= SLICE_BYTES {
                    return Ok((rows, from));
                }
                let found = kv.scan(space, &from[1..], &to[1..], rows_per_scan(kind))?;
                from = match found.get(rows_per_scan(kind) - 1) {
                    Some((last, _)) => [&first[..1], &last[..], &[0]].concat(),
                    None => to.clone(),
                };
                for (key, value) in found {
                    bytes += key.len() + value.len();
                    rows.put(space, key.to_vec(), value);
                }
            }
        }
    }
    Ok((rows, Vec::new()))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use dfs_proto::v1::command;

    use super::*;
    use crate::apply::{ENTRY_FORMAT, apply_entry};
    use crate::kv::{KvPair, MemoryKv};
    use crate::query;
    use crate::rules::features::RELEASE_0_9;
    use crate::testing::World;

    fn key(kind: Kind, number: u16) -> Vec<u8> {
        [&[kind as u8][..], &number.to_be_bytes()].concat()
    }

    /// More rows than one slice has, and more bytes.
    fn large_state() -> MemoryKv {
        let mut writes = WriteSet::default();
        (0..5000).for_each(|number| writes.put(Space::State, key(Kind::Chunk, number), "row".into()));
        (0..100).for_each(|number| {
            writes.put(Space::Inline, key(Kind::Inline, number), vec![7; 16 << 10].into())
        });
        let mut kv = World::at_level(RELEASE_0_9).kv;
        kv.apply(writes);
        kv
    }

    fn entry() -> v1::Entry {
        let kind = Some(command::Kind::ScrubState(v1::ScrubState {}));
        let command = v1::Command { principal_id: vec![0; 16].into(), kind, ..Default::default() };
        v1::Entry { format: ENTRY_FORMAT, commands: vec![command] }
    }

    fn hash_after_a_pass(mut kv: MemoryKv) -> [u8; 32] {
        for index in 100..120 {
            kv.apply(apply_entry(&kv, index, &entry()).unwrap().writes);
            if query::scrub(&kv).unwrap().next.is_empty() {
                return query::compared_hash(&kv).unwrap().unwrap();
            }
        }
        panic!("the pass does not end");
    }

    #[test]
    fn bounded_slices_cover_every_row_once() {
        let kv = large_state();
        let (mut all, mut count, mut cursor) = (MemoryKv::new(), 0, Vec::new());
        loop {
            let (rows, next) = slice(&kv, &cursor).unwrap();
            let bytes: usize = rows.map.values().flatten().map(Bytes::len).sum();
            assert!(rows.len() < SLICE_ROWS + 256 && bytes < 2 * SLICE_BYTES, "{} {bytes}", rows.len());
            count += rows.len();
            all.apply(rows);
            cursor = next;
            if cursor.is_empty() {
                break;
            }
        }
        assert!(all == kv && count == kv.len(), "{count} of {} rows", kv.len());
    }

    #[test]
    fn a_pass_carries_any_difference_of_the_store_into_the_state_hash() {
        let kv = large_state();
        let whole = hash_after_a_pass(kv.clone());
        assert_eq!(hash_after_a_pass(kv.clone()), whole);
        for (space, key, value) in [
            (Space::State, key(Kind::Chunk, 0), None),
            (Space::State, key(Kind::Chunk, 4999), None),
            (Space::State, key(Kind::Chunk, 2500), Some("other")),
            (Space::State, key(Kind::ToPublish, 1), Some("one too many")),
            (Space::Inline, key(Kind::Inline, 99), None),
        ] {
            let mut changed = kv.clone();
            changed.apply(WriteSet { map: [((space, key.clone()), value.map(Bytes::from))].into() });
            assert_eq!(query::compared_hash(&changed).unwrap(), query::compared_hash(&kv).unwrap());
            assert_ne!(hash_after_a_pass(changed), whole, "{key:?}");
        }
    }

    /// A store whose contents of small files cannot be scanned.
    struct Failing(MemoryKv, KvError);

    impl KvRead for Failing {
        fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
            self.0.get(space, key)
        }

        fn scan(&self, space: Space, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<KvPair>, KvError> {
            if space == Space::Inline { Err(self.1.clone()) } else { self.0.scan(space, from, to, limit) }
        }
    }

    #[test]
    fn damage_changes_the_hash_and_other_errors_of_the_store_apply_nothing() {
        let kv = World::at_level(RELEASE_0_9).kv;
        let applied =
            |is_damage| apply_entry(&Failing(kv.clone(), KvError::new("a test", is_damage)), 100, &entry());
        let mut damaged = kv.clone();
        damaged.apply(applied(true).unwrap().writes);
        assert_ne!(query::compared_hash(&damaged).unwrap().unwrap(), hash_after_a_pass(kv.clone()));
        assert!(applied(false).is_err());
    }
}
