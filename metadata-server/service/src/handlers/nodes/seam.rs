//! This server's side of the replica manager's seam: Raft as its log, and the keyring for the secrets of nodes.
//! `node_control.rs` has the calls to nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{ChunkKey, Clock, DfsError, Incarnation, Position, Secret};
use replica_manager::{GroupStatus, MetadataLog, NodeSecrets, StateCheck, View};
use tokio::time::Instant;

use crate::keyring::Keyring;
use crate::pipeline::session::propose_as_cluster;
use crate::raft::{Consensus, StateView};

pub struct RaftLog {
    pub consensus: Consensus,
    pub clock: Arc<dyn Clock>,
}

/// The same snapshot, as the replica manager takes it.
pub(crate) fn view_of(view: &StateView) -> View {
    View::new(view.clone(), view.position())
}

#[async_trait]
impl MetadataLog for RaftLog {
    fn view(&self) -> Result<View, DfsError> {
        Ok(view_of(&self.consensus.local_view()?))
    }

    async fn linearizable_view(&self, deadline: Instant) -> Result<View, DfsError> {
        Ok(view_of(&self.consensus.read(deadline).await?))
    }

    async fn propose(&self, kind: Kind, deadline: Instant) -> Result<v1::CommandResult, DfsError> {
        let unix_ms = self.consensus.median_unix_ms().unwrap_or_else(|| self.clock.unix_millis());
        propose_as_cluster(&self.consensus, kind, unix_ms, deadline).await
    }

    fn chunks_written(&self, older: Position, newer: Position) -> Option<BTreeSet<ChunkKey>> {
        self.consensus.local_view().ok()?.chunk_journal().between(older, newer)
    }

    fn state_check(&self) -> Result<StateCheck, DfsError> {
        Ok(match self.consensus.compares_state(&self.consensus.local_view()?)? {
            false => StateCheck::NotCompared,
            true if self.consensus.is_state_confirmed() => StateCheck::Confirmed,
            true => StateCheck::Unconfirmed,
        })
    }

    async fn confirmed_view(&self) -> Result<View, DfsError> {
        let view = self.consensus.local_view()?;
        let confirmed = view_of(&view);
        self.consensus.confirm_state(view).await?;
        Ok(confirmed)
    }

    fn status(&self) -> GroupStatus {
        GroupStatus {
            has_quorum: self.consensus.leader_is_well(),
            member_out_of_space: self.consensus.short_of_room().map(|(member, _)| member),
            median_unix_ms: self.consensus.median_unix_ms(),
        }
    }

    fn term(&self) -> u64 {
        self.consensus.metrics_snapshot().term
    }

    fn lineage(&self) -> Vec<v1::LineageSpan> {
        self.consensus.lineage().spans
    }

    fn knows_member(&self, name: &str) -> bool {
        let is_former = |former: Vec<String>| former.iter().any(|other| other == name);
        self.consensus.has_member(name) || self.consensus.former_members().is_ok_and(is_former)
    }
}

impl NodeSecrets for Keyring {
    fn wrap(&self, incarnation: &Incarnation, secret: &Secret<32>) -> Vec<u8> {
        self.wrap_node_secret(incarnation, secret)
    }

    fn unwrap(&self, incarnation: &Incarnation, wrapped: &[u8]) -> Result<Secret<32>, DfsError> {
        self.node_secret(incarnation, wrapped)
    }
}
