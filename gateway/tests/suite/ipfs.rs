//! Published files, as browsers, curl and programs of IPFS ask for them. Nobody here shows a credential.

use dfs_types::limits::MAX_IPFS_REQUESTS;
use futures::{StreamExt as _, stream};
use ipfs_content::{FolderBlocks, publish_file, publish_folder, send_folder};
use ipfs_format::{
    Cid, DAG_PB, Entry, FileDigester, Profile, as_v1, car, check, digest_of, folder, parse_cid, sha256,
    symlink,
};
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::bench::{self, Answer, Bench, data};

const MIB: usize = 1 << 20;
const PROFILE: Profile = Profile::UnixfsV0_2015;

async fn put(bench: &Bench, path: &str, content: &[u8]) {
    let put = bench.ask(&format!("PUT /b/bucket/{path}"), "", content).await;
    assert_eq!(put.status, 201, "{path}: {put:?}");
}

async fn publish(bench: &Bench, path: &str, content: &[u8]) -> Cid {
    put(bench, path, content).await;
    let file = format!("/bucket/{path}");
    let done = publish_file(&bench.cluster.client, file.into(), PROFILE, |_| {}).await.unwrap();
    PROFILE.file_cid(&done.root[..].try_into().unwrap(), done.size)
}

async fn get(bench: &Bench, path: &str, headers: &str) -> Answer {
    let answer = bench.ask_raw(&format!("GET {path}"), headers, b"").await;
    assert_eq!(answer.header("access-control-allow-origin"), Some("*"), "{path}: {answer:?}");
    let depends_on = "accept, x-forwarded-host, x-forwarded-proto";
    assert_eq!(answer.header("vary"), Some(depends_on), "{path}: {answer:?}");
    answer
}

