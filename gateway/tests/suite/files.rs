//! Files over plain HTTP, as curl and browsers ask for them.

use dfs_client::FileId;
use dfs_types::limits::MAX_FORM_BYTES;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::bench::{self, Bench, KEY, data};

const MIB: usize = 1 << 20;

/// The end of an upload that curl continued replaced the whole file.
#[tokio::test]
async fn a_part_of_a_file_does_not_replace_it() {
    let bench = Bench::start().await;
    for (range, body, status) in [("0-4/5", "whole", 201), ("3-4/5", "le", 400), ("0-2/5", "who", 400)] {
        let put =
            bench.ask("PUT /b/bucket/f", &format!("content-range: bytes {range}\r\n"), body.as_bytes()).await;
        assert_eq!(put.status, status, "{range}: {put:?}");
    }
    assert_eq!(bench.ask("GET /b/bucket/f", "", b"").await.body, b"whole");
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_goes_in_comes_out() {
    let bench = Bench::start().await;
    for length in [0, 1, 16 * 1024, 16 * 1024 + 1, 9 * MIB + 5] {
        let (content, path) = (data(length, 1), format!("/b/bucket/of%20{length}"));
        let put = bench.ask(&format!("PUT {path}"), "content-type: image/png\r\n", &content).await;
        assert_eq!(put.status, 201, "{put:?}");
        let stored = put.json();
        assert_eq!(
            (&stored["path"], &stored["size"]),
            (&json!(format!("/bucket/of {length}")), &json!(length))
        );
        let got = bench.ask(&format!("GET {path}"), "", b"").await;
        assert!(got.status == 200 && got.body == content, "{length} bytes: {}", got.status);
        assert_eq!(got.header("etag"), put.header("etag"));
        assert_eq!(got.header("etag").unwrap().trim_matches('"'), stored["etag"].as_str().unwrap());
        let head = bench.ask(&format!("HEAD {path}"), "", b"").await;
        assert!(head.status == 200 && head.body.is_empty());
        for name in ["etag", "last-modified", "content-length", "content-type", "accept-ranges"] {
            assert!(got.header(name).is_some() && got.header(name) == head.header(name), "{name}: {head:?}");
        }
        assert_eq!(head.header("content-length"), Some(length.to_string().as_str()));
    }
    // Nobody has said how long this is.
    let chunked = format!("{KEY}transfer-encoding: chunked\r\n");
    let put = bench.ask_raw("PUT /b/bucket/chunked", &chunked, b"5\r\nhello\r\n1\r\n!\r\n0\r\n\r\n").await;
    assert_eq!((put.status, &put.json()["size"]), (201, &json!(6)));
    assert_eq!(bench.ask("GET /b/bucket/chunked", "", b"").await.body, b"hello!");
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_range_is_answered_with_these_bytes_and_conditions_count_first() {
    let bench = Bench::start().await;
    for length in [1000, 5 * MIB] {
        let content = data(length, 2);
        let put = bench.ask("PUT /b/bucket/f", "", &content).await;
        let (etag, last) = (put.header("etag").unwrap().to_owned(), length - 1);
        let whole = (200, 0..length);
        let none = (416, 0..0);
        for (headers, (status, bytes)) in [
            ("range: bytes=0-0".to_owned(), (206, 0..1)),
            ("range: bytes=10-19".to_owned(), (206, 10..20)),
            ("range: bytes=10-".to_owned(), (206, 10..length)),
            ("range: bytes=-10".to_owned(), (206, length - 10..length)),
            (format!("range: bytes={last}-{length}"), (206, last..length)),
            ("range: bytes=-99999999".to_owned(), (206, 0..length)),
            ("range: bytes=0-1,5-6".to_owned(), whole.clone()),
            ("range: bytes=7-3".to_owned(), whole.clone()),
            ("range: pages=1-2".to_owned(), whole.clone()),
            (format!("range: bytes={length}-"), none.clone()),
            (format!("range: bytes={}-{}", length + 5, length + 9), none.clone()),
            ("range: bytes=-0".to_owned(), none.clone()),
            (format!("range: bytes=2-3\r\nif-range: {etag}"), (206, 2..4)),
            ("range: bytes=2-3\r\nif-range: \"other\"".to_owned(), whole.clone()),
            (format!("range: bytes=2-3\r\nif-match: {etag}"), (206, 2..4)),
            (format!("if-none-match: {etag}"), (304, 0..0)),
            (format!("range: bytes=2-3\r\nif-none-match: {etag}"), (304, 0..0)),
            ("if-match: \"other\"".to_owned(), (412, 0..0)),
        ] {
            for method in ["GET", "HEAD"] {
                let answer =
                    bench.ask(&format!("{method} /b/bucket/f"), &format!("{headers}\r\n"), b"").await;
                assert_eq!(answer.status, status, "{method} {headers}: {answer:?}");
                let range = match status {
                    206 => Some(format!("bytes {}-{}/{length}", bytes.start, bytes.end - 1)),
                    416 => Some(format!("bytes */{length}")),
                    _ => None,
                };
                assert_eq!(answer.header("content-range"), range.as_deref(), "{method} {headers}");
                if status < 300 {
                    let length = bytes.len().to_string();
                    assert_eq!(answer.header("content-length"), Some(length.as_str()), "{method} {headers}");
                    let sent = if method == "GET" { &content[bytes.clone()] } else { &[] };
                    assert!(answer.body == sent, "{headers}: {} bytes came", answer.body.len());
                }
            }
        }
    }
    bench.ask("PUT /b/bucket/empty", "", b"").await;
    assert_eq!(bench.ask("GET /b/bucket/empty", "range: bytes=0-\r\n", b"").await.status, 416);
    bench.stop().await;
}

/// A page that somebody has uploaded could act in the name of the user who looks at it.
#[tokio::test(flavor = "multi_thread")]
async fn foreign_html_comes_as_a_download() {
    let bench = Bench::start().await;
    let page = b"<script>alert(1)</script>";
    bench.ask("PUT /b/bucket/page.html", "content-type: text/html\r\n", page).await;
    bench.ask("PUT /b/bucket/cat.png", "content-type: image/png\r\n", page).await;
    let download = bench.ask("GET /b/bucket/page.html", "", b"").await;
    assert_eq!(download.header("content-disposition"), Some("attachment; filename*=UTF-8''page.html"));
    let shown = bench.ask("GET /b/bucket/cat.png", "", b"").await;
    assert_eq!(shown.header("content-disposition"), None);
    for answer in [download, shown] {
        assert_eq!(answer.header("x-content-type-options"), Some("nosniff"));
        assert_eq!(answer.header("content-security-policy"), Some("sandbox"));
    }
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn files_have_ids_and_can_be_posted_and_deleted() {
    let bench = Bench::start().await;
    let post = "POST /files/upload?path=/bucket/12345678";
    let form = "content-type: application/x-www-form-urlencoded\r\ncache-control: no-store\r\n";
    assert_eq!(bench.ask(post, form, b"hello").await.status, 201);
    // The ids of the fake cluster are the paths.
    let id = FileId(*b"/bucket/12345678");
    let got = bench.ask(&format!("GET /files/{id}"), "", b"").await;
    assert_eq!((got.body.as_slice(), got.header("cache-control")), (&b"hello"[..], Some("no-store")));
    assert_eq!(got.header("content-type"), Some("application/octet-stream"), "curl's own type says nothing");
    let known = bench.ask(&format!("GET /files/metadata/{id}"), "", b"").await.json();
    assert_eq!((&known["file_id"], &known["size"]), (&json!(id.to_string()), &json!(5)));
    let stale = bench.ask("DELETE /b/bucket/12345678", "if-match: \"other\"\r\n", b"").await;
    assert_eq!(stale.status, 412);
    assert_eq!(bench.ask("DELETE /b/bucket/12345678", "", b"").await.status, 204);
    for method in ["GET", "HEAD", "DELETE"] {
        assert_eq!(bench.ask(&format!("{method} /b/bucket/12345678"), "", b"").await.status, 404, "{method}");
    }
    bench.stop().await;
}

/// No route restored a version. The fake cluster has only the current one, so the scenario `s3` restores an older one.
#[tokio::test(flavor = "multi_thread")]
async fn a_restored_version_is_a_new_one() {
    let bench = Bench::start().await;
    let put = bench.ask("PUT /b/bucket/f", "", b"hello").await.json();
    let restore = format!("POST /b/bucket/f?restore={}", put["version"]);
    for (request, headers, status) in [
        ("POST /b/bucket/f", "", 400),
        ("POST /b/bucket/f?restore=x", "", 400),
        ("POST /b/bucket/none?restore=1", "", 404),
        (restore.as_str(), "if-none-match: *\r\n", 412),
    ] {
        assert_eq!(bench.ask(request, headers, b"").await.status, status, "{request} {headers}");
    }
    assert_eq!(bench.ask_raw(&restore, "", b"").await.status, 401);
    let version = || bench.cluster.world.lock().metadata.version_of("/bucket/f");
    assert_eq!(version(), put["version"].as_u64());

    let answer = bench.ask(&restore, "", b"").await;
    let restored = answer.json();
    assert_eq!((answer.status, &restored["size"], &restored["etag"]), (201, &put["size"], &put["etag"]));
    assert_ne!(restored["version"], put["version"]);
    assert_eq!(version(), restored["version"].as_u64());
    bench.stop().await;
}

const FORM: &str = "content-type: multipart/form-data; boundary=xx\r\n";

/// A form with these names and values. Its file is called cat.png.
fn form(fields: &[(&str, &[u8])]) -> Vec<u8> {
    let mut form = Vec::new();
    for &(name, value) in fields {
        let more = if name == "file" { "; filename=\"cat.png\"\r\nContent-Type: image/png" } else { "" };
        let about = format!("--xx\r\nContent-Disposition: form-data; name=\"{name}\"{more}\r\n\r\n");
        form.extend_from_slice(about.as_bytes());
        form.extend_from_slice(value);
        form.extend_from_slice(b"\r\n");
    }
    form.extend_from_slice(b"--xx--\r\n");
    form
}

/// `curl -F` got the answer 415.
#[tokio::test(flavor = "multi_thread")]
async fn a_form_brings_one_file() {
    let bench = Bench::start().await;
    let (post, to_f) = ("POST /files/upload", "POST /files/upload?path=/bucket/f");
    let file = ("file", b"hello".as_slice());
    let path = ("path", b"/bucket/${filename}".as_slice());
    let (whole, long) = (form(&[file]), vec![b'a'; MAX_FORM_BYTES]);
    for (why, request, body) in [
        ("no path", post, whole.clone()),
        ("two paths", to_f, form(&[path, file])),
        ("no file", post, form(&[path])),
        ("two files", to_f, form(&[file, file])),
        ("an unknown field", to_f, form(&[("acl", b"private".as_slice()), file])),
        ("no end", to_f, whole[..whole.len() - 8].to_vec()),
    ] {
        let answer = bench.ask(request, FORM, &body).await;
        assert_eq!(answer.status, 400, "{why}: {answer:?}");
    }
    let too_long = bench.ask(post, FORM, &form(&[("path", long.as_slice()), file])).await;
    assert_eq!(too_long.json()["code"], "limit_exceeded");
    let wrong = format!("{FORM}x-amz-checksum-crc32: AAAAAA==\r\n");
    assert_eq!(bench.ask(to_f, &wrong, &whole).await.status, 400);
    assert_eq!(bench.ask_raw(to_f, FORM, b"").await.status, 401, "the caller is known before a form is read");
    assert!(bench.cluster.world.lock().metadata.files.is_empty());

    assert_eq!(bench.ask(to_f, FORM, &whole).await.status, 201);
    assert_eq!(bench.ask("GET /b/bucket/f", "", b"").await.body, b"hello");
    let content = data(MIB + 5, 4);
    let put = bench.ask(post, FORM, &form(&[path, ("file", content.as_slice())])).await;
    assert_eq!((put.status, &put.json()["path"]), (201, &json!("/bucket/cat.png")));
    let got = bench.ask("GET /b/bucket/cat.png", "", b"").await;
    assert!(got.body == content, "{} bytes came", got.body.len());
    assert_eq!(got.header("content-type"), Some("image/png"));
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_no_good_request_is_refused() {
    let bench = Bench::start().await;
    for (request, headers, status) in [
        ("PATCH /b/bucket/f", "", 405),
        ("PUT /files/upload", "", 405),
        ("GET /nothing", "", 404),
        ("GET /b/bucket/none", "", 404),
        ("PUT /b/bucket/f?versoin=1", "", 400),
        ("GET /b/bucket/f?version=x", "", 400),
        ("DELETE /b/bucket/f?version=0", "", 400),
        ("DELETE /b/bucket/f?version=5", "if-match: *\r\n", 400),
        ("GET /b/bucket/%ff", "", 400),
        ("GET /files/1", "", 400),
        ("POST /files/upload", "", 400),
        ("POST /files/upload?path=/bucket/f", "content-type: multipart/mixed; boundary=x\r\n", 415),
        ("PUT /b/bucket/f", "content-md5: 1B2M2Y8AsgTpgAmY7PhCfg==\r\n", 400),
        ("PUT /b/bucket/f", "x-amz-checksum-crc32: AAAAAA==\r\n", 400),
        ("PUT /b/bucket/f", "x-amz-checksum-md6: AAAA\r\n", 501),
    ] {
        let answer = bench.ask(request, headers, b"content").await;
        assert_eq!(answer.status, status, "{request} {headers}: {answer:?}");
        assert_eq!(answer.header("content-type"), Some("application/problem+json"), "{request}");
        assert!(status != 405 || answer.header("allow").is_some(), "{answer:?}");
    }
    assert!(bench.cluster.world.lock().metadata.files.is_empty());
    for credential in ["", "authorization: Bearer dfs_wrong_key\r\n"] {
        for request in ["GET /b/bucket/f", "GET /metrics", "PUT /b/bucket/f"] {
            let answer = bench.ask_raw(request, credential, b"").await;
            assert_eq!(answer.status, 401, "{request} {credential}");
        }
    }
    bench.stop().await;
}

/// Nobody sends a body for nothing who asks first, as curl and S3 clients do for long ones.
#[tokio::test(flavor = "multi_thread")]
async fn a_body_is_asked_for_only_after_all_checks() {
    let bench = Bench::start().await;
    let content = data(100_000, 3);
    for (path, headers, first_line) in [
        ("bucket/f", KEY, "HTTP/1.1 100 Continue\r\n"),
        ("missing/f", KEY, "HTTP/1.1 404 Not Found\r\n"),
        ("bucket/f", "", "HTTP/1.1 401 Unauthorized\r\n"),
    ] {
        let mut stream = bench.connect().await;
        let request = format!(
            "PUT /b/{path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\nexpect: 100-continue\r\n{headers}\
             content-length: {}\r\n\r\n",
            content.len()
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut line = vec![0; first_line.len()];
        bench::wait(stream.read_exact(&mut line)).await.unwrap();
        assert_eq!(String::from_utf8(line).unwrap(), first_line);
        if first_line.contains("100") {
            stream.write_all(&content).await.unwrap();
            stream.read_exact(&mut [0; 2]).await.unwrap();
            assert_eq!(bench::Answer::read(stream).await.status, 201);
        }
    }
    bench.stop().await;
}

/// The cluster is asked each time which version is there, and its chunk servers only once for the same content.
#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_was_read_lately_is_in_memory() {
    let bench = Bench::start().await;
    let gets = || bench.cluster.world.lock().nodes.values().map(|node| node.gets).sum::<usize>();
    for seed in [7, 8] {
        let content = data(MIB + 5, seed);
        assert_eq!(bench.ask("PUT /b/bucket/hot", "", &content).await.status, 201);
        assert!(bench.ask("GET /b/bucket/hot", "", b"").await.body == content, "the first answer");
        let before = gets();
        assert!(bench.ask_s3("GET /bucket/hot", "", b"").await.body == content, "the other port");
        let part = bench.ask("GET /b/bucket/hot", "range: bytes=70000-70009\r\n", b"").await;
        assert_eq!(part.body, content[70_000..70_010]);
        assert_eq!(gets(), before);
    }
    bench.stop().await;
}
