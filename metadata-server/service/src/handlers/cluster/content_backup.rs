//! The calls with which a content backup reads the cluster. Those of its restore are in `uploads/restore.rs`.

use chunk_format::seal::plain_length;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{ChunkKey, DfsError, ErrorCode};
use metadata_core::kv::KvRead;
use metadata_core::query::{self, ChunkPage, ChunkView};
use replica_manager::node_registry::read_load::ChunkToRead;
use replica_manager::{GrantFor, NodeTable};

use crate::handlers::nodes::seam::view_of;
use crate::pipeline::session::Session;

const PAGE_ROWS: usize = 4096;

/// The chunk that a request names. Shards are reached only through their chunk.
pub(crate) fn named_chunk(kv: &dyn KvRead, key: Option<v1::ChunkKey>) -> Result<ChunkView, DfsError> {
    let key = ChunkKey::try_from(&key.unwrap_or_default())?;
    let chunk = query::chunk(kv, key)?.filter(|chunk| chunk.parent_stripe().is_none());
    chunk.ok_or_else(|| DfsError::new(ErrorCode::ChunkNotFound, format!("there is no chunk {key}")))
}

impl Session {
    pub(crate) async fn set_backup_lease(
        &self,
        request: v1::SetBackupLeaseRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let v1::SetBackupLeaseRequest { mutation, target_id, lease, release } = request;
        let kind = Kind::SetBackupLease(v1::SetBackupLease { target_id, lease, release });
        Ok(v1::CommitPosition { position: self.propose(&mutation, kind).await?.position })
    }

    pub(crate) async fn get_backup_key(
        &self,
        request: v1::GetBackupKeyRequest,
    ) -> Result<v1::BackupKey, DfsError> {
        // A deposed leader may not know that the caller's key is revoked.
        self.view().await?;
        self.parts().keyring.backup_key(&request.master_key_id)
    }

    pub(crate) async fn list_chunks(
        &self,
        request: v1::ListChunksRequest,
    ) -> Result<v1::ListChunksResponse, DfsError> {
        let after = request.after.as_ref().map(ChunkKey::try_from).transpose()?;
        let used_since = if request.lease == 0 { u64::MAX } else { request.lease };
        // Each node is asked about a page of lost chunks in one call.
        let limit = if request.only_lost { MAX_CHUNKS_PER_BACKGROUND_COMMAND } else { PAGE_ROWS };
        let view = self.view().await?;
        let scanned = view.clone();
        let ChunkPage { mut chunks, next } =
            self.scan(move |_| query::chunk_page(&scanned, after, used_since, limit)).await?;
        if request.only_lost {
            chunks = self.lost_among(&view, chunks).await?;
        }
        if after.is_some() {
            self.noted.continues();
        }
        let entry = |(key, sealed_length): (ChunkKey, u64)| v1::ChunkListEntry {
            key: Some(key.into()),
            sealed_length,
        };
        let chunks = chunks.into_iter().map(entry).collect();
        Ok(v1::ListChunksResponse { chunks, next: next.map(Into::into), position: view.position().0 })
    }

    pub(crate) async fn open_sealed_chunk(
        &self,
        request: v1::OpenSealedChunkRequest,
    ) -> Result<v1::ReadChunk, DfsError> {
        let (view, operations) = (self.view().await?, &self.operations);
        let chunk = named_chunk(&view, request.key)?;
        let table = NodeTable::load(operations.replicas(), &view)?;
        let grant_for =
            GrantFor::caller(self.principal()?, operations.draw16(), chunk.key.realm, &view_of(&view))?;
        let mut reads = [ChunkToRead {
            chunk: chunk.key.chunk,
            bytes: chunk.sealed_length,
            copies: table.readable(&chunk),
        }];
        self.parts().registry.order_reads(&mut reads, table.locate(""), operations.now());
        let mut nodes = Vec::new();
        for copy in &reads[0].copies {
            let v1::ForwardTo { node, grant } =
                operations.replicas().source(table.must_get(copy.node)?, &grant_for, chunk.key.chunk)?;
            nodes.push(v1::PlannedNode { node, grant });
        }
        // The audit log has the ListChunks. A record for each chunk would push out all others.
        self.noted.continues();
        Ok(v1::ReadChunk {
            size: plain_length(chunk.sealed_length)?,
            chunk_id: chunk.key.chunk.to_vec().into(),
            nodes,
            stripe: self.read_stripe(&table, &grant_for, &chunk, true)?,
            ..Default::default()
        })
    }
}
