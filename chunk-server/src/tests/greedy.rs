//! One user takes all that a node gives, and holds on to it. Another user's puts and gets go on, and so does repair.

use std::time::Duration;

use bytes::Bytes;
use chunk_format::grant::Allows;
use chunk_format::seal::SealedChunk;
use dfs_proto::status::from_status;
use dfs_proto::v1::chunk_data_client::ChunkDataClient;
use dfs_proto::v1::{ForwardTo, GetRequest, PutHeader, PutRequest, PutResponse, put_request::Part};
use dfs_types::limits::{GIB, MIB};
use dfs_types::{ErrorCode, PrincipalId};
use futures::StreamExt as _;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::Streaming;
use tonic::transport::Channel;

use super::cluster::{REALM, TestCluster, TestNode, chunk, sign};
use super::control::copy_of;
use crate::data::{MAX_GET_STREAMS, MAX_INGEST_BYTES_IN_FLIGHT};

const GREEDY: PrincipalId = PrincipalId([0x66; 16]);
const ANN: PrincipalId = PrincipalId([0xaa; 16]);
/// What is below the time after which a stream without a byte is ended anyway.
const LIMIT: Duration = Duration::from_secs(8);

fn grant(cluster: &TestCluster, node: &TestNode, caller: PrincipalId, allows: Allows) -> Bytes {
    let mut grant = cluster.grant(node, 5, allows);
    grant.principal = caller;
    sign(&grant)
}

/// Where repair gets a chunk.
fn source(cluster: &TestCluster, node: &TestNode, chunk: &SealedChunk) -> ForwardTo {
    let grant = grant(cluster, node, PrincipalId::default(), Allows::Get(vec![chunk.id]));
    ForwardTo { node: Some(node.named()), grant }
}

/// Begins a put without sending a byte. Whether the node has admitted it within this time.
async fn begin_put(
    cluster: &TestCluster,
    (client, node): (&ChunkDataClient<Channel>, &TestNode),
    chunk: &SealedChunk,
    caller: PrincipalId,
    serial: u64,
    limit: Duration,
) -> (Streaming<PutResponse>, bool) {
    let header = PutHeader {
        ask_first: true,
        grant: grant(cluster, node, caller, Allows::Put { max_chunks: 8, max_bytes: GIB, serial }),
        ..cluster.put_header(&[node], chunk, 5)
    };
    let header = PutRequest { part: Some(Part::Header(header)) };
    let stream = futures::stream::iter([header]).chain(futures::stream::pending());
    let mut answers = client.clone().put(stream).await.unwrap().into_inner();
    let admitted = timeout(limit, answers.message()).await.is_ok_and(|answer| answer.is_ok());
    (answers, admitted)
}

/// A greedy user began puts and sent nothing. All others waited ten seconds for memory, and then were refused.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn puts_and_repair_go_on_although_one_user_holds_the_memory() {
    let cluster = TestCluster::start().await;
    let (n1, n2) = (cluster.node("n1").await, cluster.node("n2").await);
    // Made before, because all has to happen before the greedy puts time out.
    let chunks: Vec<_> = (0..8).map(|tag| chunk(2_500_000, tag)).collect();
    let (lost, never) = (chunk(2_500_000, 100), chunk(3_000_000, 101));
    cluster.put(&[&n2], &lost, 5).await;
    let client = cluster.data(&n1);
    let begin = async |caller, serial, limit| {
        begin_put(&cluster, (&client, &n1), &never, caller, serial, limit).await
    };
    let mut held = Vec::new();
    loop {
        let (answers, admitted) = begin(GREEDY, held.len() as u64, Duration::from_secs(1)).await;
        held.push(answers);
        if !admitted {
            break;
        }
    }
    let places = MAX_INGEST_BYTES_IN_FLIGHT / 4 / (2 * MIB);
    assert!(held.len() as u64 > places / 2, "only {} of {places} puts are held", held.len());

    let nodes = [&n1];
    let puts = chunks.iter().map(|chunk| cluster.put(&nodes, chunk, 5));
    let puts = timeout(LIMIT, futures::future::join_all(puts)).await.expect("puts of another user wait");
    assert!(puts.iter().all(|answer| answer.receipts.len() == 1));
    let order = copy_of(&lost, 6, vec![source(&cluster, &n2, &lost)]);
    timeout(LIMIT, cluster.control(&n1).copy(order)).await.expect("a copy waits").unwrap();
    assert!(n1.held(&lost).is_some());

    // Somebody who needs more at once gets it, and the greedy user has to give back what it got last.
    let mut anns = Vec::new();
    for serial in 0..6 {
        let (answers, admitted) = begin(ANN, serial, LIMIT).await;
        assert!(admitted, "put {serial}");
        anns.push(answers);
    }
    let [.., newest, _waiting] = &mut held[..] else { panic!("the greedy user holds nothing") };
    let refused = newest.message().await.unwrap_err();
    assert_eq!(from_status(&refused).code, ErrorCode::Overloaded, "{refused}");
}

/// The same with gets that nobody reads.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gets_and_repair_go_on_although_one_user_holds_all_reads() {
    // Some gets end, because their bytes fit into the windows of HTTP/2. The others are more than there are places.
    const CONNECTIONS: usize = 8;
    const PER_CONNECTION: usize = 60;
    let cluster = TestCluster::start().await;
    let (n1, n2) = (cluster.node("n1").await, cluster.node("n2").await);
    let chunk = chunk(3_000_000, 1);
    cluster.put(&[&n1], &chunk, 5).await;
    let request = GetRequest {
        grant: grant(&cluster, &n1, GREEDY, Allows::Get(vec![chunk.id])),
        realm_id: REALM.to_vec().into(),
        chunk_id: chunk.id.to_vec().into(),
        ..Default::default()
    };
    let mut unread = JoinSet::new();
    for _ in 0..CONNECTIONS {
        let client = cluster.data(&n1);
        for _ in 0..PER_CONNECTION {
            let (mut client, request) = (client.clone(), request.clone());
            unread.spawn(async move {
                let held = client.get(request).await;
                std::future::pending::<()>().await;
                drop(held);
            });
        }
    }
    while (n1.server.node().user_streams() as usize) < MAX_GET_STREAMS {
        tokio::task::yield_now().await;
    }
    let grant = cluster.get_grant(&n1, &chunk);
    let read = timeout(LIMIT, cluster.get(&n1, grant, &chunk, 0, 0)).await;
    assert_eq!(read.expect("a get of another user waits").unwrap().1, chunk.bytes);
    let order = copy_of(&chunk, 6, vec![source(&cluster, &n1, &chunk)]);
    timeout(LIMIT, cluster.control(&n2).copy(order)).await.expect("a copy waits").unwrap();
    unread.abort_all();
}
