//! Followers behind links on which an AppendEntries takes longer than a heartbeat interval.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::group::{Group, PATIENCE};
use super::lossy::SlowLink;
use super::toy::bulky;

/// The link to one follower is slow while `count` commands of `bytes` are committed, and stays slow.
async fn a_follower_catches_up(link: SlowLink, count: u64, bytes: usize) {
    let group = Group::three_with_total(5).await;
    let follower = group.follower().await;
    group.losses.slow_down(&follower, link);
    for _ in 0..count {
        group.propose(bulky(1, bytes)).await;
    }
    group.agree().await;
    // One request may get through by luck. Replication goes on only if the responses reach the leader too.
    let leader = group.at(&group.leader().await);
    until("all is acknowledged", || leader.replication_lag().get(&follower) == Some(&0)).await;
    assert_eq!(group.read_total().await, 5 + count);
    group.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backlog_crosses_a_slow_link() {
    a_follower_catches_up(SlowLink { bytes_per_second: 3_000_000, delay: Duration::ZERO }, 20, 200_000).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_entry_that_takes_longer_than_an_election_timeout_arrives() {
    a_follower_catches_up(SlowLink { bytes_per_second: 90_000, delay: Duration::ZERO }, 1, 200_000).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_cross_a_link_whose_latency_exceeds_the_heartbeat_interval() {
    let link = SlowLink { bytes_per_second: 100_000_000, delay: Duration::from_millis(300) };
    a_follower_catches_up(link, 3, 100).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_whose_links_are_all_slow_commits() {
    let group = Group::three_with_total(5).await;
    for name in group.running.keys() {
        group.losses.slow_down(name, SlowLink { bytes_per_second: 1_000_000, delay: Duration::ZERO });
    }
    assert_eq!(group.propose(bulky(1, 200_000)).await.count, 6);
    group.agree().await;
    group.end().await;
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    let polling = async {
        while !holds() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(PATIENCE, polling).await.expect(what);
}

/// Hearing the leader was enough for `/ready`, however much of the log a member lacked.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_hears_the_leader_and_lacks_entries_has_not_caught_up() {
    let mut group = Group::three_with_total(5).await;
    let (leader, late) = (group.leader().await, group.follower().await);
    group.kill(&late).await;
    group.propose(bulky(1, 3000)).await;
    group.losses.lose(&leader, &late, 1000);
    group.start(&late).await;
    until("it hears the leader", || group.at(&late).leader_is_well()).await;
    assert!(!group.at(&late).is_caught_up());
    group.losses.heal();
    until("all catch up", || group.running.values().all(|member| member.consensus.is_caught_up())).await;
    group.end().await;
}
