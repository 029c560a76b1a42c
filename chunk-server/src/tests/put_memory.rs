//! Puts wait for memory before they send their bytes.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use chunk_format::seal::SealedChunk;
use dfs_proto::put::{AskingNodes, PutChannel};
use dfs_proto::status::from_status;
use dfs_proto::v1::chunk_data_client::ChunkDataClient;
use dfs_proto::v1::{PutHeader, PutRequest, PutResponse};
use dfs_types::ErrorCode;
use dfs_types::limits::INGEST_BATCH_BYTES;
use futures::{FutureExt as _, StreamExt as _};
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::Streaming;
use tonic::transport::Channel;

use super::cluster::{TestCluster, TestNode, chunk, messages};
use crate::data::{IDLE, MAX_EARLY_BYTES, MAX_INGEST_BYTES_IN_FLIGHT};

/// A put whose caller has asked whether it may send the bytes, and sends none.
struct Asked {
    answers: Streaming<PutResponse>,
    /// Without the answers, the call goes on until the caller has ended its side too.
    _open: oneshot::Sender<()>,
}

async fn ask(
    cluster: &TestCluster,
    client: &ChunkDataClient<Channel>,
    row: &[&TestNode],
    chunk: &SealedChunk,
    epoch: u64,
) -> Asked {
    let header = PutHeader { ask_first: true, ..cluster.put_header(row, chunk, epoch) };
    let header = messages(header, &Bytes::new());
    let (open, ended) = oneshot::channel::<()>();
    let stream = futures::stream::iter(header).chain(futures::stream::pending()).take_until(ended);
    Asked { answers: client.clone().put(stream).await.unwrap().into_inner(), _open: open }
}

/// Takes all memory of a node that one caller can have. It is given back after `IDLE`, so it has to be taken quickly,
/// over one connection.
async fn take_all(
    cluster: &TestCluster,
    client: &ChunkDataClient<Channel>,
    node: &TestNode,
    chunk: &SealedChunk,
    first_epoch: u64,
) -> Vec<Asked> {
    // The last eighth is for other callers.
    let places = MAX_INGEST_BYTES_IN_FLIGHT / 4 / (2 * INGEST_BATCH_BYTES as u64) / 8 * 7;
    let mut admitted = Vec::new();
    for epoch in 0..places {
        let mut asked = ask(cluster, client, &[node], chunk, first_epoch + epoch).await;
        assert_eq!(asked.answers.message().await.unwrap(), Some(PutResponse::default()));
        admitted.push(asked);
    }
    admitted
}

