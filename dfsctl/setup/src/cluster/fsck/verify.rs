//! `dfsctl cluster fsck --verify`: has the chunk servers read and hash every copy now. The leader lists the copies part by
//! part, and all nodes of a part read side by side. No content comes here, and no key is needed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use dfs_client::v1::CopyVerdict;
use dfs_client::{Client, DfsError, Progress, v1};
use dfs_types::limits::MIB;
use dfs_types::{ChunkId, ChunkKey};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::{Value, json};

use super::MOST_LISTED;
use crate::progress::Bar;
use crate::{CliError, Context, Exit, format, table};
use tool_kit::address::Address;

/// A busy hard disk reads one batch well within the deadline of a call.
const BATCH_BYTES: u64 = 32 * MIB;
const BATCH_CHUNKS: usize = 32;
const NODES_AT_ONCE: usize = 64;
const TRIES: u32 = 3;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Between two lines of progress where no bar is drawn.
const NOTE_INTERVAL: Duration = Duration::from_secs(60);

/// What was found. A chunk that several versions share counts for each of them.
#[derive(Default)]
pub(super) struct Verification {
    copies_good: u64,
    bytes_good: u64,
    copies_bad: u64,
    /// Chunks of which every replica is bad, and too many shards.
    chunks_lost: u64,
    /// The first of the bad copies.
    bad: Vec<BadCopy>,
    /// By node: the copies that it could not be asked about, and the last reason.
    unverified: BTreeMap<String, (u64, String)>,
}

struct BadCopy {
    path: String,
    version: u64,
    index: u32,
    key: ChunkKey,
    node: String,
    problem: &'static str,
}

/// A copy to read.
#[derive(Clone, Copy, Default)]
struct PendingCopy {
    sealed_length: u64,
    /// Its share of the bytes of the files that have it.
    progress: u64,
}

/// What one node said about its copies of one part.
#[derive(Default)]
struct NodeVerdicts {
    verdicts: BTreeMap<ChunkKey, CopyVerdict>,
    /// Why some have no verdict.
    failure: String,
}

/// `bytes` and `files` are the totals to expect.
pub(super) async fn run(
    client: &Client,
    buckets: &[String],
    bytes: u64,
    files: u64,
    context: &Context,
) -> Result<Verification, CliError> {
    let progress = Progress::with_total(bytes);
    let _bar = Bar::follow(context.output, &progress, Some(files));
    let (mut verification, mut cursor, mut noted) = (Verification::default(), String::new(), Instant::now());
    loop {
        let part = client.list_copies(buckets, &cursor).await?;
        let mut nodes = Vec::new();
        for (node, copies) in copies_by_node(&part.listed)? {
            nodes.push(ask_node(client, node, copies, &progress));
        }
        let verdicts: BTreeMap<_, _> =
            stream::iter(nodes).buffer_unordered(NODES_AT_ONCE).try_collect().await?;
        verification.add(&part.listed, &verdicts)?;
        (0..part.files).for_each(|_| progress.add_file());
        cursor = part.next_cursor;
        if cursor.is_empty() {
            return Ok(verification);
        }
        if !context.output.draws_progress() && noted.elapsed() >= NOTE_INTERVAL {
            let (done, total) = (format::size(progress.snapshot().done_bytes), format::size(bytes));
            context
                .output
                .note(format!("verified {done} of {total}; {} bad copies", verification.copies_bad));
            noted = Instant::now();
        }
    }
}

type PendingCopies = BTreeMap<ChunkKey, PendingCopy>;

/// Each replica of a chunk and each copy of its shards, with its key and its node.
fn pieces<'a>(
    version: &v1::VersionChunks,
    chunk: &'a v1::ListedChunk,
) -> Result<Vec<(ChunkKey, &'a v1::ListedChunk, &'a String)>, DfsError> {
    let key = ChunkKey::from_slices(&version.realm_id, &chunk.chunk_id)?;
    let mut pieces: Vec<_> = chunk.node_ids.iter().map(|node| (key, chunk, node)).collect();
    for shard in &chunk.shards {
        let key = key.across_stripe(ChunkId::from_slice(&shard.chunk_id)?);
        pieces.extend(shard.node_ids.iter().map(|node| (key, shard, node)));
    }
    Ok(pieces)
}

fn copies_by_node(listed: &[v1::VersionChunks]) -> Result<BTreeMap<String, PendingCopies>, DfsError> {
    let mut nodes = BTreeMap::<String, PendingCopies>::new();
    for version in listed {
        for chunk in &version.chunks {
            let pieces = pieces(version, chunk)?;
            for (key, piece, node) in &pieces {
                let copy = nodes.entry((*node).clone()).or_default().entry(*key).or_default();
                copy.sealed_length = piece.sealed_length;
                copy.progress += chunk.sealed_length / pieces.len() as u64;
            }
        }
    }
    Ok(nodes)
}

