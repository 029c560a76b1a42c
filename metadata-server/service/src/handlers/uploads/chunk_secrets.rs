//! Checks that the secrets of a page open its chunks, for callers who copy them by hand. A wrong secret would make a file
//! that is acknowledged and unreadable.
//!
//! Each sealed chunk ends with a commitment to its secret. The leader reads that end from a chunk server, and compares. No
//! secret leaves the leader.

use std::sync::Arc;
use std::time::Duration;

use chunk_format::seal::secret_fits;
use dfs_proto::v1;
use dfs_types::error::{ChunkNeed, Need};
use dfs_types::{DfsError, ErrorCode, RealmId, Secret, clear_list};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use metadata_core::query;
use metadata_core::rows::ChunkKey;
use replica_manager::{ChunkEnd, NodeAt, NodeTable};
use tokio::time::timeout;

use super::deferred::UploadTarget;
use crate::handlers::nodes::seam::view_of;
use crate::pipeline::session::Session;

/// For one page. A member that passed the call on waits at least 4 s, so chunks that were not read by then stay unchecked.
const PAGE_LIMIT: Duration = Duration::from_secs(2);
/// A node that takes longer is passed over for the next one that has the chunk.
const NODE_LIMIT: Duration = Duration::from_millis(900);
/// For chunks without receipts. A plan has usually verified them already.
const SOLE_COPIES_LIMIT: Duration = Duration::from_secs(1);
/// Each read holds up to two groups of 64 KiB.
const READS_AT_ONCE: usize = 16;

/// One chunk of a page, and where it can be read.
struct SecretCheck<'a> {
    index: u32,
    key: ChunkKey,
    sealed_length: u64,
    secret: Secret<32>,
    nodes: Vec<&'a NodeAt>,
    /// Nodes that do not answer now may have it, or it has shards.
    may_be_elsewhere: bool,
}

impl Session {
    /// `page` was made of `chunks`.
    ///
    /// # Errors
    /// `invalid_argument` names a chunk that its secret does not open, and `chunks_missing` one whose copies are all bad.
    pub(super) async fn check_secrets(
        &self,
        UploadTarget { row, view, .. }: &UploadTarget,
        page: &v1::AppendPage,
        chunks: &[v1::PageChunk],
    ) -> Result<(), DfsError> {
        let table = Arc::new(NodeTable::load(self.replicas(), view)?);
        let realm = RealmId::from_slice(&row.realm_id)?;
        let (mut checks, mut without_receipts) = (Vec::with_capacity(chunks.len()), Vec::new());
        let entries = clear_list::decode(&page.clear).unwrap_or_default();
        for (((index, entry), chunk), shown) in
            (page.first_index..).zip(entries).zip(chunks).zip(&page.locations)
        {
            let key = ChunkKey { realm, chunk: entry.chunk };
            let listed = query::chunk(view, key)?;
            let by_receipt =
                shown.stored.iter().filter_map(|stored| table.get(&stored.node_id.parse().ok()?));
            let by_state =
                listed.iter().flat_map(|chunk| &chunk.copies).filter_map(|copy| table.holder(copy));
            let (nodes, down): (Vec<&NodeAt>, Vec<&NodeAt>) =
                by_receipt.chain(by_state).partition(|at| at.alive);
            let has_shards =
                shown.stripe.is_some() || listed.as_ref().is_some_and(|chunk| chunk.stripe.is_some());
            let may_be_elsewhere = has_shards || !down.is_empty();
            without_receipts.extend(listed.filter(|_| shown.stored.is_empty()));
            // Apply says what is missing of a chunk that is nowhere.
            let Some(secret) = Secret::from_slice(&chunk.secret).filter(|_| !nodes.is_empty()) else {
                continue;
            };
            let sealed_length = entry.sealed_length();
            checks.push(self.check_secret(SecretCheck {
                index,
                key,
                sealed_length,
                secret,
                nodes,
                may_be_elsewhere,
            }));
        }
        // A node quarantines a sole copy that it finds bad, and then shows no end of it.
        let state = view_of(view);
        let verifying = self.replicas().safe_to_deduplicate(&table, &state, &without_receipts, 1);
        let _ = timeout(SOLE_COPIES_LIMIT, verifying).await;
        let checking = stream::iter(checks).buffer_unordered(READS_AT_ONCE).try_collect();
        timeout(PAGE_LIMIT, checking).await.unwrap_or_else(|_| {
            tracing::info!(upload = %row.id, "not all secrets of a page could be checked in time");
            Ok(())
        })
    }

    async fn check_secret(&self, check: SecretCheck<'_>) -> Result<(), DfsError> {
        let SecretCheck { index, key, sealed_length, secret, nodes, mut may_be_elsewhere } = check;
        for at in nodes {
            let end = timeout(NODE_LIMIT, self.replicas().read_end(at, key, sealed_length)).await;
            match end.unwrap_or(Ok(ChunkEnd::Unanswered))? {
                ChunkEnd::Verified(end) if secret_fits(&secret, sealed_length, &end) => return Ok(()),
                ChunkEnd::Verified(_) => {
                    let message = format!(
                        "chunk {index}: the secret does not open this chunk. Give the secret with which it was sealed, as \
                         `dfsctl chunk put` prints it"
                    );
                    return Err(DfsError::new(ErrorCode::InvalidArgument, message));
                }
                ChunkEnd::Lost => {}
                ChunkEnd::Unanswered => may_be_elsewhere = true,
            }
        }
        if may_be_elsewhere {
            return Ok(());
        }
        let message = format!("chunk {index} has no good copy: send it again, and repeat the commit");
        Err(DfsError::chunks_missing(message, vec![ChunkNeed { index, need: Need::Send }]))
    }
}
