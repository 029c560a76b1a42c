//! Members whose states differ although every checksum is right.

use std::time::Duration;

use dfs_types::ErrorCode;
use metadata_core::kv::{Space, WriteSet};
use tokio::time::{sleep, timeout};

use super::group::{Group, PATIENCE};
use super::toy::tick;
use crate::kv::{Compression, StateDb, StoreOptions};
use crate::{Consensus, current_database};

impl Group {
    /// Takes the sum of the ticks out of the state of a member that does not run.
    fn remove_total(&self, name: &str) {
        let path = current_database(self.places[name].dir.path()).unwrap();
        let db = StateDb::open(&path, &StoreOptions::new(Compression::None, 1 << 20), false).unwrap();
        let mut writes = WriteSet::default();
        writes.delete(Space::State, b"total".to_vec());
        db.commit(&writes, &[]).unwrap();
    }
}

async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !holds().await {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(PATIENCE, waiting).await.expect(what);
}

async fn confirm(member: &Consensus) -> Result<(), ErrorCode> {
    member.confirm_state(member.local_view().unwrap()).await.map_err(|error| error.code)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_is_confirmed_alone_and_with_one_member_down() {
    for names in [&["m1"][..], &["m1", "m2", "m3"]] {
        let mut group = Group::formed(names).await;
        if names.len() > 1 {
            let down = group.follower().await;
            group.kill(&down).await;
        }
        group.propose(tick(5)).await;
        let leader = group.at(&group.leader().await);
        until("confirmed", async || confirm(leader).await.is_ok()).await;
        group.end().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_members_that_differ_keep_their_data_until_a_third_decides() {
    let mut group = Group::three_with_total(5).await;
    for name in ["m1", "m2", "m3"] {
        group.kill(name).await;
    }
    group.remove_total("m1");
    group.start("m1").await;
    group.start("m2").await;
    group.propose(tick(1)).await;
    for name in ["m1", "m2"] {
        let member = group.at(name);
        until("a dispute", async || member.inner.local.hash_status.is_disputed()).await;
        assert_eq!(confirm(member).await, Err(ErrorCode::Unavailable));
        assert!(!member.is_damaged() && !member.is_state_confirmed());
    }

    group.start("m3").await;
    let why = timeout(PATIENCE, group.at("m1").stopped()).await.expect("m1 is outvoted");
    assert!(why.contains("another state hash"), "{why}");
    group.kill("m1").await;
    group.start("m1").await;
    let leader = group.at(&group.leader().await);
    until("confirmed", async || leader.is_state_confirmed()).await;
    until("m1 awaits its rebuild", async || leader.member_to_rebuild().await.is_some()).await;
    group.add("m1").await;
    group.agree().await;
    assert_eq!((group.read_total().await, leader.member_to_rebuild().await), (6, None));
    group.end().await;
}

/// With its copy, the diverged one of two members would have a majority against the healthy one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disputed_state_is_not_copied() {
    let mut group = Group::three_with_total(5).await;
    for name in ["m1", "m2", "m3"] {
        group.kill(name).await;
    }
    group.remove_total("m1");
    group.start("m1").await;
    group.start("m2").await;
    group.propose(tick(1)).await;
    for member in [group.at("m1"), group.at("m2")] {
        until("a dispute", async || member.inner.local.hash_status.is_disputed()).await;
        let last = member.metrics_snapshot().applied_index;
        member.trigger_snapshot().await.unwrap();
        until("the log is purged", async || {
            member.inner.local.raft.trigger().purge_log(last).await.unwrap();
            member.metrics_snapshot().purged_index >= last
        })
        .await;
    }
    group.start("m3").await;
    let mut progress = group.at("m3").progress();
    let before = progress.borrow().applied;
    let copied = timeout(Duration::from_secs(3), progress.wait_for(|now| now.applied > before)).await.is_ok();
    assert!(!copied && !group.at("m1").is_damaged() && !group.at("m2").is_damaged());
    group.end().await;
}
