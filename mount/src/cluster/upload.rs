//! An upload through the SDK's `Writer`.

use async_trait::async_trait;
use bytes::BytesMut;
use dfs_client::{Memory, PutOptions, StoredChunk, Writer};

use super::locks::id_of;
use super::{committed, put_options};
use crate::draft::blocking;
use crate::store::{Committed, EditMark, Labels, Lease, StoreResult, Upload};

pub(super) struct ClusterUpload {
    writer: Writer,
    old: Vec<StoredChunk>,
    memory: Memory,
    /// Of the whole content, by which `sync` compares files. None once a chunk was kept.
    hasher: Option<blake3::Hasher>,
}

impl ClusterUpload {
    pub fn new(writer: Writer, old: Vec<StoredChunk>, memory: Memory) -> Self {
        Self { writer, old, memory, hasher: Some(blake3::Hasher::new()) }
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
        let permit = self.memory.take(chunk.len() as u64).await;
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
        let Self { writer, hasher, .. } = *self;
        let hash = hasher.map(|hasher| *hasher.finalize().as_bytes());
        let options = PutOptions { lease: lease.map(id_of), ..put_options(labels, Some(if_version), edit) };
        writer.commit_in_full(hash, &options).await.map(|done| committed(done, edit))
    }
}
