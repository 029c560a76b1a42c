//! Share links, as people without an account open them.

use dfs_types::limits::MAX_LINK_REQUESTS;
use fake_cluster::metadata::Link;
use futures::{StreamExt as _, stream};
use gateway::server::TrustedProxies;

use crate::bench::{Answer, Bench, data};

const MIB: usize = 1 << 20;
/// The secret of all links here, as bytes and in a URL.
const SECRET: [u8; 16] = [0xab; 16];
pub const URL: &str = "/s/abababababababababababababababab";

pub async fn bench(link: Link, files: &[(&str, &[u8])]) -> Bench {
    let bench = Bench::start().await;
    for (path, content) in files {
        let put = bench.ask(&format!("PUT /b/bucket/{path}"), "content-type: text/html\r\n", content).await;
        assert_eq!(put.status, 201, "{path}: {put:?}");
    }
    bench.cluster.world.lock().metadata.links.insert(SECRET.to_vec().into(), link);
    bench
}

/// Asks without any credential.
pub async fn visit(bench: &Bench, method: &str, behind: &str, headers: &str) -> Answer {
    let answer = bench.ask_raw(&format!("{method} {URL}{behind}"), headers, b"").await;
    assert_eq!(answer.header("referrer-policy"), Some("no-referrer"), "{answer:?}");
    assert_eq!(answer.header("x-content-type-options"), Some("nosniff"), "{answer:?}");
    answer
}

async fn page(bench: &Bench, behind: &str) -> String {
    let answer = visit(bench, "GET", behind, "").await;
    assert_eq!((answer.status, answer.header("cache-control")), (200, Some("no-store")), "{answer:?}");
    assert!(answer.header("content-security-policy").unwrap().starts_with("default-src 'none';"));
    String::from_utf8(answer.body).unwrap()
}

