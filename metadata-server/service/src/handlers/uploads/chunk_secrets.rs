//! Checks that the secrets of a page open its chunks, for callers who copy them by hand. A wrong secret would make a file
//! that is acknowledged and unreadable.
//!
//! Each sealed chunk ends with a commitment to its secret. The leader reads that end from a chunk server, and compares. No
//! secret leaves the leader.

use std::time::Duration;

use chunk_format::seal::secret_fits;
use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, RealmId, Secret, clear_list};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use metadata_core::query;
use metadata_core::rows::ChunkKey;
use replica_manager::{NodeAt, NodeTable};
use tokio::time::timeout;

use super::deferred::UploadTarget;
use crate::pipeline::session::Session;

/// For one page. A member that passed the call on waits at least 4 s, so chunks that were not read by then stay unchecked.
const PAGE_LIMIT: Duration = Duration::from_secs(2);
/// A node that takes longer is passed over for the next one that has the chunk.
const NODE_LIMIT: Duration = Duration::from_millis(900);
/// Each read holds up to two groups of 64 KiB.
const READS_AT_ONCE: usize = 16;

impl Session {
    /// `page` was made of `chunks`.
    ///
    /// # Errors
    /// `invalid_argument` names a chunk that its secret does not open.
    pub(super) async fn check_secrets(
        &self,
        target: &UploadTarget,
        page: &v1::AppendPage,
        chunks: &[v1::PageChunk],
    ) -> Result<(), DfsError> {
        let table = NodeTable::load(self.replicas(), &target.view)?;
        let realm = RealmId::from_slice(&target.row.realm_id)?;
        let mut checks = Vec::with_capacity(chunks.len());
        let entries = clear_list::decode(&page.clear).unwrap_or_default();
        for (((index, entry), chunk), shown) in
            (page.first_index..).zip(entries).zip(chunks).zip(&page.locations)
        {
            let key = ChunkKey { realm, chunk: entry.chunk };
            let mut nodes: Vec<&NodeAt> =
                shown.stored.iter().filter_map(|stored| table.get(&stored.node_id.parse().ok()?)).collect();
            if nodes.is_empty() {
                let listed = query::chunk(&target.view, key)?.map(|chunk| chunk.copies).unwrap_or_default();
                nodes.extend(listed.iter().filter_map(|copy| table.holder(copy)));
            }
            nodes.retain(|at| at.alive);
            let Some(secret) = Secret::from_slice(&chunk.secret) else { continue };
            checks.push(self.check_secret(index, key, entry.sealed_length(), secret, nodes));
        }
        let checking = stream::iter(checks).buffer_unordered(READS_AT_ONCE).try_collect();
        timeout(PAGE_LIMIT, checking).await.unwrap_or_else(|_| {
            tracing::info!(upload = %target.row.id, "not all secrets of a page could be checked in time");
            Ok(())
        })
    }

    async fn check_secret(
        &self,
        index: u32,
        key: ChunkKey,
        sealed_length: u64,
        secret: Secret<32>,
        nodes: Vec<&NodeAt>,
    ) -> Result<(), DfsError> {
        for at in nodes {
            let Ok(end) = timeout(NODE_LIMIT, self.replicas().read_end(at, key, sealed_length)).await else {
                continue;
            };
            let Some(end) = end? else { continue };
            if secret_fits(&secret, sealed_length, &end) {
                break;
            }
            let message = format!(
                "chunk {index}: the secret does not open this chunk. Give the secret with which it was sealed, as \
                 `dfsctl chunk put` prints it"
            );
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
        Ok(())
    }
}
