//! Checks that the secrets of a page open its chunks, for callers who copy them by hand. A wrong secret would make a file
//! that is acknowledged and unreadable.
//!
//! Each sealed chunk ends with a commitment to its secret. The leader reads that end from a chunk server, and compares. No
//! secret leaves the leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use chunk_format::seal::secret_fits;
use dfs_proto::v1;
use dfs_types::error::{ChunkNeed, Need};
use dfs_types::{DfsError, ErrorCode, RealmId, Secret, clear_list};
use futures::{StreamExt as _, stream};
use metadata_core::query;
use metadata_core::rows::ChunkKey;
use replica_manager::{ChunkEnd, NodeAt, NodeTable};
use tokio::time::{Instant, timeout, timeout_at};

use super::deferred::UploadTarget;
use crate::handlers::nodes::seam::view_of;
use crate::pipeline::session::Session;

/// For one page. A member that passed the call on waits at least 4 s, so the caller is asked to come again for the rest.
const PAGE_LIMIT: Duration = Duration::from_secs(2);
/// A node that takes longer is passed over for the next one that has the chunk.
const NODE_LIMIT: Duration = Duration::from_millis(900);
/// For chunks without receipts. The plan that called them stored has verified them already.
const VERIFY_LIMIT: Duration = Duration::from_secs(1);
/// Each read holds up to two groups of 64 KiB.
const READS_AT_ONCE: usize = 16;

/// One chunk of a page, and where it can be read.
struct SecretCheck<'a> {
    index: u32,
    key: ChunkKey,
    sealed_length: u64,
    secret: Secret<32>,
    nodes: Vec<&'a NodeAt>,
    /// Nodes that are down may have it.
    may_be_elsewhere: bool,
    /// Under which a success is remembered.
    hash: [u8; 32],
}

impl Session {
    /// `page` was made of `chunks`.
    ///
    /// # Errors
    /// `invalid_argument` names a chunk that its secret does not open, and `chunks_missing` one without a good replica.
    /// `unavailable` if nodes do not show all chunks in time: the next try goes on with the rest.
    pub(super) async fn check_secrets(
        &self,
        UploadTarget { row, view, .. }: &UploadTarget,
        page: &v1::AppendPage,
        chunks: &[v1::PageChunk],
    ) -> Result<(), DfsError> {
        let (table, registry) = (Arc::new(NodeTable::load(self.replicas(), view)?), &self.parts().registry);
        let realm = RealmId::from_slice(&row.realm_id)?;
        let (mut checks, mut without_receipts) = (Vec::with_capacity(chunks.len()), Vec::new());
        let entries = clear_list::decode(&page.clear).unwrap_or_default();
        for (((index, entry), chunk), shown) in
            (page.first_index..).zip(entries).zip(chunks).zip(&page.locations)
        {
            let key = ChunkKey { realm, chunk: entry.chunk };
            let hash = [&row.id.as_bytes()[..], &chunk.chunk_id[..], &chunk.secret[..]].concat();
            let hash = blake3::derive_key("dfs checked secret v1", &hash);
            let listed = query::chunk(view, key)?;
            // Apply says what is missing of a chunk that is nowhere.
            let is_nowhere = listed.is_none() && shown.stored.is_empty() && shown.stripe.is_none();
            let secret = Secret::from_slice(&chunk.secret);
            let Some(secret) = secret.filter(|_| !is_nowhere && !registry.is_secret_checked(&hash)) else {
                continue;
            };
            let by_receipt =
                shown.stored.iter().filter_map(|stored| table.get(&stored.node_id.parse().ok()?));
            let by_state =
                listed.iter().flat_map(|chunk| &chunk.copies).filter_map(|copy| table.holder(copy));
            let (nodes, down): (Vec<&NodeAt>, Vec<&NodeAt>) =
                by_receipt.chain(by_state).partition(|at| at.alive);
            without_receipts.extend(listed.filter(|_| shown.stored.is_empty()));
            let (sealed_length, may_be_elsewhere) = (entry.sealed_length(), !down.is_empty());
            checks.push(SecretCheck { index, key, sealed_length, secret, nodes, may_be_elsewhere, hash });
        }
        let (state, min_ack) = (view_of(view), row.policy.unwrap_or_default().min_ack as usize);
        let verifying = self.replicas().safe_to_deduplicate(&table, &state, &without_receipts, min_ack);
        if let Ok(safe) = timeout(VERIFY_LIMIT, verifying).await {
            let safe: BTreeSet<ChunkKey> = safe.iter().map(|chunk| chunk.key).collect();
            let bad: BTreeSet<ChunkKey> =
                without_receipts.iter().map(|chunk| chunk.key).filter(|key| !safe.contains(key)).collect();
            if let Some(check) = checks.iter().find(|check| bad.contains(&check.key)) {
                return Err(send_again(check.index));
            }
        }
        let (count, deadline, mut checked) = (checks.len(), Instant::now() + PAGE_LIMIT, Vec::new());
        let checks: Vec<_> = checks.into_iter().map(|check| self.check_secret(check)).collect();
        let mut checking = stream::iter(checks).buffer_unordered(READS_AT_ONCE);
        while let Ok(Some(outcome)) = timeout_at(deadline, checking.next()).await {
            checked.extend(outcome?);
        }
        let left = count - checked.len();
        if left == 0 {
            return Ok(());
        }
        registry.note_checked_secrets(checked);
        let message = format!(
            "the secrets of {left} chunks are not checked yet, because their chunk servers are slow or down: repeat the request"
        );
        Err(DfsError::new(ErrorCode::Unavailable, message))
    }

    /// The hash of the check, if it has succeeded. None: no node has shown the chunk, and one of them may have it.
    async fn check_secret(&self, check: SecretCheck<'_>) -> Result<Option<[u8; 32]>, DfsError> {
        let SecretCheck { index, key, sealed_length, secret, nodes, mut may_be_elsewhere, hash } = check;
        for at in nodes {
            let end = timeout(NODE_LIMIT, self.replicas().read_end(at, key, sealed_length)).await;
            match end.unwrap_or(Ok(ChunkEnd::Unanswered))? {
                ChunkEnd::Verified(end) if secret_fits(&secret, sealed_length, &end) => {
                    return Ok(Some(hash));
                }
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
        if may_be_elsewhere { Ok(None) } else { Err(send_again(index)) }
    }
}

fn send_again(index: u32) -> DfsError {
    let message = format!("chunk {index} has too few good replicas: send it again, and repeat the commit");
    DfsError::chunks_missing(message, vec![ChunkNeed { index, need: Need::Send }])
}
