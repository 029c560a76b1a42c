//! Writes a chunk as shards. The chunk goes once to one node, which encodes it and sends the shards on. The client computes
//! the shard ids too, so that neither of the two can store wrong parity alone.

use std::sync::LazyLock;

use bytes::Bytes;
use chunk_format::erasure::{ShardSet, self_test};
use chunk_format::error::FormatError;
use chunk_format::seal::SealedChunk;
use dfs_proto::v1;
use dfs_types::{ErasureCode, ErrorCode};

use super::send::{Parcel, SendError, send};
use super::source::blocking;
use crate::awake::Deadline;
use crate::{Client, Progress, Result};

/// Chunks from this index on, about 2 TiB into a file, are written as replicas and converted later. Pages with stripes are
/// short, and a file has only so many pages.
pub(super) const STRIPES_BELOW: u32 = 32_768;

/// None: the stripe was not stored whole. Its shards are then left to the cluster's garbage collection.
pub(super) async fn write_stripe(
    client: &Client,
    realm: &Bytes,
    progress: &Progress,
    chunk: &SealedChunk,
    plan: v1::ChunkPlan,
    deadline: &Deadline,
) -> Result<Option<v1::PageStripe>> {
    static CODEC_WORKS: LazyLock<bool> = LazyLock::new(|| self_test().is_ok());
    let code = ErasureCode::new(plan.data_shards, plan.parity_shards)?;
    let copy = SealedChunk { bytes: chunk.bytes.clone(), id: chunk.id, groups: chunk.groups.clone() };
    let computed = blocking(move || {
        if !*CODEC_WORKS {
            return Err(FormatError::CodecFault);
        }
        let (stripe, ids) = ShardSet::ids_of(&copy, code)?;
        Ok((v1::StripeShape::new(code, ids.iter().copied()), stripe.digest(ids)))
    });
    let Ok((shape, digest)) = computed.await? else { return Ok(None) };
    let targets = plan
        .nodes
        .iter()
        .map(|to| v1::ForwardTo { node: to.node.clone(), grant: to.grant.clone() })
        .collect();
    let (data_shards, parity_shards) = code.numbers();
    let stripe = Some(v1::StripePut { data_shards, parity_shards, digest: digest.to_vec().into(), targets });
    // A local encoder keeps the shard that the plan gives it, so data and parity stay spread as planned.
    let local = client.inner.dials.local_node(&plan.nodes, chunk.bytes.len() as u64);
    let encoder = local.as_ref().map_or(0, |local| local.index);
    let nodes = plan.nodes.get(encoder..=encoder).unwrap_or_default();
    let parcel = Parcel { realm, id: chunk.id, bytes: &chunk.bytes, nodes, known: false, stripe };
    let mut sent = 0;
    let response = send(client, parcel, deadline, &mut sent).await;
    progress.add_sent(sent);
    let response = match response {
        Ok(response) => response,
        Err(SendError::Grant(error) | SendError::Busy(error) | SendError::Node(error)) => {
            tracing::debug!(code = %error.code, error = %error.message, "a stripe was not stored");
            return Ok(None);
        }
    };
    for failure in &response.failures {
        tracing::debug!(node = failure.node_id, error = failure.message, "a shard was not stored");
        let mut nodes = plan.nodes.iter().filter_map(|planned| planned.node.as_ref());
        if failure.code != ErrorCode::Overloaded as u32
            && let Some(node) = nodes.find(|node| node.node_id == failure.node_id)
        {
            client.inner.dials.node_failed(node, false);
        }
    }
    let v1::PutResponse { receipts, witness, .. } = response;
    Ok((!witness.is_empty()).then_some(v1::PageStripe { shape: Some(shape), receipts, witness }))
}
