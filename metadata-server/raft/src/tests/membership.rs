//! Changes of membership that would end the cluster are refused.

use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::raft_client::RaftClient;
use dfs_types::ErrorCode;
use dfs_types::limits::FOUNDING_PAUSE_MS;
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use transport::{Dialer, Expect, Role};

use super::group::{Group, PATIENCE, soon};
use super::toy::tick;
use crate::Formation;
use crate::storage::open::mark_lost;

/// With one of three members dead, `dfsctl cluster members remove` of a healthy one was accepted. The leader and the
/// dead member then were the cluster, and nothing could be committed again, not even a change that brings a member
/// back.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_the_others_need_is_not_removed() {
    let mut group = Group::formed(&["m1", "m2", "m3"]).await;
    group.propose(tick(1)).await;
    let leader = group.leader().await;
    let dead = group.follower().await;
    group.kill(&dead).await;
    let healthy = group.follower().await;
    let seconds = |count| Instant::now() + Duration::from_secs(count);
    // The leader cannot be removed either.
    for needed in [&healthy, &leader] {
        let removed = group.at(&leader).remove_member(needed, seconds(10)).await;
        let written = group.at(&leader).propose(tick(10), seconds(10)).await;
        assert!(written.is_ok(), "after removing {needed} the cluster takes no changes: {written:?}");
        let refused = removed.expect_err("it is needed");
        assert_eq!(refused.code, ErrorCode::FailedPrecondition);
        let way_on = format!("`dfsctl cluster members remove {dead}`");
        assert!(refused.message.contains(&way_on), "it says what to do: {refused}");
    }
    // The error says to do this.
    group.at(&leader).remove_member(&dead, soon()).await.unwrap();
    group.at(&leader).remove_member(&healthy, soon()).await.unwrap();
    group.propose(tick(100)).await;
    assert_eq!(group.read_total().await, 121);
    group.end().await;
}

/// When all members had lost the ends of their logs, they found each other blank and formed a new, empty cluster. But
/// `damaged/` still had nearly everything.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_lost_their_data_form_no_new_cluster() {
    let mut group = Group::formed(&["m1", "m2"]).await;
    group.propose(tick(1)).await;
    for name in ["m1", "m2"] {
        group.kill(name).await;
        mark_lost(group.places[name].dir.path(), "a test").unwrap();
    }
    for name in ["m1", "m2"] {
        group.start(name).await;
    }
    let initial = group.initial();
    let forming = join_all(["m1", "m2"].map(|name| group.at(name).form_cluster(&initial)));
    assert!(timeout(Duration::from_secs(1), forming).await.is_err());
    assert!(group.at("m1").awaited_command().is_some());
    group.end().await;
}

/// A cluster had begun with m1 alone, and m2 and m3 came later. When m1 had lost its disk, it was again the only one of its
/// initial members. So it formed a second cluster at once, before the others could call it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_member_forms_no_second_cluster_when_it_has_lost_its_disk() {
    let mut group = Group::formed(&["m1"]).await;
    let initial = group.initial();
    for name in ["m2", "m3"] {
        group.prepare(name);
        group.start(name).await;
        group.add(name).await;
    }
    group.propose(tick(5)).await;
    group.agree().await;
    group.kill("m1").await;
    group.wipe("m1");
    group.founding_pause = Duration::from_millis(FOUNDING_PAUSE_MS);
    group.start("m1").await;
    {
        let mut forming = Box::pin(group.at("m1").form_cluster(&initial));
        let called = async {
            while group.at("m1").awaited_command().is_none() {
                sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::select! {
            formed = &mut forming => panic!("{formed:?}"),
            called = timeout(PATIENCE, called) => called.expect("the others call it"),
        }
        group.add("m1").await;
        assert_eq!(timeout(PATIENCE, forming).await.unwrap().unwrap(), Formation::Member);
    }
    group.agree().await;
    assert_eq!(group.read_total().await, 5);
    group.end().await;
}

/// An old server was started by mistake, called new ones once, and was stopped. The new ones waited for somebody who adds
/// them, and never formed their cluster.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_call_does_not_keep_new_servers_from_forming_a_cluster_for_ever() {
    let mut group = Group::new();
    group.cluster_call_counts_for = Duration::from_secs(2);
    for name in ["m1", "m2"] {
        group.prepare(name);
    }
    for name in ["m1", "m2"] {
        group.start(name).await;
    }
    // Any certificate of a metadata server will do for the old one.
    let dialer = Dialer::new(group.places["m2"].tls.clone());
    let channel = dialer.channel(&group.places["m1"].address, Expect::any(Role::MetadataServer)).unwrap();
    let founding = Some(v1::Founding { id: vec![9; 16].into(), has_buckets: true });
    let hello = v1::HelloRequest { name: "m9".into(), raft_id: 9, founding, ..Default::default() };
    assert!(RaftClient::new(channel).hello(hello).await.unwrap().into_inner().left_out);

    let initial = group.initial();
    let forming = join_all(["m1", "m2"].map(|name| group.at(name).form_cluster(&initial)));
    for formed in timeout(PATIENCE, forming).await.expect("they form a cluster in the end") {
        formed.unwrap();
    }
    group.propose(tick(1)).await;
    group.end().await;
}
