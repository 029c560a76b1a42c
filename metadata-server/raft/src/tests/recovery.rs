//! A majority is lost, and the member that is left goes on in a new group. Members of the old group must not disturb
//! it.

use std::collections::BTreeSet;
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::{ErrorCode, SystemClock};
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::group::{Group, PATIENCE, soon};
use super::toy::{APPLY_GATE, gated, tick};

fn names(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn first(millis: u64) -> v1::Entry {
    v1::Entry { format: 1, commands: vec![tick(millis)] }
}

fn now() -> u64 {
    use dfs_types::Clock as _;
    SystemClock::new().unix_millis()
}

/// Once, when two of three members were lost for good, the third could never be used again, because there was no
/// majority and so no leader. In this test the disks of the two turn up again later. Together they would be a
/// majority of the old group.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_three_goes_on_and_the_others_cannot_lead_it_back() {
    let mut group = Group::formed(&["m1", "m2", "m3"]).await;
    for number in 1..=20 {
        group.propose(tick(number)).await;
    }
    group.agree().await;
    let refused = group.at("m1").recover(&names(&["m2"]), first(0), now()).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::FailedPrecondition);
    assert_eq!(group.propose(tick(1000)).await.count, 1210, "a refused recovery leaves the member as it was");
    group.agree().await;

    group.kill("m2").await;
    group.kill("m3").await;
    let survey = group.at("m1").survey().await;
    let answer: Vec<_> = survey.members.iter().map(|member| member.answers).collect();
    assert_eq!((survey.majority, answer), (false, vec![true, false, false]));
    let old = group.at("m1").me().raft_id;
    let recovered = group.at("m1").recover(&names(&["m2", "m3"]), first(7), now()).await.unwrap();
    assert!(recovered.start.log_index() > recovered.from.log_index() + (1 << 18));
    group.kill("m1").await;
    group.start("m1").await;
    assert_ne!(group.at("m1").me().raft_id, old);
    assert_eq!(group.leader().await, "m1");
    assert_eq!(group.read_total().await, 1217);
    assert!(group.propose(tick(1)).await.position > recovered.start.0);

    // A majority of the old group comes back, with everything it had.
    group.start("m2").await;
    group.start("m3").await;
    for name in ["m2", "m3"] {
        let why = timeout(PATIENCE, group.at(name).stopped()).await.expect("it hears of the new group");
        assert!(why.contains("remembers"), "{why}");
        assert!(!group.at(name).leadership().borrow().leading);
        group.kill(name).await;
    }
    assert_eq!(group.read_total().await, 1218);
    // They are blank now and are added like new members. Their state also names the members of the old group.
    for name in ["m2", "m3"] {
        group.start(name).await;
        group.add(name).await;
    }
    group.agree().await;
    group.kill("m1").await;
    group.propose(tick(1)).await;
    assert_eq!(group.read_total().await, 1219);
    group.end().await;
}

/// Everything in the log of the member counts, also entries of which it did not hear any more that they were committed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_only_the_log_has_is_kept() {
    let mut group = Group::three_with_total(1).await;
    let leader = group.leader().await;
    let others: Vec<String> = group.running.keys().filter(|name| **name != leader).cloned().collect();
    for name in &others {
        group.losses.lose(&leader, name, 0);
    }
    // Only the leader has it in its log.
    let proposing = group.at(&leader).propose(tick(10), tokio::time::Instant::now() + PATIENCE / 100);
    assert_eq!(proposing.await.unwrap_err().code, ErrorCode::UnknownOutcome);
    for name in &others {
        group.kill(name).await;
    }
    group.losses.heal();
    group.at(&leader).inner.local.log.all_synced().await.unwrap();
    let lost = others.iter().cloned().collect();
    group.at(&leader).recover(&lost, first(100), now()).await.unwrap();
    group.kill(&leader).await;
    group.start(&leader).await;
    assert_eq!(group.read_total().await, 111);
    group.propose(tick(0)).await;
    group.end().await;
}

