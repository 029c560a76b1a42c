//! A leader that had gone back in time left entries on a member, in a later term than all that another member has applied. That
//! log won every election and committed nothing, and the survey said that all was well. A recovery went on from it.

use std::collections::BTreeSet;
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::{Clock as _, SystemClock};
use openraft::{EntryPayload, ServerState};
use tokio::time::{sleep, timeout};

use super::group::{Group, PATIENCE};
use super::toy::tick;
use crate::Consensus;
use crate::types::{AppendRequest, Entry, Vote, log_id};

/// Only m1 runs afterwards. m2 has applied three ticks of 10 in the place of m1's `tail`.
async fn with_stale_tail(members: &[&str], tail: u64) -> Group {
    let mut group = Group::formed(members).await;
    group.propose(tick(1)).await;
    group.agree().await;
    group.kill("m1").await;
    for _ in 0..3 {
        group.propose(tick(10)).await;
    }
    group.agree().await;
    let leader = group.at("m3").me().raft_id;
    let term = group.at("m2").metrics_snapshot().term + 5;
    for name in &members[1..] {
        group.kill(name).await;
    }

    group.start("m1").await;
    let local = &group.at("m1").inner.local;
    let last = local.log.bounds().last.unwrap();
    let entry =
        |offset| Entry { log_id: log_id(term, leader, last.index + offset), payload: EntryPayload::Blank };
    let request = AppendRequest {
        vote: Vote::new_committed(term, leader),
        prev_log_id: Some(last),
        entries: (1..=tail).map(entry).collect(),
        leader_commit: None,
    };
    local.raft.append_entries(request).await.unwrap().unwrap();
    group
}

fn is_raft_leader(member: &Consensus) -> bool {
    member.inner.local.raft.metrics().borrow().state == ServerState::Leader
}

async fn m2_leads_with_its_writes(group: Group) {
    assert_eq!(group.leader().await, "m2");
    assert_eq!(group.propose(tick(100)).await.count, 131);
    group.agree().await;
    group.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tail_that_ends_before_what_is_applied_costs_no_election() {
    let mut group = with_stale_tail(&["m1", "m2", "m3"], 1).await;
    group.start("m2").await;
    m2_leads_with_its_writes(group).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_stale_tail_is_replaced() {
    let mut group = with_stale_tail(&["m1", "m2", "m3"], 20).await;
    group.start("m2").await;
    // As if it had stood before it met m2.
    while !is_raft_leader(group.at("m1")) && !is_raft_leader(group.at("m2")) {
        group.at("m1").inner.local.raft.trigger().elect(false).await.unwrap();
        sleep(Duration::from_millis(200)).await;
    }
    m2_leads_with_its_writes(group).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_recovery_goes_on_from_a_stale_tail() {
    let mut group = with_stale_tail(&["m1", "m2", "m3", "m4", "m5"], 20).await;
    group.start("m2").await;
    let answers = async {
        while !group.at("m1").survey().await.members[1].answers {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(PATIENCE, answers).await.unwrap();
    let lost = BTreeSet::from(["m3", "m4", "m5"].map(str::to_owned));
    let (first, now) = (v1::Entry { format: 1, commands: vec![tick(0)] }, SystemClock::new().unix_millis());
    let refusal = group.at("m1").recover(&lost, first.clone(), now).await.unwrap_err();
    assert!(refusal.message.contains("recover from m2"), "{refusal}");
    group.at("m2").recover(&lost, first, now).await.unwrap();
    group.kill("m2").await;
    group.start("m2").await;
    assert_eq!(group.read_total().await, 31);
    group.end().await;
}
