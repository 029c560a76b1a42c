//! Members that find damage in their own databases, while others may need them.

use std::time::Duration;

use dfs_types::ErrorCode;
use futures::future::select_all;
use tokio::time::timeout;

use super::group::{Group, LONGEST_ELECTION, PATIENCE, soon};
use super::toy::{bulky, damage_rows, tick};

impl Group {
    fn find_damage(&self, name: &str) {
        self.at(name).inner.options.damage.found("a test");
    }

    /// The leader and the others.
    async fn leader_and_others(&self) -> (String, Vec<String>) {
        let leader = self.leader().await;
        let others = self.running.keys().filter(|name| **name != leader).cloned().collect();
        (leader, others)
    }

    /// Waits until the member has given its data up, and brings it back.
    async fn replace(&mut self, name: &str) {
        timeout(PATIENCE, self.at(name).stopped()).await.expect("it gives its data up");
        let old = self.at(name).me().raft_id;
        self.kill(name).await;
        self.start(name).await;
        assert_ne!(self.at(name).me().raft_id, old);
        self.add(name).await;
    }
}

/// Two of three members found damage in the same second. Each saw that the other one answered, so both gave their data up.
/// The third one had no majority any more, and not always the last changes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_damaged_members_one_waits_until_the_other_is_back() {
    let mut group = Group::three_with_total(5).await;
    let (leader, damaged) = group.leader_and_others().await;
    damaged.iter().for_each(|name| group.find_damage(name));
    let stopped = damaged.iter().map(|name| Box::pin(group.at(name).stopped()));
    let (_, first, rest) = timeout(PATIENCE, select_all(stopped)).await.expect("one gives its data up");
    drop(rest);
    // This needs the vote of the other one.
    assert_eq!(group.at(&leader).propose(tick(1), soon()).await.unwrap().count, 6);
    let second = &damaged[1 - first];
    assert!(!group.at(second).has_given_up());
    group.replace(&damaged[first]).await;
    group.replace(second).await;
    // A leader lets another member lead first.
    group.find_damage(&leader);
    group.replace(&leader).await;
    group.agree().await;
    assert_eq!(group.read_total().await, 6);
    group.end().await;
}

/// A change was on the disks of the leader and of a damaged member, and the third one did not have it yet. The damaged one
/// gave its data up, and the change was on one disk only.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_member_stays_until_the_others_have_everything() {
    let mut group = Group::three_with_total(5).await;
    let (leader, others) = group.leader_and_others().await;
    let [damaged, late] = others.as_slice() else { panic!("{others:?}") };
    group.losses.lose(&leader, late, 1000);
    assert_eq!(group.at(&leader).propose(bulky(1, 3000), soon()).await.unwrap().count, 6);
    group.find_damage(damaged);
    let stopped = timeout(Duration::from_secs(3), group.at(damaged).stopped()).await;
    assert!(stopped.is_err(), "it is needed: {stopped:?}");
    // It remembers the damage, although it does not read that place again.
    group.kill(damaged).await;
    group.start(damaged).await;
    assert!(group.at(damaged).is_damaged());
    group.losses.heal();
    timeout(PATIENCE, group.at(damaged).stopped()).await.expect("it is needed no more");
    group.kill(damaged).await;
    group.agree().await;
    assert_eq!(group.read_total().await, 6);
    group.end().await;
}

/// A member met damage when it applied an entry. It stopped, and gave its data up at the next start, although the cluster had
/// no majority without it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_cannot_apply_an_entry_still_votes() {
    let mut group = Group::three_with_total(5).await;
    let (_, others) = group.leader_and_others().await;
    let [damaged, away] = others.as_slice() else { panic!("{others:?}") };
    let raft_id = group.at(damaged).me().raft_id;
    group.kill(damaged).await;
    group.start(damaged).await;
    group.agree().await;
    group.kill(damaged).await;
    damage_rows(group.places[damaged].dir.path());
    group.kill(away).await;
    for start in 0..2 {
        group.start(damaged).await;
        for number in 1..=2 {
            assert_eq!(group.propose(tick(1)).await.count, 5 + 2 * start + number);
        }
        let mut progress = group.at(damaged).progress();
        let stands_still = progress.wait_for(|now| now.stands_still);
        timeout(PATIENCE, stands_still).await.expect("it reads the damaged rows").unwrap();
        assert_eq!(group.at(damaged).me().raft_id, raft_id);
        // A key that was revoked since would be good here.
        let old = group.at(damaged).local_view().map(drop);
        assert_eq!(old.unwrap_err().code, ErrorCode::Unavailable);
        if start == 0 {
            group.kill(damaged).await;
        }
    }
    group.start(away).await;
    group.replace(damaged).await;
    group.agree().await;
    assert_eq!(group.read_total().await, 9);
    group.end().await;
}

/// An operator removed a damaged member while it was down. Nobody sends it the log any more, and it waited for an entry there.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_member_that_was_removed_gives_its_data_up() {
    let mut group = Group::formed(&["m1", "m2", "m3"]).await;
    group.propose(tick(5)).await;
    let (leader, others) = group.leader_and_others().await;
    let removed = &others[0];
    group.kill(removed).await;
    group.at(&leader).remove_member(removed, soon()).await.unwrap();
    group.start(removed).await;
    group.find_damage(removed);
    group.replace(removed).await;
    group.agree().await;
    assert_eq!(group.read_total().await, 5);
    group.end().await;
}

/// While the third member was away, two damaged ones handed the lead to and fro. Each time took seconds, and nothing was written
/// meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_leader_stays_if_the_others_are_damaged_too() {
    let mut group = Group::formed(&["m1", "m2", "m3"]).await;
    let (leader, others) = group.leader_and_others().await;
    group.kill(&others[0]).await;
    group.find_damage(&others[1]);
    group.find_damage(&leader);
    let mut leadership = group.at(&leader).leadership();
    let stays = timeout(3 * LONGEST_ELECTION, leadership.wait_for(|lead| !lead.leading)).await.is_err();
    assert!(stays, "the other one cannot do better");
    group.end().await;
}

/// An operator added a damaged member again just when it was about to give its data up. It got a vote, and what only the leader
/// and this member had was soon on one disk.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_member_gets_no_vote_before_it_has_given_its_data_up() {
    let mut group = Group::formed(&["m1", "m2"]).await;
    group.propose(tick(5)).await;
    group.prepare("m3");
    group.start("m3").await;
    // It gives its data up when it reads in the log that others vote.
    group.find_damage("m3");
    let leader = group.leader().await;
    let refused = group.at(&leader).add_member("m3", &group.places["m3"].address, 1, soon()).await;
    assert_eq!(refused.unwrap_err().code, ErrorCode::Unavailable);
    let members = group.at(&leader).members().await;
    assert_eq!(members.iter().filter(|member| member.voter).count(), 2);
    group.replace("m3").await;
    group.agree().await;
    group.end().await;
}
