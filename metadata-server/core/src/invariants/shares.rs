//! Bound links have their index, and a folder has a row exactly while it has a bound link or grant. That row counts right.

use std::collections::BTreeSet;

use super::{Found, all, hold, one};
use crate::kv::KvRead;
use crate::rows::Tail;
use crate::rows::buckets::Buckets;
use crate::rows::folder_grants::FolderGrants;
use crate::rows::heads::Heads;
use crate::rows::links::Links;
use crate::rows::shares::{EmptiedFolders, FormerNames, LinksByKey, SharedFolders, Terminated};
use crate::rules::bound_links;

pub(super) fn check(kv: &dyn KvRead) -> Found {
    let mut links = all::<Links>(kv)?;
    links.retain(|(_, row)| row.bound);
    hold(all::<LinksByKey>(kv)?.len() == links.len(), || "links by key".into())?;
    let (mut shared, mut buckets) = (BTreeSet::new(), BTreeSet::new());
    for (id, row) in links {
        let bucket = bound_links::bucket_of(&row).map_err(|error| error.to_string())?;
        let index = one::<LinksByKey>(kv, &(bucket, Terminated(row.key.clone()), id))?;
        hold(index.is_some(), || format!("link {id} is not listed under {:?}", row.key))?;
        buckets.insert(bucket);
        if row.file_id.is_empty() && !row.key.is_empty() {
            shared.insert((bucket, Tail(row.key)));
        }
    }
    for ((bucket, _, prefix), _) in all::<FolderGrants>(kv)?.into_iter().filter(|(_, row)| row.since != 0) {
        buckets.insert(bucket);
        shared.insert((bucket, prefix));
    }
    for bucket in buckets {
        let is_noted = one::<Buckets>(kv, &bucket)?.is_some_and(|row| row.has_bound_shares);
        hold(is_noted, || format!("bucket {bucket} does not know of its shares"))?;
    }
    let folders = all::<SharedFolders>(kv)?;
    hold(folders.iter().map(|(folder, _)| folder).eq(&shared), || format!("shared folders, not {shared:?}"))?;
    let heads = if folders.is_empty() { Vec::new() } else { all::<Heads>(kv)? };
    for ((bucket, Tail(prefix)), row) in folders {
        let first = heads.partition_point(|((id, Tail(key)), _)| (*id, key) < (bucket, &prefix));
        let counted =
            heads[first..].iter().take_while(|((id, Tail(key)), _)| *id == bucket && *key <= row.counted_to);
        let live = counted.filter(|(_, head)| !head.deleted).count();
        hold(live as u64 == row.live, || format!("folder {prefix:?} has {live} files, but says {row:?}"))?;
    }
    for (folder, ()) in all::<EmptiedFolders>(kv)? {
        hold(shared.contains(&folder), || format!("{folder:?} is searched, and not shared"))?;
    }
    for ((bucket, _), _) in all::<FormerNames>(kv)? {
        hold(one::<Buckets>(kv, &bucket)?.is_some(), || format!("a rename in {bucket}, which is gone"))?;
    }
    Ok(())
}