/// The node reserved memory only after the header had come. Meanwhile the connection already received up to
/// 16 MiB, for which there was no memory yet.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bytes_are_asked_for_when_there_is_memory_for_them() {
    let cluster = TestCluster::start().await;
    let n1 = cluster.node("n1").await;
    let chunk = chunk(3_000_000, 1);
    let asks = cluster.data(&n1);
    let mut admitted = take_all(&cluster, &asks, &n1, &chunk, 5).await;
    let mut late = ask(&cluster, &asks, &[&n1], &chunk, 1000).await;
    let early = timeout(Duration::from_millis(200), late.answers.message()).await;
    assert!(early.is_err(), "bytes were asked for without memory: {early:?}");
    // When one caller gives up, there is memory for the next one.
    drop(admitted.pop());
    assert_eq!(late.answers.message().await.unwrap(), Some(PutResponse::default()));

    // Callers of release 0.1 do not ask. Only some of them may wait with their bytes, and the others are refused at once.
    let client = cluster.data(&n1);
    let unasked = |epoch| {
        // One byte is enough to show that the bytes come before they are wanted.
        let begun = messages(cluster.put_header(&[&n1], &chunk, epoch), &chunk.bytes.slice(..1));
        let stream = futures::stream::iter(begun).chain(futures::stream::pending());
        let mut client = client.clone();
        async move { client.put(stream).await.map(drop) }
    };
    let waiting = MAX_EARLY_BYTES / chunk.bytes.len() as u64;
    let many = (0..waiting + 10).map(|epoch| Box::pin(unasked(1_001 + epoch)));
    // Those that wait for memory are refused too, but only after `IDLE`.
    let refused = timeout(IDLE * 3 / 4, futures::future::select_all(many)).await;
    let refused = refused.expect("all of them wait with their bytes").0;
    assert_eq!(from_status(&refused.unwrap_err()).code, ErrorCode::Overloaded);
    // The node does not ask for the bytes of a chunk that it has.
    drop((admitted, late));
    cluster.put(&[&n1], &chunk, 2000).await;
    let answer = ask(&cluster, &asks, &[&n1], &chunk, 2001).await.answers.message().await.unwrap().unwrap();
    assert!(answer.already_had && answer.receipts.len() == 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_twice_the_memory_admits_twice_the_puts() {
    let mut cluster = TestCluster::start().await;
    cluster.sizing.0.memory_bytes *= 2;
    let n1 = cluster.node("n1").await;
    let (chunk, client) = (chunk(3_000_000, 1), cluster.data(&n1));
    let both = async {
        [
            take_all(&cluster, &client, &n1, &chunk, 5).await,
            take_all(&cluster, &client, &n1, &chunk, 100).await,
        ]
    };
    // The first ones would end after `IDLE`, and make room.
    let _admitted = timeout(IDLE / 2, both).await.expect("the second half waits for memory");
}

/// A caller sent its bytes unasked whenever the node had not begun to answer within 100 ms, as on a saturated machine or behind
/// the 64 streams of a connection. The node refused most of such puts at once, and their replicas were left to repair.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_has_asked_once_gets_no_bytes_unasked() {
    let cluster = TestCluster::start().await;
    let n1 = cluster.node("n1").await;
    let nodes = AskingNodes::default();
    // Returns whether the bytes were released before the call had reached the node.
    let sends_unasked = async |seed: u8, first_answer: Duration| {
        let chunk = chunk(1_000_000, seed);
        let header = PutHeader { ask_first: true, ..cluster.put_header(&[&n1], &chunk, seed.into()) };
        let mut all = messages(header, &chunk.bytes);
        let (header, go, opened) = (all.remove(0), CancellationToken::new(), CancellationToken::new());
        let rest = go.clone().cancelled_owned().map(|()| futures::stream::iter(all)).flatten_stream();
        let request = futures::stream::iter([header]).chain(rest);
        let channel = LateChannel(cluster.channel(cluster.client_tls(), &n1), opened.clone());
        let too_late = async {
            if !first_answer.is_zero() {
                tokio::time::sleep(first_answer).await;
            }
        };
        let mut put = pin!(nodes.put("n1", channel, request, too_late, || go.cancel()));
        assert!((&mut put).now_or_never().is_none());
        let is_unasked = go.is_cancelled();
        opened.cancel();
        put.await.unwrap();
        is_unasked
    };
    assert!(!sends_unasked(5, IDLE).await);
    assert!(!sends_unasked(6, Duration::ZERO).await);
    // A node that has not asked may be one of release 0.1.
    nodes.forget("n1");
    assert!(sends_unasked(7, Duration::ZERO).await);
}

/// Begins its call when the token is canceled.
struct LateChannel(Channel, CancellationToken);

impl PutChannel for LateChannel {
    async fn open(
        self,
        request: tonic::Request<impl futures::Stream<Item = PutRequest> + Send + 'static>,
    ) -> Result<Streaming<PutResponse>, tonic::Status> {
        self.1.cancelled().await;
        self.0.open(request).await
    }
}

/// A put was given up while the next node had no memory for it yet. The request to that node stayed open, so the put
/// got memory there later, and held it until it timed out.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_put_that_is_given_up_does_not_wait_at_the_next_node() {
    let cluster = TestCluster::start().await;
    let (n1, n2) = (cluster.node("n1").await, cluster.node("n2").await);
    let chunk = chunk(3_000_000, 1);
    let admitted = take_all(&cluster, &cluster.data(&n2), &n2, &chunk, 5).await;
    let puts_at_n2 = async |count: usize| {
        while n2.server.node().user_streams() as usize != count {
            tokio::task::yield_now().await;
        }
    };
    let mut given_up = ask(&cluster, &cluster.data(&n1), &[&n1, &n2], &chunk, 1000).await;
    assert_eq!(given_up.answers.message().await.unwrap(), Some(PutResponse::default()));
    puts_at_n2(admitted.len() + 1).await;
    drop(given_up);
    // The others end after `IDLE`.
    timeout(IDLE / 2, puts_at_n2(admitted.len())).await.expect("the put still waits at the next node");
}
