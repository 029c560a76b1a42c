//! The leader's calls to chunk servers, by gRPC.

use std::path::{Path, PathBuf};
use std::time::Duration;

use async_trait::async_trait;
use dfs_proto::status::from_status;
use dfs_proto::v1;
use dfs_proto::v1::chunk_control_client::ChunkControlClient;
use dfs_proto::v1::chunk_data_client::ChunkDataClient;
use dfs_proto::v1::get_response::Part;
use dfs_types::limits::MAX_GRPC_MESSAGE_BYTES;
use dfs_types::{DfsError, ErrorCode, NodeId};
use replica_manager::{NodeControl, NodeTarget, RangeResponse};
use tonic::transport::Channel;
use transport::{ChannelPool, Expect, Role};

const GATE_LOOK: Duration = Duration::from_millis(20);

/// The real nodes, over mutual TLS.
pub struct RemoteNodes {
    pool: ChannelPool,
    /// Tests: delete tickets wait while this file exists.
    ticket_gate: Option<PathBuf>,
}

impl RemoteNodes {
    pub fn new(pool: ChannelPool, ticket_gate: Option<PathBuf>) -> Self {
        Self { pool, ticket_gate }
    }

    fn channel(&self, node: &NodeTarget) -> Result<Channel, DfsError> {
        let expect = Expect::server(Role::ChunkServer, node.node.clone());
        self.pool.get(&node.address, &expect).map_err(|error| {
            DfsError::new(ErrorCode::Unavailable, format!("node {} cannot be reached: {error}", node.node))
        })
    }

    fn client(&self, node: &NodeTarget) -> Result<ChunkControlClient<Channel>, DfsError> {
        Ok(ChunkControlClient::new(self.channel(node)?).max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES))
    }
}

/// Waits for an answer for at most `limit`, and turns its error into ours.
async fn within<T>(
    node: &NodeTarget,
    limit: Duration,
    call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
) -> Result<T, DfsError> {
    match tokio::time::timeout(limit, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(from_status(&status).context(format!("node {}", node.node))),
        Err(_) => {
            Err(DfsError::new(ErrorCode::Unavailable, format!("node {} did not answer in time", node.node)))
        }
    }
}

/// Lets a test make tickets late: they wait here while the file `gate` exists. While some wait, there is a file beside
/// it, `gate` with the node's name as its extension.
async fn wait_behind(gate: &Path, node: &NodeId) -> Result<(), DfsError> {
    let sign = gate.with_extension(node.as_str());
    while tokio::fs::try_exists(gate).await.unwrap_or(false) {
        let io = |error| DfsError::new(ErrorCode::Io, format!("writing {}: {error}", sign.display()));
        tokio::fs::write(&sign, b"held").await.map_err(io)?;
        tokio::time::sleep(GATE_LOOK).await;
    }
    Ok(())
}

#[async_trait]
impl NodeControl for RemoteNodes {
    async fn get(
        &self,
        node: &NodeTarget,
        request: v1::GetRequest,
        length: usize,
        limit: Duration,
    ) -> Result<RangeResponse, DfsError> {
        let mut client = ChunkDataClient::new(self.channel(node)?);
        let reading = async {
            let mut messages = client.get(request).await?.into_inner();
            let mut response = RangeResponse::default();
            while response.bytes.len() <= length
                && let Some(message) = messages.message().await?
            {
                match message.part {
                    Some(Part::Header(header)) => response.proof = header.proof,
                    Some(Part::Data(data)) => response.bytes.extend_from_slice(&data),
                    None => {}
                }
            }
            Ok(tonic::Response::new(response))
        };
        within(node, limit, reading).await
    }

    async fn copy(
        &self,
        node: &NodeTarget,
        request: v1::CopyChunkRequest,
        limit: Duration,
    ) -> Result<v1::CopyChunkResponse, DfsError> {
        within(node, limit, self.client(node)?.copy(request)).await
    }

    async fn merge(
        &self,
        node: &NodeTarget,
        request: v1::CopyChunkRequest,
        limit: Duration,
    ) -> Result<v1::CopyChunkResponse, DfsError> {
        within(node, limit, self.client(node)?.merge(request)).await
    }

    async fn rebuild(
        &self,
        node: &NodeTarget,
        request: v1::CopyChunkRequest,
        limit: Duration,
    ) -> Result<v1::CopyChunkResponse, DfsError> {
        within(node, limit, self.client(node)?.rebuild(request)).await
    }

    async fn split(
        &self,
        node: &NodeTarget,
        request: v1::SplitRequest,
        limit: Duration,
    ) -> Result<v1::SplitResponse, DfsError> {
        within(node, limit, self.client(node)?.split(request)).await
    }

    async fn describe_shards(
        &self,
        node: &NodeTarget,
        request: v1::ProbeRequest,
        limit: Duration,
    ) -> Result<v1::DescribeShardsResponse, DfsError> {
        within(node, limit, self.client(node)?.describe_shards(request)).await
    }

    async fn delete(
        &self,
        node: &NodeTarget,
        request: v1::DeleteChunksRequest,
        limit: Duration,
    ) -> Result<v1::DeleteChunksResponse, DfsError> {
        if let Some(gate) = &self.ticket_gate {
            wait_behind(gate, &node.node).await?;
        }
        within(node, limit, self.client(node)?.delete(request)).await
    }

    async fn probe(
        &self,
        node: &NodeTarget,
        request: v1::ProbeRequest,
        limit: Duration,
    ) -> Result<v1::ProbeResponse, DfsError> {
        within(node, limit, self.client(node)?.probe(request)).await
    }

    async fn touch(
        &self,
        node: &NodeTarget,
        request: v1::TouchRequest,
        limit: Duration,
    ) -> Result<v1::TouchResponse, DfsError> {
        within(node, limit, self.client(node)?.touch(request)).await
    }

    async fn inventory(
        &self,
        node: &NodeTarget,
        request: v1::InventoryRequest,
        limit: Duration,
    ) -> Result<v1::InventoryResponse, DfsError> {
        within(node, limit, self.client(node)?.inventory(request)).await
    }

    async fn report_workers(&self, node: &NodeTarget, limit: Duration) -> Result<v1::WorkerReport, DfsError> {
        within(node, limit, self.client(node)?.report_workers(v1::ReportWorkersRequest {})).await
    }
}
