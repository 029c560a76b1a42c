//! Ports for clients that speak only HTTP/1.1, such as those of a gateway: with and without TLS, and with clients that
//! send or take badly.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::routing::{get, post};
use bytes::Bytes;
use http::StatusCode;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use transport::{Dialer, ListenLimits, Role, ServeOptions, TlsListener};

use crate::bench::{self, Cluster, DEADLINE, node, wait};

/// Serves on a port without TLS.
async fn plain(limits: ListenLimits, router: Router, options: ServeOptions) -> bench::Serving {
    let listener = TlsListener::bind_plain("127.0.0.1:0", limits).await.unwrap();
    bench::start_on(listener, Cluster::new(1).client(), router, options)
}

async fn ask(address: SocketAddr, request: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    wait(stream.read_to_string(&mut answer)).await.unwrap();
    answer
}

#[tokio::test]
async fn a_port_may_offer_only_http1() {
    let cluster = Cluster::new(1);
    let tls = cluster.server(Role::ChunkServer, "n1");
    let listener = TlsListener::bind_http1("127.0.0.1:0", tls, ListenLimits::default()).await.unwrap();
    let router = Router::new().route("/who", get(bench::who));
    let serving = bench::start_on(listener, cluster.client(), router, ServeOptions::default());
    let (address, dialer) = (serving.address.to_string(), Dialer::new(cluster.client()));
    let stream = dialer.open(&address, &node("n1"), &[&b"h2"[..], b"http/1.1"]).await.unwrap();
    assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"http/1.1"[..]));
    drop(stream);
    assert!(dialer.open(&address, &node("n1"), &[b"h2"]).await.is_err());
    assert_eq!(bench::ask_http1(serving.address, &cluster.client()).await.as_deref(), Ok("nobody"));
    serving.stop().await;
}

#[tokio::test]
async fn a_port_without_tls_has_the_same_limits() {
    let limits = ListenLimits { connections: 8, for_servers: 2, strangers: 4, ..Default::default() };
    let router = Router::new().route("/who", get(bench::who));
    let serving = plain(limits, router, ServeOptions::default()).await;
    let mut silent = Vec::new();
    for _ in 0..20 {
        silent.push(TcpStream::connect(serving.address).await.unwrap());
    }
    let answer = ask(serving.address, "GET /who HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n").await;
    assert!(answer.starts_with("HTTP/1.1 200 ") && answer.ends_with("nobody"), "{answer}");
    // The oldest had to make room. A broken connection has ended too.
    assert_eq!(wait(silent[0].read(&mut [0])).await.unwrap_or(0), 0);
    serving.stop().await;
}

/// Tells when it is dropped.
struct Dropped(Arc<Notify>);

impl Drop for Dropped {
    fn drop(&mut self) {
        self.0.notify_one();
    }
}

/// A client that asked for much and took nothing kept its connection, and the content that was ready for it, for ever.
#[tokio::test]
async fn a_client_that_takes_no_answer_is_disconnected() {
    let given_up = Arc::new(Notify::new());
    let endless = {
        let given_up = Arc::clone(&given_up);
        move || {
            let dropped = Dropped(Arc::clone(&given_up));
            async move {
                Body::from_stream(futures::stream::repeat_with(move || {
                    let _kept = &dropped;
                    Ok::<_, Infallible>(Bytes::from_static(&[7; 64 * 1024]))
                }))
            }
        }
    };
    let options = ServeOptions { answer_stall: Some(Duration::from_millis(300)), ..Default::default() };
    let router = Router::new().route("/endless", get(endless));
    let serving = plain(ListenLimits::default(), router, options).await;
    let mut client = TcpStream::connect(serving.address).await.unwrap();
    client.write_all(b"GET /endless HTTP/1.1\r\nhost: x\r\n\r\n").await.unwrap();
    wait(given_up.notified()).await;
    serving.stop().await;
}

