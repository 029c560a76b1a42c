//! Stores a chunk as a stripe: encodes it, and sends each shard to its node as an ordinary put.
//!
//! A client sends the chunk once, with the digest of the shard ids that it has computed. This node computes them again and
//! signs a receipt for the digest. So wrong parity needs both of them to be wrong in the same way.

use std::sync::LazyLock;

use bytes::Bytes;
use chunk_format::erasure::{Shard, ShardSet, Stripe, self_test};
use chunk_format::seal::SealedChunk;
use dfs_proto::v1::{ForwardTo, PutResponse, StripePut};
use dfs_types::limits::DATA_MESSAGE_BYTES;
use dfs_types::{ChunkId, DfsError, ErasureCode, ErrorCode, PrincipalId};
use futures::future::try_join_all;
use tokio::sync::oneshot;
use tonic::Extensions;

use super::forward::{Forward, Forwarded};
use super::ingest::Target;
use super::order::{NextNode, PutOrder};
use super::put::{Messages, unless_crowded};
use super::{DataPlane, recalled};
use crate::store::ChunkKey;

/// Tests the codec once, before its first use. It picks its kernels by the CPU.
pub(super) fn check_codec() -> Result<(), DfsError> {
    static WORKS: LazyLock<bool> = LazyLock::new(|| self_test().is_ok());
    let message = "the erasure codec fails its self-test on this CPU, so this node makes no shards: report this as a bug";
    WORKS.then_some(()).ok_or_else(|| DfsError::new(ErrorCode::Internal, message))
}

/// # Errors
/// `invalid_argument` unless there is one target for each shard.
pub(crate) fn check_targets(code: ErasureCode, targets: &[ForwardTo]) -> Result<(), DfsError> {
    if targets.len() == code.shards() {
        return Ok(());
    }
    let message = format!("{code} needs {} nodes, and {} are named", code.shards(), targets.len());
    Err(DfsError::new(ErrorCode::InvalidArgument, message))
}

impl DataPlane {
    pub(super) async fn put_stripe(
        &self,
        order: &PutOrder,
        put: &StripePut,
        extensions: &Extensions,
        mut stream: Messages,
        admitted: oneshot::Sender<()>,
    ) -> Result<PutResponse, DfsError> {
        let PutOrder { key, sealed_length, .. } = *order;
        let code = ErasureCode::new(put.data_shards, put.parity_shards)?;
        check_targets(code, &put.targets)?;
        let stripe = Stripe::of_sealed(key.chunk, sealed_length, code)?;
        let digest = ChunkId::from_slice(&put.digest)?;
        let realm = key.realm.of_shards();
        // Any node of the stripe can encode it. If this one is not among them, the first grant is refused.
        let is_own =
            |to: &ForwardTo| to.node.as_ref().is_some_and(|node| node.node_id == self.node.id.as_str());
        let own = put.targets.iter().position(is_own).unwrap_or(0);
        let grant = self.grants.check_put(&put.targets[own].grant, realm, stripe.shard_length(own)?)?;
        transport::admit_user(extensions, grant.principal);
        let _stream = self.node.serves_user();
        let early = || self.count_early(grant.principal, sealed_length);
        let memory =
            unless_crowded(self.reserve_coding(grant.principal, sealed_length), &mut stream, early).await?;
        // This fails if the caller did not ask, because then nobody listens.
        let _ = admitted.send(());
        let storing = async {
            let sealed = receive(stream, sealed_length).await?;
            let shards = self.split(key.chunk, sealed, code, false).await?;
            if stripe.digest(shards.ids()) != digest {
                let message = format!("the caller has computed other shards of chunk {}", key.chunk);
                return Err(DfsError::new(ErrorCode::Integrity, message));
            }
            self.store_shards(key, &shards, &put.targets).await
        };
        let Forwarded { receipts, failures } = tokio::select! {
            biased;
            stored = storing => stored?,
            () = memory.recalled() => return Err(recalled()),
        };
        let witness = match failures.is_empty() {
            true => self.node.receipt(realm, grant.scope, grant.epoch, digest, sealed_length)?.into(),
            false => Bytes::new(),
        };
        Ok(PutResponse { receipts, failures, already_had: false, witness })
    }

