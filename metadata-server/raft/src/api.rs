//! The plain data that the rest of the server uses to talk to consensus. No openraft type leaves this crate.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::limits;
use dfs_types::{ClusterId, NodeId};

use crate::kv::Compression;
use crate::space::Space;

/// One metadata server of the group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    /// The name its operator gave it ("m1"); the id in its certificate.
    pub name: String,
    /// A random number from when its data directory was formatted. A member that lost its disk comes back with
    /// another one.
    pub raft_id: u64,
    /// host:port at which the others reach it.
    pub address: String,
}

/// Whether this server leads.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Leadership {
    pub term: u64,
    /// True only after an entry of this term was applied here and a majority has answered this process. Then everything
    /// that was committed before is in the state, and the background work may start. A leader that was cut off from the
    /// others may not know it yet, but nothing that it proposes is committed.
    pub leading: bool,
}

/// A member as `dfsctl cluster members ls` shows it.
#[derive(Clone, PartialEq, Debug)]
pub struct MemberStatus {
    pub member: Member,
    /// False: a learner, which takes the log but does not vote yet.
    pub voter: bool,
    pub leader: bool,
    /// It answered a Hello within [`HELLO_TIMEOUT`]; this server itself always is.
    pub reachable: bool,
    /// Its last log index, if it answered.
    pub last_log_index: Option<u64>,
    /// A voter that answers, and whose log is more than a second behind.
    pub lagging: bool,
    /// For so long a write has waited for its disk; 0 if none is stalled.
    pub write_stalled_ms: u64,
    /// It lost entries it had acknowledged: nothing is sent to it until it comes back with a new id.
    pub quarantined: bool,
    /// The room on its disk, if it answered and has looked.
    pub disk: Option<v1::DiskRoom>,
    /// The highest feature level its build knows, if it answered.
    pub feature_level: Option<u32>,
    /// A server of its name answers, but with an empty disk and another raft id: it must be added to take part again.
    pub waits_to_be_added: bool,
    /// How much of a snapshot it has received, while it receives one.
    pub state_transfer: Option<v1::StateTransfer>,
    /// Empty if it did not answer, or is of release 0.9 or older.
    pub version: String,
    /// Its program was replaced on disk since it started.
    pub program_replaced: bool,
    pub supervisor: String,
    /// Its host name or Kubernetes node; empty if that is not known.
    pub machine: String,
    /// The device of its data directory; empty if that is not known.
    pub device: String,
    /// Its master keys and what it has erased, if it answered.
    pub keys: Option<v1::ServerKeys>,
}

/// What [`super::Consensus::form_cluster`] found out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Formation {
    /// This server formed the cluster just now; the leader should propose `Bootstrap`.
    Formed,
    /// This server is part of a cluster.
    Member,
}

/// A point-in-time reading for /metrics.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RaftMetricsSnapshot {
    pub raft_id: u64,
    pub term: u64,
    pub leading: bool,
    pub leader_raft_id: Option<u64>,
    pub last_log_index: u64,
    pub applied_index: u64,
    pub snapshot_index: u64,
    /// What this member still lacks of a snapshot that it receives.
    pub snapshot_pending_bytes: u64,
    pub purged_index: u64,
    pub voters: u64,
    /// Leader only: how long ago a majority last answered.
    pub millis_since_quorum: Option<u64>,
    /// Commands waiting for the log writer.
    pub waiting_commands: u64,
    /// False when the Raft core has stopped for good; the process should end.
    pub running: bool,
}

/// How one member runs. Times not given by the operator are in [`dfs_types::limits`].
#[derive(Clone, Debug)]
pub struct RaftSettings {
    pub name: String,
    /// host:port the others use.
    pub advertise: String,
    pub cluster: ClusterId,
    /// Owned by this server alone: a second process that opens it is refused.
    pub data_dir: PathBuf,
    pub heartbeat: Duration,
    pub election_min: Duration,
    pub election_max: Duration,
    /// While this member leads, reads rely on a leader lease instead of a round with a quorum.
    pub read_lease: bool,
    /// This member hands the lead over whenever the others can commit without it.
    pub avoid_leading: bool,
    pub compression: Compression,
    /// Bytes of block cache, shared by both databases.
    pub block_cache_bytes: usize,
    /// A snapshot is taken after so many entries (or [`SNAPSHOT_LOG_BYTES`]).
    pub snapshot_entries: u64,
    /// Entries kept behind a snapshot for followers that are only a little late.
    pub keep_entries: u64,
    /// Bytes of older entries kept for members that catch up. None: the size of the state, and at least
    /// [`limits::LOG_RETENTION_BYTES`].
    pub log_retention_bytes: Option<u64>,
    /// The room on the disk of `data_dir`. The caller has to run [`crate::space::watch`] on it.
    pub space: Arc<Space>,
    /// None in tests without keys.
    pub key_reporter: Option<Arc<dyn KeyReporter>>,
    /// Deleted keys are erased from the log and from older files after this time.
    pub erase_delay: Duration,
    /// For how long a server without data forms no cluster after a member of one has called it.
    pub cluster_call_counts_for: Duration,
    /// For how long a server without data waits for such a call before it forms a cluster.
    pub founding_pause: Duration,
}

impl RaftSettings {
    /// The defaults for a member called `name`.
    pub fn new(name: &str, advertise: &str, cluster: ClusterId, data_dir: impl Into<PathBuf>) -> Self {
        Self {
            name: name.into(),
            advertise: advertise.into(),
            cluster,
            data_dir: data_dir.into(),
            heartbeat: Duration::from_millis(limits::RAFT_HEARTBEAT_MS),
            election_min: Duration::from_millis(limits::ELECTION_MIN_MS),
            election_max: Duration::from_millis(limits::ELECTION_MAX_MS),
            read_lease: false,
            avoid_leading: false,
            compression: Compression::default(),
            block_cache_bytes: limits::BLOCK_CACHE_BYTES as usize,
            snapshot_entries: 8192,
            keep_entries: 2048,
            log_retention_bytes: None,
            space: Arc::new(Space::unwatched()),
            key_reporter: None,
            erase_delay: Duration::from_millis(limits::ERASE_DELAY_MS),
            cluster_call_counts_for: Duration::from_millis(limits::CLUSTER_CALL_COUNTS_MS),
            founding_pause: Duration::from_millis(limits::FOUNDING_PAUSE_MS),
        }
    }
}

/// Answers `Raft.Forward`: a user's or node's call that the metadata server `from` passed on. Its certificate was
/// checked already, but not whether it is a member.
#[async_trait::async_trait]
pub trait ForwardHandler: Send + Sync {
    async fn forward(&self, from: &NodeId, request: v1::ForwardRequest) -> v1::ForwardResponse;
}

/// Says which master keys this server has, for its response to a Hello. Consensus never sees a key itself.
pub trait KeyReporter: std::fmt::Debug + Send + Sync {
    fn report(&self) -> v1::ServerKeys;
}

/// How long a Hello may take.
pub const HELLO_TIMEOUT: Duration = Duration::from_millis(750);
/// A snapshot is also taken when the log has grown by so many bytes since the last.
pub const SNAPSHOT_LOG_BYTES: u64 = 256 << 20;
