//! Reads under a leader lease: they need no follower, and are never stale.

use std::time::Duration;

use dfs_types::ErrorCode;
use futures::future::select_all;
use tokio::time::{Instant, timeout};

use super::group::{Group, LONGEST_ELECTION, PATIENCE, soon};
use super::toy::{tick, total};
use crate::network::append::Follower;
use crate::types::{AppendRequest, Node, Vote};

/// Three members with the total 5, the leader, and the others.
async fn group(read_lease: bool) -> (Group, String, Vec<String>) {
    let group = Group { read_lease, ..Group::new() }.form(&["m1", "m2", "m3"]).await;
    group.propose(tick(5)).await;
    group.agree().await;
    let leader = group.leader().await;
    let others = group.running.keys().filter(|name| **name != leader).cloned().collect();
    (group, leader, others)
}

async fn read(group: &Group, member: &str) -> Result<u64, ErrorCode> {
    let view = group.at(member).read(Instant::now() + Duration::from_millis(300)).await;
    view.map(|view| total(&view)).map_err(|error| error.code)
}

/// Cuts the leader off right after a read. Gives its next read.
async fn cut_off_and_read(group: &Group, leader: &str, others: &[String]) -> Result<u64, ErrorCode> {
    group.losses.heal();
    group.at(leader).read(soon()).await.unwrap();
    for other in others {
        group.losses.lose(leader, other, 0);
    }
    read(group, leader).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_the_setting_there_is_no_lease() {
    let (group, leader, others) = group(false).await;
    assert_eq!(cut_off_and_read(&group, &leader, &others).await, Err(ErrorCode::Unavailable));
    group.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_needs_no_follower_and_ends_before_another_member_leads() {
    let (mut group, old, others) = group(true).await;
    // A lease may end between the two reads.
    let mut tries = 0;
    while cut_off_and_read(&group, &old, &others).await != Ok(5) {
        tries += 1;
        assert!(tries < 5, "no read was served under a lease");
    }
    // A promise holds also if the follower restarts.
    for other in &others {
        group.kill(other).await;
        group.start(other).await;
    }
    let elected = others.iter().map(|name| {
        let mut leadership = group.at(name).leadership();
        Box::pin(async move { leadership.wait_for(|lead| lead.leading).await.map(|_| name).unwrap() })
    });
    let new = timeout(PATIENCE, select_all(elected)).await.unwrap().0;
    group.at(new).propose(tick(1), soon()).await.unwrap();
    assert_eq!(read(&group, &old).await, Err(ErrorCode::Unavailable));
    group.end().await;
}

/// The successor is elected at once, long before the lease would end.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hand_off_ends_the_lease_before_its_order_is_sent() {
    let (group, leader, others) = group(true).await;
    // The leader cannot know whether an order without a response has arrived.
    group.losses.orders.store(true, std::sync::atomic::Ordering::Relaxed);
    for other in &others {
        group.losses.lose(&leader, other, usize::MAX);
    }
    group.at(&leader).hand_off().await;
    assert_eq!(cut_off_and_read(&group, &leader, &others).await, Err(ErrorCode::Unavailable));
    group.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_promises_only_its_leader_and_not_during_a_hand_off() {
    let (group, leader, others) = group(false).await;
    let (leader, member) = (group.at(&leader), group.at(&others[0]));
    let (peers, me) = (leader.inner.peers.clone(), member.me());
    let node = Node::new(me.name, me.address);
    let follower = Follower { peer: peers.peer(me.raft_id), peers, target: me.raft_id, node };
    let promised = async |term: u64, wants_lease: bool| {
        let vote = Vote::new_committed(term, leader.me().raft_id);
        let request = AppendRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
        follower.heartbeat_for_reads(request, PATIENCE, wants_lease).await.unwrap().1
    };
    let term = leader.metrics_snapshot().term;
    assert_eq!(promised(term, true).await, LONGEST_ELECTION);
    assert_eq!(promised(term, false).await, Duration::ZERO);
    assert_eq!(promised(term - 1, true).await, Duration::ZERO);
    let hand_off = member.inner.local.promises.suspend().await;
    assert_eq!(promised(term, true).await, Duration::ZERO);
    drop(hand_off);
    group.end().await;
}