/// A cluster had begun with m1 and m2. Both were lost, and m3 went on alone. New servers under the old names found each
/// other blank and formed a second cluster, and users wrote into that.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_servers_under_old_names_form_no_second_cluster() {
    let mut group = Group::formed(&["m1", "m2"]).await;
    let initial = group.initial();
    group.prepare("m3");
    group.start("m3").await;
    group.add("m3").await;
    group.propose(tick(5)).await;
    group.agree().await;
    for name in ["m1", "m2"] {
        group.kill(name).await;
        group.wipe(name);
    }
    group.at("m3").recover(&names(&["m1", "m2"]), first(1), now()).await.unwrap();
    group.kill("m3").await;
    group.start("m3").await;
    assert_eq!(group.leader().await, "m3");

    group.start("m1").await;
    let called = async {
        while group.at("m1").awaited_command().is_none() {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(PATIENCE, called).await.expect("m3 calls m1, although that is no member any more");
    group.start("m2").await;
    let forming = join_all(["m1", "m2"].map(|name| group.at(name).form_cluster(&initial)));
    assert!(timeout(Duration::from_secs(1), forming).await.is_err());
    for name in ["m1", "m2"] {
        group.add(name).await;
    }
    group.agree().await;
    assert_eq!(group.read_total().await, 6);
    group.end().await;
}

/// m3 was cut off and taken out, and an operator let it go on alone. In its state the others are members of a group from
/// before that. When the network was back, the leader called m3, heard this, and gave up its data. Then the next leader did
/// the same.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_former_member_that_went_on_alone_ends_no_member() {
    let mut group = Group::three_with_total(5).await;
    group.kill("m3").await;
    let leader = group.leader().await;
    group.at(&leader).remove_member("m3", soon()).await.unwrap();
    for name in ["m1", "m2"] {
        group.kill(name).await;
    }
    group.start("m3").await;
    let knows_members = async {
        while group.at("m3").addresses().is_empty() {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(PATIENCE, knows_members).await.expect("it reads them from its disk");
    group.at("m3").recover(&names(&["m1", "m2"]), first(1), now()).await.unwrap();
    group.kill("m3").await;
    group.start("m1").await;
    group.start("m2").await;
    let leader = group.leader().await;
    group.start("m3").await;
    let mut apart = group.at("m3").leadership();
    timeout(PATIENCE, apart.wait_for(|lead| lead.leading)).await.expect("it leads alone").unwrap();

    // The leader calls former members once a second.
    let ended = async {
        tokio::select! {
            why = group.at("m1").stopped() => why,
            why = group.at("m2").stopped() => why,
        }
    };
    let ended = timeout(Duration::from_secs(3), ended).await;
    assert!(ended.is_err(), "a member gave up: {ended:?}");
    group.at("m3").ensure_not_apart().expect("an operator has chosen that it goes on without them");
    let added = group.at(&leader).add_member("m3", &group.places["m3"].address, 1, soon()).await;
    assert_eq!(added.expect_err("it has other entries").code, ErrorCode::FailedPrecondition);
    assert_eq!(group.at(&leader).propose(tick(10), soon()).await.unwrap().count, 15);
    group.end().await;
}

/// It elects itself and forks. The others must not take it for the member with the newer state, and stop their writes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_put_back_to_when_it_was_alone_stops_serving() {
    let mut group = put_back_to_when_it_was_alone(true).await;
    let_the_others_call(&mut group).await;
    sleep(Duration::from_secs(1)).await;
    assert!(!group.at("m1").has_given_up());
    the_others_go_on(group).await;
}

/// Once it looked only at the first call of the others, and kept its data if a tick was under way just then.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn such_a_member_gives_its_data_up_if_no_user_has_written_since() {
    let mut group = put_back_to_when_it_was_alone(false).await;
    let (gate, member) = (APPLY_GATE.lock().await, group.at("m1").clone());
    let ticking = tokio::spawn(async move { member.propose(gated(), soon()).await });
    let_the_others_call(&mut group).await;
    sleep(Duration::from_millis(300)).await;
    drop(gate);
    until(|| group.at("m1").has_given_up()).await;
    assert!(ticking.await.unwrap().is_err());
    the_others_go_on(group).await;
}

async fn put_back_to_when_it_was_alone(has_user_written: bool) -> Group {
    let mut group = Group::formed(&["m1"]).await;
    group.propose(tick(1)).await;
    let alone = group.copy_of_disk("m1").await;
    for name in ["m2", "m3"] {
        group.prepare(name);
        group.start(name).await;
        group.add(name).await;
    }
    group.propose(tick(2)).await;
    group.agree().await;
    let (id, had) = (group.at("m1").me().raft_id, group.at("m1").progress().borrow().applied);
    for name in ["m2", "m3"] {
        let dir = group.places[name].dir.path().to_owned();
        let remembered = || crate::members::rollback_guard::AcknowledgedByOthers::open(dir.clone()).of(id);
        until(|| remembered().is_some_and(|known| known.committed >= had)).await;
    }
    for name in ["m2", "m3", "m1"] {
        group.kill(name).await;
    }
    group.places.get_mut("m1").unwrap().dir = alone;
    group.start("m1").await;
    let request_id = vec![7; if has_user_written { 16 } else { 0 }].into();
    let [put_bucket, _] = super::toy::bucket_life();
    group.propose(dfs_proto::v1::Command { request_id, ..put_bucket }).await;
    group
}

async fn let_the_others_call(group: &mut Group) {
    group.start("m2").await;
    group.start("m3").await;
    until(|| group.at("m1").ensure_not_apart().is_err()).await;
    until(|| !group.at("m1").inner.local.greeter.rollback_guard.is_clear()).await;
    assert!(group.at("m1").propose(tick(1), soon()).await.is_err());
}

async fn the_others_go_on(mut group: Group) {
    group.kill("m1").await;
    group.at(&group.leader().await).ensure_no_rollback().unwrap();
    assert_eq!(group.read_total().await, 3);
    group.end().await;
}

/// The others had forgotten their claim at their next start, and clients were served from its older state.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn such_a_member_does_not_serve_after_its_removal_either() {
    let mut group = Group::formed(&["m1"]).await;
    group.propose(tick(1)).await;
    let alone = group.copy_of_disk("m1").await;
    for name in ["m2", "m3"] {
        group.prepare(name);
        group.start(name).await;
        group.add(name).await;
    }
    group.propose(tick(2)).await;
    group.agree().await;
    group.kill("m1").await;
    group.at(&group.leader().await).remove_member("m1", soon()).await.unwrap();
    group.places.get_mut("m1").unwrap().dir = alone;
    group.start("m1").await;
    until(|| group.at("m1").ensure_not_apart().is_err_and(|error| error.reason() == "member_outlived")).await;
    assert!(!group.at("m1").has_given_up());
    assert!(!group.at("m1").survey().await.outlived_by.is_empty());
    group.kill("m1").await;
    assert_eq!(group.read_total().await, 3);
    group.end().await;
}

async fn until(holds: impl Fn() -> bool) {
    let polled = async {
        while !holds() {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(PATIENCE, polled).await.expect("it comes true");
}
