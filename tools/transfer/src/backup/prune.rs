//! Deletes old snapshots, and then the objects that no kept snapshot names. In this order an interruption leaves only
//! garbage, which the next run removes. Before the first delete it has read every kept snapshot and every listing to the
//! end, and has found in the listings all that those snapshots need.

use std::collections::BTreeSet;

use dfs_types::ChunkKey;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tool_kit::CliError;
use tool_kit::merge_join::{SortedStream, merge_join};

use super::chunk_list;
use super::fault::{FaultKind, FaultStreak, in_context};
use super::lease::Lease;
use super::repository::{ObjectName, Repository, integrity};
use super::snapshot::{BackupKey, Digest, SnapshotName};
use super::transfer::CONCURRENT_REQUESTS;

/// Deletes between two proofs that no other backup has begun.
const DELETES_PER_RENEWAL: usize = 256;
/// So many unused chunks are held in memory. More take a further listing.
const CHUNKS_PER_ROUND: usize = 1 << 21;

#[derive(Default)]
pub struct PruneReport {
    pub snapshots: u64,
    pub chunks: u64,
    /// Objects that the server did not delete.
    pub failed_deletes: u64,
    /// Why not everything was pruned.
    pub error: Option<CliError>,
}

/// The pages of a chunk list, and whether the repository must have all those chunks.
type ChunkList = (Vec<Digest>, bool);

/// What the kept snapshots need.
#[derive(Default)]
struct KeptSnapshots {
    names: BTreeSet<SnapshotName>,
    metadata: BTreeSet<Digest>,
    lists: BTreeSet<ChunkList>,
}

struct Pruner<'a> {
    repository: &'a Repository,
    lease: &'a Lease<'a>,
    report: PruneReport,
}

/// Keeps the newest `keep` complete snapshots, and incomplete ones between them. `own` was just written.
pub(super) async fn prune(
    repository: &Repository,
    key: &BackupKey,
    lease: &Lease<'_>,
    own: &SnapshotName,
    keep: u16,
) -> PruneReport {
    let mut pruner = Pruner { repository, lease, report: PruneReport::default() };
    if let Err(error) = pruner.run(key, own, keep).await {
        pruner.report.error = Some(error);
    }
    pruner.report
}

impl Pruner<'_> {
    async fn run(&mut self, key: &BackupKey, own: &SnapshotName, keep: u16) -> Result<(), CliError> {
        let repository = self.repository;
        let mut old = repository.snapshots().await?;
        let kept = take_kept(repository, key, &mut old, keep).await?;
        if !kept.names.contains(own) {
            return Err(CliError::failed("the S3 server does not list the snapshot that was just written"));
        }
        let listed: BTreeSet<Digest> = repository.list::<Digest>().map_ok(|(id, _)| id).try_collect().await?;
        if let Some(id) = kept.metadata.difference(&listed).next() {
            return Err(not_listed(repository, id));
        }
        let metadata: Vec<Digest> = listed.difference(&kept.metadata).copied().collect();
        let lists = Vec::from_iter(kept.lists);
        let mut chunks = unused_chunks(repository, &lists, None).await?;

        self.delete_all(&old, |report| report.snapshots += 1).await?;
        if self.report.error.is_some() {
            // A snapshot that stays must keep its chunks.
            return Ok(());
        }
        if let Some(name) = repository.snapshots().await?.iter().find(|name| !kept.names.contains(*name)) {
            let url = repository.url_of(name);
            return Err(CliError::failed(format!(
                "the S3 server lists {url} unexpectedly, so no chunk is deleted"
            )));
        }
        loop {
            self.delete_all(&chunks, |report| report.chunks += 1).await?;
            if chunks.len() < CHUNKS_PER_ROUND {
                return self.delete_all(&metadata, |_| {}).await;
            }
            chunks = unused_chunks(repository, &lists, chunks.last().copied()).await?;
        }
    }

    /// An object that the server keeps is counted, and does not stop the others.
    async fn delete_all(
        &mut self,
        names: &[impl ObjectName],
        count: fn(&mut PruneReport),
    ) -> Result<(), CliError> {
        let (repository, streak) = (self.repository, FaultStreak::default());
        for batch in names.chunks(DELETES_PER_RENEWAL) {
            self.lease.renew().await?;
            let mut deletes =
                stream::iter(batch).map(|name| repository.delete(name)).buffer_unordered(CONCURRENT_REQUESTS);
            while let Some(outcome) = deletes.try_next().await? {
                self.report.failed_deletes += u64::from(outcome.is_err());
                match streak.check(outcome)? {
                    Ok(()) => count(&mut self.report),
                    Err(fault) => self.report.error = Some(fault.error),
                }
            }
        }
        Ok(())
    }
}

