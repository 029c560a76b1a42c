//! Adds the other metadata servers after a restore or a rollback. The restored server does this itself, because the API key that asked
//! for the restore may be revoked in the backup, and the cluster must not be left with one member.
//!
//! The list is in memory only. After a crash, `dfsctl cluster restore` adds those that are missing.

use std::time::Duration;

use dfs_proto::v1::RejoiningMember;
use dfs_types::DfsError;
use metadata_core::apply::LATEST_FEATURE_LEVEL;
use metadata_core::query;
use server_kit::{Health, Shutdown};
use tokio::time::{Instant, sleep};

use crate::raft::Consensus;

/// The health component. `dfsctl cluster restore` waits while `/ready` names it.
const RESTORE: &str = "restore";
const ATTEMPT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(500);
/// A member is given up after so many attempts in a row without progress.
const MAX_IDLE_ATTEMPTS: u32 = 60;

/// The server is not ready from this call on, until the returned task has added or given up every member.
pub(super) fn begin(
    members: Vec<RejoiningMember>,
    consensus: Consensus,
    health: Health,
    shutdown: Shutdown,
) -> impl Future<Output = Result<(), DfsError>> {
    if !members.is_empty() {
        health.not_ready(RESTORE, "adding the other metadata servers");
    }
    async move {
        for member in &members {
            let added = tokio::select! {
                () = shutdown.wait() => return Ok(()),
                added = add(member, &consensus, &health) => added,
            };
            if let Err(error) = added {
                let RejoiningMember { name, address } = member;
                tracing::error!(%error, "a server was not added after the restore: `dfsctl cluster members add {name} {address}`");
            }
        }
        health.ready(RESTORE);
        Ok(())
    }
}

async fn add(member: &RejoiningMember, consensus: &Consensus, health: &Health) -> Result<(), DfsError> {
    let RejoiningMember { name, address } = member;
    let (mut furthest, mut idle) = ((0, 0), 0);
    let cluster = consensus.own_state(|view| query::cluster(view)).ok().flatten();
    let level = cluster.map_or(LATEST_FEATURE_LEVEL, |row| row.feature_level);
    loop {
        let added = consensus.add_member(name, address, level, Instant::now() + ATTEMPT).await;
        if added.is_ok() || idle == MAX_IDLE_ATTEMPTS {
            return added;
        }
        let learner = consensus.members().await.into_iter().find(|status| status.member.name == *name);
        let (entries, transfer) =
            learner.map_or((None, None), |status| (status.last_log_index, status.state_transfer));
        let transfer = transfer.unwrap_or_default();
        let reached = (entries.unwrap_or(0), transfer.received_bytes);
        idle = if reached > furthest { 0 } else { idle + 1 };
        furthest = furthest.max(reached);
        let percent = transfer.received_bytes.saturating_mul(100).checked_div(transfer.total_bytes);
        let progress =
            percent.map(|percent| format!(", which has {percent} % of the state")).unwrap_or_default();
        health.not_ready(RESTORE, format!("adding {name}{progress}"));
        sleep(PAUSE).await;
    }
}
