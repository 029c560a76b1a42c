//! Requests that no client library would send, and clients that are slow on purpose.

use std::io::ErrorKind;
use std::time::Duration;

use crate::support::TestServer;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, timeout};

const PATIENCE: Duration = Duration::from_secs(20);

/// Sends it and gives what comes back until the server closes; `None` if it does not.
async fn say(server: &TestServer, text: &str) -> Option<String> {
    let mut stream = server.raw().await;
    // A server that refuses a long text closes the connection while the rest is being sent.
    if let Err(error) = stream.write_all(text.as_bytes()).await {
        assert!(matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset), "{error}");
    }
    let mut answer = Vec::new();
    // The server may close the connection without a TLS message.
    let _ = timeout(PATIENCE, stream.read_to_end(&mut answer)).await.ok()?;
    Some(String::from_utf8_lossy(&answer).into_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn framing_that_does_not_add_up_ends_the_connection() {
    let server = TestServer::start().await;
    let key = &server.admin_key;
    let head = format!("POST /files HTTP/1.1\r\nhost: x\r\nauthorization: Bearer {key}\r\n");
    let hidden = format!("DELETE /buckets/kept HTTP/1.1\r\nhost: x\r\nauthorization: Bearer {key}\r\n\r\n");
    let made = server.rest("POST", "/buckets", Some(key), r#"{"name":"kept"}"#).await;
    assert_eq!(made.status, 201, "{}", made.text);
    for (what, text, status) in [
        ("two lengths", format!("{head}content-length: 2\r\ncontent-length: 3\r\n\r\n{{}}"), "400"),
        ("a length that is none", format!("{head}content-length: -1\r\n\r\n"), "400"),
        ("a length beyond counting", format!("{head}content-length: 18446744073709551616\r\n\r\n"), "400"),
        (
            "chunks of no size",
            format!("{head}transfer-encoding: chunked\r\n\r\nzz\r\n{{}}\r\n0\r\n\r\n"),
            "400",
        ),
        (
            "a size beyond counting",
            format!("{head}transfer-encoding: chunked\r\n\r\n{}\r\n", "f".repeat(40)),
            "400",
        ),
        ("another coding", format!("{head}transfer-encoding: gzip\r\n\r\n"), "400"),
        ("no version", "GET /health\r\n\r\n".to_owned(), "400"),
        ("no host", "GET /health HTTP/1.1\r\n\r\n".to_owned(), "400"),
        ("two hosts", "GET /health HTTP/1.1\r\nhost: x\r\nhost: y\r\n\r\n".to_owned(), "400"),
        ("a space in a name", "GET /health HTTP/1.1\r\nhost : x\r\n\r\n".to_owned(), "400"),
        (
            "both lengths: chunks end before the length, a request hides behind",
            format!("{head}content-length: 400\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n{hidden}"),
            "400",
        ),
        (
            "the same the other way round",
            format!("{head}transfer-encoding: chunked\r\ncontent-length: 5\r\n\r\n0\r\n\r\n{hidden}"),
            "400",
        ),
    ] {
        refused(&server, what, &text, status).await;
    }
    still_kept(&server).await;
    server.stop().await;
}

/// One answer with this status, and the connection ends.
async fn refused(server: &TestServer, what: &str, text: &str, status: &str) {
    let answer = say(server, text).await.unwrap_or_else(|| panic!("{what}: the connection stays open"));
    assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{what}: {answer}");
    assert_eq!(answer.matches("HTTP/1.1 ").count(), 1, "{what}: more than one answer: {answer}");
}

/// What the hidden requests would delete is there.
async fn still_kept(server: &TestServer) {
    let kept = server.rest("GET", "/buckets/kept", Some(&server.admin_key), "").await;
    assert_eq!(kept.status, 200, "a hidden request ran: {}", kept.text);
}

/// The parser takes a single LF for the end of a line. A proxy in front may not, and may then see other headers.
#[tokio::test(flavor = "multi_thread")]
async fn a_bare_line_feed_ends_the_connection() {
    let server = TestServer::start().await;
    let key = &server.admin_key;
    let fields = format!("host: x\r\nauthorization: Bearer {key}\r\n");
    let hidden = format!("DELETE /buckets/kept HTTP/1.1\r\n{fields}\r\n");
    let body = "{\n\"name\":\n\"kept\"\n}\n";
    let made = format!("POST /buckets HTTP/1.1\r\n{fields}content-length: {}\r\n\r\n{body}", body.len());
    let answer = say(&server, &format!("{made}GET /health HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n"))
        .await
        .unwrap();
    assert!(answer.starts_with("HTTP/1.1 201") && answer.contains("HTTP/1.1 200"), "LF in a body: {answer}");
    for (what, text) in [
        ("after the request line", format!("GET /whoami HTTP/1.1\n{fields}\r\n")),
        ("after a header", format!("GET /whoami HTTP/1.1\r\n{fields}x: y\n\r\n")),
        ("at the end of the head", format!("GET /whoami HTTP/1.1\r\n{fields}\n")),
        ("everywhere", format!("GET /whoami HTTP/1.1\n{}\n", fields.replace('\r', ""))),
        ("before the request", format!("\nGET /whoami HTTP/1.1\r\n{fields}\r\n")),
        (
            "a length hides behind it",
            format!(
                "POST /files HTTP/1.1\r\n{fields}x: y\ncontent-length: 0\r\ncontent-length: 2\r\n\r\n{{}}"
            ),
        ),
        (
            "chunks hide behind it, and a request behind them",
            format!(
                "POST /files HTTP/1.1\r\n{fields}x: y\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n{hidden}"
            ),
        ),
        ("a bare CR", format!("GET /whoami HTTP/1.1\r\n{fields}x: y\rz: 1\r\n\r\n")),
    ] {
        refused(&server, what, &text, "400").await;
    }
    // In the second request of a connection, behind a body.
    let answer =
        say(&server, &format!("{made}GET /whoami HTTP/1.1\r\n{fields}x: y\n\r\n{hidden}")).await.unwrap();
    assert!(answer.contains("HTTP/1.1 400") && answer.matches("HTTP/1.1 ").count() == 2, "{answer}");
    still_kept(&server).await;
    server.stop().await;
}

/// A request that called itself gRPC went past the credential check, whatever it asked for: `/metrics` answered it,
/// and the other routes failed for want of a caller. Now it is no method that exists, and nothing runs.
#[tokio::test(flavor = "multi_thread")]
async fn calling_itself_grpc_opens_no_route() {
    let server = TestServer::start().await;
    for line in ["GET /metrics", "GET /nodes", "POST /buckets", "DELETE /nodes", "GET /nowhere"] {
        let head = format!("{line} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n");
        let answer = say(&server, &format!("{head}content-type: application/grpc\r\n\r\n")).await.unwrap();
        assert!(answer.contains("grpc-status: 12\r\n"), "{line}: {answer}");
        let (_, body) = answer.split_once("\r\n\r\n").unwrap();
        assert!(!body.contains("dfs_") && !body.contains("fs_"), "{line}: {answer}");
        let refused = say(&server, &format!("{head}\r\n")).await.unwrap();
        assert!(refused.starts_with("HTTP/1.1 401"), "{line}: {refused}");
    }
    server.stop().await;
}

/// The reflection service refuses callers without a key before it looks at the method. Each path that such a caller
/// made up became a label of the metrics, which stays in memory until the server ends.
#[tokio::test(flavor = "multi_thread")]
async fn paths_that_strangers_make_up_are_not_kept_in_metrics() {
    let server = TestServer::start().await;
    for path in
        ["/grpc.reflection.v1.ServerReflection/", "/dfs.v1.Metadata/", "/dfs.v1.Raft/", "/files/", "/"]
    {
        for number in 0..3 {
            let head = format!("POST {path}made-up-{number} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n");
            say(&server, &format!("{head}content-type: application/grpc\r\n\r\n")).await.unwrap();
            say(&server, &format!("{head}\r\n").replace("POST", "MADE-UP")).await.unwrap();
        }
    }
    let metrics = server.rest("GET", "/metrics", Some(&server.admin_key), "").await;
    assert!(metrics.text.contains("fs_grpc_requests_total{"), "{}", metrics.text);
    let kept: Vec<&str> =
        metrics.text.lines().filter(|line| line.to_lowercase().contains("made-up")).collect();
    assert!(kept.is_empty(), "{kept:#?}");
    server.stop().await;
}

/// Headers beyond the bounds of the HTTP parser, and beyond our own.
#[tokio::test(flavor = "multi_thread")]
async fn long_heads_are_refused() {
    let server = TestServer::start().await;
    let url = |bytes: usize| {
        format!("GET /health?{} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n", "a".repeat(bytes))
    };
    let header = |bytes: usize| {
        format!(
            "GET /health HTTP/1.1\r\nhost: x\r\nconnection: close\r\nx-long: {}\r\n\r\n",
            "a".repeat(bytes)
        )
    };
    let many = format!(
        "GET /health HTTP/1.1\r\nhost: x\r\nconnection: close\r\n{}\r\n",
        (0..5000).map(|n| format!("x-{n}: 1\r\n")).collect::<String>()
    );
    for (what, text, status, problem) in [
        ("a short one", url(10), "200", false),
        ("URL of 20 KiB", url(20 << 10), "414", true),
        ("URL of 100 KiB", url(100 << 10), "414", false),
        ("header of 40 KiB", header(40 << 10), "431", true),
        ("header of 1 MiB", header(1 << 20), "431", false),
        ("5,000 headers", many, "431", false),
    ] {
        let answer = say(&server, &text).await.unwrap_or_else(|| panic!("{what}: the connection stays open"));
        // The server answers before it has read everything, so the answer may get lost when the connection closes.
        assert!(
            answer.starts_with(&format!("HTTP/1.1 {status}")) || (!problem && answer.is_empty()),
            "{what}: {answer}"
        );
        assert_eq!(answer.contains("application/problem+json"), problem, "{what}: {answer}");
        assert!(!problem || answer.contains("x-request-id: "), "{what}: {answer}");
    }
    server.stop().await;
}

/// Headers that never end are given up after ten seconds, and hold up no other request meanwhile.
#[tokio::test(flavor = "multi_thread")]
async fn slow_heads_are_given_up() {
    let server = TestServer::start().await;
    let begun = Instant::now();
    let mut slow = Vec::new();
    for _ in 0..50 {
        let mut stream = server.raw().await;
        stream.write_all(b"GET /files HTTP/1.1\r\nhost: x\r\nx-a: ").await.unwrap();
        slow.push(stream);
    }
    let quick = server.rest("GET", "/whoami", Some(&server.admin_key), "").await;
    assert_eq!(quick.status, 200, "{}", quick.text);
    for mut stream in slow {
        let mut rest = Vec::new();
        let closed = timeout(PATIENCE, stream.read_to_end(&mut rest)).await;
        assert!(closed.is_ok(), "a head that never ends is waited for");
    }
    let limit = Duration::from_millis(dfs_types::limits::HEADER_READ_DEADLINE_MS) + PATIENCE;
    assert!(begun.elapsed() < limit, "{:?}", begun.elapsed());
    server.stop().await;
}

/// gRPC messages of up to 4 MiB were received and decoded before anybody looked at the credential.
#[tokio::test(flavor = "multi_thread")]
async fn strangers_are_refused_before_they_sent_their_message() {
    let server = TestServer::start().await;
    for method in ["Metadata/PutInline", "Cluster/Heartbeat", "Raft/AppendEntries", "Raft/InstallSnapshot"] {
        // The head, and the first bytes of a message that never comes.
        let head = format!("POST /dfs.v1.{method} HTTP/1.1\r\nhost: x\r\ncontent-type: application/grpc\r\n");
        let begun = format!("{head}content-length: 4000005\r\n\r\n\0\0\x3d\x09\0");
        let answer =
            say(&server, &begun).await.unwrap_or_else(|| panic!("{method}: its message is waited for"));
        assert!(answer.contains("grpc-status: 16\r\n"), "{method}: {answer}");
    }
    server.stop().await;
}

/// These were answered with `internal`, as if the server had failed.
#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_cannot_be_read_is_the_callers_fault() {
    let server = TestServer::start().await;
    let head = format!(
        "POST /dfs.v1.Metadata/ListBuckets HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\
         content-type: application/grpc\r\nauthorization: Bearer {}\r\n",
        server.admin_key
    );
    for (what, body, code) in [
        ("a length of 1 GiB", "\0\x40\0\0\0", 8),
        ("less than its length", "\0\0\0\0\x09ab", 3),
        ("a field that is longer than the message", "\0\0\0\0\x02\x0a\x09", 3),
        ("compressed, and nobody knows how", "\x01\0\0\0\0", 3),
        ("no message", "", 3),
    ] {
        let request = format!("{head}content-length: {}\r\n\r\n{body}", body.len());
        let answer = say(&server, &request).await.unwrap();
        assert!(answer.contains(&format!("grpc-status: {code}\r\n")), "{what}: {answer}");
    }
    let good = say(&server, &format!("{head}content-length: 5\r\n\r\n\0\0\0\0\0")).await.unwrap();
    assert!(good.starts_with("HTTP/1.1 200") && !good.contains("grpc-status: 3"), "{good}");
    server.stop().await;
}

/// Bodies that never end are given up after ten seconds, also those of callers with a key.
#[tokio::test(flavor = "multi_thread")]
async fn slow_bodies_are_given_up() {
    let server = TestServer::start().await;
    let fields = format!("host: x\r\nauthorization: Bearer {}\r\ncontent-length: 100\r\n", server.admin_key);
    let rest = format!("POST /files HTTP/1.1\r\n{fields}\r\n{{");
    let grpc = format!(
        "POST /dfs.v1.Metadata/Stat HTTP/1.1\r\ncontent-type: application/grpc\r\n{fields}\r\n\0\0\0\0\x5f"
    );
    let health = "POST /grpc.health.v1.Health/Check HTTP/1.1\r\nhost: x\r\ncontent-type: application/grpc\r\n\
                  content-length: 100\r\n\r\n\0\0\0\0\x5f";
    let (rest, grpc, health) = tokio::join!(say(&server, &rest), say(&server, &grpc), say(&server, health));
    let rest = rest.expect("a body that never ends is waited for");
    assert!(rest.starts_with("HTTP/1.1 504") && rest.contains("\"timeout\""), "{rest}");
    for answer in [grpc, health] {
        let answer = answer.expect("a message that never ends is waited for");
        assert!(answer.contains("grpc-status: 4\r\n"), "{answer}");
    }
    server.stop().await;
}
