//! [`ReplicaManager`]: the seam, and what workers and calls share in memory. The other files add its methods.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::DEFAULT_DEADLINE_MS;
use dfs_types::{Clock, ClusterId, DfsError, Entropy, ErrorCode, Incarnation, MonotonicMillis, NodeId};
use metadata_core::balance::Schedule;
use metadata_core::kv::KvRead;
use metadata_core::query;
use tokio::time::Instant;

use crate::coding_obstacles::RecodeFailure;
use crate::grants::NodeKeyCache;
use crate::node_registry::nodes_ahead::{LogMark, NodesAhead};
use crate::node_registry::registry::{KnownNode, NodeRegistry};
use crate::node_registry::stray_shards::StrayShards;
use crate::node_registry::unclaimed::UnclaimedByNode;
use crate::node_registry::waiting::WaitingServers;
use crate::node_rows::NodeRowCache;
use crate::repair_events::RepairEvents;
use crate::{
    LivenessTimes, MetadataLog, NodeControl, NodeSecrets, RebalanceRun, ScanMode, Seam, Settings, Timing,
    View,
};

/// One for each member. Nothing in it is durable: a new leader begins with only the state.
pub struct ReplicaManager {
    pub(crate) log: Arc<dyn MetadataLog>,
    pub nodes: Arc<dyn NodeControl>,
    pub(crate) secrets: Arc<dyn NodeSecrets>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    scans: ScanMode,

    pub(crate) cluster: ClusterId,
    pub timing: Timing,
    pub liveness: LivenessTimes,
    pub(crate) heartbeat_ms: u64,

    pub registry: NodeRegistry,
    pub unclaimed: UnclaimedByNode,
    pub ahead: NodesAhead,
    /// Chunk servers that were refused just now.
    pub waiting: WaitingServers,
    pub(crate) strays: StrayShards,
    pub(crate) recode_failure: RecodeFailure,
    pub(crate) repair_events: RepairEvents,
    pub(crate) keys: NodeKeyCache,
    pub(crate) node_rows: NodeRowCache,
    pub(crate) rebalance_run: Mutex<RebalanceRun>,
}

impl ReplicaManager {
    pub fn new(settings: Settings, seam: Seam) -> Arc<Self> {
        let Seam { log, nodes, secrets, clock, entropy, scans } = seam;
        let Settings { cluster, timing, liveness, heartbeat_ms } = settings;
        Arc::new(Self {
            log,
            nodes,
            secrets,
            clock,
            entropy,
            scans,
            cluster,
            timing,
            liveness,
            heartbeat_ms,
            registry: NodeRegistry::default(),
            unclaimed: UnclaimedByNode::default(),
            ahead: NodesAhead::default(),
            waiting: WaitingServers::default(),
            strays: StrayShards::default(),
            recode_failure: RecodeFailure::default(),
            repair_events: RepairEvents::default(),
            keys: NodeKeyCache::default(),
            node_rows: NodeRowCache::default(),
            rebalance_run: Mutex::new(RebalanceRun::new(0, Schedule::new(timing.rebalance_delay_ms))),
        })
    }

    /// Forgets what an earlier leadership knew. The view must have all that earlier leaders committed. No effect if the
    /// leadership of this term, or of a later one, has begun already.
    pub fn begin_leading(&self, term: u64) -> Result<(), DfsError> {
        if self.registry.term() >= term {
            return Ok(());
        }
        let (view, mut up) = (self.view()?, Vec::new());
        for found in query::nodes(&view)? {
            if found.row.state() == v1::NodeState::Up {
                up.push(KnownNode {
                    node: NodeId::new(found.row.node_id.as_str())?,
                    incarnation: Incarnation::from_slice(&found.row.incarnation)?,
                    capacity: found.row.capacity,
                    used: found.incarnation.bytes,
                });
            }
        }
        self.ahead.begin_leading(LogMark { term, index: view.position().log_index() });
        self.unclaimed.forget();
        self.strays.clear();
        self.registry.begin_leading(term, self.now(), up);
        Ok(())
    }

    pub(crate) fn view(&self) -> Result<View, DfsError> {
        self.log.view()
    }

    pub(crate) async fn propose(&self, kind: Kind) -> Result<v1::CommandResult, DfsError> {
        self.log.propose(kind, Instant::now() + Duration::from_millis(DEFAULT_DEADLINE_MS)).await
    }

    /// Runs a read of thousands of rows. `what` names it in the error if it panics.
    pub(crate) async fn scan<T: Send + 'static>(
        &self,
        what: &str,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, DfsError> {
        match self.scans {
            ScanMode::Inline => Ok(read()),
            ScanMode::BlockingPool => tokio::task::spawn_blocking(read)
                .await
                .map_err(|error| DfsError::new(ErrorCode::Internal, format!("{what}: {error}"))),
        }
    }

    /// The size of a page that would have so many rows.
    pub(crate) fn page(&self, rows: usize) -> usize {
        rows.min(self.timing.max_page_rows)
    }

    pub fn now(&self) -> MonotonicMillis {
        self.clock.monotonic_millis()
    }

    /// The time by which maintenances expire.
    pub(crate) fn moment(&self, kv: &dyn KvRead) -> Result<v1::Moment, DfsError> {
        let unix_ms = self.log.status().median_unix_ms.unwrap_or_else(|| self.clock.unix_millis());
        Ok(v1::Moment { cluster_ms: query::clock(kv)?.cluster_ms, unix_ms })
    }

    pub(crate) fn draw16(&self) -> [u8; 16] {
        let mut bytes = [0; 16];
        self.entropy.fill(&mut bytes);
        bytes
    }
}
