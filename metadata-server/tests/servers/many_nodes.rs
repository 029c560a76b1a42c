//! Puts and gets in a cluster of many nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::RealmId;

use crate::support::uploads::{begin, bucket, by_path, commit, page, plan, seal_chunk};
use crate::support::{Client, TestServer};

const DAY_MS: u64 = 86_400_000;

/// A server with a bucket `data` and so many nodes in turn over so many domains. They count as alive without heartbeats.
async fn cluster(nodes: usize, domains: usize) -> TestServer {
    let mut server = TestServer::start_with(|settings| {
        (settings.node_suspect_ms, settings.node_down_ms) = (Some(DAY_MS), Some(2 * DAY_MS));
        (settings.background_ms, settings.tick_ms) = (None, None);
        settings.challenge_interval_ms = Some(0);
    })
    .await;
    bucket(&mut server.admin(), "data").await;
    for n in 0..nodes {
        server.add_node(&format!("d{}-n{n}", n % domains), &format!("d{}", n % domains)).await;
        server.silence(n);
    }
    server
}

/// Puts a file of one chunk, and opens it. Returns the nodes that got it.
async fn put_and_get(server: &TestServer, client: &mut Client, number: u32) -> Vec<String> {
    let (path, content) = (format!("/data/{number}"), number.to_be_bytes());
    let upload = begin(client, &path).await;
    let chunk = seal_chunk(client, &upload, &content).await;
    let planned = plan(client, &upload, &chunk).await.unwrap();
    let name = |node: &v1::PlannedNode| node.node.as_ref().unwrap().node_id.clone();
    let nodes: Vec<String> = planned.plans[0].nodes.iter().map(name).collect();
    let realm = RealmId::from_slice(&upload.realm_id).unwrap();
    let (scope, sealed) = (upload.upload_id.as_ref().try_into().unwrap(), chunk.bytes.len() as u64);
    let receipt =
        |node: &String| server.fleet.receipt(node, realm, scope, planned.position, chunk.id, sealed);
    client.append_page(page(&upload, &chunk, nodes.iter().map(receipt).collect())).await.unwrap();
    client.commit_upload(commit(&upload, content.len() as u64)).await.unwrap();
    let request = v1::OpenReadRequest { file: by_path(&path), ..Default::default() };
    let opened = client.open_read(request).await.unwrap().into_inner();
    assert_eq!(opened.chunks[0].nodes.len(), 3);
    nodes
}

#[tokio::test(flavor = "multi_thread")]
async fn chunks_that_are_placed_in_a_sample_of_the_nodes_use_all_domains() {
    let server = cluster(66, 3).await;
    let (mut client, mut used) = (server.admin(), BTreeSet::new());
    for number in 0..20 {
        let nodes = put_and_get(&server, &mut client, number).await;
        assert_eq!(nodes.iter().map(|node| &node[..2]).collect::<BTreeSet<_>>().len(), 3, "{nodes:?}");
        used.extend(nodes);
    }
    assert!(used.len() > 20, "{used:?}");
    server.stop().await;
}

/// The CPU time of all threads of this process but the calling one, in the kernel's ticks of 10 ms.
fn ticks_of_other_threads() -> f64 {
    let ticks = |path: &str| -> f64 {
        let stat = std::fs::read_to_string(path).unwrap();
        let fields = stat.rsplit_once(')').unwrap().1.split_whitespace();
        fields.skip(11).take(2).map(|field| field.parse::<f64>().unwrap()).sum()
    };
    ticks("/proc/self/stat") - ticks("/proc/thread-self/stat")
}

/// The leader's CPU time for one put and one get in milliseconds, without what it uses while it is idle.
fn leader_millis(nodes: usize) -> f64 {
    const FILES: u32 = 3_000;
    let serving = tokio::runtime::Runtime::new().unwrap();
    let server = serving.block_on(cluster(nodes, 100));
    // The client runs on this thread alone, whose time is left out.
    let calling = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    std::thread::sleep(Duration::from_secs(10));
    let (began, before) = (std::time::Instant::now(), ticks_of_other_threads());
    calling.block_on(async {
        let mut client = server.admin();
        for number in 0..FILES {
            put_and_get(&server, &mut client, number).await;
        }
    });
    let (took, after) = (began.elapsed(), ticks_of_other_threads());
    std::thread::sleep(took);
    let idle = ticks_of_other_threads() - after;
    drop(calling);
    serving.block_on(server.stop());
    10.0 * (after - before - idle) / f64::from(FILES)
}

#[test]
#[ignore = "a benchmark: docs/reference/performance.md says how to run it"]
fn leader_cpu_time_with_3_and_1000_nodes() {
    let (few, many) = (leader_millis(3), leader_millis(1_000));
    println!("a put and a get: {few:.2} ms with 3 nodes, {many:.2} ms with 1,000, ratio {:.2}", many / few);
    assert!(many <= 1.5 * few);
}
