//! Each feed row sums up its entries, and the last change of a key says what its head says.

use std::collections::BTreeMap;

use dfs_proto::v1::FileChangeKind;

use super::{Found, all, hold, one};
use crate::kv::KvRead;
use crate::rows::Tail;
use crate::rows::buckets::Buckets;
use crate::rows::feed::{FeedEntries, Feeds, Notifications};
use crate::rows::heads::Heads;
use crate::rules::feed::entry_bytes;

pub(super) fn feeds(kv: &dyn KvRead) -> Found {
    let (mut sums, mut current) = (BTreeMap::<_, (u64, u64)>::new(), BTreeMap::new());
    for ((bucket, position), entry) in all::<FeedEntries>(kv)? {
        let sum = sums.entry(bucket).or_default();
        *sum = (sum.0 + entry_bytes(&entry), position);
        for change in entry.changes {
            let version = (change.kind() != FileChangeKind::Delete).then_some(change.version);
            current.insert((bucket, Tail(change.key)), version);
        }
    }
    let feeds: BTreeMap<_, _> = all::<Feeds>(kv)?.into_iter().collect();
    for (bucket, row) in &feeds {
        let found = sums.remove(bucket).unwrap_or((0, row.trimmed));
        hold(found == (row.bytes, row.newest), || {
            format!("the feed of {bucket} has {found:?}, not {row:?}")
        })?;
    }
    hold(sums.is_empty(), || format!("entries without a feed: {sums:?}"))?;
    for (name, head) in all::<Heads>(kv)?.into_iter().filter(|(_, head)| !head.deleted) {
        // Otherwise its change may be trimmed, or older than the feed.
        let is_complete = feeds.get(&name.0).is_some_and(|row| row.start > 0 && row.trimmed == 0);
        let agrees = current.remove(&name).map_or(!is_complete, |version| version == Some(head.version));
        hold(agrees, || format!("the feed lacks the last put of {name:?}"))?;
    }
    current.retain(|_, version| version.is_some());
    hold(current.is_empty(), || format!("the feed lacks the deletes of {current:?}"))?;
    for (bucket, _) in all::<Notifications>(kv)? {
        hold(one::<Buckets>(kv, &bucket)?.is_some(), || format!("notifications of {bucket}, which is gone"))?;
    }
    Ok(())
}
