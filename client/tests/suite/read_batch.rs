//! With follower reads, a gateway's reads that come at once share calls.

use std::time::Duration;

use dfs_client::v1::admit_request::Shown;
use dfs_client::v1::{AdmitRefusal, AdmitRequest};
use dfs_client::{Client, Config, ErrorCode, PutOptions};
use fake_cluster::{CLUSTER, Cluster};
use futures::FutureExt as _;
use futures::future::join_all;
use tokio::task::unconstrained;
use transport::Role;

/// A cluster whose files `/bucket/1` to `/bucket/3` have as many bytes, and a gateway that is connected.
async fn with_gateway() -> (Cluster, Client) {
    let cluster = Cluster::start(3).await;
    for size in 1..=3 {
        cluster.client.put(&format!("/bucket/{size}"), vec![7; size], PutOptions::default()).await.unwrap();
    }
    // Without the address at which nobody answers, so that every batch arrives.
    let config = Config::new(CLUSTER, cluster.metadata[1..].to_vec(), Vec::new(), String::new());
    let gateway = Client::for_gateway(config, cluster.tls(Role::Gateway, "g1")).unwrap();
    let gateway = gateway.acting_for("dfs_test_key").unwrap();
    gateway.use_follower_reads();
    gateway.stat("/bucket/1").await.unwrap();
    (cluster, gateway)
}

/// Begins so many reads in one go, and checks that each gets its own outcome. `/bucket/0` does not exist.
async fn read_at_once(gateway: &Client, count: u64) {
    let reads = (0..count).map(|number| async move {
        let path = format!("/bucket/{}", number % 4);
        let size = match number % 3 {
            0 => gateway.read(path.as_str()).await.map(|bytes| bytes.len() as u64),
            _ => gateway.stat(path.as_str()).await.map(|info| info.size),
        };
        let expected = if number % 4 == 0 { Err(ErrorCode::NotFound) } else { Ok(number % 4) };
        assert_eq!(size.map_err(|error| error.code), expected, "read {number}");
    });
    unconstrained(join_all(reads)).await;
}

fn batches(cluster: &Cluster) -> Vec<usize> {
    let mut batches = std::mem::take(&mut cluster.world.lock().metadata.read_batches);
    batches.sort_unstable();
    batches
}

#[tokio::test]
async fn reads_that_come_during_a_call_share_the_next() {
    let (cluster, gateway) = with_gateway().await;
    read_at_once(&gateway, 1).await;
    assert_eq!(batches(&cluster), [0; 0], "a lone read is an ordinary call");
    read_at_once(&gateway, 20).await;
    assert_eq!(batches(&cluster), [19]);
    read_at_once(&gateway, 70).await;
    assert_eq!(batches(&cluster), [5, 64]);
    read_at_once(&cluster.client, 20).await;
    assert_eq!(batches(&cluster), [0; 0], "only gateways may batch");
}

#[tokio::test]
async fn a_call_that_hangs_or_is_dropped_holds_up_no_other() {
    let (cluster, gateway) = with_gateway().await;
    cluster.world.lock().metadata.stat_takes = Duration::from_secs(3600);
    let mut hanging = Box::pin(gateway.stat("/bucket/1"));
    assert!((&mut hanging).now_or_never().is_none());
    assert_eq!(gateway.read("/bucket/2").await.unwrap().len(), 2);
    assert_eq!(batches(&cluster), [1]);
    assert!(gateway.stat("/bucket/1").now_or_never().is_none());
    assert_eq!(gateway.read("/bucket/3").await.unwrap().len(), 3);
    assert_eq!(batches(&cluster), [0; 0]);
}

#[tokio::test]
async fn an_older_server_gets_one_batch_and_then_single_calls() {
    let (cluster, gateway) = with_gateway().await;
    cluster.world.lock().metadata.takes_no_batches = true;
    read_at_once(&gateway, 20).await;
    read_at_once(&gateway, 20).await;
    assert_eq!(batches(&cluster), [19]);
}

#[tokio::test]
async fn a_read_that_may_be_retried_is_sent_again_alone() {
    let (cluster, gateway) = with_gateway().await;
    cluster.world.lock().metadata.unavailable = 4;
    read_at_once(&gateway, 8).await;
    assert_eq!(batches(&cluster), [7]);
}

#[tokio::test]
async fn each_read_of_a_batch_learns_whether_its_signature_is_good() {
    let (cluster, gateway) = with_gateway().await;
    let (good, bad) = (Shown::V4(Default::default()), Shown::Unsigned(Default::default()));
    let callers = [good.clone(), bad, good].map(|shown| {
        gateway.acting_for_signer(&AdmitRequest { shown: Some(shown), ..Default::default() }).unwrap()
    });
    let infos = join_all(callers.iter().map(|caller| caller.stat("/bucket/1"))).await;
    assert_eq!(batches(&cluster), [2]);
    assert_eq!(infos.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, false, true]);
    let refusals = callers.each_ref().map(|caller| caller.admitted().unwrap().refusal());
    assert_eq!(refusals, [AdmitRefusal::Unspecified, AdmitRefusal::Unsigned, AdmitRefusal::Unspecified]);
}

#[tokio::test]
async fn a_follower_gets_batches_only_if_wanted_and_until_it_fails() {
    let (mut cluster, _) = with_gateway().await;
    let (address, follower) = cluster.add_failing_follower().await;
    let config = Config::new(CLUSTER, vec![cluster.metadata[1].clone(), address], Vec::new(), String::new());
    let gateway = Client::for_gateway(config, cluster.tls(Role::Gateway, "g1")).unwrap();
    let gateway = gateway.acting_for("dfs_test_key").unwrap();
    for (to_leader, to_follower) in [(0, 0), (3, 1), (4, 0)] {
        for _ in 0..4 {
            read_at_once(&gateway, 20).await;
        }
        let at_follower = std::mem::take(&mut follower.lock().metadata.read_batches);
        assert_eq!((batches(&cluster).len(), at_follower.len()), (to_leader, to_follower));
        gateway.use_follower_reads();
    }
}