/// Takes the snapshots to keep from the end of `names`, and reads them.
async fn take_kept(
    repository: &Repository,
    key: &BackupKey,
    names: &mut Vec<SnapshotName>,
    keep: u16,
) -> Result<KeptSnapshots, CliError> {
    let (mut kept, mut complete) = (KeptSnapshots::default(), 0);
    while complete < keep
        && let Some(name) = names.pop()
    {
        let snapshot = repository.snapshot(&name, Some(key)).await?;
        let snapshot =
            snapshot.map_err(|fault| in_context("a snapshot to keep cannot be read", fault.error))?;
        // One that the listing hides would lose its chunks.
        if let Some(previous) = snapshot.previous.as_deref().and_then(SnapshotName::parse)
            && !names.contains(&previous)
        {
            match repository.get(&previous).await? {
                Ok(_) => return Err(not_listed(repository, &previous)),
                Err(fault) if fault.kind != FaultKind::Damaged => return Err(fault.error),
                Err(_) => {}
            }
        }
        let is_complete = snapshot.missing_chunks == 0;
        complete += u16::from(is_complete);
        kept.metadata.extend(snapshot.pieces.values().flatten().map(|piece| piece.id));
        kept.metadata.extend(&snapshot.chunk_list);
        kept.lists.insert((snapshot.chunk_list, is_complete));
        kept.names.insert(name);
    }
    Ok(kept)
}

/// The first chunks above `after` that none of the lists has. It reads the listing and the lists to their ends.
async fn unused_chunks(
    repository: &Repository,
    lists: &[ChunkList],
    after: Option<ChunkKey>,
) -> Result<Vec<ChunkKey>, CliError> {
    let (mut chunks, mut unused) = (merge_join(repository.list(), union(repository, lists)), Vec::new());
    while let Some((key, sides)) = chunks.try_next().await? {
        match sides {
            (None, Some(true)) => return Err(not_listed(repository, &key)),
            (_, None) if Some(key) > after && unused.len() < CHUNKS_PER_ROUND => unused.push(key),
            _ => {}
        }
    }
    Ok(unused)
}

/// The chunks that any of these lists has, and whether the repository must have them.
fn union<'a>(repository: &'a Repository, lists: &'a [ChunkList]) -> SortedStream<'a, ChunkKey, bool> {
    match lists {
        [] => stream::empty().boxed_local(),
        [(pages, is_complete)] => {
            chunk_list::read(repository, pages).map_ok(move |(key, _)| (key, *is_complete)).boxed_local()
        }
        _ => {
            let (left, right) = lists.split_at(lists.len() / 2);
            merge_join(union(repository, left), union(repository, right))
                .map_ok(|(key, (left, right))| (key, left == Some(true) || right == Some(true)))
                .boxed_local()
        }
    }
}

fn not_listed(repository: &Repository, name: &impl ObjectName) -> CliError {
    integrity(format!("the S3 server does not list {}, which a kept snapshot names", repository.url_of(name)))
        .with_hint("the listing is incomplete, or an older snapshot has lost this object. Pruning goes on once that snapshot is not among those to keep")
}
