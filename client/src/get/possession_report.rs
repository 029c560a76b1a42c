//! What [`Client::prove`](crate::Client::prove) has found.

use std::collections::BTreeMap;

use dfs_proto::v1;
use dfs_types::ChunkId;

/// Failures of one node that are described. All are counted.
const MAX_LISTED_FAILURES: usize = 100;

/// The outcome of challenging every copy and shard of one version.
#[derive(Clone, Default, Debug)]
#[non_exhaustive]
pub struct PossessionReport {
    pub info: v1::FileInfo,
    /// By the name of the chunk server.
    pub nodes: BTreeMap<String, NodePossession>,
    /// Proven copies of the chunk that has the fewest; s shards of a code k+m count as s - k + 1. `None` for a file without
    /// chunks, which has nothing to challenge.
    pub fewest_copies: Option<u32>,
}

/// The copies and shards of one node, counted by [`ChallengeOutcome`].
#[derive(Clone, Default, Debug)]
#[non_exhaustive]
pub struct NodePossession {
    pub proven: u64,
    pub wrong: u64,
    pub absent: u64,
    pub unanswered: u64,
    pub moved: u64,
    /// The first 100 that were wrong, absent or unanswered.
    pub failures: Vec<ChallengedCopy>,
}

#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ChallengedCopy {
    pub node: String,
    /// Of the chunk in the file.
    pub index: u32,
    pub chunk: ChunkId,
    /// `None`: a replica.
    pub shard: Option<u32>,
    pub outcome: ChallengeOutcome,
    pub reason: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ChallengeOutcome {
    Proven,
    /// The bytes do not verify, or the node says that they are damaged.
    Wrong,
    /// The node says that it does not have the copy.
    Absent,
    /// The node was unreachable, timed out or refused. That says nothing about the copy.
    Unanswered,
    /// The challenge failed, but the cluster no longer lists the copy on this node.
    Moved,
}

impl PossessionReport {
    /// Whether every listed copy was proven, and these suffice to read the file.
    pub fn is_proven(&self) -> bool {
        self.fewest_copies != Some(0) && self.nodes.values().all(|node| node.failures.is_empty())
    }

    pub(super) fn add(&mut self, copy: ChallengedCopy) {
        let node = self.nodes.entry(copy.node.clone()).or_default();
        let (count, is_failure) = match copy.outcome {
            ChallengeOutcome::Proven => (&mut node.proven, false),
            ChallengeOutcome::Moved => (&mut node.moved, false),
            ChallengeOutcome::Wrong => (&mut node.wrong, true),
            ChallengeOutcome::Absent => (&mut node.absent, true),
            ChallengeOutcome::Unanswered => (&mut node.unanswered, true),
        };
        *count += 1;
        if is_failure && node.failures.len() < MAX_LISTED_FAILURES {
            node.failures.push(copy);
        }
    }
}
