//! Connections to metadata servers and chunk servers. Each checks that the right server answers. Also remembers for a
//! while which chunk servers failed, so that the next chunk asks others first.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use admission::Resources;
use dfs_proto::put::AskingNodes;
use dfs_proto::transfers::{TimedTransfer, TransferLog};
use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, NodeId};
use transport::{CallLoad, ChannelPool, Dialer, Expect, MultiplexedChannel, PoolLimits, Role, Silence, Tls};

use crate::Result;
use crate::congestion::CongestionWindow;
use crate::get::node_load::NodeLoad;
use crate::local::{LocalChoice, LocalLoad};

/// For so long after a node failed or was late, it is asked only after the others.
const SHUN: Duration = Duration::from_secs(10);
/// Nodes about which a gateway reports in one heartbeat.
const OBSERVED_PER_HEARTBEAT: usize = 64;

pub(crate) struct Dials {
    pool: ChannelPool,
    silence: Silence,
    local_load: LocalLoad,
    pub get_load: NodeLoad,
    /// Only gateways have these. Other programs say themselves how many chunks they move at once.
    pub put_window: Option<CongestionWindow>,
    pub get_window: Option<CongestionWindow>,
    pub asking_nodes: AskingNodes,
    /// Only gateways report it.
    pub transfers: TransferLog,
    /// By node id: when the node failed or was late last, and whether the leader knows it.
    failed: Mutex<BTreeMap<String, Failed>>,
}

struct Failed {
    at: Instant,
    told: bool,
}

impl Dials {
    pub fn new(tls: Tls) -> Self {
        let is_gateway = tls.identity().is_some_and(|identity| identity.role == Role::Gateway);
        let Resources { cores, memory_bytes } = Resources::detect();
        let dialer = Dialer::new(tls);
        let silence = Silence::new(dialer.clone());
        let transfers = TransferLog::new(OBSERVED_PER_HEARTBEAT);
        Self {
            pool: ChannelPool::with_limits(dialer, PoolLimits::for_machine(cores, memory_bytes)),
            silence,
            local_load: LocalLoad::default(),
            get_load: NodeLoad::default(),
            put_window: is_gateway.then(CongestionWindow::new),
            get_window: is_gateway.then(CongestionWindow::new),
            asking_nodes: AskingNodes::default(),
            transfers,
            failed: Mutex::default(),
        }
    }

    pub fn dialer(&self) -> &Dialer {
        self.pool.dialer()
    }

    /// For a put: the first of `nodes` that [is local](Self::is_good_and_local) and not busy.
    pub fn local_node(&self, nodes: &[v1::PlannedNode], bytes: u64) -> Option<LocalChoice> {
        self.local_load.choose(nodes, |node| self.is_good_and_local(node), bytes)
    }

    /// Whether the node is on this machine, and has neither failed nor been late lately.
    pub fn is_good_and_local(&self, node: &v1::NodeAddress) -> bool {
        self.dialer().is_local(&node.node_id, &node.address) && !self.shunned().contains(&node.node_id)
    }

    /// Times a get for the health scores. None for a local node: scores compare nodes, and it has no network to cross.
    pub fn time_get(&self, node: &v1::NodeAddress) -> Option<TimedTransfer> {
        let is_remote = !self.dialer().is_local(&node.node_id, &node.address);
        is_remote.then(|| self.transfers.begin(v1::TransferKind::Get, node.clone()))
    }

    pub fn metadata(&self, address: &str) -> Result<MultiplexedChannel> {
        Ok(self.pool.multiplexed(address, &metadata_server())?)
    }

    /// For a short call, of which there can be more at once than one connection carries.
    pub fn least_busy_metadata(&self, address: &str) -> Result<(MultiplexedChannel, CallLoad)> {
        Ok(self.pool.least_busy(address, &metadata_server(), true)?)
    }

    /// Makes the next call to `address` open a new connection, because the old one did not answer.
    pub fn suspect_metadata(&self, address: &str) {
        self.pool.discard(address, &metadata_server());
    }

    /// For one call. `is_small` is that of [`MultiplexedChannel::for_call`].
    pub fn node_channel(
        &self,
        node: &v1::NodeAddress,
        is_small: bool,
    ) -> Result<(MultiplexedChannel, CallLoad)> {
        let (channel, load) = self.pool.least_busy(&node.address, &chunk_server(node)?, is_small)?;
        Ok((channel.for_call(is_small), load))
    }

    /// Returns when a node says nothing any more. `idle` says for how long nothing has moved between it and us.
    pub async fn silent(&self, node: &v1::NodeAddress, idle: impl Fn() -> Duration) {
        match chunk_server(node) {
            Ok(expect) => self.silence.of(&node.address, &expect, idle).await,
            // No call can be made to it either.
            Err(_) => std::future::pending().await,
        }
    }

    /// Notes that a node failed. Returns whether to report it to the leader: only for the first of several failures in a
    /// row.
    pub fn node_failed(&self, node: &v1::NodeAddress, connection_suspect: bool) -> bool {
        if connection_suspect && let Ok(expect) = chunk_server(node) {
            self.pool.discard(&node.address, &expect);
            self.asking_nodes.forget(&node.node_id);
        }
        let mut failed = self.failed.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        failed.retain(|_, entry| now.duration_since(entry.at) < SHUN);
        let entry = failed.entry(node.node_id.clone()).or_insert(Failed { at: now, told: false });
        entry.at = now;
        !std::mem::replace(&mut entry.told, true)
    }

    /// Notes that another node was faster, although it was asked later.
    pub fn node_late(&self, node_id: &str) {
        let mut failed = self.failed.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        failed.entry(node_id.to_owned()).or_insert(Failed { at: now, told: false }).at = now;
    }

    pub fn node_works(&self, node_id: &str) {
        self.failed.lock().unwrap_or_else(PoisonError::into_inner).remove(node_id);
    }

    /// Nodes that failed or were late in the last seconds.
    pub fn shunned(&self) -> Vec<String> {
        let now = Instant::now();
        let failed = self.failed.lock().unwrap_or_else(PoisonError::into_inner);
        failed
            .iter()
            .filter(|(_, entry)| now.duration_since(entry.at) < SHUN)
            .map(|(node, _)| node.clone())
            .collect()
    }
}

fn metadata_server() -> Expect {
    Expect::any(Role::MetadataServer)
}

fn chunk_server(node: &v1::NodeAddress) -> Result<Expect> {
    let id = NodeId::new(node.node_id.clone())
        .map_err(|_| DfsError::new(ErrorCode::Internal, "the plan names a node with an impossible name"))?;
    Ok(Expect::server(Role::ChunkServer, id))
}
