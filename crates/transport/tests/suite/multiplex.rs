//! Small calls as items of a stream, between a real listener and a real channel.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::middleware::{Next, from_fn};
use axum::routing::post;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue};
use http_body::Frame;
use http_body_util::{BodyExt as _, Full, StreamBody};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tower::Service as _;
use transport::{ChannelPool, Dialer, ListenLimits, MultiplexedChannel, Role, ServeOptions, Tls};

use crate::bench::{self, Cluster, Serving, node, wait};

/// Calls of `/wait`, as they begin, are let go, and end in any way.
struct Gates {
    begun: Semaphore,
    go: Semaphore,
    ended: Semaphore,
}

struct Running(Arc<Gates>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.ended.add_permits(1);
    }
}

async fn held(State(gates): State<Arc<Gates>>) {
    let _running = Running(Arc::clone(&gates));
    gates.begun.add_permits(1);
    gates.go.acquire().await.unwrap().forget();
}

async fn echo(headers: HeaderMap, body: Bytes) -> Body {
    Body::new(Full::new(body).with_trailers(std::future::ready(Some(Ok(headers)))))
}

async fn broken() -> &'static str {
    panic!("on purpose")
}

struct Server {
    serving: Serving,
    gates: Arc<Gates>,
}

impl Server {
    async fn start(tls: Tls) -> Self {
        let [begun, go, ended] = [0; 3].map(Semaphore::new);
        let gates = Arc::new(Gates { begun, go, ended });
        let router = Router::new()
            .route("/who", post(bench::who))
            .route("/echo", post(echo))
            .route("/long", post(|| async { vec![7u8; 1 << 20] }))
            .route("/wait", post(held))
            .route("/panic", post(broken))
            .with_state(Arc::clone(&gates))
            .layer(DefaultBodyLimit::disable())
            .layer(from_fn(async |request: Request, next: Next| {
                // Only an ordinary call asks for a stream.
                let is_item = !request.headers().contains_key("dfs-multiplex");
                let mut response = next.run(request).await;
                response.headers_mut().insert("is-item", HeaderValue::from(u16::from(is_item)));
                response
            }));
        // A stream that held up the shutdown would outlast the test.
        let options = ServeOptions { drain: Duration::from_secs(3600), ..Default::default() };
        let router = bench::with_credential(router);
        Self { serving: bench::start_with(tls, ListenLimits::default(), router, options).await, gates }
    }

    fn channel(&self, tls: Tls) -> MultiplexedChannel {
        let pool = ChannelPool::new(Dialer::new(tls));
        pool.multiplexed(&self.serving.address.to_string(), &node("n1")).unwrap().for_call(true)
    }

    /// Returns when the handler of a call of `/wait` runs.
    async fn hold(&self, channel: &MultiplexedChannel) -> JoinHandle<Result<Reply, tonic::Status>> {
        let waiting = tokio::spawn(call(channel.clone(), "/wait", Bytes::new()));
        wait(self.gates.begun.acquire()).await.unwrap().forget();
        waiting
    }
}

struct Reply {
    is_item: bool,
    body: Bytes,
    trailers: Option<HeaderMap>,
}

async fn call(
    mut channel: MultiplexedChannel,
    path: &'static str,
    body: Bytes,
) -> Result<Reply, tonic::Status> {
    let request = http::Request::post(path).header("length", body.len());
    let request = request.body(tonic::body::Body::new(Full::new(body))).unwrap();
    let response = channel.call(request).await?;
    let is_item = response.headers()["is-item"] == "1";
    let all = response.into_body().collect().await?;
    Ok(Reply { is_item, trailers: all.trailers().cloned(), body: all.to_bytes() })
}

async fn who(channel: &MultiplexedChannel) -> Reply {
    wait(call(channel.clone(), "/who", Bytes::new())).await.unwrap()
}

/// A server, and a gateway's channel whose stream is open.
async fn with_stream(cluster: &Cluster) -> (Server, MultiplexedChannel) {
    let server = Server::start(cluster.server(Role::ChunkServer, "n1")).await;
    let channel = opened(server.channel(cluster.server(Role::Gateway, "g1"))).await;
    (server, channel)
}

async fn opened(channel: MultiplexedChannel) -> MultiplexedChannel {
    assert!(!who(&channel).await.is_item, "no stream is opened before the server offers it");
    wait(async { while !who(&channel).await.is_item {} }).await;
    channel
}

#[tokio::test]
async fn each_item_gets_its_own_response_as_the_peer_of_its_connection() {
    let (server, channel) = with_stream(&Cluster::new(1)).await;
    assert!(who(&channel).await.body.ends_with(b"/g1"));
    let lengths = [0, 1, 255, 4096, 65_536, 262_144].repeat(4);
    let bodies: Vec<Bytes> =
        lengths.iter().zip(0u8..).map(|(length, byte)| vec![byte; *length].into()).collect();
    let calls = bodies.iter().map(|body| call(channel.clone(), "/echo", body.clone()));
    for (reply, body) in wait(futures::future::join_all(calls)).await.into_iter().zip(&bodies) {
        let reply = reply.unwrap();
        assert!(reply.is_item && reply.body == *body);
        assert_eq!(reply.trailers.unwrap()["length"], body.len().to_string());
    }
    server.serving.stop().await;
}