    /// Checks the bytes against the chunk id, and encodes them. With `decode`, the parity is also decoded again.
    pub(crate) async fn split(
        &self,
        id: ChunkId,
        sealed: Bytes,
        code: ErasureCode,
        decode: bool,
    ) -> Result<ShardSet, DfsError> {
        let splitting = move || {
            let shards = ShardSet::split(&SealedChunk::verify(&id, sealed)?, code)?;
            if decode {
                shards.check_parity()?;
            }
            Ok::<_, DfsError>(shards)
        };
        self.pool.run(splitting).await
    }

    /// Stores each shard at its target. The receipts are in the order of the shards. A failure of another node is an entry
    /// in the result, and one of this node is an error.
    pub(crate) async fn store_shards(
        &self,
        chunk: ChunkKey,
        shards: &ShardSet,
        targets: &[ForwardTo],
    ) -> Result<Forwarded, DfsError> {
        let mut storing = Vec::with_capacity(targets.len());
        for (index, (shard, to)) in shards.shards().iter().zip(targets).enumerate() {
            let key = chunk.across_stripe(shard.id());
            let next = NextNode::for_shard(key, shards.stripe().shard_length(index)?, to)?;
            storing.push(self.store_shard(key, shard, next));
        }
        let mut all = Forwarded::default();
        for one in try_join_all(storing).await? {
            all.receipts.extend(one.receipts);
            all.failures.extend(one.failures);
        }
        Ok(all)
    }

    async fn store_shard(&self, key: ChunkKey, shard: &Shard, next: NextNode) -> Result<Forwarded, DfsError> {
        if next.node.id != self.node.id {
            let mut forward = Forward::start(&self.peers, next);
            for slice in slices(shard) {
                if !forward.send(slice).await {
                    break;
                }
            }
            return Ok(forward.outcome().await);
        }
        let sealed_length = next.header.sealed_length;
        let grant = self.grants.admit_put(&next.header.grant, key.realm, key.chunk, sealed_length)?;
        let target = Target { store: self.node.store()?, key, sealed_length, epoch: grant.epoch };
        let (shard, node) = (shard.clone(), self.node.clone());
        // The store would keep a rotten copy that nobody has quarantined yet.
        let storing = move || match target.touch_if_held(&node.faults)? {
            true => Ok(()),
            false => target.store_hashed(&shard.parts().collect::<Vec<_>>(), shard.groups()),
        };
        self.pool.run(storing).await?;
        let receipt = self.node.receipt(key.realm, grant.scope, grant.epoch, key.chunk, sealed_length)?;
        Ok(Forwarded { receipts: vec![receipt.into()], failures: Vec::new() })
    }

    /// Memory for an order of the leader.
    pub(crate) async fn reserve_background_coding(
        &self,
        sealed_length: u64,
    ) -> Result<admission::Permit, DfsError> {
        self.reserve_coding(PrincipalId::default(), sealed_length).await
    }
}

/// The bytes of a shard, in pieces that fit a message.
fn slices(shard: &Shard) -> std::vec::IntoIter<Bytes> {
    let mut slices = Vec::new();
    for mut part in shard.parts() {
        while !part.is_empty() {
            slices.push(part.split_to(part.len().min(DATA_MESSAGE_BYTES)));
        }
    }
    slices.into_iter()
}

async fn receive(mut stream: Messages, sealed_length: u64) -> Result<Bytes, DfsError> {
    let wrong = |word| {
        DfsError::new(
            ErrorCode::InvalidArgument,
            format!("{word} bytes came than the {sealed_length} announced"),
        )
    };
    let mut sealed = chunk_format::buffers::take(sealed_length as usize);
    while let Some(slice) = stream.slice().await? {
        if (sealed.len() + slice.len()) as u64 > sealed_length {
            return Err(wrong("more"));
        }
        sealed.extend_from_slice(&slice);
    }
    if sealed.len() as u64 == sealed_length { Ok(sealed.freeze()) } else { Err(wrong("fewer")) }
}
