//! Members whose disks hang. Such a member answered every Hello, and so passed for one on which a quorum can rely.

use std::time::Duration;

use dfs_types::ErrorCode;
use tokio::time::{Instant, sleep, timeout};

use super::group::{Group, PATIENCE, soon};
use super::toy::{bulky, tick};
use crate::MemberStatus;

impl Group {
    async fn until_listed(&self, by: &str, name: &str, holds: impl Fn(&MemberStatus) -> bool) {
        let polling = async {
            while !self.at(by).members().await.iter().any(|one| one.member.name == name && holds(one)) {
                sleep(Duration::from_millis(50)).await;
            }
        };
        timeout(PATIENCE, polling).await.unwrap_or_else(|_| panic!("{by} does not list {name} so"));
    }

    /// The leader, and the two followers.
    async fn roles(&self) -> [String; 3] {
        let leader = self.leader().await;
        let mut names: Vec<String> = self.running.keys().cloned().collect();
        names.sort_by_key(|name| *name != leader);
        names.try_into().unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_whose_disk_hangs_says_so_and_counts_for_no_quorum() {
    let group = Group::three_with_total(1).await;
    let [leader, hung, healthy] = group.roles().await;
    let hang = group.hang_disk(&hung);
    group.propose(tick(1)).await;
    group.until_listed(&leader, &hung, |one| one.reachable && one.write_stalled_ms > 0).await;
    assert!(!group.at(&hung).is_caught_up());
    let refused = group.at(&leader).remove_member(&healthy, soon()).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::FailedPrecondition);
    assert!(refused.message.contains(&format!("hang on {hung}")), "{refused}");
    assert_eq!(group.propose(tick(1)).await.count, 3);

    drop(hang);
    group
        .until_listed(&leader, &hung, |one| one.reachable && one.write_stalled_ms == 0 && !one.lagging)
        .await;
    group.at(&leader).remove_member(&healthy, soon()).await.unwrap();
    group.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_answers_and_gets_no_entries_counts_for_no_quorum() {
    let group = Group::three_with_total(1).await;
    let [leader, behind, healthy] = group.roles().await;
    group.losses.lose(&leader, &behind, 1000);
    group.propose(bulky(1, 4000)).await;
    group.until_listed(&leader, &behind, |one| one.reachable && one.lagging).await;
    let refused = group.at(&leader).remove_member(&healthy, soon()).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::Timeout, "{refused}");
    group.at(&leader).remove_member(&behind, soon()).await.unwrap();
    group.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_disk_hangs_is_replaced_and_sends_its_callers_away() {
    let group = Group::three_with_total(1).await;
    let [old, one, other] = group.roles().await;
    let hang = group.hang_disk(&old);
    group.at(&old).propose(tick(0), Instant::now() + Duration::from_secs(1)).await.unwrap_err();
    let (mut first, mut second) = (group.at(&one).leadership(), group.at(&other).leadership());
    let new = tokio::select! {
        _ = first.wait_for(|lead| lead.leading) => &one,
        _ = second.wait_for(|lead| lead.leading) => &other,
        () = sleep(PATIENCE) => panic!("no other member leads"),
    };
    assert_eq!(group.at(new).propose(tick(1), soon()).await.unwrap().count, 2);
    group.until_listed(new, &old, |one| one.write_stalled_ms > 0).await;
    assert_eq!(group.at(&old).ensure_not_hung().unwrap_err().code, ErrorCode::Unavailable);

    drop(hang);
    group.until_listed(new, &old, |one| one.reachable && one.write_stalled_ms == 0 && !one.lagging).await;
    group.at(&old).ensure_not_hung().unwrap();
    group.end().await;
}

/// A member that finds its own rollback looks into its log, and gives its data up if no user has written. A write that reached the log
/// after that look was acknowledged all the same.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_waits_for_the_disk_while_a_rollback_is_found_is_not_acknowledged() {
    let group = Group::formed(&["m1"]).await;
    group.propose(tick(1)).await;
    let (member, hang) = (group.at("m1").clone(), group.hang_disk("m1"));
    let mut write = Box::pin(async move { member.propose(tick(1), soon()).await });
    assert!(futures::poll!(&mut write).is_pending());
    group.at("m1").inner.local.greeter.rollback_guard.note_went_back("a test".to_owned()).await;
    drop(hang);
    assert_eq!(write.await.unwrap_err().code, ErrorCode::UnknownOutcome);
    group.end().await;
}