#[tokio::test]
async fn what_is_too_long_for_an_item_becomes_an_ordinary_call() {
    let (server, channel) = with_stream(&Cluster::new(1)).await;
    let long = Bytes::from(vec![7u8; 1 << 20]);
    for (path, body) in [("/echo", long.clone()), ("/long", Bytes::new())] {
        let reply = wait(call(channel.clone(), path, body)).await.unwrap();
        assert!(!reply.is_item && reply.body == long, "{path}");
    }
    assert!(who(&channel).await.is_item);
    server.serving.stop().await;
}

#[tokio::test]
async fn a_request_in_many_pieces_arrives_whole_as_an_ordinary_call() {
    let (server, mut channel) = with_stream(&Cluster::new(1)).await;
    let bytes: Vec<u8> = (0..100).collect();
    let frames: Vec<Result<Frame<Bytes>, tonic::Status>> =
        bytes.chunks(1).map(|piece| Ok(Frame::data(Bytes::copy_from_slice(piece)))).collect();
    let body = tonic::body::Body::new(StreamBody::new(futures::stream::iter(frames)));
    let response = wait(channel.call(http::Request::post("/echo").body(body).unwrap())).await.unwrap();
    assert_eq!(response.headers()["is-item"], "0");
    assert_eq!(wait(response.into_body().collect()).await.unwrap().to_bytes(), bytes);
    server.serving.stop().await;
}

#[tokio::test]
async fn items_that_wait_or_panic_hold_up_no_other_call() {
    let (server, channel) = with_stream(&Cluster::new(1)).await;
    let mut waiting = vec![server.hold(&channel).await];
    assert!(wait(call(channel.clone(), "/panic", Bytes::new())).await.is_err());
    assert!(who(&channel).await.is_item);
    while waiting.len() < dfs_types::limits::MAX_STREAMS_PER_CONNECTION as usize {
        waiting.push(server.hold(&channel).await);
    }
    assert!(!who(&channel).await.is_item, "the stream is full");
    server.gates.go.add_permits(waiting.len());
    for item in waiting {
        assert!(wait(item).await.unwrap().unwrap().is_item);
    }
    server.serving.stop().await;
}

#[tokio::test]
async fn an_item_ends_when_its_caller_gives_up() {
    let (server, channel) = with_stream(&Cluster::new(1)).await;
    server.hold(&channel).await.abort();
    wait(server.gates.ended.acquire()).await.unwrap().forget();
    assert!(who(&channel).await.is_item);
    server.serving.stop().await;
}

#[tokio::test]
async fn a_server_that_stops_answers_its_items_and_does_not_wait_for_the_stream() {
    let (server, channel) = with_stream(&Cluster::new(1)).await;
    let waiting = server.hold(&channel).await;
    let stopping = tokio::spawn(server.serving.stop());
    wait(async { while call(channel.clone(), "/who", Bytes::new()).await.is_ok() {} }).await;
    server.gates.go.add_permits(1);
    assert!(wait(waiting).await.unwrap().unwrap().is_item);
    stopping.await.unwrap();
}

#[tokio::test]
async fn a_revoked_certificate_loses_its_stream_and_its_items() {
    let cluster = Cluster::new(1);
    let (tls, gateway) = (cluster.server(Role::ChunkServer, "n1"), cluster.server(Role::Gateway, "g1"));
    let server = Server::start(tls.clone()).await;
    let channel = opened(server.channel(gateway.clone())).await;
    let waiting = server.hold(&channel).await;
    tls.revoke([gateway.certificate().unwrap().fingerprint].into());
    assert_eq!(
        wait(waiting).await.unwrap().err().map(|status| status.code()),
        Some(tonic::Code::Unavailable)
    );
    wait(server.gates.ended.acquire()).await.unwrap().forget();
    assert!(wait(call(channel, "/who", Bytes::new())).await.is_err());
    server.serving.stop().await;
}

/// An older server makes no offer either.
#[tokio::test]
async fn a_caller_without_a_certificate_gets_no_stream() {
    let cluster = Cluster::new(1);
    let server = Server::start(cluster.server(Role::ChunkServer, "n1")).await;
    let channel = server.channel(cluster.client());
    for _ in 0..10 {
        assert!(!who(&channel).await.is_item);
    }
    let request = http::Request::post("/dfs.multiplex").header("dfs-multiplex", "1");
    let request = request.body(tonic::body::Body::empty()).unwrap();
    assert_eq!(wait(channel.for_call(false).call(request)).await.unwrap().status(), 404);
    server.serving.stop().await;
}
