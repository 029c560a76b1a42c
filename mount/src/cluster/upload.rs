//! An upload through the SDK's `Writer`.

use async_trait::async_trait;
use bytes::BytesMut;
use dfs_client::{PutOptions, StoredChunk, Writer};

use super::locks::id_of;
use super::{Cluster, committed};
use crate::draft::blocking;
use crate::store::{Committed, EditMark, Labels, Lease, StoreResult, Upload};

pub(super) struct ClusterUpload {
    cluster: Cluster,
    key: String,
    writer: Writer,
    old: Vec<StoredChunk>,
    /// Of the whole content, by which `sync` compares files. None once a chunk was kept.
    hasher: Option<blake3::Hasher>,
}

impl ClusterUpload {
    pub fn new(cluster: Cluster, key: &str, writer: Writer, old: Vec<StoredChunk>) -> Self {
        Self { cluster, key: key.to_owned(), writer, old, hasher: Some(blake3::Hasher::new()) }
    }
}

#[async_trait]
impl Upload for ClusterUpload {
    async fn push(&mut self, chunk: BytesMut) -> StoreResult<()> {
        if let Some(hasher) = &mut self.hasher {
            blocking(chunk.len(), || {
                hasher.update(&chunk);
            });
        }
        let permit = self.cluster.upload_memory.take(chunk.len() as u64).await;
        self.writer.push(chunk, permit).await
    }

    async fn keep(&mut self, index: usize) -> StoreResult<()> {
        self.hasher = None;
        self.writer.reference(&self.old[index]).await
    }

    async fn commit(
        self: Box<Self>,
        labels: &Labels,
        if_version: u64,
        edit: Option<EditMark>,
        lease: Option<Lease>,
    ) -> StoreResult<Committed> {
        let Self { cluster, key, writer, hasher, .. } = *self;
        // An edit of the old chunks has no hash by which the server could tell it from its lookalikes.
        let size = hasher.as_ref().map_or(0, blake3::Hasher::count);
        let hash = hasher.map(|hasher| *hasher.finalize().as_bytes());
        let options = PutOptions {
            lease: lease.map(id_of),
            ..cluster.put_options((&key, size), labels, Some(if_version), edit)
        };
        let done = writer.commit_in_full(hash, &options).await?;
        cluster.sources.forget(&key);
        Ok(committed(done, edit))
    }
}
