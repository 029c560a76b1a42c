//! Puts a sealed chunk from a content backup back on chunk servers.

use std::time::Duration;

use bytes::Bytes;
use chunk_format::seal::SealedChunk;
use dfs_proto::v1;
use dfs_types::{ChunkKey, ErrorCode};

use super::blocking;
use super::send::{Parcel, SendError, send};
use super::stripe::write_stripe;
use crate::{Client, Progress, Result};

const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// After so many attempts an erasure-coded chunk is stored as replicas, which the cluster converts later.
const STRIPE_ATTEMPTS: u32 = 3;

impl Client {
    /// Admin: stores a chunk that the cluster has lost, as replicas or shards. At least one copy is durable afterwards,
    /// unless no file refers to the chunk any more.
    ///
    /// # Errors
    /// `integrity` if `sealed` is not this chunk.
    pub async fn restore_chunk(&self, key: ChunkKey, sealed: Bytes) -> Result<()> {
        let chunk = blocking(move || SealedChunk::verify(&key.chunk, sealed)).await??;
        let realm = Bytes::from(key.realm.to_vec());
        let deadline = self.inner.awake.deadline(self.patience());
        let mut request = v1::PlanChunkRestoreRequest { key: Some(key.into()), ..Default::default() };
        let mut attempts = 0;
        loop {
            if attempts > 0 {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            request.may_stripe = attempts < STRIPE_ATTEMPTS;
            attempts += 1;
            let plan = self.ask(request.clone()).await?;
            if plan.stored {
                return Ok(());
            }
            let v1::PageStripe { shape, receipts, witness } = if request.may_stripe && plan.data_shards > 0 {
                let Some(stripe) =
                    write_stripe(self, &realm, &Progress::new(), &chunk, plan, &deadline).await?
                else {
                    continue;
                };
                stripe
            } else {
                let nodes = &plan.nodes;
                let parcel = Parcel {
                    realm: &realm,
                    id: chunk.id,
                    bytes: &chunk.bytes,
                    nodes,
                    known: false,
                    stripe: None,
                };
                match send(self, parcel, &deadline, &mut 0).await {
                    Ok(response) => v1::PageStripe { receipts: response.receipts, ..Default::default() },
                    Err(SendError::Grant(error) | SendError::Busy(error) | SendError::Node(error))
                        if deadline.remaining().is_zero() =>
                    {
                        return Err(error);
                    }
                    Err(SendError::Node(_)) => {
                        let failed = nodes.first().and_then(|first| first.node.as_ref());
                        request.exclude_nodes.extend(failed.map(|node| node.node_id.clone()));
                        continue;
                    }
                    Err(SendError::Grant(_) | SendError::Busy(_)) => continue,
                }
            };
            match self
                .ask(v1::CommitChunkRestoreRequest { key: Some(key.into()), receipts, shape, witness })
                .await
            {
                Err(error) if error.code == ErrorCode::ReceiptRefused && !deadline.remaining().is_zero() => {}
                outcome => return outcome.map(drop),
            }
        }
    }
}
