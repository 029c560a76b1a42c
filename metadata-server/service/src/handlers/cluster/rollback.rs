//! Acts on evidence that the disks of most members were put back from a snapshot: chunk servers that have heard of a later state,
//! or a member that has it. `server/rollback.rs` runs this.
//!
//! The leader first opens a recovery in the old group. That stops deletes, and tells each later leader of the suspicion, also when
//! the log has passed what the chunk servers remember. Writes are refused from then on. When no member can have more, the cluster goes
//! on in a new group, as after a restore: positions and terms are not used twice, and cursors of change feeds expire.

use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::DEFAULT_DEADLINE_MS;
use dfs_types::{DfsError, ErrorCode, Position};
use metadata_core::kv::KvRead;
use metadata_core::query;
use tokio::time::Instant;

use super::recovery::entry_from;
use crate::pipeline::Operations;
use crate::pipeline::session::{Session, cluster_row};

/// The first feature level that knows recoveries.
const RECOVERY_LEVEL: u32 = 2;

impl Operations {
    pub async fn until_a_node_is_ahead(&self) {
        self.parts.replicas.ahead.until_some().await;
    }

    /// Whether a recovery is open that has not led to a new group yet.
    pub(crate) fn has_pending_rollback(&self, kv: &dyn KvRead) -> Result<bool, DfsError> {
        let Some(open) = query::open_recovery(kv)? else { return Ok(false) };
        Ok(!self.parts.consensus.began_since(Position(open.position))?)
    }

    /// Leader only. Some if a rollback is suspected, which the log has then: an index that the lost history has reached.
    async fn record_rollback(&self) -> Result<Option<u64>, DfsError> {
        let consensus = &self.parts.consensus;
        if !self.parts.replicas.ahead.shows_rollback() && consensus.ensure_no_rollback().is_ok() {
            return Ok(None);
        }
        let (reached, is_pending, level) = {
            let view = consensus.read(deadline()).await?;
            let level = query::cluster(&view)?.map_or(0, |row| row.feature_level);
            (self.replicas().reached_by_most_nodes(&view)?, self.has_pending_rollback(&view)?, level)
        };
        let is_suspected = is_pending || reached.is_some() || !consensus.forked().is_empty();
        if is_suspected {
            consensus.suspect_members(self.replicas().unknown_members()).await;
        }
        consensus.suspect_rollback(is_suspected);
        if is_suspected && !is_pending && level >= RECOVERY_LEVEL {
            self.propose_as_cluster(Kind::BeginRecovery(v1::BeginRecovery::default()), deadline()).await?;
        }
        Ok(is_suspected.then_some(reached.unwrap_or(0)))
    }

    /// True if a new group was made: the server must start again at once. A leader takes the other members out first, because they
    /// would go on as the old group. They are added to `removed`, also if this fails later.
    pub async fn recover_if_rolled_back(
        &self,
        removed: &mut Vec<v1::RejoiningMember>,
    ) -> Result<bool, DfsError> {
        let consensus = &self.parts.consensus;
        let mut note = |name: &str, address: &str| {
            let member = v1::RejoiningMember { name: name.to_owned(), address: address.to_owned() };
            if !removed.contains(&member) {
                removed.push(member);
            }
        };
        if let Some(others) = consensus.heir_of_rollback().await {
            tracing::error!(
                "most members went back in time, and this one has the newest state, so a recovery opens"
            );
            others.iter().for_each(|member| note(&member.name, &member.address));
            return self.begin_new_group(0).await;
        }
        consensus.look_for_rivals().await;
        let lead = *consensus.leadership().borrow();
        if !lead.leading || consensus.ensure_not_apart().is_err() {
            return Ok(false);
        }
        self.begin_leading(lead.term)?;
        let Some(reached) = self.record_rollback().await? else { return Ok(false) };
        if consensus.rollback().await.is_none_or(|now| !now.ahead.is_empty() || !now.silent.is_empty()) {
            return consensus.ensure_no_rollback().map(|()| false);
        }
        tracing::error!(
            reached,
            "the metadata went back in time, and no member has the newer state, so a recovery opens"
        );
        let mut others = consensus.members().await;
        others.retain(|status| status.member.name != self.parts.name);
        // Each removal needs a quorum of those that stay.
        others.sort_by_key(|status| status.reachable && !status.lagging);
        for status in others {
            note(&status.member.name, &status.member.address);
            match consensus.remove_member(&status.member.name, deadline()).await {
                // It had two raft ids.
                Err(error) if error.code == ErrorCode::NotFound => {}
                outcome => outcome?,
            }
        }
        self.begin_new_group(reached).await
    }

    async fn begin_new_group(&self, reached: u64) -> Result<bool, DfsError> {
        let (consensus, now) = (&self.parts.consensus, self.parts.clock.unix_millis());
        // Raising the level cannot be undone, so that is left to an operator.
        let first =
            entry_from(cluster_row(&consensus.local_view()?)?.feature_level, RECOVERY_LEVEL, now, false);
        consensus.recover_from_rollback(reached, first, now).await.map(|_| true)
    }
}

impl Session {
    pub(super) async fn rollback_status(&self) -> Option<v1::Rollback> {
        let mut rollback = self.parts().consensus.rollback().await?;
        if self.may_administer().is_err() {
            let of_others = rollback.ahead.iter_mut().filter_map(|fork| fork.writes.as_mut());
            of_others.chain(&mut rollback.dropped).for_each(|writes| writes.listed.clear());
        }
        Some(rollback)
    }

    pub(super) async fn give_up_member(&self, name: &str) -> Result<(), DfsError> {
        // The member may be the only evidence.
        self.operations.record_rollback().await?;
        self.parts().consensus.give_up_member(name, self.deadline).await?;
        self.replicas().ahead.give_up_member(name);
        Ok(())
    }
}

fn deadline() -> Instant {
    Instant::now() + Duration::from_millis(DEFAULT_DEADLINE_MS)
}
