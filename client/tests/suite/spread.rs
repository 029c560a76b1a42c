//! Concurrent reads use all replicas, although every plan of the fake cluster names `n1` first.

use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use dfs_client::{Client, Config, PutOptions};
use dfs_types::ErasureCode;
use fake_cluster::{CLUSTER, Cluster, Mode, World};
use tokio::task::JoinSet;
use transport::Role;

use crate::transfer::data;

const PATH: &str = "/bucket/file";

fn gets(world: &World) -> Vec<usize> {
    world.nodes.values().map(|node| node.gets).collect()
}

/// The gets of each node, after a gateway has begun six reads of one chunk of which none ends.
async fn gets_in_flight(local: Option<&str>, domain: &str, code: Option<ErasureCode>) -> Vec<usize> {
    let (mut cluster, dir) = (Cluster::start(3).await, tempfile::tempdir().unwrap());
    std::fs::set_permissions(dir.path(), std::fs::Permissions::from_mode(0o700)).unwrap();
    cluster.client.put(PATH, data(4 << 20, 1), PutOptions::default()).await.unwrap();
    if let Some(code) = code {
        let chunk = cluster.world.lock().metadata.chunk_of(PATH, 0);
        cluster.world.lock().convert(chunk, code);
    }
    if let Some(local) = local {
        cluster.open_socket(local, dir.path()).await;
    }
    ["n1", "n2", "n3"].iter().for_each(|node| cluster.set_mode(node, Mode::Hangs));
    let mut config = Config::new(CLUSTER, cluster.metadata[1..].to_vec(), Vec::new(), String::new());
    (config.hedge_delay, config.domain) = (Duration::from_secs(3600), domain.to_owned());
    let gateway = Client::for_gateway(config, cluster.tls(Role::Gateway, "g1")).unwrap();
    gateway.use_local_sockets(dir.path().to_owned());
    let mut reads = JoinSet::new();
    for begun in 1..=6 {
        let client = gateway.acting_for("dfs_test_key").unwrap();
        reads.spawn(async move { client.read(PATH).await });
        let wanted = begun * code.map_or(1, ErasureCode::data_shards);
        cluster.world.until(|world| gets(world).iter().sum::<usize>() >= wanted).await;
    }
    gets(&cluster.world.lock())
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_go_to_the_replica_with_the_least_in_flight() {
    assert_eq!(gets_in_flight(None, "", None).await, [2, 2, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_that_names_its_domain_stays_with_the_plan() {
    assert_eq!(gets_in_flight(None, "rack-1", None).await, [6, 0, 0]);
}

/// A gateway once queued 64 MiB for the one disk of its machine, while the other disks of the cluster idled.
#[tokio::test(flavor = "multi_thread")]
async fn a_slow_local_node_gets_no_more_than_the_others() {
    assert_eq!(gets_in_flight(Some("n3"), "", None).await, [2, 2, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_local_parity_shard_takes_turns_with_the_data_shard() {
    assert_eq!(gets_in_flight(Some("n3"), "", Some(ErasureCode::new(2, 1).unwrap())).await, [6, 2, 4]);
}
