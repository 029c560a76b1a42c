//! Which master key wraps the keys of the cluster, which ones are needed, and what a rotation has left to do.

use dfs_proto::v1;
use dfs_types::{DfsError, Position};

use crate::kv::KvRead;
use crate::rows::master_key::{DeletedKeys, MasterKeys};
use crate::rows::meta::{ClusterMeta, Field};
use crate::rows::{self, RowError};
pub use crate::rules::wrapped_keys::OldKey;
use crate::rules::wrapped_keys::{self, LAST};

/// The last rotation, or the one that goes on now; None before the first.
pub fn master_key(kv: &dyn KvRead) -> Result<Option<v1::MasterKeyRow>, DfsError> {
    Ok(rows::get::<MasterKeys>(kv, &Field)?)
}

/// The ids of the master keys without which parts of this state cannot be read. The first one wraps new keys.
pub fn master_keys_needed(kv: &dyn KvRead) -> Result<Vec<bytes::Bytes>, DfsError> {
    let Some(cluster) = rows::get::<ClusterMeta>(kv, &Field)? else { return Ok(Vec::new()) };
    let mut ids: Vec<_> = master_key(kv)?.map(|row| row.key_id).into_iter().collect();
    // The rotation replaces this id when it has wrapped everything again.
    if !ids.contains(&cluster.master_key_id) {
        ids.push(cluster.master_key_id);
    }
    Ok(ids)
}

const ROWS_AT_ONCE: usize = 256;

/// What a step of the rotation has to wrap again.
#[derive(Debug, Default)]
pub struct OldKeys {
    pub keys: Vec<OldKey>,
    /// Where the next step looks, and behind which row there.
    pub place: u32,
    pub after: Vec<u8>,
    /// No place is left.
    pub done: bool,
}

/// Looks for keys that another generation wrapped, at up to `limit` rows behind (`place`, `after`).
pub fn old_keys(
    kv: &dyn KvRead,
    place: u32,
    after: &[u8],
    generation: u32,
    limit: usize,
) -> Result<OldKeys, DfsError> {
    Ok(look(kv, place, after, limit, |found| found != generation)?)
}

fn look(
    kv: &dyn KvRead,
    place: u32,
    after: &[u8],
    limit: usize,
    wanted: impl Fn(u32) -> bool,
) -> Result<OldKeys, RowError> {
    let place = place.max(1);
    let (keys, last) = wrapped_keys::look(kv, place, after, limit, wanted)?;
    Ok(match last {
        Some(after) => OldKeys { keys, place, after, done: false },
        None => OldKeys { keys, place: place + 1, after: Vec::new(), done: place >= LAST },
    })
}

/// Whether this generation of the master key wrapped some key of the state. This can be so although
/// [`master_keys_needed`] does not name it: before feature level 3, a new line in the master key files was used at once.
pub fn has_wrapped(kv: &dyn KvRead, generation: u32) -> Result<bool, DfsError> {
    let mut found = OldKeys::default();
    while found.keys.is_empty() && !found.done {
        found = look(kv, found.place, &found.after, ROWS_AT_ONCE, |other| other == generation)?;
    }
    Ok(!found.keys.is_empty())
}

/// The ranges of rows that have wrapped keys, as bytes of their keys.
pub fn rows_with_wrapped_keys() -> Vec<(Vec<u8>, Vec<u8>)> {
    wrapped_keys::ranges()
}

/// What the members have to erase from their logs and older files: all that was replaced or deleted up to a position.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ToErase {
    /// Without delay, because somebody waits for the end of a rotation.
    pub now: Position,
    /// Within a bounded time, because keys were deleted.
    pub soon: Position,
}

pub fn to_erase(kv: &dyn KvRead) -> Result<ToErase, DfsError> {
    let rotated = master_key(kv)?.map_or(0, |row| row.done_position);
    let deleted = rows::get::<DeletedKeys>(kv, &Field)?.map_or(0, |row| row.position);
    Ok(ToErase { now: Position(rotated), soon: Position(deleted) })
}