/// The connection ended while the client was still sending. Then the client's system threw the answer away.
#[tokio::test]
async fn who_sends_a_body_that_is_refused_still_sees_the_answer() {
    let router = Router::new().route("/full", post(async || StatusCode::INSUFFICIENT_STORAGE));
    let options = ServeOptions { refused_body: Some(DEADLINE), ..Default::default() };
    let serving = plain(ListenLimits::default(), router, options).await;
    let (mut reading, mut writing) = TcpStream::connect(serving.address).await.unwrap().into_split();
    writing.write_all(b"POST /full HTTP/1.1\r\nhost: x\r\ncontent-length: 1000000000\r\n\r\n").await.unwrap();
    for _ in 0..200 {
        wait(writing.write_all(&[0; 100_000])).await.unwrap();
    }
    drop(writing);
    let mut answer = String::new();
    wait(reading.read_to_string(&mut answer)).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 507 "), "{answer}");
    serving.stop().await;
}

/// A client that sent the body after the head was refused in between. It used the connection again, which ended without a
/// word.
#[tokio::test]
async fn a_request_may_follow_a_body_that_nobody_read() {
    let called = Arc::new(Notify::new());
    let full = {
        let called = Arc::clone(&called);
        move || {
            called.notify_one();
            async { StatusCode::INSUFFICIENT_STORAGE }
        }
    };
    let router = Router::new().route("/full", post(full));
    let serving = plain(ListenLimits::default(), router, ServeOptions::default()).await;
    let post = "POST /full HTTP/1.1\r\nhost: x\r\n";
    let mut client = TcpStream::connect(serving.address).await.unwrap();
    for _ in 0..3 {
        client.write_all(format!("{post}content-length: 4\r\n\r\n").as_bytes()).await.unwrap();
        wait(called.notified()).await;
        client.write_all(b"body").await.unwrap();
        assert!(read_head(&mut client).await.starts_with("HTTP/1.1 507 "));
    }
    drop(client);
    // One client waits until it is asked for the body, and the body of the other is too long.
    for header in ["expect: 100-continue\r\ncontent-length: 4", "content-length: 1000000000"] {
        let answer = ask(serving.address, &format!("{post}{header}\r\n\r\n")).await;
        assert!(answer.starts_with("HTTP/1.1 507 ") && answer.contains("connection: close\r\n"), "{answer}");
    }
    serving.stop().await;
}

async fn read_head(client: &mut TcpStream) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(wait(client.read_u8()).await.unwrap());
    }
    String::from_utf8(head).unwrap()
}

