//! Brings a member back whose state had diverged from that of a majority.
//!
//! It gives its data up like any damaged member (`damage.rs`), and the reason goes to `damaged/` with the files. When it has
//! started again, it says in each Hello that it awaits a rebuild, and the leader adds it (`leader/rebuild.rs`).
//!
//! That happens only if `damaged/` was empty before. So a machine that diverges again and again waits for an operator, and
//! does not keep changing the membership.

use std::path::Path;

use crate::api::Member;
use crate::consensus::Consensus;
use crate::kv::Damage;
use crate::storage::open::{has_lost_data, why_set_aside};

/// How the reason begins for which a member is added again without an operator. It is stored, so it must not change.
const REBUILD: &str = "the state has diverged, and will be rebuilt";

/// From now on this member counts as damaged.
pub fn note_divergence(damage: &Damage, data_dir: &Path, why: &str) {
    let what = match has_lost_data(data_dir) {
        false => REBUILD,
        true => {
            "the state has diverged, and damaged/ has an earlier one, so an operator must add this server again"
        }
    };
    damage.found(&format!("{what}: {why}"));
}

/// Whether the last data that this directory gave up is to be replaced without an operator.
pub fn awaits_rebuild(data_dir: &Path) -> bool {
    why_set_aside(data_dir).is_some_and(|why| why.starts_with(REBUILD))
}

impl Consensus {
    /// A learner whose server awaits a rebuild. Its old raft id is a learner until the last step of adding it, so any leader
    /// finds a rebuild that is unfinished.
    pub async fn member_to_rebuild(&self) -> Option<Member> {
        let local = &self.inner.local;
        let config = local.raft.metrics().borrow().membership_config.clone();
        let members = config.membership();
        for raft_id in members.non_write_voter_ids().collect::<Vec<_>>() {
            let Some(node) = members.get_node(&raft_id) else { continue };
            let hello = local.greeter.ask(&node.name, &node.address).await;
            if hello.is_ok_and(|hello| hello.awaits_rebuild && !hello.damaged) {
                return Some(Member { name: node.name.clone(), raft_id, address: node.address.clone() });
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use dfs_types::ClusterId;
    use openraft::storage::RaftLogStorage;

    use super::*;
    use crate::api::RaftSettings;
    use crate::storage::machine::MetadataMachine;
    use crate::storage::open::{Opened, mark_lost, open};
    use crate::types::Vote;

    #[tokio::test]
    async fn a_second_divergence_waits_for_an_operator() {
        let dir = tempfile::tempdir().unwrap();
        let settings = RaftSettings::new("m1", "localhost:1", ClusterId([3; 16]), dir.path());
        let mut awaits = Vec::new();
        for _ in 0..3 {
            let Opened { mut log, state, options, mut closed, .. } =
                open(&settings, Arc::new(MetadataMachine)).unwrap();
            awaits.push(awaits_rebuild(dir.path()));
            log.save_vote(&Vote::new(1, 9)).await.unwrap();
            note_divergence(&options.damage, dir.path(), "a test");
            mark_lost(dir.path(), &options.damage.watch().borrow().clone().unwrap()).unwrap();
            drop((log, state));
            closed.recv().await;
        }
        assert_eq!(awaits, [false, true, false]);
    }
}