pub fn used(bench: &Bench) -> u32 {
    bench.cluster.world.lock().metadata.links_used
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_gives_one_file_and_counts_downloads() {
    let link = Link { key: "d/a b.html".into(), ..Default::default() };
    let content = data(5 * MIB, 1);
    let bench = bench(link, &[("d/a%20b.html", &content), ("d/other", b"secret")]).await;
    let about = page(&bench, "").await;
    assert!(about.contains("a b.html") && about.contains("5.2 MB"), "{about}");
    assert!(about.contains(&format!("href=\"{URL}/a%20b.html\"")), "{about}");
    assert_eq!(visit(&bench, "HEAD", "/a%20b.html", "").await.status, 200);
    assert_eq!(used(&bench), 0, "nothing was fetched");

    let whole = visit(&bench, "GET", "/a%20b.html", "").await;
    assert!(whole.status == 200 && whole.body == content, "{}", whole.status);
    assert_eq!(whole.header("content-disposition"), Some("attachment; filename*=UTF-8''a%20b.html"));
    assert_eq!(whole.header("cache-control"), Some("private, no-cache"));
    for (range, bytes, count) in [("0-9", 0..10, 2), ("10-19", 10..20, 2), ("-5", 5 * MIB - 5..5 * MIB, 2)] {
        let part = visit(&bench, "GET", "/a%20b.html", &format!("range: bytes={range}\r\n")).await;
        assert!(part.status == 206 && part.body == content[bytes], "{range}: {}", part.status);
        assert_eq!(used(&bench), count, "{range}: a download begins with the first byte");
    }
    assert_eq!(bench.cluster.world.lock().metadata.later_parts, 2, "the cluster hears of the others too");
    for other in ["/other", "/d/other", "/../d/other", "/a%20b.html/x"] {
        assert_eq!(visit(&bench, "GET", other, "").await.status, 404, "{other}");
    }
    assert_eq!(bench.ask_raw(&format!("POST {URL}"), "", b"").await.status, 405);
    bench.stop().await;
}

/// The body of an answer whose length nobody has said.
fn joined(answer: &Answer) -> Vec<u8> {
    assert_eq!(answer.header("transfer-encoding"), Some("chunked"));
    let (mut rest, mut all) = (&answer.body[..], Vec::new());
    loop {
        let end = rest.windows(2).position(|window| window == b"\r\n").expect("a chunk has a length");
        let length = usize::from_str_radix(std::str::from_utf8(&rest[..end]).unwrap(), 16).unwrap();
        if length == 0 {
            return all;
        }
        all.extend_from_slice(&rest[end + 2..end + 2 + length]);
        rest = &rest[end + 4 + length..];
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_has_pages_and_comes_as_a_zip() {
    let content = data(3 * MIB, 2);
    let mut files: Vec<(String, &[u8])> =
        (0..20).map(|number| (format!("d/{number:02}"), &b"hi"[..])).collect();
    files.extend([("d/sub/long".to_owned(), &content[..]), ("other".to_owned(), &b"secret"[..])]);
    let files: Vec<_> = files.iter().map(|(path, content)| (path.as_str(), *content)).collect();
    let bench = bench(Link { key: "d/".into(), ..Default::default() }, &files).await;

    let (mut names, mut place) = (Vec::new(), String::new());
    loop {
        let html = page(&bench, &place).await;
        let links = html.split("<bdi><a href=").skip(1);
        names.extend(links.filter_map(|link| Some(link.split_once('>')?.1.split_once('<')?.0.to_owned())));
        let Some((_, more)) = html.split_once("/?page=") else { break };
        place = format!("/?page={}", more.split('"').next().unwrap());
    }
    let mut want: Vec<_> = (0..20).map(|number| format!("{number:02}")).collect();
    want.push("sub/".to_owned());
    assert_eq!(names, want);
    assert!(page(&bench, "/sub/").await.contains(&format!("href=\"{URL}/sub/long\"")));
    assert!(visit(&bench, "GET", "/sub/long", "").await.body == content);
    assert_eq!(visit(&bench, "GET", "/sub/none", "").await.status, 404);

    let before = used(&bench);
    let head = visit(&bench, "HEAD", "?zip", "").await;
    assert_eq!((head.header("content-type"), head.header("content-length")), (Some("application/zip"), None));
    let zip = visit(&bench, "GET", "?zip", "").await;
    assert_eq!(zip.header("content-disposition"), Some("attachment; filename*=UTF-8''d.zip"));
    let zip = joined(&zip);
    assert_eq!(used(&bench), before + 1);
    let has = |bytes: &[u8]| zip.windows(bytes.len()).filter(|window| *window == bytes).count();
    // Once before the content, and once in the list at the end.
    assert_eq!((has(b"d/00"), has(b"d/19"), has(b"d/sub/long"), has(b"secret")), (2, 2, 2, 0));
    assert_eq!(has(&content[..0xffff]), 1, "the first block of the long file");
    assert_eq!(zip[zip.len() - 22..][..12], *b"PK\x05\x06\0\0\0\0\x15\0\x15\0");
    // A zip with such a file broke off in the middle, each time.
    bench.cluster.world.lock().metadata.forbidden = "/bucket/d/00".to_owned();
    let zip = joined(&visit(&bench, "GET", "?zip", "").await);
    assert_eq!(zip[zip.len() - 22..][..12], *b"PK\x05\x06\0\0\0\0\x15\0\x15\0");
    let has = |bytes: &[u8]| zip.windows(bytes.len()).filter(|window| *window == bytes).count();
    assert_eq!((has(b"d/00"), has(b"d-INCOMPLETE.txt"), has(b":\n\n00\n")), (0, 2, 1));
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn passwords_and_limits_hold() {
    let link = Link { key: "a".into(), password: "sesame".into(), limit: Some(2) };
    let bench = bench(link, &[("a", b"hello")]).await;
    // ":sesame" and ":wrong"
    let (right, wrong) = ("authorization: Basic OnNlc2FtZQ==\r\n", "authorization: Basic Ondyb25n\r\n");
    for headers in ["", wrong] {
        let refused = visit(&bench, "GET", "/a", headers).await;
        assert_eq!(refused.status, 401);
        assert!(refused.header("www-authenticate").unwrap().starts_with("Basic "), "browsers ask for it");
    }
    for _ in 0..2 {
        assert_eq!(visit(&bench, "GET", "", right).await.status, 200, "looking at the page costs nothing");
        let answer = visit(&bench, "GET", "/a", &format!("{right}range: bytes=1-2\r\n")).await;
        assert_eq!((answer.status, answer.body.as_slice()), (200, &b"hello"[..]), "it is given as a whole");
        assert_eq!(answer.header("accept-ranges"), Some("none"));
    }
    for behind in ["", "/a"] {
        assert_eq!(visit(&bench, "GET", behind, right).await.status, 410);
    }
    bench.stop().await;
}

/// A member of the metadata service may not know a new link yet. Guesses wait for that too.
#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_link_is_asked_for_twice() {
    let bench = bench(Link::default(), &[]).await;
    let opened = || bench.cluster.world.lock().metadata.links_opened;
    for malformed in ["/s/ab", "/s/", &format!("{URL}00"), &URL.replace("ab", "xy")] {
        assert_eq!(bench.ask_raw(&format!("GET {malformed}"), "", b"").await.status, 404, "{malformed}");
    }
    assert_eq!(opened(), 0);
    let guess = URL.replace("ab", "ac");
    assert_eq!(bench.ask_raw(&format!("GET {guess}"), "", b"").await.status, 404);
    assert_eq!(opened(), 2);
    bench.stop().await;
}

/// All people behind a proxy had its address. If one of them guessed the password of a link, all had to wait.
#[tokio::test(flavor = "multi_thread")]
async fn people_behind_a_trusted_proxy_have_addresses_of_their_own() {
    let proxy = TrustedProxies::new(&["127.0.0.1".to_owned()]).unwrap();
    for (trusted, address) in [(TrustedProxies::default(), [127_u8, 0, 0, 1]), (proxy, [203, 0, 113, 9])] {
        let bench = Bench::behind(trusted).await;
        bench.cluster.world.lock().metadata.links.insert(SECRET.to_vec().into(), Link::default());
        // The visitor has invented the first address, and the proxy has written the second one.
        visit(&bench, "GET", "", "x-forwarded-for: 198.51.100.1, 203.0.113.9\r\n").await;
        let visitors = bench.cluster.world.lock().metadata.visitors.clone();
        assert_eq!(visitors, [address.to_vec()]);
        bench.stop().await;
    }
}

/// People with a link take no places and no memory of users, however many they are.
#[tokio::test(flavor = "multi_thread")]
async fn visitors_who_never_read_do_not_stop_users() {
    let content = data(2 * MIB, 3);
    let bench = bench(Link { key: "a".into(), ..Default::default() }, &[("a", &content)]).await;
    // Many at the same time. The last of them wait for a place, because all come from one network, and the first are ended
    // after a while because they read nothing.
    let path = format!("{URL}/a");
    let visitors = (0..MAX_LINK_REQUESTS).map(|_| bench.ask_and_never_read(&path, ""));
    let silent: Vec<_> = stream::iter(visitors).buffer_unordered(64).collect().await;
    let (visitor, user) = tokio::join!(visit(&bench, "GET", "/a", ""), bench.ask("GET /b/bucket/a", "", b""));
    assert_eq!(visitor.status, 429);
    assert!(user.body == content);
    drop(silent);
    bench.stop().await;
}
