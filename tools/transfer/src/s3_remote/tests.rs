//! Connections are in memory, so a paused clock moves on only when nothing else can.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use http_client::{HttpClient, Stream};
use tempfile::NamedTempFile;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::time::Instant;
use tool_kit::{CliError, Exit};

use super::client::POOL_LIMITS;
use super::options::parse_endpoint;
use super::variables::Variables;
use super::*;

/// The heads of the requests so far, in lower case.
type Requests = Arc<Mutex<Vec<String>>>;

/// After a response with this header, the server keeps the connection open.
const STALLS: &str = "x-stalls: yes\r\n";

fn open(options: S3Options, proxy: Option<String>) -> Result<(S3Client, NamedTempFile), CliError> {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, "\u{feff}AWS_ACCESS_KEY_ID=a\r\nAWS_SECRET_ACCESS_KEY=b\r\n").unwrap();
    let options = S3Options { credentials: Some(file.path().into()), ..options };
    let client = options.open_blocking(&|name| proxy.clone().filter(|_| name.starts_with("HTTP")))?;
    Ok((client, file))
}

/// `headers` end with CRLF each. The body lacks its last `withheld` bytes.
fn response(status: u16, headers: &str, body: &str, withheld: usize) -> String {
    let length = body.len() + withheld;
    format!("HTTP/1.1 {status} X\r\nconnection: close\r\n{headers}content-length: {length}\r\n\r\n{body}")
}

fn ok(body: &str) -> String {
    response(200, "", body, 0)
}

fn refusal(status: u16, code: &str) -> String {
    response(status, "", &format!("<Error><Code>{code}</Code><Message>no</Message></Error>"), 0)
}

fn object(key: &str) -> S3Call<'_> {
    S3Call { bucket: "b", key, ..S3Call::default() }
}

async fn read_head(stream: impl AsyncRead + Unpin) -> String {
    let (mut stream, mut head) = (BufReader::new(stream), String::new());
    while stream.read_line(&mut head).await.unwrap() > 2 {}
    head.to_ascii_lowercase()
}

/// Its server responds to each head with what `respond` returns.
fn client_of(
    mut respond: impl FnMut(&str) -> String + Send + 'static,
) -> (S3Client, Requests, NamedTempFile) {
    let (connect, mut connections) = tokio::sync::mpsc::unbounded_channel::<tokio::io::DuplexStream>();
    let requests = Requests::default();
    let seen = Arc::clone(&requests);
    tokio::spawn(async move {
        let mut stalled = Vec::new();
        while let Some(mut stream) = connections.recv().await {
            let head = read_head(&mut stream).await;
            let text = respond(&head);
            seen.lock().unwrap().push(head);
            stream.write_all(text.as_bytes()).await.unwrap();
            if text.contains(STALLS) {
                stalled.push(stream);
            }
        }
    });
    let connector = tower::service_fn(move |_: http::Uri| {
        let (near, far) = tokio::io::duplex(1 << 16);
        connect.send(far).unwrap();
        std::future::ready(std::io::Result::Ok(Stream::direct(near)))
    });
    let options = S3Options { endpoint: Some("http://s3.invalid".into()), ..S3Options::default() };
    let (client, file) = open(options, None).unwrap();
    (S3Client::new(client.shared, HttpClient::over(connector, POOL_LIMITS)), requests, file)
}

/// The server sends these responses in turn, and then hangs up on everybody.
fn scripted(responses: Vec<String>) -> (S3Client, Requests, NamedTempFile) {
    let mut responses = responses.into_iter();
    client_of(move |_| responses.next().unwrap_or_default())
}

#[derive(serde::Deserialize, Debug)]
struct Page {
    #[serde(default)]
    key: String,
}

#[tokio::test(start_paused = true)]
async fn overload_and_a_truncated_body_are_retried() {
    let page = ok("<a><key> x &amp; y </key></a>");
    let script =
        vec![response(503, "", "", 0), response(200, "", "<a>", 9), refusal(200, "InternalError"), page];
    let (client, ..) = scripted(script);
    assert_eq!(client.xml::<Page>(&S3Call::default()).await.unwrap().key, " x & y ");
}

