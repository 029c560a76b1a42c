//! Requests through the whole path: REST over HTTP/1.1 and 2, gRPC channels, limits, drain.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::routing::{get, post};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use tokio::io::AsyncWrite;
use tokio::sync::Notify;
use tower::{Service as _, ServiceExt as _};
use transport::{ChannelPool, Dialer, ListenLimits, Role, ServeOptions, TlsListener};

use crate::bench::{self, Cluster, DEADLINE, ask, node, wait};

#[tokio::test]
async fn vectored_writes_reach_the_socket_layer() {
    let cluster = Cluster::new(1);
    let tls = cluster.server(Role::ChunkServer, "n1");
    let mut listener = TlsListener::bind("127.0.0.1:0", tls, ListenLimits::default()).await.unwrap();
    let address = listener.local_addr().to_string();
    let dialer = Dialer::new(cluster.client());
    let (expect, alpn) = (node("n1"), [&b"h2"[..]]);
    let (stream, dialled) = tokio::join!(listener.accept(), dialer.open(&address, &expect, &alpn));
    let stream = stream.unwrap();
    assert!(stream.is_write_vectored() && stream.is_http2());
    assert!(dialled.unwrap().is_write_vectored());
    assert_eq!(stream.identity(), None);
}

#[tokio::test]
async fn many_connections_and_both_protocols() {
    let cluster = Cluster::new(1);
    let serving = bench::who_am_i(cluster.server(Role::ChunkServer, "n1"), ListenLimits::default()).await;
    let mut asking = tokio::task::JoinSet::new();
    for i in 0..100 {
        let (address, client) = (serving.address, cluster.client());
        asking.spawn(async move {
            if i % 2 == 0 {
                ask(address, &client, node("n1")).await
            } else {
                bench::ask_http1(address, &client).await
            }
        });
    }
    while let Some(answer) = asking.join_next().await {
        assert_eq!(answer.unwrap().as_deref(), Ok("nobody"));
    }
    serving.stop().await;
}

#[tokio::test]
async fn the_last_places_are_for_servers() {
    let cluster = Cluster::new(1);
    let limits = ListenLimits { connections: 3, for_servers: 2, ..Default::default() };
    let router = bench::with_credential(Router::new().route("/who", get(bench::who)));
    let serving = bench::start(cluster.server(Role::ChunkServer, "n1"), limits, router).await;
    let kept = Dialer::new(cluster.client()).channel(&serving.address.to_string(), node("n1")).unwrap();
    assert_eq!(bench::ask_on(kept.clone()).await.as_deref(), Ok("nobody"));
    // The one place for clients is taken; a server of the cluster still gets in.
    assert!(ask(serving.address, &cluster.client(), node("n1")).await.is_err());
    let peer = cluster.server(Role::MetadataServer, "m1");
    assert!(ask(serving.address, &peer, node("n1")).await.unwrap().ends_with("/m1"));
    assert_eq!(bench::ask_on(kept).await.as_deref(), Ok("nobody"));
    serving.stop().await;
}

/// Connections that only answered pings kept their places for ever. When all places were taken, nobody else
/// could connect. A few thousand sockets that never began their handshake even kept out the cluster's own
/// servers.
#[tokio::test]
async fn who_shows_no_credential_locks_out_nobody() {
    let cluster = Cluster::new(1);
    let limits = ListenLimits { connections: 8, for_servers: 2, ..Default::default() };
    let open = Router::new().route("/open", get(bench::who));
    let router = bench::with_credential(Router::new().route("/who", get(bench::who))).merge(open);
    let serving = bench::start(cluster.server(Role::ChunkServer, "n1"), limits, router).await;
    let address = serving.address.to_string();

    let mut silent = Vec::new();
    for _ in 0..20 {
        silent.push(tokio::net::TcpStream::connect(serving.address).await.unwrap());
    }
    let peer = cluster.server(Role::MetadataServer, "m1");
    assert!(ask(serving.address, &peer, node("n1")).await.unwrap().ends_with("/m1"));

    let kept = Dialer::new(cluster.client()).channel(&address, node("n1")).unwrap();
    assert_eq!(bench::ask_on(kept.clone()).await.as_deref(), Ok("nobody"));
    let mut idle = Vec::new();
    for _ in 0..20 {
        let mut channel = Dialer::new(cluster.client()).channel(&address, node("n1")).unwrap();
        let request = http::Request::get("/open").body(tonic::body::Body::empty()).unwrap();
        let answer = wait(channel.ready().await.unwrap().call(request)).await;
        assert_eq!(answer.expect("idle connections keep all places").status(), 200);
        idle.push(channel);
    }
    assert_eq!(ask(serving.address, &cluster.client(), node("n1")).await.as_deref(), Ok("nobody"));
    assert!(ask(serving.address, &peer, node("n1")).await.unwrap().ends_with("/m1"));
    assert_eq!(bench::ask_on(kept).await.as_deref(), Ok("nobody"), "who showed a credential stays");
    serving.stop().await;
}

