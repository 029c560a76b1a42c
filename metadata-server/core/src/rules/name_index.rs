//! Keeps the name index (`rows/name_index.rs`) equal to the heads, from feature level 12 on.
//!
//! [`settle`] runs after each command and looks at the heads that it wrote, so no operation can forget the index. Older heads
//! are backfilled in the order of their keys (`ops/index_names.rs`). Commands update the index on both sides of that point,
//! so it never has a wrong row, but only before that point does it have all rows.

use bytes::Bytes;
use dfs_types::BucketId;

use super::features::RELEASE_0_12;
use crate::kv::{KvRead, Space};
use crate::ops::ctx::Ctx;
use crate::rows::heads::Heads;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rows::name_index::{LiveNames, MarkedNames};
use crate::rows::{self, RowError};

/// The part of the index that a name belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NameState {
    Live,
    Marked,
}

impl NameState {
    /// Of this row of [`Heads`]. None: the name is in the trash. Lists show a head that cannot be read, so it counts as live.
    pub fn of(key: &[u8], head: &Bytes) -> Option<Self> {
        match rows::decode::<Heads>(key, head) {
            Ok((_, head)) if head.deleted => head.marker.then_some(Self::Marked),
            _ => Some(Self::Live),
        }
    }
}

/// Brings the index up to date with the heads that the command has written.
pub(crate) fn settle(ctx: &mut Ctx<'_>) -> Result<(), RowError> {
    if rows::written::<Heads>(ctx.writes()).next().is_none() || ctx.feature_level()? < RELEASE_0_12 {
        return Ok(());
    }
    let mut changes = Vec::new();
    for (key, head) in rows::written::<Heads>(ctx.writes()) {
        let old = ctx.before.get(Space::State, key)?.and_then(|head| NameState::of(key, &head));
        let new = head.and_then(|head| NameState::of(key, head));
        if old != new {
            changes.push((rows::decode_key::<Heads>(key)?, old, new));
        }
    }
    for (name, old, new) in changes {
        match old {
            Some(NameState::Live) => ctx.delete::<LiveNames>(&name),
            Some(NameState::Marked) => ctx.delete::<MarkedNames>(&name),
            None => {}
        }
        add(ctx, &name, new);
    }
    Ok(())
}

pub(crate) fn add(ctx: &mut Ctx<'_>, name: &(BucketId, rows::Tail), state: Option<NameState>) {
    match state {
        Some(NameState::Live) => ctx.put::<LiveNames>(name, &()),
        Some(NameState::Marked) => ctx.put::<MarkedNames>(name, &()),
        None => {}
    }
}

/// Where the backfill begins. Empty: there is no head.
pub(crate) fn first_to_index(kv: &dyn KvRead) -> Result<Bytes, RowError> {
    let (from, to) = rows::prefix_range::<Heads>(&());
    Ok(kv.scan(Space::State, &from, &to, 1)?.pop().map(|(key, _)| key).unwrap_or_default())
}

/// Whether the index has all heads whose keys are below `end`.
pub(crate) fn is_complete_below(kv: &dyn KvRead, end: &[u8]) -> Result<bool, RowError> {
    let cluster = rows::get::<ClusterMeta>(kv, &Field)?.unwrap_or_default();
    let unindexed = &cluster.unindexed_from[..];
    Ok(cluster.feature_level >= RELEASE_0_12 && (unindexed.is_empty() || end <= unindexed))
}
