//! What the console's page downloads: parts of files, thumbnails and zips. And its login with an invitation.

use std::io::Cursor;

use dfs_types::percent;
use image::{DynamicImage, ImageFormat};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::bench::{Answer, Bench, data, wait};

const COOKIE: &str = "cookie: __Host-dfs-access-1=dfs_test_key\r\n";
const OWN_PAGE: &str = "origin: http://localhost:1\r\nsec-fetch-site: same-origin\r\n";
const END_OF_ZIP: &[u8] = b"PK\x05\x06";

async fn put(bench: &Bench, key: &str, content: &[u8]) {
    let put = bench.ask(&format!("PUT /b/bucket/{key}"), "content-type: text/html\r\n", content).await;
    assert!([200, 201].contains(&put.status), "{key}: {put:?}");
}

/// HTTP/1.0, so that no response comes in chunks.
async fn begin(bench: &Bench, request: &str, headers: &str, body: &str) -> TcpStream {
    let mut stream = TcpStream::connect(bench.console_address.unwrap()).await.unwrap();
    let length = body.len();
    let all = format!(
        "{request} HTTP/1.0\r\nhost: localhost:1\r\n{COOKIE}{headers}content-length: {length}\r\n\r\n{body}"
    );
    stream.write_all(all.as_bytes()).await.unwrap();
    stream
}

async fn get(bench: &Bench, target: &str, headers: &str) -> Answer {
    Answer::read(begin(bench, &format!("GET {target}"), &format!("{OWN_PAGE}{headers}"), "").await).await
}

fn count(response: &Answer, bytes: &[u8]) -> usize {
    response.body.windows(bytes.len()).filter(|window| *window == bytes).count()
}