fn batches(copies: &PendingCopies) -> Vec<Vec<ChunkKey>> {
    let (mut batches, mut bytes) = (Vec::<Vec<ChunkKey>>::new(), 0);
    for (key, copy) in copies {
        bytes += copy.sealed_length;
        match batches.last_mut().filter(|batch| batch.len() < BATCH_CHUNKS && bytes <= BATCH_BYTES) {
            Some(batch) => batch.push(*key),
            None => {
                batches.push(vec![*key]);
                bytes = copy.sealed_length;
            }
        }
    }
    batches
}

/// A node that keeps failing is left alone until the next part.
async fn ask_node(
    client: &Client,
    node: String,
    copies: PendingCopies,
    progress: &Progress,
) -> Result<(String, NodeVerdicts), DfsError> {
    let mut found = NodeVerdicts::default();
    for batch in batches(&copies) {
        if found.failure.is_empty() {
            let answer = ask_batch(client, &node, &batch).await?;
            let verdicts =
                answer.verdicts.iter().map(|code| CopyVerdict::try_from(*code).unwrap_or_default());
            found.verdicts.extend(batch.iter().copied().zip(verdicts));
            found.failure = answer.failure;
        }
        progress.add_done(batch.iter().map(|key| copies[key].progress).sum());
    }
    Ok((node, found))
}

