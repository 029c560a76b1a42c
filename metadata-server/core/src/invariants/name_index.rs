//! The name index has no row that differs from its head, and lacks none that the backfill has passed.

use std::collections::BTreeMap;

use super::{Found, all, hold, one};
use crate::kv::KvRead;
use crate::rows::heads::Heads;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rows::name_index::{LiveNames, MarkedNames};
use crate::rows::{self, Row};
use crate::rules::features::RELEASE_0_12;

pub(super) fn check(kv: &dyn KvRead) -> Found {
    let cluster = one::<ClusterMeta>(kv, &Field)?.unwrap_or_default();
    let mut indexed = BTreeMap::new();
    let live = all::<LiveNames>(kv)?.into_iter().map(|(name, ())| (name, LiveNames::KIND));
    let marked = all::<MarkedNames>(kv)?.into_iter().map(|(name, ())| (name, MarkedNames::KIND));
    for (name, kind) in live.chain(marked) {
        hold(indexed.insert(name.clone(), kind).is_none(), || format!("{name:?} is indexed twice"))?;
    }
    if cluster.feature_level >= RELEASE_0_12 {
        for (name, head) in all::<Heads>(kv)? {
            let expected =
                if head.deleted { head.marker.then_some(MarkedNames::KIND) } else { Some(LiveNames::KIND) };
            let found = indexed.remove(&name);
            let unindexed = &cluster.unindexed_from[..];
            let may_lack = !unindexed.is_empty() && rows::key_bytes::<Heads>(&name)[..] >= *unindexed;
            hold(found == expected || (may_lack && found.is_none()), || {
                format!("the name index has {found:?} for {name:?}, not {expected:?}")
            })?;
        }
    }
    hold(indexed.is_empty(), || format!("the name index has too much: {:?}", indexed.first_key_value()))
}