fn png(width: u32, height: u32) -> Vec<u8> {
    let mut file = Cursor::new(Vec::new());
    DynamicImage::new_rgb8(width, height).write_to(&mut file, ImageFormat::Png).unwrap();
    file.into_inner()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_part_of_a_file_is_as_inert_as_the_whole() {
    let (bench, content) = (Bench::with_console().await, data(100_000, 1));
    put(&bench, "a.pdf", &content).await;
    for (range, bytes) in [("0-9", 0..10), ("-5", 99_995..100_000), ("99990-200000", 99_990..100_000)] {
        let part = get(&bench, "/content?path=/bucket/a.pdf", &format!("range: bytes={range}\r\n")).await;
        let named = format!("bytes {}-{}/100000", bytes.start, bytes.end - 1);
        assert_eq!((part.status, part.header("content-range")), (206, Some(named.as_str())));
        assert_eq!(part.body, content[bytes]);
        assert_eq!(part.header("content-type"), Some("application/octet-stream"));
        assert!(part.header("content-disposition").unwrap().starts_with("attachment"));
        assert!(part.header("content-security-policy").unwrap().starts_with("sandbox"));
    }
    bench.stop().await;
}

/// It ran on the access token, and broke off when that expired.
#[tokio::test(flavor = "multi_thread")]
async fn a_download_runs_on_a_read_ticket() {
    let (bench, content) = (Bench::with_console().await, data(100_000, 1));
    put(&bench, "film", &content).await;
    bench.cluster.world.lock().metadata.reads_need_ticket = true;
    let download = get(&bench, "/content?path=/bucket/film", "").await;
    assert_eq!(download.status, 200);
    assert_eq!(download.body, content);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cached_thumbnail_needs_the_right_to_read_and_follows_the_version() {
    let (bench, url) = (Bench::with_console().await, "/thumbnail?path=/bucket/a.png");
    let width = |response: &Answer| image::load_from_memory(&response.body).unwrap().width();
    put(&bench, "a.png", &png(640, 64)).await;
    let first = get(&bench, url, "").await;
    assert_eq!((first.status, first.header("content-type"), width(&first)), (200, Some("image/jpeg"), 320));
    assert_eq!(first.header("cache-control"), Some("private, no-cache"));
    assert_eq!(width(&get(&bench, &format!("{url}&size=viewer"), "").await), 640);
    let known = format!("if-none-match: {}\r\n", first.header("etag").unwrap());
    assert_eq!(get(&bench, url, &known).await.status, 304);

    bench.cluster.world.lock().metadata.forbidden = "/bucket/a.png".to_owned();
    assert_eq!((get(&bench, url, "").await.status, get(&bench, url, &known).await.status), (403, 403));
    bench.cluster.world.lock().metadata.forbidden.clear();

    put(&bench, "a.png", &png(100, 64)).await;
    assert_eq!(width(&get(&bench, url, &known).await), 100);
    put(&bench, "a.png", b"<script>").await;
    assert_eq!(get(&bench, url, "").await.status, 400);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_zip_has_the_selected_files_and_folders() {
    let bench = Bench::with_console().await;
    for key in ["d/one", "d/one-more", "d/sub/two", "d/subway", "d/other/three"] {
        put(&bench, key, b"content").await;
    }
    let form = format!("names={}", percent::encode(r#"["sub/","one","gone"]"#, true));
    let zip = Answer::read(begin(&bench, "POST /zip?path=/bucket/d/", OWN_PAGE, &form).await).await;
    let names = ["d/one", "d/sub/two", "more", "subway", "three", "d/gone", "\ngone\n"];
    assert_eq!((zip.status, names.map(|name| count(&zip, name.as_bytes()))), (200, [2, 2, 0, 0, 0, 0, 1]));
    assert_eq!(count(&zip, END_OF_ZIP), 1);

    let other_page = "origin: http://localhost:2\r\nsec-fetch-site: same-site\r\n";
    assert_eq!(
        Answer::read(begin(&bench, "POST /zip?path=/bucket/d/", other_page, "").await).await.status,
        403
    );
    bench.stop().await;
}

/// It skipped all that the caller could not read any more, and ended as if it were complete.
#[tokio::test(flavor = "multi_thread")]
async fn a_zip_has_no_end_if_the_right_to_read_is_revoked() {
    let bench = Bench::with_console().await;
    // More than the socket buffers take, so the zip waits in this file.
    put(&bench, "d/a", &vec![7; 48 << 20]).await;
    put(&bench, "d/b", b"content").await;
    let mut stream = begin(&bench, "GET /zip?path=/bucket/d/", OWN_PAGE, "").await;
    wait(stream.read_exact(&mut [0; 8192])).await.unwrap();
    {
        // The fake cluster forbids one path only. A hidden file is not found either.
        let metadata = &mut bench.cluster.world.lock().metadata;
        metadata.forbidden = "/bucket/d/a".to_owned();
        metadata.files.remove("/bucket/d/b");
    }
    let mut rest = Vec::new();
    // The connection may be reset.
    let _ = wait(stream.read_to_end(&mut rest)).await;
    assert!(!rest[rest.len().saturating_sub(22)..].starts_with(END_OF_ZIP));
    bench.stop().await;
}

/// The user read that a link may have expired, or that this does not work now.
#[tokio::test(flavor = "multi_thread")]
async fn a_refused_zip_names_its_cause() {
    let bench = Bench::with_console().await;
    // A zip lists each file under the name of its folder.
    let folder = "d".repeat(250);
    let names: Vec<_> = (0..19_000).map(|number| number.to_string()).collect();
    let form = format!("names={}", percent::encode(&serde_json::to_string(&names).unwrap(), true));
    let request = format!("POST /zip?path=/bucket/{folder}/");
    let page = Answer::read(begin(&bench, &request, OWN_PAGE, &form).await).await;
    assert_eq!((page.status, count(&page, b"select fewer")), (413, 1));
    assert!(page.header("content-type").unwrap().starts_with("text/html"), "it is shown in a tab");
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invitation_goes_to_the_cluster_and_its_tokens_into_cookies() {
    let bench = Bench::with_console().await;
    let own_page = format!("{OWN_PAGE}x-dfs-console: 1\r\n");
    let log_in = async |invitation: &str| {
        let form = format!(r#"{{"user":"ann","password":"correct horse","invitation":"{invitation}"}}"#);
        Answer::read(begin(&bench, "POST /session/password", &own_page, &form).await).await
    };
    for other in ["", "dfsi_used"] {
        let refused = log_in(other).await;
        assert_eq!((refused.status, refused.header("set-cookie")), (401, None), "{other}");
    }
    let accepted = log_in(fake_cluster::metadata::login::INVITATION).await;
    assert_eq!((accepted.status, accepted.body.as_slice()), (200, &b"{}"[..]));
    assert!(accepted.header("set-cookie").unwrap().starts_with("__Host-dfs-access-1=dfs_test_key;"));
    bench.stop().await;
}