/// A failure that may pass does not end a check of many hours.
async fn ask_batch(
    client: &Client,
    node: &str,
    batch: &[ChunkKey],
) -> Result<v1::VerifyCopiesResponse, DfsError> {
    let mut tries = 0;
    loop {
        let answer = match client.verify_copies(node, batch).await {
            Err(error) if error.is_retryable() => {
                v1::VerifyCopiesResponse { failure: error.message, ..Default::default() }
            }
            answer => answer?,
        };
        tries += 1;
        if answer.failure.is_empty() || tries == TRIES {
            return Ok(answer);
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

impl Verification {
    fn add(
        &mut self,
        listed: &[v1::VersionChunks],
        nodes: &BTreeMap<String, NodeVerdicts>,
    ) -> Result<(), DfsError> {
        for version in listed {
            for chunk in &version.chunks {
                self.add_chunk(version, chunk, nodes)?;
            }
        }
        Ok(())
    }

    fn add_chunk(
        &mut self,
        version: &v1::VersionChunks,
        chunk: &v1::ListedChunk,
        nodes: &BTreeMap<String, NodeVerdicts>,
    ) -> Result<(), DfsError> {
        let (mut bad, mut not_bad) = (0, BTreeSet::new());
        for (key, piece, node) in pieces(version, chunk)? {
            let said = &nodes[node];
            let verdict = said.verdicts.get(&key).copied().unwrap_or_default();
            if !matches!(verdict, CopyVerdict::Damaged | CopyVerdict::Missing) {
                not_bad.insert(&piece.chunk_id);
            }
            let problem = match verdict {
                CopyVerdict::Damaged => "damaged",
                CopyVerdict::Missing => "missing",
                CopyVerdict::Good => {
                    self.copies_good += 1;
                    self.bytes_good += piece.sealed_length;
                    continue;
                }
                CopyVerdict::Unspecified => {
                    let (copies, reason) = self.unverified.entry(node.clone()).or_default();
                    *copies += 1;
                    reason.clone_from(&said.failure);
                    continue;
                }
                CopyVerdict::Unlisted => continue,
            };
            bad += 1;
            if self.bad.len() < MOST_LISTED {
                let path =
                    Address::parse(&version.path).map_or_else(|_| version.path.clone(), |at| at.to_string());
                let (version, index, node) = (version.version, chunk.index, node.clone());
                self.bad.push(BadCopy { path, version, index, key, node, problem });
            }
        }
        self.copies_bad += bad;
        let can_be_read =
            not_bad.contains(&chunk.chunk_id) || not_bad.len() >= chunk.data_shards.max(1) as usize;
        self.chunks_lost += u64::from(bad > 0 && !can_be_read);
        Ok(())
    }

    fn copies_unverified(&self) -> u64 {
        self.unverified.values().map(|(copies, _)| copies).sum()
    }

    fn is_partial(&self) -> bool {
        self.copies_bad > self.bad.len() as u64
    }

    pub fn verdict(&self) -> Result<(), CliError> {
        let (exit, code, message, hint) = if self.chunks_lost > 0 {
            let hint = "the cluster merges the good parts of damaged copies: check again, and restore what is still lost";
            (Exit::Integrity, "content_lost", format!("{} chunks have no good copy", self.chunks_lost), hint)
        } else if self.copies_bad > 0 {
            let hint = "the cluster replaces them by itself; look at the disks of these chunk servers";
            (
                Exit::Failed,
                "copies_missing",
                format!("{} copies are damaged or missing", self.copies_bad),
                hint,
            )
        } else if !self.unverified.is_empty() {
            let hint =
                "check again when `dfsctl node ls` shows their chunk servers up, or with a longer --timeout";
            (Exit::Failed, "partial", format!("{} copies were not verified", self.copies_unverified()), hint)
        } else {
            return Ok(());
        };
        Err(CliError { exit, code, message, hint: Some(hint.to_owned()), advice: None })
    }

    pub fn json(&self) -> Value {
        let bad = self.bad.iter().map(|copy| {
            json!({
                "path": copy.path,
                "version": copy.version,
                "chunk_index": copy.index,
                "chunk_id": copy.key.chunk.to_string(),
                "node_id": copy.node,
                "problem": copy.problem,
            })
        });
        let unverified = self.unverified.iter();
        let unverified = unverified
            .map(|(node, (copies, reason))| json!({"node_id": node, "copies": copies, "reason": reason}));
        json!({
            "copies_good": self.copies_good,
            "bytes_good": self.bytes_good,
            "copies_bad": self.copies_bad,
            "copies_unverified": self.copies_unverified(),
            "chunks_lost": self.chunks_lost,
            "bad": bad.collect::<Vec<_>>(),
            "bad_partial": self.is_partial(),
            "unverified": unverified.collect::<Vec<_>>(),
        })
    }

    pub fn text(&self) -> String {
        let mut lines = vec![format!(
            "read     {} good copies, {}; {} bad, {} not verified",
            self.copies_good,
            format::size(self.bytes_good),
            self.copies_bad,
            self.copies_unverified()
        )];
        for (node, (copies, reason)) in &self.unverified {
            lines.push(format!(
                "         {copies} copies on {node} were not verified: {}",
                format::printable(reason)
            ));
        }
        if !self.bad.is_empty() {
            let rows = self.bad.iter().map(|copy| {
                let (index, version) = (copy.index.to_string(), copy.version.to_string());
                [copy.problem.to_owned(), copy.node.clone(), index, version, format::printable(&copy.path)]
            });
            let table =
                table::table(["COPY", "NODE", "CHUNK", "VERSION", "FILE"], &["CHUNK", "VERSION"], rows);
            lines.push(format!("\n{table}"));
            if self.is_partial() {
                lines.push(format!("and more: only the first {MOST_LISTED} bad copies are listed"));
            }
            lines.push(String::new());
        }
        lines.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use dfs_types::{ChunkId, RealmId};

    use super::*;

    fn key(number: u8) -> ChunkKey {
        ChunkKey::new(RealmId([1; 16]), ChunkId([number; 32]))
    }

    /// Of one chunk on three nodes.
    fn outcome(verdicts: [CopyVerdict; 3]) -> Option<(Exit, &'static str)> {
        let node_ids = ["n1", "n2", "n3"].map(String::from).to_vec();
        let said = |verdict| NodeVerdicts { verdicts: [(key(1), verdict)].into(), ..Default::default() };
        let nodes = node_ids.iter().cloned().zip(verdicts.map(said)).collect();
        let chunk = v1::ListedChunk { chunk_id: vec![1; 32].into(), node_ids, ..Default::default() };
        let version =
            v1::VersionChunks { realm_id: vec![1; 16].into(), chunks: vec![chunk], ..Default::default() };
        let mut verification = Verification::default();
        verification.add(&[version], &nodes).unwrap();
        verification.verdict().err().map(|error| (error.exit, error.code))
    }

    #[test]
    fn only_a_chunk_whose_copies_are_all_bad_is_lost_and_an_unread_copy_is_not_good() {
        use CopyVerdict::{Damaged, Good, Missing, Unlisted, Unspecified};
        assert_eq!(outcome([Good, Good, Unlisted]), None);
        assert_eq!(outcome([Good, Good, Unspecified]), Some((Exit::Failed, "partial")));
        assert_eq!(outcome([Good, Good, Missing]), Some((Exit::Failed, "copies_missing")));
        assert_eq!(outcome([Damaged, Damaged, Unspecified]), Some((Exit::Failed, "copies_missing")));
        assert_eq!(outcome([Damaged, Missing, Damaged]), Some((Exit::Integrity, "content_lost")));
    }

    #[test]
    fn batches_are_bounded_by_bytes_and_by_count() {
        let sizes = |count: u8, sealed_length: u64| {
            let copies = (0..count).map(|number| (key(number), PendingCopy { sealed_length, progress: 0 }));
            batches(&copies.collect()).iter().map(Vec::len).collect::<Vec<_>>()
        };
        assert_eq!(sizes(70, 100), [32, 32, 6]);
        assert_eq!(sizes(17, 4 * MIB), [8, 8, 1]);
        assert_eq!(sizes(2, 64 * MIB), [1, 1]);
    }
}
