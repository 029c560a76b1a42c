//! Proofs of possession: reads groups of a copy as any reader would, and verifies them against the chunk's id. That needs no
//! key. The id and the length come from the state, never from the node. `workers/challenge_round.rs` decides what to challenge.

use std::ops::Range;

use bytes::Bytes;
use chunk_format::range::sent_groups;
use chunk_format::tree::{self, bytes_of_groups, group_count};
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{DfsError, ErrorCode};
use metadata_core::apply::{RELEASE_0_9, require_level};
use metadata_core::query::{self, CopyView};
use metadata_core::rows::ChunkKey;
use tokio::time::Instant;

use crate::probe::{PROBE_LIMIT, location_change};
use crate::telemetry;
use crate::{GrantFor, NodeAt, ReplicaManager};

/// A whole copy is verified in reads of 1 MiB, which bounds the leader's memory.
const GROUPS_PER_READ: u32 = 16;

/// Which part of a copy is challenged.
#[derive(Clone, Copy)]
pub(crate) enum ChallengeExtent {
    /// The group with this index, modulo their number.
    Group(u32),
    Whole,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ChallengeOutcome {
    Proved,
    /// Wrong bytes, or the node says that the copy is absent or damaged.
    Failed,
    /// A time-out, a broken connection or an overloaded node. It says nothing about the copy.
    Unanswered,
    /// The chunk was deleted meanwhile.
    Obsolete,
}

/// What a node has shown of the end of its copy.
pub enum ChunkEnd {
    Verified(Bytes),
    /// The copy is absent or damaged.
    Lost,
    Unanswered,
}

impl ReplicaManager {
    /// # Errors
    /// Only the metadata service's own.
    pub(crate) async fn challenge(
        &self,
        at: &NodeAt,
        key: ChunkKey,
        extent: ChallengeExtent,
    ) -> Result<ChallengeOutcome, DfsError> {
        let chunk = query::chunk(&self.view()?, key)?;
        let Some(length) = chunk.map(|chunk| chunk.sealed_length) else {
            return Ok(ChallengeOutcome::Obsolete);
        };
        let total = group_count(length).max(1);
        let groups = match extent {
            ChallengeExtent::Group(draw) => draw % total..draw % total + 1,
            ChallengeExtent::Whole => 0..total,
        };
        for first in groups.clone().step_by(GROUPS_PER_READ as usize) {
            let groups = first..groups.end.min(first + GROUPS_PER_READ);
            if let Err(outcome) = self.read_groups(at, key, length, groups).await? {
                telemetry::challenge(if outcome == ChallengeOutcome::Failed {
                    "failed"
                } else {
                    "unanswered"
                });
                return Ok(outcome);
            }
        }
        telemetry::challenge("proved");
        Ok(ChallengeOutcome::Proved)
    }

    /// Reads the end of a node's copy, which has the trailer.
    ///
    /// # Errors
    /// Only the metadata service's own.
    pub async fn read_end(
        &self,
        at: &NodeAt,
        key: ChunkKey,
        sealed_length: u64,
    ) -> Result<ChunkEnd, DfsError> {
        let total = group_count(sealed_length).max(1);
        Ok(match self.read_groups(at, key, sealed_length, total - 1..total).await? {
            Ok(bytes) => ChunkEnd::Verified(bytes),
            Err(ChallengeOutcome::Failed) => ChunkEnd::Lost,
            Err(_) => ChunkEnd::Unanswered,
        })
    }

    /// The verified bytes of these groups and of the chunk's tail, or why there are none.
    async fn read_groups(
        &self,
        at: &NodeAt,
        key: ChunkKey,
        sealed_length: u64,
        groups: Range<u32>,
    ) -> Result<Result<Bytes, ChallengeOutcome>, DfsError> {
        let grant_for = GrantFor::task(self.draw16(), key.realm, &self.view()?)?;
        let request = v1::GetRequest {
            grant: self.get_grant(at, &grant_for, vec![key.chunk])?.into(),
            realm_id: key.realm.to_vec().into(),
            chunk_id: key.chunk.to_vec().into(),
            first_group: groups.start,
            group_count: groups.end - groups.start,
            ..Default::default()
        };
        let sent = sent_groups(sealed_length, request.first_group, request.group_count)?;
        let length = sent.iter().map(|range| bytes_of_groups(sealed_length, range) as usize).sum();
        Ok(match self.nodes.get(&at.target(), request, length, PROBE_LIMIT).await {
            Ok(response) if response.bytes.len() < length => Err(ChallengeOutcome::Unanswered),
            Ok(response) => tree::proof_from_bytes(&response.proof)
                .and_then(|proof| tree::verify(sealed_length, &sent, &response.bytes, &proof, &key.chunk))
                .map_or(Err(ChallengeOutcome::Failed), |()| Ok(Bytes::from_owner(response.bytes))),
            Err(error) if matches!(error.code, ErrorCode::ChunkNotFound | ErrorCode::Integrity) => {
                Err(ChallengeOutcome::Failed)
            }
            Err(error) => {
                tracing::debug!(node = %at.node, code = %error.code, %error, "no response to a challenge");
                Err(ChallengeOutcome::Unanswered)
            }
        })
    }

    /// Marks a node that has failed a challenge for a copy, which was listed with `epoch` before it. False: the copy was
    /// deleted or made again meanwhile, or the cluster's feature level has no such mark.
    pub(crate) async fn distrust(&self, at: &NodeAt, key: ChunkKey, epoch: u64) -> Result<bool, DfsError> {
        if require_level(&self.view()?, RELEASE_0_9).is_err() {
            return Ok(false);
        }
        let kind = Kind::DistrustNode(v1::DistrustNode { failed: vec![location_change(&key, at, epoch)] });
        let holds = self.log.propose(kind, Instant::now() + PROBE_LIMIT).await?.count > 0;
        if holds {
            tracing::error!(
                node = %at.node, chunk = %key.chunk,
                "the node has failed a proof of possession: it gets no new chunks, and all its copies are challenged"
            );
            self.registry.wish_walk(&at.node);
        }
        Ok(holds)
    }

    /// Whether the chunk, or the chunk of this shard, cannot be read from the other nodes now.
    pub(crate) fn is_last_copy(&self, at: &NodeAt, key: ChunkKey) -> Result<bool, DfsError> {
        let Some(chunk) = query::chunk(&self.view()?, key)? else { return Ok(false) };
        let elsewhere =
            |_, copy: &CopyView| copy.holder.number != at.row.incarnation_number && copy.is_usable();
        let by_stripe = chunk.parent_stripe().map_or(0, |stripe| stripe.copies_where(elsewhere));
        Ok(chunk.wanted > 0 && chunk.copies_where(elsewhere).max(by_stripe) == 0)
    }
}
