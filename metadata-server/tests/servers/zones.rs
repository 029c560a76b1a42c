//! Zones above failure domains: placement, reads, and stored chunks when a zone joins.

use crate::support::uploads::{begin, bucket, by_path, plan, seal_chunk, stored_file};
use crate::support::{TestServer, code, eventually, registration};
use dfs_proto::v1;
use dfs_types::ErrorCode;
use transport::Role;

fn in_zone(name: &str, zone: &str) -> v1::RegisterNodeRequest {
    v1::RegisterNodeRequest { zone: zone.into(), ..registration(name, name) }
}

/// Each node is a domain of its own.
async fn with_zones(zones: &[&str]) -> TestServer {
    let mut server = TestServer::start().await;
    bucket(&mut server.admin(), "data").await;
    for (n, zone) in (1..).zip(zones) {
        server.start_node(in_zone(&format!("n{n}"), zone), 1 << 39).await.unwrap();
    }
    server
}

fn names(nodes: &[v1::PlannedNode]) -> Vec<String> {
    nodes.iter().map(|planned| planned.node.clone().unwrap().node_id).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_zone_gets_a_copy_however_small_it_is() {
    let server = with_zones(&["a", "a", "a", "a", "b", "c"]).await;
    let mut admin = server.admin();
    let upload = begin(&mut admin, "/data/a").await;
    for content in 0..10 {
        let chunk = seal_chunk(&mut admin, &upload, &[content]).await;
        let mut nodes = names(&plan(&mut admin, &upload, &chunk).await.unwrap().plans[0].nodes);
        nodes.sort();
        assert_eq!(nodes[1..], ["n5", "n6"]);
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_gets_its_domain_first_and_then_its_zone() {
    let server = with_zones(&["a", "b", "b", "a"]).await;
    stored_file(&server, "/data/a", b"content", &["n1", "n2", "n3"]).await;
    for (reader, nearest) in
        [("n2", &["n2", "n3", "n1"][..]), ("n3", &["n3", "n2", "n1"]), ("n4", &["n1"]), ("a", &["n1"])]
    {
        let request =
            v1::OpenReadRequest { file: by_path("/data/a"), domain: reader.into(), ..Default::default() };
        let opened = server.admin().open_read(request).await.unwrap().into_inner();
        assert_eq!(names(&opened.chunks[0].nodes)[..nearest.len()], *nearest, "a reader in {reader}");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_chunks_spread_to_a_zone_that_joins() {
    let mut server = with_zones(&["a", "a", "a"]).await;
    let file = stored_file(&server, "/data/a", b"content", &["n1", "n2", "n3"]).await;
    server.start_node(in_zone("n4", "b"), 1 << 39).await.unwrap();
    eventually("one of three copies is in the new zone", || async {
        let locations = file.copies(&server).await.locations;
        (locations.len() == 3 && locations.iter().any(|at| at.node_id == "n4")).then_some(())
    })
    .await;
    server.stop().await;
}

/// This is how a node gets its zone that registered before the feature level was raised.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_zone_is_not_listed_registers_again() {
    let server = TestServer::start().await;
    let mut n1 = server.as_server(Role::ChunkServer, "n1");
    let v1::RegisterNodeRequest { node_id, incarnation, address, zone, .. } = in_zone("n1", "a");
    let beat = v1::HeartbeatRequest { node_id, incarnation, address, zone, ..Default::default() };
    n1.register_node(in_zone("n1", "")).await.unwrap();
    assert!(n1.heartbeat(beat.clone()).await.unwrap().into_inner().register_again);
    for bad in ["a\n".to_owned(), "a".repeat(256)] {
        assert_eq!(code(n1.register_node(in_zone("n1", &bad)).await), ErrorCode::InvalidArgument);
    }
    n1.register_node(in_zone("n1", "a")).await.unwrap();
    assert!(!n1.heartbeat(beat).await.unwrap().into_inner().register_again);
    let listed = server.admin().list_nodes(v1::ListNodesRequest {}).await.unwrap().into_inner();
    assert_eq!(listed.nodes[0].zone, "a");
    server.stop().await;
}