/// The body of an answer whose length nobody has said.
fn joined(answer: &Answer) -> Vec<u8> {
    assert_eq!(answer.header("transfer-encoding"), Some("chunked"), "{answer:?}");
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
async fn a_file_is_read_by_its_cid_while_it_is_published() {
    let bench = Bench::start().await;
    let content = data(3 * MIB + 5, 1);
    let mut digester = FileDigester::new(PROFILE);
    digester.push(&content);
    let file = digester.finish();
    let path = format!("/ipfs/{}", file.cid());
    assert_eq!(get(&bench, &path, "").await.status, 404);
    assert_eq!(get(&bench, &path, "cache-control: only-if-cached\r\n").await.status, 412);
    assert_eq!(publish(&bench, "f", &content).await, file.cid());

    let named = get(&bench, &format!("{path}?filename=style.css"), "").await;
    assert_eq!(named.header("content-type"), Some("text/css; charset=utf-8"), "it was stored as text/plain");
    let whole = get(&bench, &path, "").await;
    assert!(whole.status == 200 && whole.body == content, "{}", whole.status);
    let etag = format!("\"{}\"", file.cid());
    for (name, want) in [
        ("etag", etag.as_str()),
        ("content-type", "text/plain"),
        ("cache-control", "public, max-age=29030400, immutable"),
        ("x-ipfs-path", path.as_str()),
        ("x-ipfs-roots", &path["/ipfs/".len()..]),
        ("content-security-policy", "sandbox"),
        ("x-content-type-options", "nosniff"),
    ] {
        assert_eq!(whole.header(name), Some(want), "{name}");
    }
    let part = get(&bench, &path, "range: bytes=262140-262150\r\n").await;
    assert!(part.status == 206 && part.body == content[262_140..262_151], "{}", part.status);
    assert_eq!(get(&bench, &path, &format!("if-none-match: {etag}\r\n")).await.status, 304);
    let head = bench.ask_raw(&format!("HEAD {path}"), "", b"").await;
    assert_eq!(head.header("content-length"), Some(content.len().to_string().as_str()));

    // A client that trusts nobody gets every block and checks it.
    for (index, digest) in file.data.as_chunks::<32>().0.iter().enumerate() {
        let place = file.layout.place(index as u64).unwrap();
        let cid = PROFILE.cid(file.layout.codec(place), digest);
        let raw = get(&bench, &format!("/ipfs/{cid}?format=raw"), "").await;
        assert!(raw.status == 200 && check(&cid, &raw.body), "{place:?}: {}", raw.status);
        let range = format!("accept: application/vnd.ipld.raw\r\nrange: bytes=3-{}\r\n", raw.body.len() - 2);
        let part = get(&bench, &format!("/ipfs/{cid}"), &range).await;
        assert!(part.status == 206 && part.body == raw.body[3..raw.body.len() - 1], "{place:?}");
    }

    // A moment ago it was public, and the gateway still knows that.
    bench.cluster.world.lock().metadata.forbidden = "/bucket/f".to_owned();
    assert_eq!(get(&bench, &path, "").await.status, 404, "no key would help");
    bench.cluster.world.lock().metadata.forbidden.clear();

    bench.cluster.world.lock().metadata.published[0].ended = true;
    // It is remembered for a moment.
    bench::wait(async { while get(&bench, &path, "range: bytes=0-0\r\n").await.status != 404 {} }).await;
    bench.stop().await;
}

/// Errors of the cluster went to everybody as they were, with the addresses of its servers.
#[tokio::test(flavor = "multi_thread")]
async fn strangers_are_not_told_what_is_wrong_inside() {
    let bench = Bench::start().await;
    let cid = publish(&bench, "f", &data(MIB, 2)).await;
    bench.cluster.world.lock().metadata.published[0].data[0] ^= 1;
    let answer = get(&bench, &format!("/ipfs/{cid}?format=raw"), "").await;
    let problem: serde_json::Value = serde_json::from_slice(&answer.body).unwrap();
    assert_eq!((answer.status, problem["code"].as_str()), (500, Some("integrity")));
    assert_eq!(problem["detail"], "what was found is damaged, or is not what this CID stands for");
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_is_a_site_a_list_or_an_archive() {
    let bench = Bench::start().await;
    for (path, content) in [("site/index.html", "<p>hello"), ("site/d/1.json", "{}"), ("site/d/ä b", "text")]
    {
        put(&bench, &path.replace("ä b", "%C3%A4%20b"), content.as_bytes()).await;
    }
    let done = publish_folder(&bench.cluster.client, "/bucket/site", PROFILE, |_, _| {}).await.unwrap();
    let cid = PROFILE.folder_cid(&done.root[..].try_into().unwrap());
    let root = format!("/ipfs/{cid}");
    for (path, place) in [("", "/"), ("/d?x=1", "/d/?x=1")] {
        let moved = get(&bench, &format!("{root}{path}"), "").await;
        assert_eq!((moved.status, moved.header("location")), (301, Some(format!("{root}{place}").as_str())));
    }
    let page = get(&bench, &format!("{root}/"), "").await;
    assert_eq!((page.status, page.body.as_slice()), (200, &b"<p>hello"[..]));
    assert_eq!(page.header("etag"), Some(format!("\"{cid}\"").as_str()));
    assert_eq!(get(&bench, &format!("{root}/d/%C3%A4%20b"), "").await.body, b"text");
    assert_eq!(get(&bench, &format!("{root}/d/none"), "").await.status, 404);
    let list = get(&bench, &format!("{root}/d/"), "").await;
    let text = String::from_utf8(list.body).unwrap();
    assert!(text.contains(&format!("href=\"{root}/d/1.json\"")) && text.contains(">ä b</a>"), "{text}");

    let answer = get(&bench, &format!("{root}?format=tar"), "").await;
    let known = format!("if-none-match: {}\r\n", answer.header("etag").unwrap());
    assert_eq!(get(&bench, &format!("{root}?format=tar"), &known).await.status, 304);
    let tar = joined(&answer);
    let has = |text: &str| tar.windows(text.len()).any(|window| window == text.as_bytes());
    assert!(has(&format!("{cid}/d/1.json")) && has("<p>hello") && tar.len().is_multiple_of(512));

    for (path, is_whole) in [("", true), ("/d/1.json", false)] {
        let answer = get(&bench, &format!("{root}{path}?format=car"), "").await;
        let known = format!("if-none-match: {}\r\n", answer.header("etag").unwrap());
        assert_eq!(get(&bench, &format!("{root}{path}?format=car"), &known).await.status, 304);
        assert_eq!(
            get(&bench, &format!("{root}{path}?format=car&dag-scope=block"), &known).await.status,
            200
        );
        assert_eq!(
            answer.header("content-type"),
            Some("application/vnd.ipld.car; version=1; order=dfs; dups=n")
        );
        let mut reader = car::Reader::new();
        reader.push(&joined(&answer));
        let blocks: Vec<_> = reader.by_ref().map(Result::unwrap).collect();
        reader.finish().unwrap();
        assert!(blocks.iter().all(|(cid, block)| check(cid, block)));
        // Two folders, and the files in them or the one that was asked for.
        assert_eq!((blocks.len(), blocks[0].0), (if is_whole { 5 } else { 3 }, cid), "{path}");
    }
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_in_the_denylist_is_given_out_in_no_form() {
    const GONE: &[u8] = b"the operator has listed this";
    const ILLEGAL: &[u8] = b"a court has listed this";
    let [gone, illegal] = [GONE, ILLEGAL].map(|content| {
        let mut digester = FileDigester::new(PROFILE);
        digester.push(content);
        digester.finish().cid()
    });
    let list = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(list.path(), format!("/ipfs/{gone}\n/ipfs/{illegal} gateway_status:451\n")).unwrap();
    let bench = Bench::with_denylist(list.path().to_owned()).await;
    put(&bench, "site/gone", GONE).await;
    put(&bench, "site/illegal", ILLEGAL).await;
    put(&bench, "site/open", b"hello").await;
    let done = publish_folder(&bench.cluster.client, "/bucket/site", PROFILE, |_, _| {}).await.unwrap();
    let site = PROFILE.folder_cid(&done.root[..].try_into().unwrap());

    for (path, want) in [
        (gone.to_string(), 410),
        (as_v1(&gone).to_string(), 410),
        (format!("{site}/gone"), 410),
        (illegal.to_string(), 451),
        (format!("{site}/illegal"), 451),
        (format!("{site}/open"), 200),
    ] {
        for query in ["", "?format=raw", "?format=car", "?format=tar"] {
            assert_eq!(get(&bench, &format!("/ipfs/{path}{query}"), "").await.status, want, "{path}{query}");
        }
    }
    let providers = get(&bench, &format!("/routing/v1/providers/{gone}"), "").await;
    assert_eq!(providers.json(), json!({"Providers": []}));

    // An archive of the folder breaks off. That can happen before its head is sent, and with an error of the connection.
    for form in ["car", "tar"] {
        let (mut connection, mut got) = (bench.connect().await, Vec::new());
        let request =
            format!("GET /ipfs/{site}?format={form} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n");
        connection.write_all(request.as_bytes()).await.unwrap();
        let _ = bench::wait(connection.read_to_end(&mut got)).await;
        let text = String::from_utf8_lossy(&got);
        assert!(text.is_empty() || text.starts_with("HTTP/1.1 200"), "{form}: {text}");
        assert!(!text.ends_with("\r\n0\r\n\r\n") && !text.contains("has listed this"), "{form}: {text}");
    }
    bench.stop().await;
}

/// Somebody who unpacks an archive must write nothing through a link, and must not get one that leads to other files.
#[tokio::test(flavor = "multi_thread")]
async fn symbolic_links_come_last_in_an_archive() {
    let bench = Bench::start().await;
    let file = publish(&bench, "f", b"hello").await;
    let entry = |name: &str, cid: Cid| Entry { name: name.to_owned(), cid, dag_size: 1 };
    let below = folder(PROFILE, vec![entry("f", file)]).unwrap();
    let [(inside, first), (outside, second)] = ["d/f", "../f"].map(|path| symlink(PROFILE, path));
    let entries = vec![entry("a", inside), entry("b", outside), entry("d", below.cid)];
    let all = folder(PROFILE, entries).unwrap();
    let links = [first, second].map(|block| (sha256(&block), block));
    let blocks = links.into_iter().chain(below.blocks).chain(all.blocks).collect();
    let (root, dag_size) = (digest_of(&all.cid).unwrap(), all.dag_size);
    let published = FolderBlocks { root, size: 5, dag_size, blocks };
    send_folder(&bench.cluster.client, "/bucket/d/", PROFILE, published).await.unwrap();

    let link = get(&bench, &format!("/ipfs/{}/a", all.cid), "").await;
    assert_eq!((link.status, link.header("content-type")), (200, Some("inode/symlink")));
    assert_eq!((&link.body[..], link.header("etag")), (&b"d/f"[..], Some(format!("\"{inside}\"").as_str())));
    let tar = joined(&get(&bench, &format!("/ipfs/{}?format=tar", all.cid), "").await);
    let heads = tar.chunks(512).filter(|block| block[257..].starts_with(b"ustar"));
    let found = heads.map(|head| {
        let name = head.split(|byte| *byte == 0).next().unwrap();
        (String::from_utf8_lossy(name).into_owned(), char::from(head[156]))
    });
    let want = [("", '5'), ("/d", '5'), ("/d/f", '0'), ("/a", '2')];
    assert!(found.eq(want.map(|(name, kind)| (format!("{}{name}", all.cid), kind))));
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_cid_has_a_site_of_its_own() {
    let bench = Bench::start().await;
    let cid = publish(&bench, "a.html", b"<script>").await;
    let alone = format!("{}.ipfs.localhost", as_v1(&cid));
    let moved = get(&bench, &format!("/ipfs/{cid}?a=b"), "x-forwarded-host: localhost:80\r\n").await;
    let want = format!("http://{alone}:80/?a=b");
    assert_eq!((moved.status, moved.header("location")), (301, Some(want.as_str())));
    // A program that checks blocks needs no site.
    let raw = get(&bench, &format!("/ipfs/{cid}?format=raw"), "x-forwarded-host: localhost\r\n").await;
    assert_eq!(raw.status, 200);
    // Keys of IPNS are written in capital letters too, which no host name has.
    let old = "/ipns/12D3KooWRBy97UB99e3J6hiPesre1MZeuNQvfan4gBziswrRJsNK/a?b";
    let new = "k51qzi5uqu5dlvj2baxnqndepeb86cbk3ng7n3i46uzyxzyqj2xjonzllnv0v8";
    let moved = get(&bench, old, "").await;
    assert_eq!((moved.status, moved.header("location")), (302, Some(format!("/ipns/{new}/a?b").as_str())));
    let moved = get(&bench, old, "x-forwarded-host: localhost\r\n").await;
    let want = format!("http://{new}.ipns.localhost/a?b");
    assert_eq!((moved.status, moved.header("location")), (301, Some(want.as_str())));
    let host = format!("x-forwarded-host: {alone}\r\n");
    let page = get(&bench, "/", &host).await;
    assert_eq!((page.status, page.body.as_slice()), (200, &b"<script>"[..]));
    assert_eq!(page.header("content-security-policy"), None);
    // Files of users are not there.
    for path in ["/b/bucket/a.html", "/health", &format!("/ipfs/{cid}")] {
        assert_eq!(get(&bench, path, &format!("{host}{}", bench::KEY)).await.status, 404, "{path}");
    }
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn others_learn_who_has_a_cid() {
    let bench = Bench::start().await;
    let cid = publish(&bench, "f", b"hello").await;
    let found = get(&bench, &format!("/routing/v1/providers/{cid}"), "").await.json();
    let provider = &found["Providers"][0];
    // The bench calls the gateway `x`.
    assert_eq!(provider["Addrs"], json!(["/dns/x/tcp/80/http"]), "{found}");
    assert_eq!(provider["Protocols"], json!(["transport-ipfs-gateway-http"]));
    let own =
        get(&bench, &format!("/routing/v1/peers/{}", provider["ID"].as_str().unwrap()), "").await.json();
    assert_eq!(own["Peers"][0], *provider);
    let other = as_v1(&parse_cid("QmUNLLsPACCz1vLxQVkXqqLX5R1X345qqfHbsf67hvA3Nn").unwrap());
    let none = get(&bench, &format!("/routing/v1/providers/{other}"), "").await;
    assert_eq!((none.status, none.json()), (200, json!({"Providers": []})));
    assert_eq!(get(&bench, "/routing/v1/providers/QmWrong", "").await.status, 422);

    // With this, programs find out what a gateway can do.
    for path in ["/ipfs/bafkqaaa", "/ipfs/bafkqaaa?format=raw"] {
        let probe = get(&bench, path, "").await;
        assert_eq!((probe.status, probe.body.len()), (200, 0), "{path}");
    }
    assert_eq!(bench.ask_raw("OPTIONS /ipfs/bafkqaaa", "", b"").await.status, 204);
    assert_eq!(get(&bench, "/ipfs/bafkqaaa", "service-worker: script\r\n").await.status, 400);
    assert_eq!(get(&bench, &format!("/ipfs/{}", PROFILE.cid(DAG_PB, &[7; 32])), "").await.status, 404);
    assert_eq!(bench.ask_raw("GET /ipfs-bridge/peers", "", b"").await.status, 401);
    assert_eq!(bench.ask("GET /ipfs-bridge/peers", "", b"").await.status, 409, "there is no bridge");
    let connected = bench.ask("POST /ipfs-bridge/connect?address=/ip4/127.0.0.1/tcp/22", "", b"").await;
    assert_eq!(connected.status, 403, "she is no administrator");
    bench.stop().await;
}

/// Each of them once held some blocks as a whole, which nobody counted.
#[tokio::test(flavor = "multi_thread")]
async fn archives_have_all_blocks_while_others_take_the_memory() {
    let bench = Bench::start().await;
    let content = data(2 * MIB, 4);
    let path = format!("/ipfs/{}?format=car", publish(&bench, "f", &content).await);
    let readers = (0..100).map(|_| bench.ask_and_never_read(&path, ""));
    let silent: Vec<_> = stream::iter(readers).buffer_unordered(32).collect().await;
    let mut reader = car::Reader::new();
    reader.push(&joined(&get(&bench, &path, "").await));
    let blocks: Vec<_> = reader.by_ref().map(Result::unwrap).collect();
    reader.finish().unwrap();
    assert!(blocks.len() == 9 && blocks.iter().all(|(cid, block)| check(cid, block)));
    drop(silent);
    bench.stop().await;
}

/// Readers of published files take no places and no memory of users.
#[tokio::test(flavor = "multi_thread")]
async fn readers_who_never_read_do_not_stop_users() {
    let bench = Bench::start().await;
    let content = data(2 * MIB, 3);
    let path = format!("/ipfs/{}", publish(&bench, "f", &content).await);
    let readers = (0..MAX_IPFS_REQUESTS).map(|_| bench.ask_and_never_read(&path, ""));
    let silent: Vec<_> = stream::iter(readers).buffer_unordered(64).collect().await;
    let (reader, user) = tokio::join!(get(&bench, &path, ""), bench.ask("GET /b/bucket/f", "", b""));
    assert_eq!(reader.status, 429);
    assert!(user.body == content);
    drop(silent);
    bench.stop().await;
}
