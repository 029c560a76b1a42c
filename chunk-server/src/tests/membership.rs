use std::sync::{Arc, Mutex};
use std::time::Duration;

use dfs_types::ErrorCode;
use futures::StreamExt;
use server_kit::test_folder::TestFolder;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use transport::{Dialer, Expect, Role, Tls};

use super::cluster::{TestCluster, TestNode, UPLOAD, chunk, dead_address, key, messages, opened_as};
use super::metadata::{FakeMetadata, Told};
use crate::store::ChunkStore;
use crate::store::memory::MemoryStore;
use crate::upkeep::Pace;

/// The status line's number and the body of an HTTP/1.1 answer.
async fn http(tls: Tls, node: &TestNode, path: &str) -> (u16, String) {
    let expect = Expect::server(Role::ChunkServer, node.id.clone());
    let mut stream = Dialer::new(tls).open(&node.address, &expect, &[b"http/1.1"]).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nhost: node\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await.unwrap();
    let answer = String::from_utf8(answer).unwrap();
    (answer.split(' ').nth(1).unwrap().parse().unwrap(), answer)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_heartbeat_tells_of_a_stream_that_has_ended_since_the_last_one() {
    let cluster = TestCluster::start().await;
    let n1 = cluster.node("n1").await;
    for streams in [1, 0] {
        // The test may look too late for one heartbeat, so it begins a stream at each look.
        let is_told = |told: &Told| {
            if streams > 0 {
                drop(n1.server.node().serves_user());
            }
            told.heartbeats.get("n1").filter(|beat| beat.streams == streams).map(drop)
        };
        cluster.metadata.until(is_told).await;
    }
}

/// A full disk showed nowhere: the node was `up` and ready, and no more.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_node_says_so_and_stays_ready() {
    use dfs_proto::v1::DiskState;
    let cluster = TestCluster::start().await;
    let n1 = cluster.node_in("n1", TestFolder::create(), Arc::new(MemoryStore::new(6_000_000))).await;
    n1.server.health().until_ready().await;
    let (_, body) = http(cluster.client_tls(), &n1, "/ready").await;
    assert!(body.contains(r#""state":"ok""#) && body.contains(r#""free_percent":100"#), "{body}");
    cluster.put(&[&n1], &chunk(3_000_000, 1), 5).await;
    let is_full = |beat: &&dfs_proto::v1::HeartbeatRequest| beat.disk_state() == DiskState::Full;
    cluster.metadata.until(|told| told.heartbeats.get("n1").filter(is_full).map(drop)).await;
    let (status, body) = http(cluster.client_tls(), &n1, "/ready").await;
    assert_eq!(status, 200);
    assert!(body.contains(r#""state":"full""#) && body.contains(r#""free_percent":49"#), "{body}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_may_start_before_the_metadata_service() {
    // No server ever answers at the first address. At the second one a server starts late.
    let late = dead_address();
    let mut cluster = TestCluster::without_metadata(format!("{},{late}", dead_address()));
    let n1 = cluster.starting_node("n1").await;
    let chunk = chunk(100, 1);
    let header = cluster.put_header(&[&n1], &chunk, 5);
    let error = cluster.send(&n1, header, &chunk.bytes).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::Unavailable, "{error}");
    let (status, body) = http(cluster.client_tls(), &n1, "/ready").await;
    assert!(status == 503 && body.contains("registration"), "{body}");
    assert_eq!(http(cluster.client_tls(), &n1, "/health").await.0, 200);

    cluster.metadata_address = late;
    cluster.start_metadata().await;
    n1.server.health().until_ready().await;
    assert_eq!(http(cluster.client_tls(), &n1, "/ready").await.0, 200);
    let told = cluster.metadata.until(|told| told.first.get("n1").cloned()).await;
    assert_eq!((told.address, told.domain.as_str()), (n1.address.clone(), "rack-n1"));
    assert!(told.cluster_id.is_empty(), "registered for the first time");
    let beat = cluster.metadata.until(|told| told.heartbeats.get("n1").cloned()).await;
    assert!(beat.free > 0 && !beat.index_rebuilding);
    assert_eq!([told.zone, beat.zone], ["east"; 2]);
}

/// Most nodes register before the first bucket is made. Only answers to registrations named the founding of the cluster, and
/// they did not name it yet. So the node did not note it, and would have joined a second cluster under the same id.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forgotten_node_registers_again_and_says_where_it_belongs() {
    let cluster = TestCluster::start().await;
    let _n1 = cluster.node("n1").await;
    let before = cluster.metadata.until(|told| Some(told.registrations)).await;
    cluster.metadata.forget("n1");
    let again =
        cluster.metadata.until(|told| (told.registrations > before).then(|| told.registered["n1"].clone()));
    let again = again.await;
    assert_eq!(again.cluster_id[..], cluster.id.0);
    assert_eq!(again.founding_id[..], [0xf0; 16]);
}

/// A node that registers while its store is being opened does not know its capacity yet. The state kept a
/// capacity of 0. So a leader that was elected before the next heartbeat took the node for a full one, and
/// refused puts (scenario `kill-leader-mid-put`).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_tells_its_capacity_once_its_store_is_open() {
    let cluster = TestCluster::start().await;
    let dir = TestFolder::create();
    let store: Arc<dyn ChunkStore> = Arc::new(MemoryStore::new(1 << 20));
    let (go, may_open) = std::sync::mpsc::channel::<()>();
    let (may_open, opened) = (Mutex::new(may_open), store.clone());
    let open = opened_as(move || {
        may_open.lock().unwrap().recv().unwrap();
        opened.clone()
    });
    let (server, shutdown) = cluster.server("n1", &dir, open, Pace::default()).await;
    let told = cluster.metadata.until(|told| told.registered.get("n1").cloned()).await;
    assert_eq!(told.capacity, 0);
    let rebuilding = |told: &Told| told.heartbeats.get("n1").filter(|beat| beat.index_rebuilding).cloned();
    cluster.metadata.until(rebuilding).await;
    go.send(()).unwrap();
    let n1 = TestNode::new(server, shutdown, dir, store);
    cluster.metadata.until(|told| (told.registered["n1"].capacity == 1 << 20).then_some(())).await;
    n1.server.health().until_ready().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_are_for_servers() {
    let cluster = TestCluster::start().await;
    let n1 = cluster.node("n1").await;
    assert_eq!(http(cluster.client_tls(), &n1, "/metrics").await.0, 401);
    let (status, body) = http(cluster.tls(Role::MetadataServer, "m1"), &n1, "/metrics").await;
    assert!(status == 200 && body.contains("process_open_fds"), "{body}");
}

/// A node used to show the copies of its last put as the replication factor. On the last node that a put is
/// forwarded to, this was always 1.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_replication_factor_is_the_leaders_word() {
    let cluster = TestCluster::start().await;
    let n1 = cluster.node("n1").await;
    cluster.put(&[&n1], &chunk(100, 1), 5).await;
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let (_, body) = http(cluster.tls(Role::MetadataServer, "m1"), &n1, "/metrics").await;
        let says = |kind: &str, value: &str| {
            let (label, end) = (format!("kind=\"{kind}\""), format!(" {value}"));
            let mut lines = body.lines().filter(|line| line.starts_with("fs_replication_factor{"));
            lines.any(|line| line.contains(&label) && line.ends_with(&end))
        };
        if says("actual", "2.5") && says("target", "3") {
            return;
        }
        assert!(Instant::now() < deadline, "{body}");
        tokio::task::yield_now().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_node_finishes_what_it_began() {
    let cluster = TestCluster::start().await;
    let n1 = cluster.node("n1").await;
    let chunk = chunk(20_000_000, 1);
    let all = messages(cluster.put_header(&[&n1], &chunk, 5), &chunk.bytes);
    let (sender, receiver) = mpsc::channel(1);
    let put = cluster.send_stream(&n1, ReceiverStream::new(receiver).boxed());
    let feed = async {
        // This is more than the window of a stream, so the node has begun to read it.
        for message in all.iter().take(48) {
            sender.send(message.clone()).await.unwrap();
        }
        n1.shutdown.trigger();
        while n1.server.health().is_ready() {
            tokio::task::yield_now().await;
        }
        for message in all.iter().skip(48) {
            sender.send(message.clone()).await.unwrap();
        }
        drop(sender);
    };
    let (answer, ()) = tokio::join!(put, feed);
    n1.check_receipt(&answer.unwrap().receipts[0], &chunk, UPLOAD, 5);
    let (store, address) = (n1.store.clone(), n1.address.clone());
    n1.server.finished().await.unwrap();
    assert!(tokio::net::TcpStream::connect(&address).await.is_err(), "the port is closed");
    assert!(store.get(&key(&chunk)).unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_node_is_the_same_incarnation() {
    let cluster = TestCluster::start().await;
    let n1 = cluster.node("n1").await;
    let chunk = chunk(100, 1);
    cluster.put(&[&n1], &chunk, 5).await;
    let incarnation = n1.incarnation;
    let (dir, store) = n1.stop().await;
    let n1 = cluster.node_in("n1", dir, store).await;
    assert_eq!(n1.incarnation, incarnation);
    n1.server.health().until_ready().await;
    cluster.get(&n1, cluster.get_grant(&n1, &chunk), &chunk, 0, 0).await.unwrap();
}

/// The log of a server whose certificate was revoked said "transport error", and the server went on saying that it is
/// ready.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_says_that_its_certificate_was_revoked() {
    let mut cluster = TestCluster::without_metadata(String::new());
    let metadata = cluster.tls(Role::MetadataServer, "m1");
    let address = cluster.metadata.serve("127.0.0.1:0", metadata.clone()).await;
    cluster.metadata_address = address.to_string();
    let n1 = cluster.node("n1").await;
    let shown = cluster.metadata.until(|told| told.certificates.get("n1").copied()).await;
    metadata.revoke([shown].into());
    while n1.server.health().is_ready() {
        tokio::task::yield_now().await;
    }
    let (status, body) = http(cluster.client_tls(), &n1, "/ready").await;
    assert!(status == 503 && body.contains("CertificateRevoked"), "{body}");
    metadata.revoke(Default::default());
    n1.server.health().until_ready().await;
}

/// What a node leaves that has noted where the metadata servers are, and was stopped then.
async fn node_that_noted_the_members(cluster: &TestCluster) -> (TestFolder, Arc<dyn ChunkStore>) {
    let n1 = cluster.node("n1").await;
    cluster.metadata.move_to(vec![cluster.metadata_address.clone()]);
    let noted = n1.dir.path().join("MEMBERS");
    cluster.metadata.until(|_| noted.exists().then_some(())).await;
    n1.stop().await
}

/// All metadata servers were replaced, one by one. No chunk server found the new ones when it was started again,
/// because only its settings said where they are.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_finds_metadata_servers_that_its_settings_do_not_name() {
    let mut cluster = TestCluster::start().await;
    let (dir, store) = node_that_noted_the_members(&cluster).await;
    cluster.metadata_address = dead_address();
    let n1 = cluster.node_in("n1", dir, store).await;
    n1.server.health().until_ready().await;
}

/// The address in a node's settings was taken over by a metadata server of another cluster, which refused the node. The
/// node asked that server for ever, although it had noted where the servers of its own cluster are.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_another_cluster_refuses_finds_its_own() {
    let mut cluster = TestCluster::start().await;
    let (dir, store) = node_that_noted_the_members(&cluster).await;
    let other = FakeMetadata::new(cluster.id);
    other.refuse_all();
    let address = other.serve("127.0.0.1:0", cluster.tls(Role::MetadataServer, "m1")).await;
    cluster.metadata_address = address.to_string();
    let n1 = cluster.node_in("n1", dir, store).await;
    let found = tokio::time::timeout(Duration::from_secs(60), n1.server.health().until_ready());
    found.await.expect("it asks at the other address");
}

/// A server was started while its disk was not mounted. It formatted the empty mount point and took the place
/// of the disk in the cluster. Now the server waits, says so, and leaves the directory as it is until the
/// cluster agrees.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_data_directory_is_formatted_only_when_the_cluster_agrees() {
    let cluster = TestCluster::start().await;
    cluster.metadata.refuse_empty(true);
    let n1 = cluster.starting_node("n1").await;
    cluster.metadata.until(|told| (told.asked_to_format > 1).then_some(())).await;
    assert!(!n1.dir.path().join("IDENTITY").exists(), "it was formatted");
    let (status, body) = http(cluster.client_tls(), &n1, "/ready").await;
    assert!(status == 503 && body.contains("the data directory is empty"), "{body}");

    cluster.metadata.refuse_empty(false);
    n1.server.health().until_ready().await;
    assert!(n1.dir.path().join("IDENTITY").exists());
    let told = cluster.metadata.until(|told| Some(told.registered["n1"].clone())).await;
    assert_eq!(told.incarnation, n1.incarnation.to_vec());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_an_empty_directory_tells_its_setting_and_a_missing_mount() {
    let mut cluster = TestCluster::start().await;
    let fstab = tempfile::NamedTempFile::new().unwrap();
    cluster.fstab = fstab.path().to_owned();
    for (id, setting, in_fstab, expected) in [
        ("n1", None, false, (false, true, false)),
        ("n2", None, true, (false, true, true)),
        ("n3", Some(true), true, (true, false, false)),
        ("n4", Some(false), false, (false, false, false)),
    ] {
        let dir = server_kit::test_folder::TestFolder::create();
        let entry = format!("/dev/sdb {} ext4 nofail", dir.path().display());
        std::fs::write(fstab.path(), if in_fstab { entry.as_str() } else { "" }).unwrap();
        cluster.format_empty = setting;
        let store = std::sync::Arc::new(crate::store::memory::MemoryStore::new(1 << 30));
        let _node = cluster.node_in(id, dir, store).await;
        let told = cluster.metadata.until(|told| told.empty_directories.get(id).cloned()).await;
        assert_eq!((told.format, told.by_default, !told.unmounted.is_empty()), expected, "{id}");
    }
}

/// The disk is mounted while the server waits for it: the server ends, so that its supervisor starts it on the disk.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_waited_for_its_disk_ends_when_it_is_mounted() {
    let cluster = TestCluster::start().await;
    cluster.metadata.refuse_empty(true);
    let n1 = cluster.starting_node("n1").await;
    cluster.metadata.until(|told| (told.asked_to_format > 0).then_some(())).await;
    // A mount hides the files that were there. Removing the lock file has the same effect.
    std::fs::remove_file(n1.dir.path().join("LOCK")).unwrap();
    let error = n1.server.finished().await.unwrap_err();
    assert!(error.message.contains("start the server again"), "{error}");
}
