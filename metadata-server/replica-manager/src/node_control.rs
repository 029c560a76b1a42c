//! The leader's calls to chunk servers: the nodes' part of the seam.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::{DfsError, NodeId};

/// A node and where it is now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeTarget {
    pub node: NodeId,
    pub address: String,
}

/// What a node sent for a range of groups. Nothing of it is verified.
#[derive(Default)]
pub struct RangeResponse {
    pub proof: Bytes,
    pub bytes: Vec<u8>,
}

/// `ChunkControl` and `ChunkData.Get` of a node (proto/dfs/v1/chunk.proto). Every call ends within `limit`.
#[async_trait]
pub trait NodeControl: Send + Sync {
    async fn copy(
        &self,
        node: &NodeTarget,
        request: v1::CopyChunkRequest,
        limit: Duration,
    ) -> Result<v1::CopyChunkResponse, DfsError>;
    async fn merge(
        &self,
        node: &NodeTarget,
        request: v1::CopyChunkRequest,
        limit: Duration,
    ) -> Result<v1::CopyChunkResponse, DfsError>;
    async fn rebuild(
        &self,
        node: &NodeTarget,
        request: v1::CopyChunkRequest,
        limit: Duration,
    ) -> Result<v1::CopyChunkResponse, DfsError>;
    async fn split(
        &self,
        node: &NodeTarget,
        request: v1::SplitRequest,
        limit: Duration,
    ) -> Result<v1::SplitResponse, DfsError>;
    async fn describe_shards(
        &self,
        node: &NodeTarget,
        request: v1::ProbeRequest,
        limit: Duration,
    ) -> Result<v1::DescribeShardsResponse, DfsError>;
    async fn delete(
        &self,
        node: &NodeTarget,
        request: v1::DeleteChunksRequest,
        limit: Duration,
    ) -> Result<v1::DeleteChunksResponse, DfsError>;
    async fn probe(
        &self,
        node: &NodeTarget,
        request: v1::ProbeRequest,
        limit: Duration,
    ) -> Result<v1::ProbeResponse, DfsError>;
    async fn touch(
        &self,
        node: &NodeTarget,
        request: v1::TouchRequest,
        limit: Duration,
    ) -> Result<v1::TouchResponse, DfsError>;
    async fn inventory(
        &self,
        node: &NodeTarget,
        request: v1::InventoryRequest,
        limit: Duration,
    ) -> Result<v1::InventoryResponse, DfsError>;
    async fn report_workers(&self, node: &NodeTarget, limit: Duration) -> Result<v1::WorkerReport, DfsError>;
    /// Reads no further once it has more than `length` bytes.
    async fn get(
        &self,
        node: &NodeTarget,
        request: v1::GetRequest,
        length: usize,
        limit: Duration,
    ) -> Result<RangeResponse, DfsError>;
}
