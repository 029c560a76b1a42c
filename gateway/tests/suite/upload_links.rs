//! Files that come through an upload link. The link's rules are tested in metadata-core.

use dfs_client::v1::UploadAllowance;
use fake_cluster::metadata::Link;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::bench::{Answer, Bench, data, wait};

const URL: &str = "/s/abababababababababababababababab";
const BYTES_LEFT: usize = 5 << 20;

/// With a link for the folder `in/`.
async fn bench(takes_uploads: bool) -> Bench {
    let bench = Bench::start().await;
    {
        let mut world = bench.cluster.world.lock();
        world.metadata.links.insert(vec![0xab; 16].into(), Link { key: "in/".into(), ..Default::default() });
        let allowance =
            UploadAllowance { bytes_left: BYTES_LEFT as u64, files_left: 9, ..Default::default() };
        world.metadata.link_allowance = takes_uploads.then_some(allowance);
    }
    bench
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_name_and_the_content_are_kept() {
    let bench = bench(true).await;
    for length in [0, 3, BYTES_LEFT] {
        let content = data(length, 1);
        let headers =
            format!("content-type: text/html\r\ncontent-language: fi\r\ncontent-length: {length}\r\n");
        let put = bench.ask_raw(&format!("PUT {URL}/a%20{length}"), &headers, &content).await;
        assert!(put.status == 201 && put.body.is_empty() && put.header("etag").is_none(), "{put:?}");
        let got = bench.ask(&format!("GET /b/bucket/in/a%20{length}"), "", b"").await;
        assert!(got.status == 200 && got.body == content, "{length} bytes: {}", got.status);
        assert!(got.header("content-type") != Some("text/html") && got.header("content-language").is_none());
    }
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_gets_a_type_by_its_extension_and_a_page_is_never_run() {
    let bench = bench(true).await;
    for (name, kind, is_download) in
        [("a.png", "image/png", false), ("a.html", "text/html; charset=utf-8", true)]
    {
        let headers = "content-type: text/x-claimed\r\ncontent-length: 3\r\n";
        assert_eq!(bench.ask_raw(&format!("PUT {URL}/{name}"), headers, b"<p>").await.status, 201);
        let got = bench.ask(&format!("GET /b/bucket/in/{name}"), "", b"").await;
        assert_eq!(
            (got.header("content-type"), got.header("content-security-policy")),
            (Some(kind), Some("sandbox"))
        );
        assert_eq!(
            got.header("content-disposition").is_some_and(|how| how.starts_with("attachment")),
            is_download
        );
    }
    bench.stop().await;
}

/// No request here has sent its body when the response comes.
#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_be_stored_is_refused_before_its_body() {
    let bench = bench(true).await;
    let too_large = format!("content-length: {}\r\n", BYTES_LEFT + 1);
    for (name, headers, status) in [
        ("a", too_large.as_str(), 413),
        ("a", "transfer-encoding: chunked\r\n", 411),
        ("a", "content-length: 3\r\ncontent-range: bytes 3-5/6\r\n", 400),
        ("sub%2Fa", "content-length: 3\r\n", 400),
        (".profile", "content-length: 3\r\n", 400),
    ] {
        let headers = format!("{headers}expect: 100-continue\r\n");
        let put = bench.ask_raw(&format!("PUT {URL}/{name}"), &headers, b"").await;
        assert_eq!(put.status, status, "{name}: {headers}");
    }
    assert_eq!(bench.ask("GET /b/bucket/in/a", "", b"").await.status, 404);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_that_reads_takes_no_file() {
    let bench = bench(false).await;
    assert_eq!(bench.ask_raw(&format!("PUT {URL}/a"), "content-length: 0\r\n", b"").await.status, 404);
    assert_eq!(bench.ask("GET /b/bucket/in/a", "", b"").await.status, 404);
    bench.stop().await;
}

/// Each request was compared with the limit by itself, so one visitor could have 256 times as much on the cluster's disks.
#[tokio::test(flavor = "multi_thread")]
async fn unfinished_uploads_share_what_is_left() {
    const CONTINUE: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";
    let bench = bench(true).await;
    let headers = |length: usize| format!("content-length: {length}\r\nexpect: 100-continue\r\n");
    let mut slow = bench.connect().await;
    let head =
        format!("PUT {URL}/a HTTP/1.1\r\nhost: x\r\nconnection: close\r\n{}\r\n", headers(BYTES_LEFT - 1));
    slow.write_all(head.as_bytes()).await.unwrap();
    let mut interim = vec![0; CONTINUE.len()];
    wait(slow.read_exact(&mut interim)).await.unwrap();
    assert_eq!(interim, CONTINUE);

    let other = format!("PUT {URL}/b");
    let refused = bench.ask_raw(&other, &headers(2), b"").await;
    assert_eq!((refused.status, refused.header("retry-after")), (429, Some("1")));
    assert_eq!(bench.ask_raw(&other, "content-length: 1\r\n", b"x").await.status, 201);

    wait(slow.write_all(&data(BYTES_LEFT - 1, 1))).await.unwrap();
    assert_eq!(Answer::read(slow).await.status, 201);
    // The fake cluster counts nothing.
    assert_eq!(bench.ask_raw(&other, "content-length: 2\r\n", b"xy").await.status, 201);
    bench.stop().await;
}
