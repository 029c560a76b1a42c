//! A gateway with a chunk server on its machine: `n3`, which the plans of the fake cluster name last.

use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use dfs_client::{Client, Config, PutOptions};
use dfs_types::ErasureCode;
use fake_cluster::{CLUSTER, Cluster, Mode};
use tempfile::TempDir;
use transport::Role;

use crate::transfer::data;

const PATH: &str = "/bucket/file";

async fn start(nodes: usize, local: &str) -> (Cluster, Client, TempDir) {
    let (mut cluster, dir) = (Cluster::start(nodes).await, tempfile::tempdir().unwrap());
    std::fs::set_permissions(dir.path(), std::fs::Permissions::from_mode(0o700)).unwrap();
    cluster.open_socket(local, dir.path()).await;
    let mut config = Config::new(CLUSTER, cluster.metadata.clone(), Vec::new(), String::new());
    config.hedge_delay = Duration::from_secs(3600);
    let gateway = Client::for_gateway(config, cluster.tls(Role::Gateway, "g1")).unwrap();
    gateway.use_local_sockets(dir.path().to_owned());
    let client = gateway.acting_for("dfs_test_key").unwrap();
    client.put(PATH, data(1 << 20, 1), PutOptions::default()).await.unwrap();
    (cluster, client, dir)
}

/// For each node: whether the client sent it bytes, and how many chunks it holds.
fn written(cluster: &Cluster) -> Vec<(bool, usize)> {
    cluster.world.lock().nodes.values().map(|node| (node.received > 0, node.chunks.len())).collect()
}

/// Reads the file, and says of each node whether it was asked.
async fn asked(cluster: &Cluster, client: &Client) -> Vec<bool> {
    assert_eq!(client.read(PATH).await.unwrap(), data(1 << 20, 1));
    cluster.world.lock().nodes.values_mut().map(|node| std::mem::take(&mut node.gets) > 0).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_node_comes_first_and_placement_stays_as_planned() {
    let (cluster, client, _dir) = start(4, "n3").await;
    assert_eq!(written(&cluster), [(false, 1), (false, 1), (true, 1), (false, 0)]);
    assert_eq!(asked(&cluster, &client).await, [false, false, true, false]);
    assert_eq!(client.local_nodes(), 1);

    let (cluster, _client, _dir) = start(4, "n4").await;
    assert_eq!(
        written(&cluster),
        [(true, 1), (false, 1), (false, 1), (false, 0)],
        "the plan does not name n4"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_node_is_verified_and_is_not_preferred_while_it_is_unhealthy() {
    let (cluster, client, _dir) = start(3, "n3").await;
    cluster.set_mode("n3", Mode::Busy);
    assert_eq!(asked(&cluster, &client).await, [true, false, false]);
    cluster.set_mode("n3", Mode::Corrupts);
    assert_eq!(asked(&cluster, &client).await, [true, false, true]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_node_of_the_stripe_encodes_and_the_shards_keep_their_nodes() {
    for (local, encoder) in [("n3", "n3"), ("n4", "n1")] {
        let (cluster, client, _dir) = start(4, local).await;
        cluster.world.lock().metadata.plans_stripes = true;
        client.put("/bucket/coded", data(5 << 20, 2), PutOptions::default()).await.unwrap();
        for (name, node) in &cluster.world.lock().nodes {
            assert_eq!(!node.stripes.is_empty(), name == encoder, "{name}, with a socket for {local}");
            assert!(node.stripes.iter().all(|targets| *targets == ["n1", "n2", "n3"]));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_parity_shard_replaces_a_remote_data_shard_while_it_is_good() {
    let (cluster, client, _dir) = start(3, "n3").await;
    let chunk = cluster.world.lock().metadata.chunk_of(PATH, 0);
    let parity = cluster.world.lock().convert(chunk, ErasureCode::new(2, 1).unwrap())[2];
    assert_eq!(asked(&cluster, &client).await, [true, false, true]);

    cluster.set_mode("n3", Mode::Busy);
    assert_eq!(asked(&cluster, &client).await, [true, true, false], "unhealthy");
    cluster.set_mode("n3", Mode::Corrupts);
    assert_eq!(asked(&cluster, &client).await, [true, true, true], "damaged");
    cluster.set_mode("n3", Mode::Good);
    cluster.world.lock().nodes.get_mut("n3").unwrap().chunks.clear();
    assert_eq!(asked(&cluster, &client).await, [true, true, true], "missing");

    cluster.world.until(|world| world.metadata.reports.len() >= 2).await;
    for report in &cluster.world.lock().metadata.reports {
        assert_eq!((report.node_id.as_str(), &report.chunk_id[..]), ("n3", &parity.0[..]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_gets_over_the_network_count_for_health_scores() {
    let (cluster, client, _dir) = start(3, "n3").await;
    assert_eq!(asked(&cluster, &client).await, [false, false, true]);
    assert!(client.take_observed_transfers().is_empty());
    cluster.set_mode("n3", Mode::Busy);
    assert_eq!(asked(&cluster, &client).await, [true, false, false]);
    assert_eq!(client.take_observed_transfers().len(), 1);
}
