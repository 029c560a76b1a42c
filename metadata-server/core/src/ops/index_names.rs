//! IndexNames: one bounded step of the backfill that adds the heads from before feature level 12 to the name index
//! (`rules/name_index.rs`).

use bytes::Bytes;
use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::kv::Space;
use crate::rights::Operation;
use crate::rows;
use crate::rows::heads::Heads;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rules::forms::{Check, invalid};
use crate::rules::name_index::{self, NameState};

/// With the longest keys, one step writes about 1 MiB.
pub(crate) const MAX_HEADS_PER_STEP: u32 = 1024;

pub(super) fn check(c: &v1::IndexNames) -> Check {
    if (1..=MAX_HEADS_PER_STEP).contains(&c.count) {
        return Ok(());
    }
    Err(invalid(format!("a step of {} names, 1 to {MAX_HEADS_PER_STEP} are allowed", c.count)))
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::IndexNames) -> OpResult {
    ctx.require(Operation::Background)?;
    let mut cluster = ctx.must_get::<ClusterMeta>(&Field)?;
    if cluster.unindexed_from.is_empty() {
        return Ok(v1::CommandResult::default());
    }
    let (count, (_, end)) = (c.count as usize, rows::prefix_range::<Heads>(&()));
    let mut heads = ctx.kv().scan(Space::State, &cluster.unindexed_from, &end, count + 1)?;
    cluster.unindexed_from = heads.get(count).map_or_else(Bytes::new, |(key, _)| key.clone());
    heads.truncate(count);
    for (key, head) in &heads {
        // No list can show a malformed key, and it must not stop the backfill.
        if let Ok(name) = rows::decode_key::<Heads>(key) {
            name_index::add(ctx, &name, NameState::of(key, head));
        }
    }
    ctx.put::<ClusterMeta>(&Field, &cluster);
    Ok(v1::CommandResult { count: heads.len() as u64, ..Default::default() })
}
