//! Pending purges are counted, and each purge fact has its index by position.

use dfs_proto::v1;

use super::{Found, all, hold, one, same};
use crate::kv::KvRead;
use crate::rows::incarnations::Incarnations;
use crate::rows::purged::{PendingPurges, Purged, PurgedByPosition};

pub(super) fn check(kv: &dyn KvRead, counters: &v1::CountersRow) -> Found {
    let pending = all::<PendingPurges>(kv)?;
    same("pending_purges", counters.pending_purges, pending.len())?;
    for (number, incarnation) in all::<Incarnations>(kv)? {
        let found = pending.iter().filter(|((at, _), _)| *at == number).count();
        same("purges of an incarnation", incarnation.purges, found)?;
    }
    let facts = all::<Purged>(kv)?;
    hold(all::<PurgedByPosition>(kv)?.len() == facts.len(), || "purge facts by position".into())?;
    for ((key, number), row) in &facts {
        let index = one::<PurgedByPosition>(kv, &(row.position, *key, *number))?;
        hold(index.is_some(), || format!("the fact about chunk {} would stay for ever", key.chunk))?;
    }
    Ok(())
}
