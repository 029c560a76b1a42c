//! Reads the name index (`rows/name_index.rs`) for lists, and for the leader's backfill.

use dfs_proto::v1;
use dfs_types::DfsError;

use crate::kv::{KvError, KvRead, Space};
use crate::ops::index_names::MAX_HEADS_PER_STEP;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rows::{self, Kind};

/// The next step of the backfill. None: no head from before feature level 12 waits for it.
pub fn names_to_index(kv: &dyn KvRead) -> Result<Option<v1::IndexNames>, DfsError> {
    let cluster = rows::get::<ClusterMeta>(kv, &Field)?.unwrap_or_default();
    Ok((!cluster.unindexed_from.is_empty()).then_some(v1::IndexNames { count: MAX_HEADS_PER_STEP }))
}

/// The keys of the first `limit` heads with `from <= key < to` that are live, or else delete markers if these are wanted.
pub(super) fn indexed_heads(
    kv: &dyn KvRead,
    (from, to): (&[u8], &[u8]),
    with_markers: bool,
    limit: usize,
) -> Result<Vec<Vec<u8>>, KvError> {
    let mut keys = Vec::new();
    for kind in [Some(Kind::LiveName), with_markers.then_some(Kind::MarkedName)].into_iter().flatten() {
        let (from, to) = (with_kind(from, Kind::Head, kind), with_kind(to, Kind::Head, kind));
        let found = kv.scan(Space::State, &from, &to, limit)?;
        keys.extend(found.iter().map(|(key, _)| with_kind(key, kind, Kind::Head)));
    }
    keys.sort();
    keys.truncate(limit);
    Ok(keys)
}

/// The same key or bound among the rows of another kind. The bound behind all rows of a kind has the next kind's byte.
fn with_kind(key: &[u8], old: Kind, new: Kind) -> Vec<u8> {
    let mut key = key.to_vec();
    key[0] = key[0] - old as u8 + new as u8;
    key
}