/// An empty PUT got its status without a 100 on a connection that stayed open. botocore reported that status for the following
/// PUTs, and `aws s3 mv` deleted files that a full quota had refused.
#[tokio::test]
async fn a_response_to_expect_follows_a_100_or_closes_the_connection() {
    let router = Router::new()
        .route("/reads", post(async |_: Bytes| StatusCode::OK))
        .route("/refuses", post(async || StatusCode::INSUFFICIENT_STORAGE))
        .route("/echoes", post(async |body: Body| body));
    let options = ServeOptions { refused_body: Some(DEADLINE), ..Default::default() };
    let serving = plain(ListenLimits::default(), router, options).await;
    const CONTINUE: &str = "expect: 100-Continue";
    let empty = ("content-length: 0", "");
    let (short, no_chunks) = (("content-length: 4", "body"), ("transfer-encoding: chunked", "0\r\n\r\n"));
    let mut wrong = Vec::new();
    for (target, expect, (framing, body), continues) in [
        ("/reads HTTP/1.1", CONTINUE, short, true),
        ("/reads HTTP/1.1", CONTINUE, no_chunks, true),
        ("/reads HTTP/1.1", CONTINUE, empty, false),
        ("/reads HTTP/1.1", CONTINUE, ("x-no: length", ""), false),
        ("/refuses HTTP/1.1", CONTINUE, empty, false),
        ("/refuses HTTP/1.1", CONTINUE, short, false),
        ("/refuses HTTP/1.1", CONTINUE, no_chunks, false),
        ("/missing HTTP/1.1", CONTINUE, empty, false),
        ("/echoes HTTP/1.1", CONTINUE, short, false),
        ("/reads HTTP/1.1", "expect: 100-continue, other", short, false),
        ("/reads HTTP/1.1", "expect: 100-continue\r\nexpect: other", short, false),
        ("/reads HTTP/1.0\r\nconnection: keep-alive", CONTINUE, short, false),
    ] {
        let request = format!("POST {target}\r\nhost: x\r\n{expect}\r\n{framing}\r\n\r\n{body}");
        let mut client = TcpStream::connect(serving.address).await.unwrap();
        client.write_all(request.as_bytes()).await.unwrap();
        let head = read_head(&mut client).await;
        if continues {
            assert!(head.starts_with("HTTP/1.1 100 "), "{request}: {head}");
            assert!(read_head(&mut client).await.starts_with("HTTP/1.1 200 "), "{request}");
            client.write_all(request.as_bytes()).await.unwrap();
            assert!(
                read_head(&mut client).await.starts_with("HTTP/1.1 100 "),
                "{request}: the connection stays"
            );
        } else if head.contains("connection: close\r\n") && !head.contains("keep-alive") {
            wait(client.read_to_end(&mut Vec::new())).await.unwrap();
        } else {
            wrong.push((request, head));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    serving.stop().await;
}

/// Each chunked body ended its connection. S3 clients send all content that way, and made a connection for each object.
#[tokio::test]
async fn a_request_may_follow_a_chunked_one() {
    let router = Router::new().route("/echo", post(async |body: String| body));
    let options = ServeOptions { refused_body: Some(DEADLINE), ..Default::default() };
    let serving = plain(ListenLimits::default(), router, options).await;
    let post = "POST /echo HTTP/1.1\r\nhost: x\r\n";
    let chunks = "5\r\nfirst\r\n1;a=b\r\n\n\r\n0\r\nx: y\r\n\r\n";
    let chunked = format!("{post}transfer-encoding: chunked\r\n\r\n{chunks}");
    let last = format!("{post}connection: close\r\ncontent-length: 4\r\n\r\nlast");
    let answers = ask(serving.address, &format!("{chunked}{chunked}{last}")).await;
    assert_eq!(answers.matches("HTTP/1.1 200 ").count(), 3, "{answers}");
    assert!(answers.matches("first\n").count() == 2 && answers.ends_with("last"), "{answers}");

    // With a length beside the chunks, a proxy in front may see another request behind them. A bare LF is still noticed.
    let both = format!("{post}content-length: 0\r\ntransfer-encoding: chunked\r\n\r\n{chunks}");
    let turned = format!("{post}transfer-encoding: chunked\r\ncontent-length: 0\r\n\r\n{chunks}");
    for (first, want) in [(both, "200"), (turned, "200"), (chunked, "200 400")] {
        let answers = ask(serving.address, &format!("{first}{post}x: y\n\r\n{last}")).await;
        let statuses: Vec<_> = answers.split("HTTP/1.1 ").skip(1).map(|answer| &answer[..3]).collect();
        assert_eq!(statuses.join(" "), want, "{first}");
    }
    serving.stop().await;
}

/// Failed handshakes and heads that are no good HTTP were in no record, because no router sees them.
#[tokio::test]
async fn a_server_hears_of_connections_that_it_refuses() {
    let cluster = Cluster::new(1);
    let tls = cluster.server(Role::ChunkServer, "n1");
    let listener = TlsListener::bind("127.0.0.1:0", tls, ListenLimits::default()).await.unwrap();
    let (sender, mut refused) = tokio::sync::mpsc::unbounded_channel();
    listener.on_refusal(move |address| sender.send(address).unwrap());
    let router = Router::new().route("/who", get(bench::who));
    let serving = bench::start_on(listener, cluster.client(), router, ServeOptions::default());

    // A health probe and a good client are not refused.
    drop(TcpStream::connect(serving.address).await.unwrap());
    bench::ask_http1(serving.address, &cluster.client()).await.unwrap();

    let mut plaintext = TcpStream::connect(serving.address).await.unwrap();
    plaintext.write_all(b"GET /who HTTP/1.1\r\n\r\n").await.unwrap();
    assert_eq!(wait(refused.recv()).await, Some(serving.address.ip()));
    let (address, dialer) = (serving.address.to_string(), Dialer::new(cluster.client()));
    for head in ["GET /who HTTP/1.1\nhost: x\r\n\r\n", "GET /who HTTP/1.1\r\nhost: x\r\nhost: y\r\n\r\n"] {
        let mut stream = dialer.open(&address, &node("n1"), &[]).await.unwrap();
        stream.write_all(head.as_bytes()).await.unwrap();
        stream.flush().await.unwrap();
        assert_eq!(wait(refused.recv()).await, Some(serving.address.ip()), "{head}");
    }
    serving.stop().await;
    assert_eq!(wait(refused.recv()).await, None);
}
