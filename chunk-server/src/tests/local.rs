//! The Unix socket: what it serves, what happens without it, and how many bytes leave the machine.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use chunk_format::erasure::ShardSet;
use chunk_format::grant::{Allows, Grant};
use chunk_format::seal::SealedChunk;
use dfs_proto::status::from_status;
use dfs_proto::v1::chunk_control_client::ChunkControlClient;
use dfs_proto::v1::chunk_data_client::ChunkDataClient;
use dfs_proto::v1::{
    DeleteChunksRequest, DeleteTicket, ForwardTo, GetRequest, NodeAddress, PutHeader, PutResponse, StripePut,
    get_response,
};
use dfs_types::limits::GIB;
use dfs_types::{DfsError, ErrorCode};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tonic::transport::Channel;
use transport::local::socket_path;
use transport::{Dialer, Expect, MultiplexedChannel, Role, Tls, TlsListener};

use super::cluster::{REALM, TestCluster, TestNode, chunk, key, messages, sign};

fn private_dir() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    set_mode(dir.path(), 0o700);
    dir
}

fn set_mode(path: &Path, mode: u32) {
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
}

async fn local_node(cluster: &mut TestCluster, id: &str, dir: &Path) -> TestNode {
    cluster.socket_dir = Some(dir.to_owned());
    let node = cluster.node(id).await;
    cluster.socket_dir = None;
    node
}

fn path_of(dir: &Path, node: &TestNode) -> PathBuf {
    socket_path(dir, &node.id, &node.address)
}

fn dial(tls: Tls, dir: &Path, node: &TestNode) -> (Dialer, Channel) {
    let dialer = Dialer::new(tls);
    dialer.use_sockets(dir.to_owned());
    let channel = dialer.channel(&node.address, Expect::server(Role::ChunkServer, node.id.clone())).unwrap();
    (dialer, channel)
}

/// It trusts another CA, so it cannot fall back to TCP.
fn socket_only(dir: &Path, node: &TestNode) -> Channel {
    dial(TestCluster::without_metadata(String::new()).client_tls(), dir, node).1
}

async fn put(channel: &Channel, header: PutHeader, chunk: &SealedChunk) -> Result<PutResponse, DfsError> {
    let messages = futures::stream::iter(messages(header, &chunk.bytes));
    let answer = dfs_proto::put::put(channel.clone(), messages, std::future::pending(), || {}).await;
    answer.map_err(|status| from_status(&status))
}

fn get_of(chunk: &SealedChunk, grant: Bytes) -> GetRequest {
    let (realm_id, chunk_id) = (REALM.to_vec().into(), chunk.id.to_vec().into());
    GetRequest { grant, realm_id, chunk_id, ..Default::default() }
}

