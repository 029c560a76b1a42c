//! Proofs of possession for a file: challenges random groups of every copy and shard.
//!
//! Rebalancing and conversion delete copies while we ask for them. So after a failure the chunk is looked up again, and only
//! a copy that is still listed and fails the same groups once more counts against its node.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use chunk_format::range::tail_first_group;
use dfs_proto::v1;
use dfs_proto::v1::report_replica_request::Problem;
use dfs_types::{ChunkId, ChunkKey, DfsError, Entropy, ErrorCode, OsEntropy};
use futures::future::{BoxFuture, try_join_all};
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::challenge::StoredCopy;
use super::internal;
use super::possession_report::{ChallengeOutcome, ChallengedCopy, PossessionReport};
use super::receive::{Failed, send_report};
use super::window::{self, PinnedVersion, Windows};
use crate::{Client, FileRef, Progress, Result};

/// Chunks that are challenged at once, each on all its nodes.
const PARALLEL_CHUNKS: usize = 4;
/// How often one chunk is looked up again, if its copies keep moving.
const MAX_LOOKUPS: usize = 8;

#[derive(Clone, Debug)]
pub struct ProveOptions {
    /// Distinct groups of 64 KiB to ask of each copy: 1, the default, to [`Self::MAX_SAMPLES`].
    pub samples: u32,
    /// Counts the bytes of the file whose chunks are done.
    pub progress: Progress,
}

impl ProveOptions {
    /// All of a chunk of 4 MiB.
    pub const MAX_SAMPLES: u32 = 64;
}

impl Default for ProveOptions {
    fn default() -> Self {
        Self { samples: 1, progress: Progress::new() }
    }
}

impl Client {
    /// Has every chunk server prove that it holds its copies and shards of a file. Those that are wrong or absent are
    /// reported to the cluster, as by a read. It needs the right to read the file, and no customer key.
    ///
    /// # Errors
    /// Those of looking the file up. A failed challenge is no error: see [`PossessionReport::is_proven`].
    pub async fn prove(&self, file: impl Into<FileRef>, options: ProveOptions) -> Result<PossessionReport> {
        self.prove_range(file, 0..u64::MAX, options).await
    }

    /// The same for the chunks that begin in a range of the file's bytes. So adjacent ranges challenge each chunk once.
    ///
    /// # Errors
    /// As [`Client::prove`], and if the range begins behind the end of the file.
    pub async fn prove_range(
        &self,
        file: impl Into<FileRef>,
        range: Range<u64>,
        options: ProveOptions,
    ) -> Result<PossessionReport> {
        if !(1..=ProveOptions::MAX_SAMPLES).contains(&options.samples) {
            let message = format!("samples must be 1 to {}", ProveOptions::MAX_SAMPLES);
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
        self.prove_selected(file.into().selector()?, range, options).await
    }

    fn prove_selected(
        &self,
        file: v1::FileSelector,
        range: Range<u64>,
        options: ProveOptions,
    ) -> BoxFuture<'_, Result<PossessionReport>> {
        Box::pin(async move {
            let first = window::open(self, file, range.start, 0).await?;
            let info = first.info.clone().ok_or_else(|| internal("the read plan names no file"))?;
            let mut report = PossessionReport { info, ..Default::default() };
            if report.info.inline {
                return Ok(report);
            }
            let (start, end) = (range.start, range.end.min(report.info.size));
            options.progress.add_total(end.saturating_sub(start));
            let begins_inside_chunk = first.chunks.first().is_some_and(|chunk| chunk.offset < start);
            let mut windows = Windows::new(self.clone(), first, start, end);
            if begins_inside_chunk {
                windows.next(u64::MAX).await?;
            }
            let challenger = Challenger {
                client: self.clone(),
                realm: windows.realm.clone(),
                pinned: windows.pinned().clone(),
                options,
                secret: OsEntropy.array(),
                unreachable: Mutex::default(),
            };
            let chunks = stream::try_unfold(windows, |mut windows| async move {
                Ok::<_, DfsError>(windows.next(u64::MAX).await?.map(|part| (part.chunk, windows)))
            });
            let mut done =
                chunks.map_ok(|chunk| challenger.chunk(chunk)).try_buffer_unordered(PARALLEL_CHUNKS).boxed();
            while let Some((proven, copies)) = done.try_next().await? {
                report.fewest_copies = Some(report.fewest_copies.unwrap_or(proven).min(proven));
                copies.into_iter().for_each(|copy| report.add(copy));
            }
            Ok(report)
        })
    }
}

/// What the challenges of one file share.
struct Challenger {
    client: Client,
    realm: Bytes,
    pinned: PinnedVersion,
    options: ProveOptions,
    /// The groups follow from it, so no node can foresee them, and a second try asks for the same ones.
    secret: [u8; 32],
    /// These nodes are not asked again: each chunk would wait for its own time-outs.
    unreachable: Mutex<BTreeMap<String, DfsError>>,
}

/// The latest outcome of each copy of a chunk.
type Outcomes = BTreeMap<(ChunkKey, String), ChallengedCopy>;

fn entry_of(copy: &StoredCopy) -> (ChunkKey, String) {
    (copy.key, copy.node().to_owned())
}

