//! Replication over `AppendStream`, and to members that lack it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::{StreamExt as _, stream};
use openraft::EntryPayload;

use super::group::Group;
use super::toy::tick;
use crate::network::append::{Appender, Follower};
use crate::types::{AppendRequest, Entry, Node, Vote, log_id};

/// The test is the leader of a blank member.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_are_pipelined_and_carry_the_commit_index() {
    let mut group = Group::new();
    for name in ["m1", "m2"] {
        group.prepare(name);
        group.start(name).await;
    }
    let (peers, target) = (group.at("m1").inner.peers.clone(), group.at("m2").me().raft_id);
    let node = Node::new("m2", &group.places["m2"].address);
    let mut appender = Appender::new(Follower { peer: peers.peer(target), peers, target, node });
    let id = |index| log_id(1, 7, index);
    let request = |next: u64, count: u64| AppendRequest {
        vote: Vote::new_committed(1, 7),
        prev_log_id: next.checked_sub(1).map(id),
        entries: (next..next + count)
            .map(|at| Entry { log_id: id(at), payload: EntryPayload::Blank })
            .collect(),
        leader_commit: next.checked_sub(1).map(id),
    };
    // As openraft makes them: each entry, and then its commit.
    let requests: Vec<_> = (0..5).flat_map(|index| [request(index, 1), request(index + 1, 0)]).collect();
    let (taken, all) = (Arc::new(AtomicUsize::new(0)), requests.len());
    let counter = Arc::clone(&taken);
    let requests = stream::iter(requests).map(move |request| {
        counter.fetch_add(1, Ordering::Relaxed);
        request
    });
    group.losses.lose("m1", "m2", 0);
    let mut results = appender.pipeline(requests.boxed());
    assert!(futures::poll!(results.next()).is_pending());
    assert_eq!(taken.load(Ordering::Relaxed), all, "a request waited for a response");
    group.losses.heal();
    let matched: Vec<u64> = results.map(|result| result.unwrap().unwrap().unwrap().index).collect().await;
    assert_eq!(matched, [0, 1, 2, 3, 4, 4]);
    let sent: Vec<usize> =
        group.losses.appends.lock().unwrap().iter().map(|sent| sent.entries.len()).collect();
    assert_eq!(sent, [1, 1, 1, 1, 1, 0]);
    assert_eq!(group.at("m2").inner.local.log.bounds().last, Some(id(4)));
    assert!(group.losses.tap.calls("AppendEntries").is_empty());
    group.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_without_the_stream_elect_replicate_and_confirm_reads() {
    let group = Group::new();
    group.losses.tap.old_release.store(true, Ordering::Relaxed);
    let mut group = group.form(&["m1", "m2", "m3"]).await;
    group.propose(tick(5)).await;
    group.agree().await;
    let leader = group.leader().await;
    group.kill(&leader).await;
    group.propose(tick(1)).await;
    assert_eq!(group.read_total().await, 6);
    assert!(group.losses.appends.lock().unwrap().is_empty());
    assert!(!group.losses.tap.calls("AppendEntries").is_empty());
    group.end().await;
}

/// With a disk that went back in time, it would write other entries under ids that others have.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_does_not_lead_on_after_a_restart() {
    let mut group = Group::formed(&["m1"]).await;
    group.propose(tick(5)).await;
    let term = group.at("m1").metrics_snapshot().term;
    group.kill("m1").await;
    group.start("m1").await;
    group.propose(tick(1)).await;
    assert!(group.at("m1").metrics_snapshot().term > term);
    group.end().await;
}