#[tokio::test]
async fn many_megabytes_come_back_as_they_went() {
    let cluster = Cluster::new(1);
    let router = Router::new()
        .route("/echo", post(|body: Bytes| async move { body }))
        .layer(axum::extract::DefaultBodyLimit::disable());
    let serving =
        bench::start(cluster.server(Role::ChunkServer, "n1"), ListenLimits::default(), router).await;
    let channel = Dialer::new(cluster.client()).channel(&serving.address.to_string(), node("n1")).unwrap();
    let sent: Bytes = (0..20 << 20).map(|i: u32| (i ^ (i >> 8)) as u8).collect();
    let request = http::Request::post("/echo").body(tonic::body::Body::new(Full::new(sent.clone()))).unwrap();
    let response = wait(channel.oneshot(request)).await.unwrap();
    let received = wait(response.into_body().collect()).await.unwrap().to_bytes();
    assert!(received == sent, "{} bytes came back", received.len());
    serving.stop().await;
}

#[tokio::test]
async fn a_panic_in_a_handler_is_a_500_and_no_more() {
    async fn broken() -> &'static str {
        panic!("on purpose")
    }
    let cluster = Cluster::new(1);
    let router = Router::new().route("/who", get(bench::who)).route("/broken", get(broken));
    let serving =
        bench::start(cluster.server(Role::ChunkServer, "n1"), ListenLimits::default(), router).await;
    let channel = Dialer::new(cluster.client()).channel(&serving.address.to_string(), node("n1")).unwrap();
    let request = http::Request::get("/broken").body(tonic::body::Body::empty()).unwrap();
    let response = wait(channel.clone().oneshot(request)).await.unwrap();
    assert_eq!(response.status(), 500);
    assert_eq!(bench::ask_on(channel).await.as_deref(), Ok("nobody"));
    serving.stop().await;
}

#[tokio::test]
async fn stopping_lets_open_requests_finish_and_takes_no_new_ones() {
    let cluster = Cluster::new(1);
    let (began, go_on) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
    let handler = {
        let (began, go_on) = (Arc::clone(&began), Arc::clone(&go_on));
        move || async move {
            began.notify_one();
            go_on.notified().await;
            "finished"
        }
    };
    let router = Router::new().route("/who", get(handler));
    let serving =
        bench::start(cluster.server(Role::ChunkServer, "n1"), ListenLimits::default(), router).await;
    let channel = Dialer::new(cluster.client()).channel(&serving.address.to_string(), node("n1")).unwrap();
    let asked = tokio::spawn(bench::ask_on(channel));
    wait(began.notified()).await;
    let address = serving.address;
    let stopping = tokio::spawn(serving.stop());
    // The port closes first; then the request in flight may end.
    wait(async {
        while tokio::net::TcpStream::connect(address).await.is_ok() {
            tokio::task::yield_now().await
        }
    })
    .await;
    go_on.notify_one();
    assert_eq!(wait(asked).await.unwrap().as_deref(), Ok("finished"));
    wait(stopping).await.unwrap();
}