#[tokio::test(start_paused = true)]
async fn refusals_and_oversized_bodies_are_not_retried() {
    let (client, ..) = scripted(vec![refusal(403, "AccessDenied"), ok("12345"), response(404, "", "", 0)]);
    let call = S3Call::default();
    let error = CliError::from(client.bytes(&call, 4).await.unwrap_err());
    assert!(error.exit == Exit::Denied && error.message.ends_with("AccessDenied: no"), "{error}");
    assert!(client.bytes(&call, 4).await.unwrap_err().message.contains("exceeds 4 bytes"));
    assert!(client.request(&call).await.is_err_and(|error| error.is_not_found()));
}

#[tokio::test(start_paused = true)]
async fn neither_an_error_nor_a_web_page_is_an_empty_listing() {
    let (client, ..) = scripted(vec![refusal(200, "AccessDenied"), ok("<!DOCTYPE html><HTML></HTML>")]);
    assert_eq!(client.xml::<Page>(&S3Call::default()).await.unwrap_err().code, "AccessDenied");
    assert!(client.xml::<Page>(&S3Call::default()).await.unwrap_err().message.contains("web page"));
}

#[tokio::test(start_paused = true)]
async fn throttling_is_waited_out_as_the_server_asks() {
    for status in [429, 503] {
        let mut script = vec![response(status, "retry-after: 15\r\n", "", 0); 10];
        script.push(ok("x"));
        let (client, ..) = scripted(script);
        let (start, notices) = (Instant::now(), Requests::default());
        let seen = Arc::clone(&notices);
        client.on_wait(move |text| seen.lock().unwrap().push(text.to_owned()));
        assert_eq!(client.bytes(&object("k"), 1).await.unwrap(), "x");
        assert!(start.elapsed() >= Duration::from_secs(150));
        assert!(notices.lock().unwrap()[0].ends_with("trying again for up to 300 s"));
    }
}

#[tokio::test(start_paused = true)]
async fn throttling_with_status_200_is_waited_out() {
    let (client, ..) =
        scripted([vec![refusal(200, "SlowDown"); 20], vec![ok("<a><key>x</key></a>")]].concat());
    assert_eq!(client.xml::<Page>(&S3Call::default()).await.unwrap().key, "x");
}

