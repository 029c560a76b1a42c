//! Proofs of possession, with nodes that lie or hang and copies that move.

use dfs_client::{ErrorCode, PossessionReport, Progress, ProveOptions, PutOptions};
use fake_cluster::{Cluster, Mode};

use crate::transfer::data;

const FILE: &str = "/bucket/file";

async fn cluster_with(length: usize) -> Cluster {
    let cluster = Cluster::start(3).await;
    cluster.client.put(FILE, data(length, 1), PutOptions::default()).await.unwrap();
    let chunks = length.div_ceil(4 << 20);
    cluster.world.until(|world| world.nodes.values().all(|node| node.chunks.len() == chunks)).await;
    cluster
}

async fn prove(cluster: &Cluster, samples: u32) -> PossessionReport {
    cluster.client.prove(FILE, ProveOptions { samples, ..Default::default() }).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn one_bad_group_of_two_is_found_sometimes_by_one_sample_and_always_by_two() {
    let cluster = cluster_with(2 << 16).await;
    cluster.set_mode("n2", Mode::Corrupts);
    let mut found = 0;
    for _ in 0..40 {
        found += prove(&cluster, 1).await.nodes["n2"].wrong;
        let report = prove(&cluster, 2).await;
        assert_eq!((report.nodes["n2"].wrong, report.fewest_copies, report.is_proven()), (1, Some(2), false));
    }
    assert!((1..40).contains(&found), "{found}");
    assert_eq!(cluster.world.lock().metadata.reports.len() as u64, 40 + found);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_moves_is_challenged_on_its_new_node_and_accuses_nobody() {
    let cluster = cluster_with(100_000).await;
    cluster.world.lock().nodes.get_mut("n3").unwrap().chunks.clear();
    cluster.world.lock().metadata.moves_after_plan = Some(("n2", "n3"));
    let report = prove(&cluster, 1).await;
    assert_eq!((report.nodes["n2"].moved, report.nodes["n3"].proven), (1, 1));
    assert_eq!((report.is_proven(), report.fewest_copies), (true, Some(2)));
    assert!(cluster.world.lock().metadata.reports.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_hangs_is_not_accused_and_not_waited_for_with_every_chunk() {
    let cluster = cluster_with(17 << 20).await;
    cluster.set_mode("n1", Mode::Hangs);
    let report = prove(&cluster, 1).await;
    assert_eq!((report.nodes["n1"].unanswered, report.is_proven()), (5, false));
    let world = cluster.world.lock();
    assert!(world.metadata.reports.is_empty());
    assert!(world.nodes["n1"].gets <= 8, "only the first four chunks ask, twice each");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chunk_without_listed_copies_is_not_proven() {
    let cluster = cluster_with(100_000).await;
    cluster.world.lock().nodes.values_mut().for_each(|node| node.chunks.clear());
    let report = prove(&cluster, 1).await;
    assert_eq!((report.is_proven(), report.fewest_copies), (false, Some(0)));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_public_proof_is_made_if_an_older_server_does_not_name_the_realm() {
    let cluster = cluster_with(100_000).await;
    let error = cluster.client.leaf_prover(FILE, &Progress::new()).await.err().unwrap();
    assert!(error.code == ErrorCode::FailedPrecondition && error.message.contains("upgrade"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn adjacent_ranges_challenge_each_chunk_once() {
    let cluster = cluster_with(9 << 20).await;
    for (range, chunks) in [(0..5 << 20, 2), (5 << 20..u64::MAX, 1)] {
        let report = cluster.client.prove_range(FILE, range, ProveOptions::default()).await.unwrap();
        assert_eq!((report.nodes["n1"].proven, report.is_proven()), (chunks, true));
    }
}
