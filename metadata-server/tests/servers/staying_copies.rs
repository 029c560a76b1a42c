//! No copy is deleted for the sake of rotten ones, which only a read of their bytes gives away.

use dfs_proto::v1;
use dfs_types::{ChunkId, NodeId};

use crate::support::uploads::{Stored, data_on, stored_file};
use crate::support::{TestServer, eventually, mutation};

const NODES: [&str; 6] = ["n1", "n2", "n3", "n4", "n5", "n6"];

async fn cluster(nodes: &[&str]) -> TestServer {
    let mut server = TestServer::start_with(|settings| settings.challenge_interval_ms = Some(0)).await;
    data_on(&mut server, nodes).await;
    server
}

fn rot(server: &TestServer, node: &str, chunk: ChunkId) {
    server.fleet.damaged.lock().unwrap().insert((NodeId::new(node).unwrap(), chunk));
}

async fn set_policy(server: &TestServer, policy: v1::Policy) {
    let (name, policy) = ("data".into(), Some(policy));
    let set = v1::SetBucketRequest { mutation: mutation(), name, policy, ..Default::default() };
    server.admin().set_bucket(set).await.unwrap();
}

async fn counting(server: &TestServer, file: &Stored) -> Vec<String> {
    let listed = file.copies(server).await.locations;
    listed.into_iter().filter(|at| !at.doubted).map(|at| at.node_id).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn lowering_the_copies_keeps_the_good_one() {
    let (server, nodes) = (cluster(&NODES[..3]).await, &NODES[..3]);
    let mut files = Vec::new();
    for (n, good) in nodes.iter().cycle().take(12).enumerate() {
        let file = stored_file(&server, &format!("/data/{n}"), &[n as u8], nodes).await;
        for node in nodes.iter().filter(|node| *node != good) {
            rot(&server, node, file.chunk.id);
        }
        files.push((file, *good));
    }
    set_policy(&server, v1::Policy { target: 1, min_ack: 1, ..Default::default() }).await;
    for (file, good) in &files {
        let left = || async { Some(counting(&server, file).await).filter(|left| left.len() == 1) };
        assert_eq!(eventually("one copy counts", left).await, [*good]);
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_replaces_rotten_copies_before_it_deletes_the_good_one() {
    let server = cluster(&NODES).await;
    let file = stored_file(&server, "/data/f", b"content", &NODES[..3]).await;
    for node in ["n1", "n2"] {
        rot(&server, node, file.chunk.id);
        server.fleet.refusing.lock().unwrap().insert(NodeId::new(node).unwrap(), 0);
    }
    let drain = v1::DrainNodeRequest { mutation: mutation(), node_id: "n3".into() };
    server.admin().drain_node(drain).await.unwrap();
    eventually("n3 is empty", || async { (!file.is_at(&server, "n3")).then_some(()) }).await;
    assert_eq!(counting(&server, &file).await, &NODES[3..]);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chunk_keeps_its_replicas_while_a_new_shard_is_rotten() {
    let (server, nodes) = (cluster(&NODES[..3]).await, &NODES[..3]);
    let file = stored_file(&server, "/data/f", &vec![7; 1 << 20], nodes).await;
    for node in nodes {
        rot(&server, node, crate::support::fleet::shard_id(file.chunk.id, 0, false));
    }
    set_policy(&server, v1::Policy::coded("2+1".parse().unwrap())).await;
    let replicas = || nodes.iter().filter(|node| file.is_at(&server, node)).count();
    eventually("a second attempt", || async {
        assert!(replicas() >= 2, "the replicas went for a rotten shard");
        (*server.fleet.splits.lock().unwrap() >= 2).then_some(())
    })
    .await;
    server.fleet.damaged.lock().unwrap().clear();
    eventually("the replicas to go", || async { (replicas() == 0).then_some(()) }).await;
    server.stop().await;
}
