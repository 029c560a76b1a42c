//! Erasure-coded chunks in the calls of clients: the plan for a direct write, and where the shards can be read.

use std::collections::{BTreeMap, BTreeSet};

use dfs_proto::v1;
use dfs_types::erasure::MIN_CODED_BYTES;
use dfs_types::{DfsError, ErasureCode, ErrorCode, NodeId};
use metadata_core::placement::{Candidate, NodeOrder, WriteLoad, place_in_order};
use metadata_core::query::{ChunkView, StripeView};
use metadata_core::stripes::{fits, shard_bytes};
use replica_manager::{GrantFor, NodeTable};

use super::sampled_placement::PlacementRequest;
use crate::pipeline::session::Session;

/// The code with which this upload may write shards itself. In the shared realm the chunk may become another user's, and
/// a client is no witness for others: it writes replicas, and two nodes convert them.
pub(super) fn direct_code(upload: &v1::UploadRow) -> Option<ErasureCode> {
    upload.policy?.erasure().filter(|_| upload.realm() != v1::RealmKind::Shared)
}

/// What a plan for direct writes depends on.
pub(super) struct StripePlanning<'a> {
    pub code: ErasureCode,
    pub table: &'a NodeTable,
    pub exclude: &'a BTreeSet<NodeId>,
    pub domains_in_cluster: usize,
}

impl Session {
    /// One node for each shard, and the bytes that each gets. None: the chunk is to be written as replicas.
    pub(super) fn choose_stripe(
        &self,
        planning: &StripePlanning<'_>,
        chunk: &v1::SealedChunk,
        planned: &BTreeMap<NodeId, u64>,
        order: NodeOrder<'_>,
    ) -> Result<Option<(Vec<NodeId>, u64)>, DfsError> {
        if !chunk.may_stripe || chunk.must_send || chunk.sealed_length < MIN_CODED_BYTES {
            return Ok(None);
        }
        let StripePlanning { code, table, exclude, domains_in_cluster } = *planning;
        let bytes = shard_bytes(code, chunk.sealed_length);
        let user = self.principal_id()?;
        let request = PlacementRequest { pieces: code.shards(), bytes, user, planned, seed: order.seed };
        let order =
            NodeOrder { load: order.load.map(|load| WriteLoad { piece_bytes: bytes, ..load }), ..order };
        let degraded = self.parts().registry.degraded();
        let place = |candidates: &[Candidate]| {
            let nodes = place_in_order(candidates, code.shards(), exclude, &degraded, order);
            let chosen = candidates.iter().filter(|candidate| nodes.contains(&candidate.node));
            fits(code, chosen.map(|candidate| candidate.domain.as_str()), domains_in_cluster).then_some(nodes)
        };
        if let Some(nodes) = self.place_in_sample(table, request, place) {
            return Ok(Some((nodes, bytes)));
        }
        let candidates: Vec<_> =
            table.iter().filter_map(|at| self.candidate(at, user, bytes, planned)).collect();
        Ok(place(&candidates).map(|nodes| (nodes, bytes)))
    }

    /// Where the shards of a chunk can be read. None: it has none, or the reader gets by with its replicas.
    ///
    /// # Errors
    /// `failed_precondition` if the reader does not know stripes, and there is no replica.
    pub(crate) fn read_stripe(
        &self,
        table: &NodeTable,
        grant_for: &GrantFor,
        chunk: &ChunkView,
        reads_stripes: bool,
    ) -> Result<Option<v1::ReadStripe>, DfsError> {
        let Some(stripe) = chunk.own_stripe() else { return Ok(None) };
        if !reads_stripes {
            if chunk.copies.iter().any(|copy| copy.holder.is_read()) {
                return Ok(None);
            }
            let message = format!(
                "the file is erasure-coded ({}), and clients and gateways up to release 0.8 cannot read that: upgrade \
                 this one",
                stripe.code
            );
            return Err(DfsError::new(ErrorCode::FailedPrecondition, message));
        }
        let (grant_for, mut shards) = (grant_for.for_shards(), Vec::new());
        let degraded = self.parts().registry.degraded();
        for (index, shard) in (0..).zip(&stripe.shards) {
            for (copy, at) in shard.copies.iter().filter_map(|copy| Some((copy, table.holder(copy)?))) {
                let v1::ForwardTo { node, grant } =
                    self.replicas().source(at, &grant_for, shard.key.chunk)?;
                let unhealthy = copy.doubted || !at.alive || degraded.contains(&at.node);
                shards.push(v1::ReadShard { index, node: Some(v1::PlannedNode { node, grant }), unhealthy });
            }
        }
        shards.sort_by_key(|shard| (shard.unhealthy, shard.index));
        Ok(Some(v1::ReadStripe { shape: Some(shape_of(stripe)), shards }))
    }
}

fn shape_of(stripe: &StripeView) -> v1::StripeShape {
    v1::StripeShape::new(stripe.code, stripe.shards.iter().map(|shard| shard.key.chunk))
}
