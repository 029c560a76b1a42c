//! Notices that the disks of all members were put back from a snapshot, so that no member remembers the lost history. The chunk
//! servers do. The cluster then goes on in a new group, as after a restore: positions and terms are not used twice, cursors of
//! change feeds expire, and a recovery is open. `server/rollback.rs` runs this.

use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::DEFAULT_DEADLINE_MS;
use dfs_types::{DfsError, ErrorCode};
use metadata_core::query;
use tokio::time::Instant;

use super::recovery::entry_from;
use crate::pipeline::Operations;
use crate::pipeline::session::cluster_row;

/// The first feature level that knows recoveries.
const RECOVERY_LEVEL: u32 = 2;

impl Operations {
    pub async fn until_a_node_is_ahead(&self) {
        self.parts.replicas.ahead.until_some().await;
    }

    /// True if most nodes are ahead and a new group was made: the server must start again at once. Other members are taken out
    /// first, because they would go on as the old group. They are added to `removed`, also if this fails later.
    pub async fn recover_if_rolled_back(
        &self,
        removed: &mut Vec<v1::RejoiningMember>,
    ) -> Result<bool, DfsError> {
        let consensus = &self.parts.consensus;
        let lead = *consensus.leadership().borrow();
        if !lead.leading || self.parts.replicas.ahead.is_empty() {
            return Ok(false);
        }
        self.begin_leading(lead.term)?;
        let deadline = || Instant::now() + Duration::from_millis(DEFAULT_DEADLINE_MS);
        let view = consensus.read(deadline()).await?;
        let Some(reached) = self.replicas().reached_by_most_nodes(&view)? else { return Ok(false) };
        let (level, is_open) = (cluster_row(&view)?.feature_level, query::open_recovery(&view)?.is_some());
        drop(view);

        let mut others = consensus.members().await;
        others.retain(|status| status.member.name != self.parts.name);
        if let Some(silent) = others.iter().find(|status| !status.reachable) {
            // Its disk may have the lost history, so it is not taken out. Deletes stop meanwhile.
            if !is_open {
                self.propose_as_cluster(Kind::BeginRecovery(v1::BeginRecovery::default()), deadline())
                    .await?;
            }
            let name = &silent.member.name;
            let why = format!(
                "member {name} does not answer and may have the newer state: start it, or if it is lost, `dfsctl cluster \
                 members remove {name}`"
            );
            return Err(DfsError::new(ErrorCode::Unavailable, why));
        }
        tracing::error!(
            reached,
            "most chunk servers have heard of a later state: the metadata went back in time, so a recovery opens"
        );
        for status in others {
            let member = v1::RejoiningMember { name: status.member.name, address: status.member.address };
            if !removed.contains(&member) {
                removed.push(member.clone());
            }
            consensus.remove_member(&member.name, deadline()).await?;
        }
        // Raising the level cannot be undone, so that is left to an operator.
        let now = self.parts.clock.unix_millis();
        let first = entry_from(level, RECOVERY_LEVEL, now, false);
        consensus.recover_from_rollback(reached, first, now).await.map(|_| true)
    }
}