async fn get(channel: &Channel, request: GetRequest) -> Result<Vec<u8>, DfsError> {
    let error = |status: tonic::Status| from_status(&status);
    let mut stream = ChunkDataClient::new(channel.clone()).get(request).await.map_err(error)?.into_inner();
    let mut bytes = Vec::new();
    while let Some(message) = stream.message().await.map_err(error)? {
        if let Some(get_response::Part::Data(data)) = message.part {
            bytes.extend_from_slice(&data);
        }
    }
    Ok(bytes)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_socket_takes_nothing_without_a_grant() {
    let (mut cluster, dir) = (TestCluster::start().await, private_dir());
    let node = local_node(&mut cluster, "n1", dir.path()).await;
    let other = cluster.node("n2").await;
    let (socket, chunk) = (socket_only(dir.path(), &node), chunk(5_000, 1));
    let header = || cluster.put_header(&[&node], &chunk, 7);

    for grant in [Bytes::new(), cluster.put_grant(&other, 7), cluster.get_grant(&node, &chunk)] {
        let refused = put(&socket, PutHeader { grant, ..header() }, &chunk).await;
        assert_eq!(refused.unwrap_err().code, ErrorCode::GrantRefused);
    }
    assert_eq!(node.held(&chunk), None);
    assert_eq!(put(&socket, header(), &chunk).await.unwrap().receipts.len(), 1);

    for grant in [Bytes::new(), cluster.get_grant(&other, &chunk), cluster.put_grant(&node, 7)] {
        assert_eq!(get(&socket, get_of(&chunk, grant)).await.unwrap_err().code, ErrorCode::GrantRefused);
    }
    let granted = get_of(&chunk, cluster.get_grant(&node, &chunk));
    assert_eq!(get(&socket, granted).await.unwrap(), chunk.bytes);
}

/// Whether a small call travels on the stream. HTTP/2 puts a date on the response of any other.
async fn is_item(node: &MultiplexedChannel) -> bool {
    let call = tonic::codegen::http::Request::post("/other").body(tonic::body::Body::empty()).unwrap();
    let mut node = node.clone();
    let response = dfs_proto::NodeChannel::exchange(&mut node, call).await.unwrap();
    !response.headers().contains_key("date")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_stream_of_the_socket_and_each_of_its_items_need_a_grant() {
    let (mut cluster, dir) = (TestCluster::start().await, private_dir());
    let node = local_node(&mut cluster, "n1", dir.path()).await;
    let socket = MultiplexedChannel::new(socket_only(dir.path(), &node)).for_call(true);
    let (first, second) = (chunk(5_000, 5), chunk(65_536, 6));
    for _ in 0..10 {
        assert!(!is_item(&socket).await);
    }
    put(&socket.channel(), cluster.put_header(&[&node], &first, 7), &first).await.unwrap();
    while !is_item(&socket).await {}

    let header = cluster.put_header(&[&node], &second, 7);
    for is_granted in [false, true] {
        let grant = if is_granted { header.grant.clone() } else { Bytes::new() };
        let sent = futures::stream::iter(messages(PutHeader { grant, ..header.clone() }, &second.bytes));
        let over = dfs_proto::put::Over(socket.clone());
        let stored = dfs_proto::put::put(over, sent, std::future::pending(), || {}).await;
        let grant = if is_granted { cluster.get_grant(&node, &first) } else { Bytes::new() };
        let read = dfs_proto::get::get(socket.clone(), tonic::Request::new(get_of(&first, grant))).await;
        for refusal in [stored.err(), read.err()] {
            let code = refusal.map(|status| from_status(&status).code);
            assert_eq!(code, (!is_granted).then_some(ErrorCode::GrantRefused));
        }
        assert_eq!(node.held(&second).is_some(), is_granted);
    }
    assert!(is_item(&socket).await);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_socket_takes_no_order_and_knows_no_certificate() {
    let (mut cluster, dir) = (TestCluster::start().await, private_dir());
    let node = local_node(&mut cluster, "n1", dir.path()).await;
    let chunk = chunk(5_000, 2);
    cluster.put(&[&node], &chunk, 7).await;
    let ticket =
        DeleteTicket { realm_id: REALM.to_vec().into(), chunk_id: chunk.id.to_vec().into(), position: 99 };
    let order = DeleteChunksRequest {
        incarnation: node.incarnation.to_vec().into(),
        tickets: vec![ticket],
        term: 99,
        history: None,
    };

    let (_, as_leader) = dial(cluster.tls(Role::MetadataServer, "m1"), dir.path(), &node);
    let refused = ChunkControlClient::new(as_leader).delete(order.clone()).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::Unimplemented);
    assert!(node.held(&chunk).is_some());

    let (_, as_node) = dial(cluster.tls(Role::ChunkServer, "n2"), dir.path(), &node);
    let for_nodes = GetRequest { damaged: true, ..get_of(&chunk, cluster.get_grant(&node, &chunk)) };
    let refused = get(&as_node, for_nodes).await.unwrap_err();
    assert!(matches!(refused.code, ErrorCode::Unauthenticated | ErrorCode::PermissionDenied), "{refused}");

    cluster.control(&node).delete(order).await.unwrap();
    assert_eq!(node.held(&chunk), None, "the same order counts with mTLS");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_good_socket_the_first_call_takes_tcp() {
    let (mut cluster, dir) = (TestCluster::start().await, private_dir());
    let node = local_node(&mut cluster, "n1", dir.path()).await;
    let (path, chunk) = (path_of(dir.path(), &node), chunk(5_000, 3));
    let is_local = async || {
        let (dialer, channel) = dial(cluster.client_tls(), dir.path(), &node);
        put(&channel, cluster.put_header(&[&node], &chunk, 7), &chunk).await.unwrap();
        dialer.is_local("n1", &node.address)
    };
    assert!(is_local().await);
    set_mode(dir.path(), 0o777);
    assert!(!is_local().await, "any user could have made that socket");
    set_mode(dir.path(), 0o700);
    std::fs::remove_file(&path).unwrap();
    assert!(!is_local().await, "it is missing");
    drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
    assert!(!is_local().await, "it is stale");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_runs_without_its_socket_and_removes_it_when_it_stops() {
    let (mut cluster, dir) = (TestCluster::start().await, private_dir());
    let sockets = dir.path().join("new");
    let node = local_node(&mut cluster, "n1", &sockets).await;
    let path = path_of(&sockets, &node);
    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&sockets), mode(&path)), (0o700, 0o660));
    node.stop().await;
    assert!(!path.exists());

    set_mode(&sockets, 0o777);
    let node = local_node(&mut cluster, "n2", &sockets).await;
    assert!(!path_of(&sockets, &node).exists());
    assert_eq!(cluster.put(&[&node], &chunk(5_000, 4), 7).await.receipts.len(), 1);
}

#[tokio::test]
async fn only_a_stale_socket_is_replaced() {
    let dir = private_dir();
    let (socket, file) = (dir.path().join("socket"), dir.path().join("file"));
    drop(std::os::unix::net::UnixListener::bind(&socket).unwrap());
    let _listening = TlsListener::bind_unix(&socket, |_, _| {}).await.unwrap();
    assert!(TlsListener::bind_unix(&socket, |_, _| {}).await.is_err());
    tokio::net::UnixStream::connect(&socket).await.unwrap();

    std::fs::write(&file, "kept").unwrap();
    assert!(TlsListener::bind_unix(&file, |_, _| {}).await.is_err());
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "kept");
}

