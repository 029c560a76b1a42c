//! The links between the leader and the nodes, and among the nodes. An order that is late is still carried out, also after the
//! leader has given up on it.

use std::time::Duration;

use async_trait::async_trait;
use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode};
use replica_manager::{NodeControl, NodeTarget, RangeResponse};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::history::Branch;
use crate::node::{Node, Trouble};
use crate::world::{State, World, sleep_ms, unavailable};

const LATEST_MESSAGE_MS: u64 = 25_000;
/// A stream between two nodes that moves nothing fails after this time.
const STALL_MS: u64 = 10_000;
const HUNG_POLL_MS: u64 = 500;
const BYTES_PER_MS: u64 = 100_000;
const SLOW_BYTES_PER_MS: u64 = 125;

/// A handle to one node.
#[derive(Clone)]
pub struct Server {
    pub world: World,
    pub index: usize,
}

impl Server {
    pub fn named(world: &World, name: &str) -> Self {
        Self { world: world.clone(), index: world.with(|state| state.node_named(name)) }
    }

    pub fn node<T>(&self, act: impl FnOnce(&mut Node) -> T) -> T {
        self.world.with(|state| act(&mut state.nodes[self.index]))
    }

    /// The same for what only a node does that runs and has registered.
    pub fn serve<T>(&self, act: impl FnOnce(&mut Node) -> Result<T, DfsError>) -> Result<T, DfsError> {
        self.node(|node| {
            node.keys()?;
            act(node)
        })
    }

    /// Waits while the disk hangs.
    pub async fn disk_responds(&self) {
        while self.node(|node| node.runs() && node.has(Trouble::Hung)) {
            self.world.with(|state| state.reach(Branch::HungWrite));
            sleep_ms(HUNG_POLL_MS).await;
        }
    }

    /// The same for a stream, whose sender gives up.
    pub async fn disk_responds_in_time(&self) -> Result<(), DfsError> {
        let waiting = timeout(Duration::from_millis(STALL_MS), self.disk_responds());
        waiting.await.map_err(|_| DfsError::new(ErrorCode::Timeout, "the stream stalled"))
    }

    /// One small message to or from the leader.
    pub async fn message(&self) -> Result<(), DfsError> {
        let (millis, outcome) = self.world.with(|state| state.message(self.index));
        sleep_ms(millis).await;
        outcome
    }

    /// So many bytes to or from another node. None: a client.
    pub async fn transfer(&self, peer: Option<&Self>, bytes: u64) -> Result<(), DfsError> {
        let other = peer.map(|peer| peer.index);
        let (millis, outcome) = self.world.with(|state| state.transfer(self.index, other, bytes));
        sleep_ms(millis).await;
        outcome
    }
}

impl State {
    /// How long it takes, and whether it arrives.
    fn message(&mut self, index: usize) -> (u64, Result<(), DfsError>) {
        let is_bad = self.is_stormy && self.random.percent(self.profile.bad_messages);
        let node = &self.nodes[index];
        if !node.runs() {
            return (1, Err(unavailable(format!("{} is down", node.name))));
        }
        if node.has(Trouble::CutFromLeader) || (is_bad && self.random.percent(50)) {
            return (LATEST_MESSAGE_MS, Err(unavailable("the connection broke")));
        }
        let millis = match (is_bad, node.has(Trouble::Slow)) {
            (true, _) => 100..=LATEST_MESSAGE_MS,
            (false, true) => 50..=1_000,
            (false, false) => 1..=5,
        };
        (self.random.within(millis), Ok(()))
    }

    fn transfer(&mut self, index: usize, peer: Option<usize>, bytes: u64) -> (u64, Result<(), DfsError>) {
        let (one, other) = (&self.nodes[index], &self.nodes[peer.unwrap_or(index)]);
        let either = |trouble| peer != Some(index) && (one.has(trouble) || other.has(trouble));
        if !one.runs() || !other.runs() {
            return (1, Err(unavailable("the connection was refused")));
        }
        if either(Trouble::BlackHole) || (peer.is_some() && either(Trouble::CutFromPeers)) {
            return (STALL_MS, Err(DfsError::new(ErrorCode::Timeout, "the stream stalled")));
        }
        let rate = if either(Trouble::Slow) { SLOW_BYTES_PER_MS } else { BYTES_PER_MS };
        (bytes / rate + self.random.within(1..=20), Ok(()))
    }
}

