//! Clients that stop, lie or go away. They cost a place and a little memory, and nobody else notices them.

use std::time::Duration;

use futures::future::join_all;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::bench::{Answer, Bench, KEY, data, wait};

const MIB: usize = 1 << 20;

/// Begins to put a file of this length, and sends only the beginning.
async fn begin(bench: &Bench, path: &str, length: usize, beginning: &[u8]) -> TcpStream {
    let mut stream = bench.connect().await;
    let head = format!("PUT {path} HTTP/1.1\r\nhost: x\r\n{KEY}content-length: {length}\r\n\r\n");
    stream.write_all(head.as_bytes()).await.unwrap();
    stream.write_all(beginning).await.unwrap();
    stream
}

/// Each body took the memory of a whole chunk before it had sent a byte. So 32 clients that sent nothing stopped all
/// others.
#[tokio::test(flavor = "multi_thread")]
async fn bodies_that_stop_do_not_stop_others_and_leave_nothing() {
    let bench = Bench::start().await;
    // All at the same time, because a gateway ends the first when nothing of it has come for a while. Whole chunks for so
    // many would be more than the memory for content.
    let paths: Vec<String> = (0..100).map(|number| format!("/b/bucket/{number}")).collect();
    let stopped = join_all(paths.iter().map(|path| begin(&bench, path, 20 * MIB, b"x"))).await;
    bench.uploads(paths.len()).await;
    let content = data(20 * MIB, 1);
    assert_eq!(bench.ask("PUT /b/bucket/f", "", &content).await.status, 201);
    assert!(bench.ask("GET /b/bucket/f", "", b"").await.body == content);
    drop(stopped);
    bench.uploads(0).await;
    assert_eq!(bench.cluster.world.lock().metadata.files.len(), 1);
    bench.stop().await;
}

/// What was ready for a client stayed in memory for as long as the client liked.
#[tokio::test(flavor = "multi_thread")]
async fn clients_that_never_read_do_not_stop_others() {
    let bench = Bench::start().await;
    let content = data(20 * MIB, 2);
    bench.ask("PUT /b/bucket/f", "", &content).await;
    let silent = join_all((0..40).map(|_| bench.ask_and_never_read("/b/bucket/f", KEY))).await;
    assert!(bench.ask("GET /b/bucket/f", "", b"").await.body == content);
    drop(silent);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_length_stores_nothing_and_hides_no_request() {
    let bench = Bench::start().await;
    for (length, sent) in [(100, 50), (100_000, 50_000), (9 * MIB, 8 * MIB)] {
        let mut stream = begin(&bench, "/b/bucket/short", length, &data(sent, 3)).await;
        // Short content is read before its upload begins.
        bench.uploads(usize::from(length > MIB)).await;
        stream.shutdown().await.unwrap();
        drop(stream);
        bench.uploads(0).await;
    }
    let more = b"hello DELETE /b/bucket/long HTTP/1.1\r\nhost: x\r\n\r\n";
    let answer = Answer::read(begin(&bench, "/b/bucket/long", 5, more).await).await;
    assert_eq!(answer.status, 201);
    assert!(String::from_utf8_lossy(&answer.body).contains("HTTP/1.1 400 "), "the rest is no request");
    assert_eq!(bench.ask("GET /b/bucket/long", "", b"").await.body, b"hello");
    assert_eq!(bench.ask("GET /b/bucket/short", "", b"").await.status, 404);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_content_leaves_no_upload() {
    let bench = Bench::start().await;
    let wrong = "content-md5: 1B2M2Y8AsgTpgAmY7PhCfg==\r\n";
    let answer = bench.ask("PUT /b/bucket/f", wrong, &data(5 * MIB, 4)).await;
    assert_eq!(answer.status, 400, "{answer:?}");
    bench.uploads(0).await;
    assert!(bench.cluster.world.lock().metadata.files.is_empty());
    bench.stop().await;
}

/// A gateway that is replaced by a newer one lets bodies come to their end.
#[tokio::test(flavor = "multi_thread")]
async fn a_body_may_go_on_while_the_gateway_stops() {
    let bench = Bench::start().await;
    let content = data(2 * MIB, 5);
    let mut stream = begin(&bench, "/b/bucket/f", content.len(), &content[..MIB]).await;
    bench.uploads(1).await;
    bench.shutdown.trigger();
    // Soon nobody else gets in.
    wait(async {
        while TcpStream::connect(bench.address).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
    stream.write_all(&content[MIB..]).await.unwrap();
    assert_eq!(Answer::read(stream).await.status, 201);
    assert!(bench.cluster.client.read("/bucket/f").await.unwrap() == content);
    bench.stop().await;
}

/// On one thread, so that the gateway has seen its shutdown before the second request is sent.
#[tokio::test]
async fn a_gateway_that_stops_answers_the_next_request_of_an_idle_connection() {
    const REQUEST: &[u8] = b"GET /minio/health/live HTTP/1.1\r\nhost: x\r\n\r\n";
    let bench = Bench::start().await;
    let mut stream = TcpStream::connect(bench.s3_address).await.unwrap();
    stream.write_all(REQUEST).await.unwrap();
    let mut first = String::new();
    while !first.ends_with("\r\n\r\n") {
        first.push(wait(stream.read_u8()).await.unwrap().into());
    }
    assert!(!first.contains("connection: close"), "{first}");
    bench.shutdown.trigger();
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    stream.write_all(REQUEST).await.unwrap();
    let last = Answer::read(stream).await;
    assert_eq!((last.status, last.header("connection")), (200, Some("close")));
    bench.stop().await;
}
