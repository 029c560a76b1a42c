//! What the page for link recipients asks of a gateway, and that nothing else can run on its origin.

use dfs_client::v1::UploadAllowance;
use fake_cluster::metadata::Link;
use serde_json::json;

use crate::bench::{Answer, Bench, KEY};
use crate::links::{URL, bench, used, visit};

/// A browser's navigation.
const TAB: &str = "sec-fetch-dest: document\r\nsec-fetch-site: cross-site\r\n";
/// `:sesame` and `:wrong`.
const RIGHT: &str = "authorization: Basic OnNlc2FtZQ==\r\n";
const WRONG: &str = "authorization: Basic Ondyb25n\r\n";
/// One pixel.
const GIF: &[u8] = b"GIF89a\x01\0\x01\0\x80\0\0\xff\xff\xff\0\0\0,\0\0\0\0\x01\0\x01\0\0\x02\x02D\x01\0;";

fn link(key: &str) -> Link {
    Link { key: key.into(), ..Default::default() }
}

async fn get(bench: &Bench, behind: &str, headers: &str) -> Answer {
    visit(bench, "GET", behind, headers).await
}

/// The code of the error that the page is to show.
#[track_caller]
fn refusal(page: &Answer) -> Option<String> {
    assert_eq!(page.header("www-authenticate"), None, "the browser would prompt");
    let html = std::str::from_utf8(&page.body).unwrap();
    let (_, rest) = html.split_once("id=\"refusal\">").expect("the recipient's page");
    let error: serde_json::Value = serde_json::from_str(rest.split_once("</script>").unwrap().0).unwrap();
    error["code"].as_str().map(str::to_owned)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_browser_gets_the_page_and_programs_get_the_list() {
    let bench = bench(link("d/"), &[("d/sub/holiday.txt", b"hello")]).await;
    for behind in ["", "/", "/sub/"] {
        let page = get(&bench, behind, TAB).await;
        assert_eq!((page.status, refusal(&page)), (200, None), "{behind}");
        assert_eq!(page.header("cache-control"), Some("no-store"));
        let policy = page.header("content-security-policy").unwrap();
        for wanted in ["default-src 'none'", "frame-ancestors 'none'", "require-trusted-types-for 'script'"] {
            assert!(policy.contains(wanted), "{policy}");
        }
        assert!(!policy.contains("unsafe-inline") && !policy.contains("sandbox"), "{policy}");
    }
    for (behind, headers) in [("/sub/", "accept: text/html\r\n"), ("/sub/?plain", TAB)] {
        let html = String::from_utf8(get(&bench, behind, headers).await.body).unwrap();
        assert!(html.contains("holiday.txt") && !html.contains("<script"), "{html}");
    }
    assert_eq!(used(&bench), 0);
    assert_eq!(get(&bench, "/sub/holiday.txt", TAB).await.body, b"hello");
    assert_eq!(get(&bench, "?zip", TAB).await.header("content-type"), Some("application/zip"));
    let missing = get(&bench, "/none.txt", TAB).await;
    assert_eq!((missing.status, refusal(&missing).as_deref()), (404, Some("not_found")));

    let html = String::from_utf8(get(&bench, "", TAB).await.body).unwrap();
    let assets = html.split('"').filter(|text| text.starts_with("/s/assets/"));
    let first_script = html.split("<script type=\"module\" src=\"").nth(1).unwrap();
    assert!(first_script.starts_with("/s/assets/recipient/policy.js"), "`'self'` covers shared scripts too");
    // The journeys run the page's own script.
    for asset in assets.filter(|path| !path.ends_with("/main.js")) {
        assert_eq!(bench.ask_raw(&format!("HEAD {asset}"), "", b"").await.status, 200, "{asset}");
    }
    assert_eq!(bench.ask_raw("GET /s/assets/none.js", "", b"").await.status, 404);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_is_listed_as_json_in_bounded_pages() {
    let long: Vec<_> = (0..130).map(|number| format!("{number:0250}")).collect();
    let keys: Vec<_> = long.iter().map(|name| format!("top/d/sub/{name}")).collect();
    let mut files: Vec<(&str, &[u8])> = keys.iter().map(|key| (key.as_str(), &b""[..])).collect();
    files.extend([("top/d/a.gif", GIF), ("top/other", &b"secret"[..])]);
    let bench = bench(link("top/d/"), &files).await;

    let root = get(&bench, "?json", "").await;
    assert_eq!(root.header("cache-control"), Some("no-store"));
    let mut root = root.json();
    assert!(root["files"][0]["updated_at"].take().as_str().unwrap().ends_with('Z'));
    let file = json!({ "name": "a.gif", "size": GIF.len(), "updated_at": null, "thumbnail": true });
    let want = json!({
        "kind": "folder", "name": "d", "limited": false, "path": "", "folders": ["sub"], "files": [file], "next_page": null,
        "expires_at": null,
    });
    assert_eq!(root, want);

    let (mut names, mut pages, mut cursor) = (Vec::new(), 0, Some(String::new()));
    while let Some(place) = cursor {
        let place = dfs_types::percent::encode(&place, true);
        let page = get(&bench, &format!("/sub/?json&page={place}"), "").await.json();
        let files = page["files"].as_array().unwrap();
        names.extend(files.iter().map(|file| file["name"].as_str().unwrap().to_owned()));
        cursor = page["next_page"].as_str().map(str::to_owned);
        pages += 1;
    }
    assert!(names == long && pages > 1, "{} names in {pages} pages", names.len());
    let missing = get(&bench, "/none/?json", "").await;
    assert_eq!((missing.status, &missing.json()["code"]), (404, &json!("not_found")));
    assert_eq!(used(&bench), 0);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_of_a_file_or_folder_learns_when_the_link_expires() {
    for key in ["d/", "d/a.gif"] {
        let bench = bench(link(key), &[("d/a.gif", GIF)]).await;
        bench.cluster.world.lock().metadata.links_expire_unix_ms = 4_102_444_800_000;
        let facts = get(&bench, "?json", "").await.json();
        assert!(facts["expires_at"].as_str().unwrap().starts_with("2100-01-01T00:00:00"), "{facts}");
        bench.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn previews_and_thumbnails_are_audited_and_are_no_downloads() {
    let bench = bench(link("d/a.gif"), &[("d/a.gif", GIF), ("d/b.gif", GIF)]).await;
    let facts = get(&bench, "?json", "").await.json();
    assert_eq!((&facts["kind"], &facts["file"]["name"]), (&json!("file"), &json!("a.gif")));
    let part = get(&bench, "/a.gif?preview", "range: bytes=0-2\r\n").await;
    assert_eq!((part.status, part.body.as_slice()), (206, &b"GIF"[..]));
    assert_eq!(part.header("content-type"), Some("application/octet-stream"), "it was stored as text/html");
    let thumbnail = get(&bench, "/a.gif?thumbnail", "").await;
    assert_eq!(thumbnail.status, 200, "{thumbnail:?}");
    assert!(thumbnail.header("content-type").unwrap().starts_with("image/"));
    for other in ["/b.gif?preview", "/b.gif?thumbnail"] {
        assert_eq!(get(&bench, other, "").await.status, 404, "{other}");
    }
    assert_eq!(used(&bench), 0);
    assert_eq!(bench.cluster.world.lock().metadata.later_parts, 2);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn looking_at_a_limited_link_shows_no_content_and_costs_nothing() {
    let bench = bench(Link { limit: Some(1), ..link("d/") }, &[("d/a.gif", GIF)]).await;
    assert_eq!(get(&bench, "", TAB).await.status, 200);
    let facts = get(&bench, "?json", "").await.json();
    assert_eq!((&facts["limited"], &facts["files"][0]["thumbnail"]), (&json!(true), &json!(false)));
    for behind in ["/a.gif?preview", "/a.gif?thumbnail", "/a.gif?thumbnail=viewer"] {
        let refused = get(&bench, behind, "").await;
        assert_eq!((refused.status, &refused.json()["code"]), (403, &json!("no_previews")), "{behind}");
    }
    assert_eq!(get(&bench, "/a.gif", "").await.body, GIF);
    let page = get(&bench, "", TAB).await;
    assert_eq!((page.status, refusal(&page).as_deref()), (410, Some("used_up")));
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_becomes_a_cookie_that_every_gateway_takes() {
    let locked = || Link { password: "sesame".into(), ..link("d/") };
    let (first, second) = (bench(locked(), &[]).await, bench(locked(), &[("d/a.gif", GIF)]).await);
    for behind in ["", "/a.gif", "?zip"] {
        let page = get(&first, behind, TAB).await;
        assert_eq!((page.status, refusal(&page).as_deref()), (401, Some("needs_password")), "{behind}");
    }
    for (behind, headers, code) in [
        ("?json", "", "needs_password"),
        ("/a.gif?thumbnail", "", "needs_password"),
        ("/a.gif?preview", "", "needs_password"),
        ("?unlock", WRONG, "wrong_password"),
    ] {
        let refused = get(&first, behind, headers).await;
        assert_eq!((refused.status, &refused.json()["code"]), (401, &json!(code)), "{behind}");
        assert_eq!((refused.header("www-authenticate"), refused.header("set-cookie")), (None, None));
    }
    for (headers, prompts) in [("", true), ("origin: http://x\r\n", false)] {
        let put = visit(&first, "PUT", "/new", &format!("{headers}content-length: 0\r\n")).await;
        assert_eq!((put.status, put.header("www-authenticate").is_some()), (401, prompts));
    }

    let behind_tls = get(&first, "?unlock", &format!("{RIGHT}x-forwarded-proto: https\r\n")).await;
    assert!(behind_tls.header("set-cookie").unwrap().ends_with("; Secure"));
    let unlocked = get(&first, "?unlock", RIGHT).await;
    let (pair, attributes) = unlocked.header("set-cookie").unwrap().split_once("; ").unwrap();
    assert_eq!((unlocked.status, attributes), (204, format!("Path={URL}; HttpOnly; SameSite=Lax").as_str()));

    assert!(!pair.contains("c2VzYW1l"), "the password in base64");

    let cookie = format!("cookie: {pair}\r\n");
    for behind in ["", "?json", "?zip", "/a.gif", "/a.gif?preview", "/a.gif?thumbnail"] {
        let answer = get(&second, behind, &format!("{cookie}sec-fetch-site: same-origin\r\n")).await;
        assert_eq!(answer.status, 200, "{behind}");
    }
    for (behind, headers, status, why) in [
        ("/a.gif", TAB, 200, "from a mail"),
        ("/a.gif", WRONG, 200, "the browser adds the password of another link"),
        ("?unlock", WRONG, 401, "the cookie does not vouch for what was typed"),
        (
            "/a.gif",
            "sec-fetch-dest: image\r\nsec-fetch-site: same-site\r\n",
            401,
            "a published site embeds it",
        ),
    ] {
        assert_eq!(get(&second, behind, &format!("{cookie}{headers}")).await.status, status, "{why}");
    }
    let (name, _) = pair.split_once('=').unwrap();
    let wrong = get(&second, "?json", &format!("cookie: {name}=d3Jvbmc\r\n")).await;
    assert_eq!(wrong.json()["code"], "needs_password", "as with one that has expired");
    second.cluster.world.lock().metadata.links.clear();
    assert_eq!(get(&second, "/a.gif", &cookie).await.status, 404, "the cookie ends with the link");
    tokio::join!(first.stop(), second.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_of_an_upload_link_learns_its_limits_and_no_name() {
    let bench = bench(Link { password: "sesame".into(), ..link("d/") }, &[("d/a.gif", GIF)]).await;
    let allowance = UploadAllowance { bytes_left: 1000, files_left: 3, ..Default::default() };
    bench.cluster.world.lock().metadata.link_allowance = Some(allowance);
    let unlocked = get(&bench, "?unlock", RIGHT).await;
    let cookie = format!("cookie: {}\r\n", unlocked.header("set-cookie").unwrap().split(';').next().unwrap());

    let page = get(&bench, "", &format!("{cookie}{TAB}")).await;
    assert_eq!((page.status, refusal(&page)), (200, None));
    let want = json!({ "kind": "upload", "bytes_left": 1000, "files_left": 3, "expires_at": null });
    assert_eq!(get(&bench, "?json", &cookie).await.json(), want);
    for behind in ["/a.gif", "/a.gif?preview", "/a.gif?thumbnail", "/sub/?json", "?zip"] {
        assert_eq!(get(&bench, behind, &cookie).await.status, 404, "{behind}");
    }
    let put =
        bench.ask_raw(&format!("PUT {URL}/new"), &format!("{cookie}content-length: 2\r\n"), b"hi").await;
    assert_eq!(put.status, 201, "{put:?}");
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_else_can_run_on_the_origin_of_the_page() {
    let bench = bench(link("d/"), &[("d/a.html", b"<script>"), ("d/a.svg", b"<svg/>")]).await;
    let shared =
        ["/a.html", "/a.html?preview", "/a.svg?preview", "?json", "?zip"].map(|end| format!("{URL}{end}"));
    // The first CID holds its own content, `<script>`.
    let others =
        ["/ipfs/bafkqacb4onrxe2lqoq7a?filename=a.html", "/ipfs/x", "/b/bucket/d/a.html", "/health", "/none"];
    for path in shared.iter().map(String::as_str).chain(others) {
        let answer = bench.ask_raw(&format!("GET {path}"), &format!("{KEY}{TAB}"), b"").await;
        assert_eq!(answer.header("content-security-policy"), Some("sandbox"), "{path}");
        assert_eq!(answer.header("x-content-type-options"), Some("nosniff"), "{path}");
    }
    assert_eq!(get(&bench, "/a.html", "service-worker: script\r\n").await.status, 400);

    // Where published scripts run, there are no links.
    let opened = bench.cluster.world.lock().metadata.links_opened;
    let site = format!("x-forwarded-host: bafkqaaa.ipfs.localhost\r\n{TAB}");
    for path in [URL, "/s/assets/logo.svg"] {
        assert_ne!(bench.ask_raw(&format!("GET {path}"), &site, b"").await.status, 200, "{path}");
    }
    assert_eq!(bench.cluster.world.lock().metadata.links_opened, opened);
    bench.stop().await;
}