/// The nodes as the leader of one term reaches them.
pub struct Network {
    pub world: World,
    pub term: u64,
}

impl Network {
    async fn call<T, F>(
        &self,
        node: &NodeTarget,
        limit: Duration,
        order: impl FnOnce(Server) -> F,
    ) -> Result<T, DfsError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, DfsError>> + Send + 'static,
    {
        let server = Server::named(&self.world, node.node.as_str());
        let (handling, (reply, response)) = (order(server.clone()), oneshot::channel());
        self.world.spawn(async move {
            let outcome = match server.message().await {
                Ok(()) => {
                    let outcome = handling.await;
                    server.message().await.and(outcome)
                }
                Err(error) => Err(error),
            };
            _ = reply.send(outcome);
        });
        match timeout(limit, response).await {
            Ok(Ok(outcome)) => outcome.map_err(|error| error.context(format!("node {}", node.node))),
            _ => Err(unavailable(format!("node {} did not answer in time", node.node))),
        }
    }
}

#[async_trait]
impl NodeControl for Network {
    async fn copy(
        &self,
        node: &NodeTarget,
        request: v1::CopyChunkRequest,
        limit: Duration,
    ) -> Result<v1::CopyChunkResponse, DfsError> {
        self.call(node, limit, |server| server.copy(request)).await
    }

    async fn merge(
        &self,
        node: &NodeTarget,
        request: v1::CopyChunkRequest,
        limit: Duration,
    ) -> Result<v1::CopyChunkResponse, DfsError> {
        self.call(node, limit, |server| server.merge(request)).await
    }

    async fn rebuild(
        &self,
        node: &NodeTarget,
        request: v1::CopyChunkRequest,
        limit: Duration,
    ) -> Result<v1::CopyChunkResponse, DfsError> {
        self.call(node, limit, |server| server.rebuild(request)).await
    }

    async fn split(
        &self,
        node: &NodeTarget,
        request: v1::SplitRequest,
        limit: Duration,
    ) -> Result<v1::SplitResponse, DfsError> {
        self.call(node, limit, |server| server.split(request)).await
    }

    async fn describe_shards(
        &self,
        node: &NodeTarget,
        request: v1::ProbeRequest,
        limit: Duration,
    ) -> Result<v1::DescribeShardsResponse, DfsError> {
        self.call(node, limit, |server| async move { server.describe_shards(&request) }).await
    }

    async fn delete(
        &self,
        node: &NodeTarget,
        request: v1::DeleteChunksRequest,
        limit: Duration,
    ) -> Result<v1::DeleteChunksResponse, DfsError> {
        self.call(node, limit, |server| async move {
            server.disk_responds().await;
            server.delete(&request)
        })
        .await
    }

    async fn probe(
        &self,
        node: &NodeTarget,
        request: v1::ProbeRequest,
        limit: Duration,
    ) -> Result<v1::ProbeResponse, DfsError> {
        self.call(node, limit, |server| async move { server.probe(&request) }).await
    }

    async fn touch(
        &self,
        node: &NodeTarget,
        request: v1::TouchRequest,
        limit: Duration,
    ) -> Result<v1::TouchResponse, DfsError> {
        self.call(node, limit, |server| async move {
            server.disk_responds().await;
            server.touch(&request)
        })
        .await
    }

    async fn inventory(
        &self,
        node: &NodeTarget,
        request: v1::InventoryRequest,
        limit: Duration,
    ) -> Result<v1::InventoryResponse, DfsError> {
        let asked = request.clone();
        let response = self.call(node, limit, |server| async move { server.inventory(&request) }).await?;
        self.world.with(|state| state.inventory_arrived(self.term, &asked, &response))?;
        Ok(response)
    }

    async fn report_workers(&self, node: &NodeTarget, limit: Duration) -> Result<v1::WorkerReport, DfsError> {
        self.call(node, limit, |_| async { Ok(v1::WorkerReport::default()) }).await
    }

    async fn get(
        &self,
        node: &NodeTarget,
        request: v1::GetRequest,
        _: usize,
        limit: Duration,
    ) -> Result<RangeResponse, DfsError> {
        self.call(node, limit, |server| server.get(request)).await
    }
}
