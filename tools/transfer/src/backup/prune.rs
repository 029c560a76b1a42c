//! Deletes old snapshots, and then the objects that no kept snapshot names. In this order an interruption leaves only
//! garbage, which the next run removes.

use std::collections::BTreeSet;
use std::future::ready;

use dfs_types::ChunkKey;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::chunk_list;
use super::lease::Lease;
use super::repository::{ObjectName, Repository};
use super::snapshot::{BackupKey, Digest};
use super::transfer::CONCURRENT_REQUESTS;
use tool_kit::CliError;
use tool_kit::merge_join::{SortedStream, merge_join};

/// Deletes between two proofs that no other backup has begun.
const DELETES_PER_RENEWAL: usize = 256;

#[derive(Default)]
pub(super) struct PruneTotals {
    pub snapshots: u64,
    pub chunks: u64,
}

/// Keeps the newest `keep` complete snapshots, and incomplete ones between them.
pub(super) async fn prune(
    repository: &Repository,
    key: &BackupKey,
    lease: &Lease<'_>,
    keep: u16,
) -> Result<PruneTotals, CliError> {
    let mut names = repository.snapshots().await?;
    let (mut complete, mut needed, mut lists) = (0, BTreeSet::new(), BTreeSet::new());
    let mut has_own = false;
    while complete < keep
        && let Some(name) = names.pop()
    {
        let snapshot = repository.snapshot(&name, Some(key)).await?;
        complete += u16::from(snapshot.missing_chunks == 0);
        has_own |= snapshot.state.position >= lease.position;
        needed.extend(snapshot.pieces.values().flatten().map(|piece| piece.id));
        needed.extend(&snapshot.chunk_list);
        lists.insert(snapshot.chunk_list);
    }
    if !has_own {
        return Err(CliError::failed("the S3 server does not list the snapshot that was just written"));
    }
    let snapshots =
        delete_all(repository, lease, stream::iter(names).map(|name| Ok((name, ()))).boxed_local()).await?;
    let lists = Vec::from_iter(lists);
    let unused = merge_join(repository.list(), union(repository, &lists))
        .try_filter(|(_, (_, kept))| ready(kept.is_none()));
    let chunks = delete_all(repository, lease, unused.boxed_local()).await?;
    let unused = repository.list::<Digest>().try_filter(|(id, _)| ready(!needed.contains(id)));
    delete_all(repository, lease, unused.boxed_local()).await?;
    Ok(PruneTotals { snapshots, chunks })
}

/// The chunks that any of these lists has.
fn union<'a>(repository: &'a Repository, lists: &'a [Vec<Digest>]) -> SortedStream<'a, ChunkKey, ()> {
    match lists {
        [] => stream::empty().boxed_local(),
        [list] => chunk_list::read(repository, list).map_ok(|(key, _)| (key, ())).boxed_local(),
        _ => {
            let (left, right) = lists.split_at(lists.len() / 2);
            merge_join(union(repository, left), union(repository, right))
                .map_ok(|(key, _)| (key, ()))
                .boxed_local()
        }
    }
}

async fn delete_all<N: ObjectName, V>(
    repository: &Repository,
    lease: &Lease<'_>,
    objects: SortedStream<'_, N, V>,
) -> Result<u64, CliError> {
    let (mut batches, mut deleted) = (objects.try_chunks(DELETES_PER_RENEWAL), 0);
    while let Some(batch) = batches.try_next().await.map_err(|failed| failed.1)? {
        lease.renew().await?;
        stream::iter(&batch)
            .map(Ok)
            .try_for_each_concurrent(CONCURRENT_REQUESTS, |(name, _)| repository.delete(name))
            .await?;
        deleted += batch.len() as u64;
    }
    Ok(deleted)
}