impl Challenger {
    /// How many copies the chunk has proven, and the outcome of each.
    async fn chunk(&self, mut plan: v1::ReadChunk) -> Result<(u32, Vec<ChallengedCopy>)> {
        let (index, chunk) = (plan.index, ChunkId::from_slice(&plan.chunk_id)?);
        let mut outcomes = Outcomes::new();
        for _ in 0..MAX_LOOKUPS {
            let mut open = StoredCopy::all_of(&self.realm, &plan)?;
            open.retain(|copy| {
                outcomes.get(&entry_of(copy)).is_none_or(|last| last.outcome == ChallengeOutcome::Moved)
            });
            let results = try_join_all(open.iter().map(|copy| self.judge(copy, plan.offset, &chunk))).await?;
            let is_settled = results.iter().all(|(outcome, _)| *outcome != ChallengeOutcome::Moved);
            for (copy, (outcome, reason)) in open.iter().zip(results) {
                let (node, shard) = (copy.node().to_owned(), copy.shard);
                outcomes
                    .insert(entry_of(copy), ChallengedCopy { node, index, chunk, shard, outcome, reason });
            }
            if is_settled {
                self.options.progress.add_done(plan.size);
                return Ok((self.proven_copies(&plan, &outcomes)?, outcomes.into_values().collect()));
            }
            plan = self.pinned.chunk_at(&self.client, plan.offset, &chunk).await?;
        }
        let message = format!("the copies of chunk {index} of the file keep moving: try again later");
        Err(DfsError::new(ErrorCode::Unavailable, message))
    }

    /// The outcome for one copy of the chunk at `offset` of the file, and the reason of a failure.
    async fn judge(
        &self,
        copy: &StoredCopy,
        offset: u64,
        chunk: &ChunkId,
    ) -> Result<(ChallengeOutcome, String)> {
        let known = self.unreachable.lock().unwrap_or_else(PoisonError::into_inner).get(copy.node()).cloned();
        if let Some(error) = known {
            return Ok((ChallengeOutcome::Unanswered, error.message));
        }
        if self.sample(copy).await.is_err() {
            // At once: a node that has noticed its loss tells the leader, and then the loss looks like a move.
            let plan = self.pinned.chunk_at(&self.client, offset, chunk).await?;
            let listed = StoredCopy::all_of(&self.realm, &plan)?;
            let Some(fresh) = listed.iter().find(|fresh| entry_of(fresh) == entry_of(copy)) else {
                return Ok((ChallengeOutcome::Moved, String::new()));
            };
            if let Err(failed) = self.sample(fresh).await {
                return Ok((self.confirm(fresh, &failed).await, failed.error.message));
            }
        }
        Ok((ChallengeOutcome::Proven, String::new()))
    }

    async fn sample(&self, copy: &StoredCopy) -> std::result::Result<(), Failed> {
        // The tail comes with every response, so it is not drawn.
        let tail = tail_first_group(copy.sealed_length).map_err(|error| Failed::here(error.into()))?;
        let seed =
            blake3::keyed_hash(&self.secret, &[&copy.key.chunk.0[..], copy.node().as_bytes()].concat());
        let mut groups: Vec<u32> = (0..tail.max(1)).collect();
        groups.sort_by_cached_key(|group| {
            *blake3::keyed_hash(seed.as_bytes(), &group.to_be_bytes()).as_bytes()
        });
        groups.truncate(self.options.samples as usize);
        for group in groups {
            copy.challenge(&self.client, group).await?;
        }
        Ok(())
    }

    /// Acts on the second failure of a copy.
    async fn confirm(&self, copy: &StoredCopy, failed: &Failed) -> ChallengeOutcome {
        let (problem, outcome) = match failed.problem {
            Some(problem @ Problem::Corrupt) => (problem, ChallengeOutcome::Wrong),
            Some(problem @ Problem::Missing) => (problem, ChallengeOutcome::Absent),
            Some(Problem::Unreachable) => {
                let mut unreachable = self.unreachable.lock().unwrap_or_else(PoisonError::into_inner);
                unreachable.insert(copy.node().to_owned(), failed.error.clone());
                return ChallengeOutcome::Unanswered;
            }
            Some(Problem::Unspecified) | None => return ChallengeOutcome::Unanswered,
        };
        // Awaited, because a program may end as soon as it has the result.
        send_report(self.client.clone(), copy.key, copy.node().to_owned(), problem).await;
        outcome
    }

    /// Counts only what the last plan lists.
    fn proven_copies(&self, plan: &v1::ReadChunk, outcomes: &Outcomes) -> Result<u32> {
        let mut proven = StoredCopy::all_of(&self.realm, plan)?;
        proven.retain(|copy| {
            outcomes.get(&entry_of(copy)).is_some_and(|last| last.outcome == ChallengeOutcome::Proven)
        });
        let replicas = proven.iter().filter(|copy| copy.shard.is_none()).count();
        let Some(stripe) = &plan.stripe else { return Ok(replicas as u32) };
        let (code, _) = stripe.shape.clone().unwrap_or_default().parse()?;
        let shards: BTreeSet<u32> = proven.iter().filter_map(|copy| copy.shard).collect();
        Ok(replicas.max((shards.len() + 1).saturating_sub(code.data_shards())) as u32)
    }
}
