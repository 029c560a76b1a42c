//! Leaders that are heard and cannot do their work.

use std::sync::atomic::Ordering;
use std::time::Duration;

use dfs_types::ErrorCode;
use dfs_types::limits::GIB;
use tokio::time::timeout;

use super::group::{Group, PATIENCE, soon};
use super::toy::{bulky, tick};

/// An attempt to pass the lead on begins after some three seconds. Without it, the leader stays for good.
const SOME_SECONDS: Duration = Duration::from_secs(40);

async fn leads_no_more(group: &Group, name: &str) {
    let mut leadership = group.at(name).leadership();
    let ended = timeout(SOME_SECONDS, leadership.wait_for(|lead| !lead.leading)).await;
    ended.unwrap_or_else(|_| panic!("{name} still leads")).unwrap();
}

/// Large packets vanished between the leader and the others. Heartbeats and the questions of readers arrived, so the
/// others kept their leader, and every command took seconds or failed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_entries_do_not_arrive_passes_the_lead_on() {
    entries_do_not_arrive(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn if_nobody_can_be_asked_to_take_over_the_leader_falls_silent() {
    entries_do_not_arrive(true).await;
}

async fn entries_do_not_arrive(nor_orders: bool) {
    let group = Group::formed(&["m1", "m2", "m3"]).await;
    group.propose(tick(1)).await;
    group.losses.orders.store(nor_orders, Ordering::Relaxed);
    let old = group.leader().await;
    let reader = group.at(&old).clone();
    let reading = tokio::spawn(async move { while reader.read(soon()).await.is_ok() {} });
    for other in group.running.keys().filter(|name| **name != old) {
        group.losses.lose(&old, other, 1000);
    }
    let stuck = group.at(&old).propose(bulky(10, 3000), soon());
    let (answer, ()) = tokio::join!(stuck, leads_no_more(&group, &old));
    assert_eq!(answer.unwrap_err().code, ErrorCode::UnknownOutcome);

    // The others go on, although the old leader still gets no large entry.
    let new = group.leader().await;
    assert_ne!(new, old);
    let done = timeout(SOME_SECONDS, group.at(&new).propose(bulky(100, 3000), soon())).await;
    let total = done.expect("done soon").unwrap().count;
    assert!(total == 101 || total == 111, "{total}");
    group.losses.heal();
    timeout(PATIENCE, reading).await.unwrap().unwrap();
    group.agree().await;
    group.end().await;
}

/// Of five members one is down, and the leader reaches only one of the other three. These three are a majority, but that one
/// refuses its vote as long as it hears the leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_a_quorum_lets_the_others_elect_one() {
    let mut group = Group::formed(&["m1", "m2", "m3", "m4", "m5"]).await;
    group.propose(tick(1)).await;
    group.agree().await;
    let old = group.leader().await;
    let others: Vec<String> = group.running.keys().filter(|name| **name != old).cloned().collect();
    let [down, cut_off @ .., _reached] = others.as_slice() else { panic!("{others:?}") };
    group.kill(down).await;
    for name in cut_off {
        group.losses.lose(&old, name, 0);
    }
    leads_no_more(&group, &old).await;
    assert_ne!(group.leader().await, old);
    assert_eq!(group.propose(tick(1)).await.count, 2);
    group.losses.heal();
    group.agree().await;
    group.end().await;
}

/// Of five members one was lost, and two came back after so long that they needed a snapshot. Until one of them had it,
/// nothing could be committed. The leader took this for a fault of its own and gave the lead away, so the snapshot began
/// again at the next leader, and so on for ever.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_stays_until_its_snapshot_has_arrived() {
    let mut group = Group::formed(&["m1", "m2", "m3", "m4", "m5"]).await;
    let leader = group.leader().await;
    group.propose(tick(1)).await;
    group.agree().await;
    let others: Vec<String> = group.running.keys().filter(|name| **name != leader).cloned().collect();
    let [late, later, lost, _] = others.as_slice() else { panic!("{others:?}") };
    for name in [late, later] {
        group.kill(name).await;
    }
    let missed = group.propose(tick(1)).await.position;
    group.agree().await;
    for member in group.running.values() {
        member.consensus.trigger_snapshot().await.unwrap();
        let mut metrics = member.consensus.raft_metrics();
        let missed = dfs_types::Position(missed).log_index();
        let purged = metrics.wait_for(|metrics| metrics.purged.is_some_and(|id| id.index >= missed));
        timeout(PATIENCE, purged).await.expect("purged").unwrap();
    }

    // Longer than any leader stayed.
    group.losses.snapshot_ms.store(12_000, Ordering::Relaxed);
    for name in [late, later] {
        group.start(name).await;
    }
    group.kill(lost).await;
    assert_eq!(group.at(&leader).propose(tick(1), soon()).await.unwrap().count, 3);
    assert_eq!(group.leader().await, leader);
    group.end().await;
}

/// While one member was away, a leader with a damaged database had to stay, because the other one needed its vote. It went on
/// leading, and answered with errors what the other one could read.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_leader_that_has_to_stay_passes_the_lead_on() {
    let mut group = Group::formed(&["m1", "m2", "m3"]).await;
    let (old, away) = (group.leader().await, group.follower().await);
    group.kill(&away).await;
    group.at(&old).inner.options.damage.found("a test");
    leads_no_more(&group, &old).await;
    assert_ne!(group.leader().await, old);
    group.propose(tick(1)).await;
    assert_eq!(group.read_total().await, 1);
    assert!(!group.at(&old).has_given_up(), "the other one needs its vote");
    group.end().await;
}

/// A member got into the lead with a disk that was nearly full. When it was full, nothing could be written or deleted any
/// more, although the other two had room.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_full_disk_passes_the_lead_on() {
    let group = Group::formed(&["m1", "m2", "m3"]).await;
    let old = group.leader().await;
    let fill = |name: &str, free: u64| {
        let (room, space) = &group.rooms[name];
        room.leave(free);
        space.look().unwrap();
    };
    fill(&old, 0);
    let refused = group.at(&old).propose(tick(1), soon()).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::Unavailable, "the caller shall try again");
    leads_no_more(&group, &old).await;
    let new = group.leader().await;
    group.propose(tick(1)).await;

    // Where no other member is better off, the leader says what is wrong, and goes on when there is room.
    fill(&new, 0);
    let refused = timeout(SOME_SECONDS, async {
        loop {
            match group.at(&new).propose(tick(1), soon()).await.unwrap_err() {
                error if error.code == ErrorCode::Unavailable => tokio::task::yield_now().await,
                error => return error,
            }
        }
    });
    assert_eq!(refused.await.expect("an answer").code, ErrorCode::NoSpace);
    fill(&new, GIB);
    fill(&old, GIB);
    group.propose(tick(1)).await;
    group.agree().await;
    assert_eq!(group.read_total().await, 2);
    group.end().await;
}
