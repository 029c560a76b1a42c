//! All that the replica manager needs from the world: the replicated state, the nodes, a clock and randomness. A metadata
//! server passes Raft, gRPC and the machine's own. A simulation passes stand-ins in memory.
//!
//! Timers and measured durations are those of `tokio::time`, which a paused runtime makes virtual.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{ChunkKey, Clock, DfsError, Entropy, Incarnation, Position, Secret};
use metadata_core::kv::{KvError, KvPair, KvRead, Space};
use tokio::time::Instant;

use crate::node_control::NodeControl;

pub struct Seam {
    pub log: Arc<dyn MetadataLog>,
    pub nodes: Arc<dyn NodeControl>,
    pub secrets: Arc<dyn NodeSecrets>,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    pub scans: ScanMode,
}

/// The replicated state and its log, as one member sees them.
#[async_trait]
pub trait MetadataLog: Send + Sync {
    /// What this member has applied. It is stale on a leader that was replaced without noticing.
    fn view(&self) -> Result<View, DfsError>;

    /// A view with everything that was committed before the call.
    async fn linearizable_view(&self, deadline: Instant) -> Result<View, DfsError>;

    /// Proposes in the cluster's own name. After an error the command may still be applied.
    async fn propose(&self, kind: Kind, deadline: Instant) -> Result<v1::CommandResult, DfsError>;

    /// As [`metadata_core::chunk_journal::ChunkJournal::between`], for two views of one leadership.
    fn chunks_written(&self, older: Position, newer: Position) -> Option<BTreeSet<ChunkKey>>;

    fn state_check(&self) -> Result<StateCheck, DfsError>;

    /// The view of now, once a majority of the members has had its state hash.
    ///
    /// # Errors
    /// `unavailable` if there is no such majority.
    async fn confirmed_view(&self) -> Result<View, DfsError>;

    /// Cheap enough for every heartbeat.
    fn status(&self) -> GroupStatus;

    fn term(&self) -> u64;

    /// Who wrote the entries that this member has applied. Empty if that is not known.
    fn lineage(&self) -> Vec<v1::LineageSpan> {
        Vec::new()
    }

    /// Whether a server of this name is a member, or was one in this history.
    fn knows_member(&self, _name: &str) -> bool {
        true
    }
}

/// The result of the last comparison of the members' state hashes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StateCheck {
    /// There is no other voter, or the feature level has no state hash.
    NotCompared,
    Confirmed,
    Unconfirmed,
}

#[derive(Clone, Debug)]
pub struct GroupStatus {
    /// A majority has responded to this leader a short time ago.
    pub has_quorum: bool,
    /// A voter whose disk is down to its reserve.
    pub member_out_of_space: Option<String>,
    /// Of the members' wall clocks. None until a majority has reported its time.
    pub median_unix_ms: Option<u64>,
}

/// Wraps the secret from which a node's grant and receipt keys derive, because the state holds no plain key.
pub trait NodeSecrets: Send + Sync {
    fn wrap(&self, incarnation: &Incarnation, secret: &Secret<32>) -> Vec<u8>;
    fn unwrap(&self, incarnation: &Incarnation, wrapped: &[u8]) -> Result<Secret<32>, DfsError>;
}

/// Where a read of thousands of rows runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ScanMode {
    /// Not on a thread that other tasks wait for.
    BlockingPool,
    /// In the calling task, so that no thread makes a simulation nondeterministic.
    Inline,
}

/// An immutable snapshot of the state. Cheap to clone.
#[derive(Clone)]
pub struct View {
    rows: Arc<dyn KvRead + Send + Sync>,
    position: Position,
}

impl View {
    pub fn new(rows: impl KvRead + Send + Sync + 'static, position: Position) -> Self {
        Self { rows: Arc::new(rows), position }
    }

    /// The last position of the last applied entry.
    pub fn position(&self) -> Position {
        self.position
    }
}

impl KvRead for View {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.rows.get(space, key)
    }

    fn scan(&self, space: Space, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<KvPair>, KvError> {
        self.rows.scan(space, from, to, limit)
    }

    fn node_generation(&self) -> Option<u64> {
        self.rows.node_generation()
    }
}