/// The node behind a proxy, which adds what is sent to the node to `sent`.
async fn counted(node: &TestNode, sent: &Arc<AtomicUsize>) -> NodeAddress {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (target, sent) = (node.address.clone(), Arc::clone(sent));
    tokio::spawn(async move {
        while let Ok((caller, _)) = listener.accept().await {
            let (mut from_caller, mut to_caller) = caller.into_split();
            let (mut from_node, mut to_node) = TcpStream::connect(&target).await.unwrap().into_split();
            let sent = Arc::clone(&sent);
            tokio::spawn(async move { tokio::io::copy(&mut from_node, &mut to_caller).await });
            tokio::spawn(async move {
                let mut buffer = vec![0; 1 << 16];
                while let Ok(length @ 1..) = from_caller.read(&mut buffer).await {
                    sent.fetch_add(length, Ordering::SeqCst);
                    if to_node.write_all(&buffer[..length]).await.is_err() {
                        break;
                    }
                }
            });
        }
    });
    NodeAddress { address, ..node.named() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_local_encoder_sends_only_the_shards_of_other_nodes_over_the_network() {
    let (mut cluster, dir) = (TestCluster::start().await, private_dir());
    let local = local_node(&mut cluster, "n1", dir.path()).await;
    let (second, third) = (cluster.node("n2").await, cluster.node("n3").await);
    let sent = Arc::new(AtomicUsize::new(0));

    // Returns the bytes on the network, in percent of the chunk.
    let write = async |tag: u8, nodes: [&TestNode; 3], is_local: bool| {
        let chunk = chunk(4 << 20, tag);
        let shards = ShardSet::split(&chunk, "2+1".parse().unwrap()).unwrap();
        let mut targets = Vec::new();
        for node in nodes {
            let allows = Allows::Put { max_chunks: 8, max_bytes: GIB, serial: 1 };
            let grant = sign(&Grant { realm: REALM.of_shards(), ..cluster.grant(node, 7, allows) });
            targets.push(ForwardTo { node: Some(counted(node, &sent).await), grant });
        }
        let channel = if is_local {
            socket_only(dir.path(), &local)
        } else {
            let first = &targets[0].node.as_ref().unwrap().address;
            Dialer::new(cluster.client_tls()).channel(first, Expect::any(Role::ChunkServer)).unwrap()
        };
        let digest = shards.stripe().digest(shards.ids()).to_vec().into();
        let stripe = Some(StripePut { data_shards: 2, parity_shards: 1, digest, targets });
        let header = PutHeader { stripe, ..cluster.put_header(&nodes[..1], &chunk, 7) };
        let response = put(&channel, header, &chunk).await.unwrap();
        assert!(response.receipts.len() == 3 && !response.witness.is_empty());
        for (planned, id) in nodes.iter().zip(shards.ids()) {
            for node in nodes {
                let held = node.store.get(&key(&chunk).across_stripe(id)).unwrap();
                assert_eq!(held.is_some(), node.id == planned.id, "each shard is where the plan has put it");
            }
        }
        sent.swap(0, Ordering::SeqCst) * 100 / chunk.bytes.len()
    };

    let remote = write(0, [&second, &local, &third], false).await;
    assert!((195..220).contains(&remote), "{remote} %");
    for (tag, nodes) in
        [(1, [&local, &second, &third]), (2, [&second, &local, &third]), (3, [&second, &third, &local])]
    {
        let left = write(tag, nodes, true).await;
        assert!((95..110).contains(&left), "{left} %");
    }
}