#[tokio::test(start_paused = true)]
async fn endless_throttling_is_waited_for_once() {
    let (client, requests, _file) = client_of(|_| refusal(503, "SlowDown"));
    let start = Instant::now();
    assert_eq!(CliError::from(client.bytes(&object("k"), 1).await.unwrap_err()).exit, Exit::Unavailable);
    assert!(start.elapsed() >= Duration::from_secs(300) && client.is_down());
    requests.lock().unwrap().clear();
    assert!(client.bytes(&object("k"), 1).await.is_err());
    assert_eq!(requests.lock().unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn only_a_server_that_has_responded_is_waited_for() {
    let (client, requests, _file) = scripted(Vec::new());
    assert!(client.bytes(&object("k"), 1).await.is_err() && client.is_down());
    assert!(requests.lock().unwrap().len() <= 8);

    let (client, ..) = scripted([vec![ok("x")], vec![String::new(); 20], vec![ok("y"); 2]].concat());
    assert_eq!(client.bytes(&object("k"), 1).await.unwrap(), "x");
    assert_eq!(client.bytes(&object("k"), 1).await.unwrap(), "y");
}

#[tokio::test(start_paused = true)]
async fn one_bad_object_is_not_an_outage() {
    let respond =
        |head: &str| if head.starts_with("get /b/bad") { refusal(500, "InternalError") } else { ok("") };
    let (client, requests, _file) = client_of(respond);
    client.bytes(&object("good"), 1).await.unwrap();
    assert!(client.bytes(&object("bad"), 1).await.unwrap_err().retryable && !client.is_down());
    assert_eq!(requests.lock().unwrap().iter().filter(|head| head.starts_with("get /b/bad")).count(), 7);
}

#[tokio::test(start_paused = true)]
async fn a_body_is_resumed_only_from_the_same_object() {
    let start = response(200, "etag: \"1\"\r\n", "ab", 2);
    let rest =
        |etag: u8| response(206, &format!("etag: \"{etag}\"\r\ncontent-range: bytes 2-3/4\r\n"), "cd", 0);
    let (client, requests, _file) = scripted(vec![start.clone(), rest(1)]);
    assert_eq!(client.request(&object("k")).await.unwrap().bytes(4).await.unwrap(), "abcd");
    let second = requests.lock().unwrap()[1].clone();
    assert!(second.contains("range: bytes=2-3\r") && second.contains("if-match: \"1\"\r"), "{second}");

    for other in [rest(2), refusal(412, "PreconditionFailed"), response(200, "etag: \"1\"\r\n", "abcd", 0)] {
        let (client, ..) = scripted(vec![start.clone(), other, ok("wxyz")]);
        assert_eq!(client.bytes(&object("k"), 4).await.unwrap(), "wxyz");
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_that_stalls_is_resumed() {
    let start = response(200, &format!("{STALLS}etag: \"1\"\r\n"), "ab", 2);
    let (client, ..) =
        scripted(vec![start, response(206, "etag: \"1\"\r\ncontent-range: bytes 2-3/4\r\n", "cd", 0)]);
    assert_eq!(client.bytes(&object("k"), 4).await.unwrap(), "abcd");
}

#[tokio::test(start_paused = true)]
async fn objects_arrive_as_they_are_stored() {
    const GZIP: &str = "content-encoding: gzip\r\netag: \"1\"\r\n";
    let unsized_body =
        |headers: &str, body: &str| format!("HTTP/1.1 200 X\r\nconnection: close\r\n{headers}\r\n{body}");
    let (stored, compressed) = (response(200, GZIP, "stored", 0), response(200, GZIP, "zip", 0));
    // What the server sends for `identity` and for `gzip`, and how many requests that takes.
    let servers = [
        (ok("stored"), compressed.clone(), 1),
        (stored.clone(), compressed.clone(), 1),
        (ok("unpacked"), stored.clone(), 2),
        (response(200, GZIP, "unpacked", 0), stored.clone(), 2),
        (response(200, "x-goog-stored-content-encoding: gzip\r\n", "opened", 0), stored, 2),
        (unsized_body("", "unpacked"), unsized_body(GZIP, "stored"), 2),
        (unsized_body("", "stored"), compressed, 3),
        (unsized_body("", "stored"), unsized_body("content-encoding: gzip\r\netag: W/\"1\"\r\n", "zip"), 3),
    ];
    for (index, (identity, gzip, count)) in servers.into_iter().enumerate() {
        let (client, requests, _file) =
            client_of(
                move |head| {
                    if head.contains("accept-encoding: gzip") { gzip.clone() } else { identity.clone() }
                },
            );
        let body = client.stored_object(&object("k"), 6).await.unwrap().bytes(9).await.unwrap();
        assert_eq!((&body[..], requests.lock().unwrap().len()), (&b"stored"[..], count), "server {index}");
    }

    let rest = response(206, &format!("{GZIP}content-range: bytes 3-5/6\r\n"), "red", 0);
    let (client, requests, _file) = scripted(vec![ok("unpacked"), response(200, GZIP, "sto", 3), rest]);
    assert_eq!(client.stored_object(&object("k"), 6).await.unwrap().bytes(9).await.unwrap(), "stored");
    assert!(requests.lock().unwrap()[2].contains("accept-encoding: gzip\r"));
}

#[tokio::test(start_paused = true)]
async fn credentials_follow_their_file() {
    let respond = |head: &str| match head.starts_with("get /b/first") || head.contains("credential=new/") {
        true => ok("x"),
        false => refusal(400, "ExpiredToken"),
    };
    let (client, requests, file) = client_of(respond);
    client.bytes(&object("first"), 1).await.unwrap();
    let renew = async {
        let foreign = "AWS_ACCESS_KEY_ID=foreign\nAWS_SECRET_ACCESS_KEY=c\nAWS_ENDPOINT_URL=other.invalid";
        for text in ["AWS_ACCESS_KEY_ID=half", foreign, "AWS_ACCESS_KEY_ID=new\nAWS_SECRET_ACCESS_KEY=c"] {
            tokio::time::sleep(Duration::from_secs(4)).await;
            std::fs::write(&file, text).unwrap();
        }
    };
    let call = object("k");
    assert_eq!(tokio::join!(client.bytes(&call, 1), renew).0.unwrap(), "x");
    assert!(
        !requests.lock().unwrap().iter().any(|head| head.contains("=foreign/") || head.contains("=half/"))
    );

    // Also without a refusal.
    std::fs::write(&file, "AWS_ACCESS_KEY_ID=next\nAWS_SECRET_ACCESS_KEY=d").unwrap();
    tokio::time::sleep(Duration::from_secs(6)).await;
    client.bytes(&object("first"), 1).await.unwrap();
    assert!(requests.lock().unwrap().last().unwrap().contains("credential=next/"));
    assert_eq!(CliError::from(client.bytes(&call, 1).await.unwrap_err()).exit, Exit::Denied);
    assert!(client.is_down());
}

#[tokio::test]
async fn a_proxy_gets_whole_urls_or_a_tunnel() {
    for (scheme, line) in [("http", "get http://s3.invalid/b/k "), ("https", "connect s3.invalid:443 ")] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let proxy = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let head = read_head(&mut stream).await;
            stream.write_all(response(407, "", "", 0).as_bytes()).await.unwrap();
            head
        });
        let options = S3Options { endpoint: Some(format!("{scheme}://s3.invalid")), ..S3Options::default() };
        let (client, _file) = open(options, Some(format!("http://a:b@{address}"))).unwrap();
        let error = CliError::from(client.bytes(&object("k"), 1).await.unwrap_err());
        assert!(error.exit == Exit::Denied && error.message.contains(&address), "{error}");
        let head = proxy.await.unwrap();
        assert!(head.starts_with(line) && head.contains("proxy-authorization: basic ytpi\r"), "{head}");
    }
}

#[tokio::test]
async fn there_is_no_default_endpoint() {
    assert!(open(S3Options::default(), None).is_err_and(|error| error.message == "no S3 server is named"));
}

#[tokio::test]
async fn the_bucket_is_in_the_path_or_in_the_host() {
    for (virtual_hosted, base) in [(false, "https://s3.invalid/b"), (true, "https://b.s3.invalid")] {
        let options =
            S3Options { endpoint: Some("s3.invalid".into()), virtual_hosted, ..S3Options::default() };
        let call =
            S3Call { bucket: "b", key: "a/+ ?", query: &[("acl", ""), ("v", "/")], ..S3Call::default() };
        let (client, _file) = open(options, None).unwrap();
        let signer = client.shared.credentials.current().await;
        let request = client.signed(&call, "UNSIGNED-PAYLOAD", &signer).unwrap();
        assert_eq!(request.uri().to_string(), format!("{base}/a/%2B%20%3F?acl=&v=%2F"));
    }
}

#[test]
fn endpoints_are_read_as_typed() {
    assert_eq!(parse_endpoint(" HTTPS://Host:443/ ").unwrap(), parse_endpoint("host").unwrap());
    assert_eq!(parse_endpoint("http://[::1]:9000").unwrap().authority, "[::1]:9000");
    for bad in ["", "s3://b", "http://", "http://h/bucket", "http://a:b@h", "h:99999", "h?x", "a b"] {
        assert!(parse_endpoint(bad).is_err(), "{bad}");
    }
}

#[test]
fn credentials_are_shell_lines_or_a_profile() {
    let profiles = "[default]\naws_access_key_id = x\n[work] # ours\naws_access_key_id = k= # new\n[z] # old\naws_access_key_id = y";
    for text in
        ["export AWS_ACCESS_KEY_ID='k='", "AWS_ACCESS_KEY_ID=\"k=\" \r\n#AWS_ACCESS_KEY_ID=x", profiles]
    {
        assert_eq!(Variables::parse(text, "work").get("AWS_ACCESS_KEY_ID").as_deref(), Some("k="), "{text}");
    }
}

/// The expected value was computed by another program.
#[test]
fn requests_are_signed() {
    let signer = Signer {
        region: "us-east-1".into(),
        access_key: "AKIAIOSFODNN7EXAMPLE".into(),
        secret_key: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY".to_owned().into(),
        session_token: None,
    };
    let request = http::Request::put("/bench/a").header("host", "127.0.0.1:9000");
    let (mut head, ()) = request.body(()).unwrap().into_parts();
    signer.sign(&mut head, "UNSIGNED-PAYLOAD", 1_369_353_600_000).unwrap();
    assert_eq!(
        head.headers["authorization"],
        "AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,\
         SignedHeaders=host;x-amz-content-sha256;x-amz-date,\
         Signature=06f3fa53c7a7262548d5929e2fcd8b9ad2c4839864c938b9f2443a95de1448fd"
    );
}