#[tokio::test]
async fn a_request_that_never_ends_is_cut_off() {
    let cluster = Cluster::new(1);
    let router = Router::new().route("/who", get(std::future::pending::<&'static str>));
    let options = ServeOptions { drain: Duration::from_millis(50), ..Default::default() };
    let tls = cluster.server(Role::ChunkServer, "n1");
    let serving = bench::start_with(tls, ListenLimits::default(), router, options).await;
    let asked = tokio::spawn(ask(serving.address, &cluster.client(), node("n1")));
    wait(serving.stop()).await;
    assert!(wait(asked).await.unwrap().is_err());
}

/// A client library that answers pings kept a connection open for ever, used or not.
#[tokio::test]
async fn a_connection_without_requests_is_closed() {
    let cluster = Cluster::new(1);
    // The client needs less than this to send its only request, also on a busy machine.
    let soon = Duration::from_secs(3);
    let long = Duration::from_secs(3600);
    let open = Router::new().route("/who", get(bench::who));
    let known = bench::with_credential(open.clone());
    for (router, stranger_idle, client_idle) in [(open, soon, long), (known, long, soon)] {
        let options = ServeOptions { stranger_idle, client_idle, ..Default::default() };
        let tls = cluster.server(Role::ChunkServer, "n1");
        let serving = bench::start_with(tls, ListenLimits::default(), router, options).await;
        let expect = node("n1");
        let stream =
            Dialer::new(cluster.client()).open(&serving.address.to_string(), &expect, &[b"h2"]).await;
        let io = hyper_util::rt::TokioIo::new(stream.unwrap());
        let executor = hyper_util::rt::TokioExecutor::new();
        let (mut sender, connection) = hyper::client::conn::http2::handshake(executor, io).await.unwrap();
        // Answers pings, as every client does, for as long as the server keeps it.
        let connection = tokio::spawn(connection);
        let request = http::Request::get("/who").body(http_body_util::Empty::<Bytes>::new()).unwrap();
        assert_eq!(wait(sender.send_request(request)).await.unwrap().status(), 200);
        let closed = tokio::time::timeout(DEADLINE, connection).await;
        let _ = closed.expect("a connection without requests keeps its place").unwrap();
        serving.stop().await;
    }
}

/// A user asked for long answers and took nothing of them. They stayed in memory for as long as its connection was open.
#[tokio::test]
async fn answers_that_nobody_takes_end_their_connection() {
    let cluster = Cluster::new(1);
    let limits = ListenLimits { answer_bytes: Some(1_000_000), ..Default::default() };
    let router = Router::new().route("/who", get(bench::who));
    let router = bench::with_credential(router.route("/long", get(async || vec![7u8; 300_000])));
    let serving = bench::start(cluster.server(Role::ChunkServer, "n1"), limits, router).await;
    let (address, expect) = (serving.address.to_string(), node("n1"));
    let stream = Dialer::new(cluster.client()).open(&address, &expect, &[b"h2"]).await.unwrap();
    let executor = hyper_util::rt::TokioExecutor::new();
    let mut client = hyper::client::conn::http2::Builder::new(executor);
    // The client has room for so much of each answer.
    client.initial_stream_window_size(1_000);
    let (mut sender, connection) = client.handshake(hyper_util::rt::TokioIo::new(stream)).await.unwrap();
    let connection = tokio::spawn(connection);
    let long = || http::Request::get("/long").body(http_body_util::Empty::<Bytes>::new()).unwrap();
    let mut unread = Vec::new();
    while let Ok(answer) = wait(sender.send_request(long())).await {
        unread.push(answer);
        assert!(unread.len() < 50, "the server keeps what nobody takes");
    }
    assert!(unread.len() >= 3, "there was room for more than {}", unread.len());
    // This ends while the answers are still held.
    let _ = wait(connection).await.unwrap();
    assert_eq!(ask(serving.address, &cluster.client(), node("n1")).await.as_deref(), Ok("nobody"));
    serving.stop().await;
}

#[tokio::test]
async fn a_pooled_channel_follows_a_restarted_server() {
    let cluster = Cluster::new(1);
    let server = cluster.server(Role::ChunkServer, "n1");
    let first = bench::who_am_i(server.clone(), ListenLimits::default()).await;
    let address = first.address.to_string();
    let pool = ChannelPool::new(Dialer::new(cluster.client()));
    assert_eq!(bench::ask_on(pool.get(&address, &node("n1")).unwrap()).await.as_deref(), Ok("nobody"));
    first.stop().await;
    assert!(bench::ask_on(pool.get(&address, &node("n1")).unwrap()).await.is_err());
    let router = Router::new().route("/who", get(bench::who));
    let listener = wait(async {
        loop {
            match TlsListener::bind(&address, server.clone(), ListenLimits::default()).await {
                Ok(listener) => return listener,
                Err(_) => tokio::task::yield_now().await,
            }
        }
    })
    .await;
    let second = bench::start_on(listener, cluster.client(), router, ServeOptions::default());
    assert_eq!(bench::ask_on(pool.get(&address, &node("n1")).unwrap()).await.as_deref(), Ok("nobody"));
    pool.discard(&address, &node("n1"));
    assert_eq!(bench::ask_on(pool.get(&address, &node("n1")).unwrap()).await.as_deref(), Ok("nobody"));
    second.stop().await;
}

#[tokio::test]
async fn dialling_gives_up_in_time() {
    let cluster = Cluster::new(1);
    // This port accepts connections, but never answers a handshake.
    let mute = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = mute.local_addr().unwrap().to_string();
    let dialer = Dialer::new(cluster.client()).with_deadline(Duration::from_millis(50));
    let error = tokio::time::timeout(DEADLINE, dialer.open(&address, &node("n1"), &[b"h2"])).await.unwrap();
    assert!(matches!(error, Err(transport::TransportError::Deadline { .. })));
}
