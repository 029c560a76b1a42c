//! `dfsctl add` and its neighbours. Content by its CID comes from a small gateway in this process.

use std::collections::BTreeMap;

use axum::Router;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::routing::get;
use bytes::Bytes;
use dfs_client::{Client, Config};
use ipfs_content::Published;
use ipfs_format::parse_cid;
use serde_json::Value;
use tokio::net::TcpListener;
use transport::Role;

use super::{MIB, Shell, content, fake, interrupt, tree};

/// Starts a gateway that gives out blocks, and writes its address into dfsctl.toml. For the block `hangs_at` it never answers.
async fn start_gateway(shell: &Shell, hangs_at: &str) {
    let config = Config::new(fake::CLUSTER, shell.cluster.metadata.clone(), Vec::new(), String::new());
    let client = Client::for_gateway(config, shell.cluster.tls(Role::Gateway, "g1")).unwrap();
    let published = Published::new(client);
    let hangs_at = hangs_at.to_owned();
    let answer = move |Path(cid): Path<String>| {
        let (published, hangs) = (published.clone(), cid == hangs_at);
        async move {
            if hangs {
                std::future::pending::<()>().await;
            }
            let block = published.block(&parse_cid(&cid).unwrap(), Bytes::new()).await.unwrap();
            let status = if block.is_some() { StatusCode::OK } else { StatusCode::NOT_FOUND };
            (status, block.unwrap_or_default())
        }
    };
    let routes = Router::new().route("/ipfs/{cid}", get(answer));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move { axum::serve(listener, routes).await });
    let file = shell.dir.path().join("dfsctl.toml");
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, format!("{text}web_url = \"http://{address}\"\n")).unwrap();
}

/// All files of the cluster with their versions.
fn versions(shell: &Shell) -> BTreeMap<String, Option<u64>> {
    let world = shell.cluster.world.lock();
    world.metadata.files.keys().map(|path| (path.clone(), world.metadata.version_of(path))).collect()
}

fn cid(added: &Value) -> &str {
    added["roots"][0]["cid"].as_str().unwrap()
}

/// Each `dfsctl add` of the same folder stored and published all files again, and so did one that was to go on after Ctrl-C.
#[tokio::test(flavor = "multi_thread")]
async fn what_was_added_before_is_not_stored_again() {
    let shell = Shell::new().await;
    shell.write("site/1.json", b"{ \"a\":1 }\n");
    shell.write("site/d/film", &content(9 * MIB));
    shell.write("site/.env", b"secret");
    let add = ["add", "site", "--to", "dfs://bucket/"];
    let first = shell.json(&add).await;
    let stored = versions(&shell);
    assert_eq!(stored.keys().collect::<Vec<_>>(), ["/bucket/site/1.json", "/bucket/site/d/film"]);
    let second = shell.json(&add).await;
    assert_eq!((&second["roots"], versions(&shell)), (&first["roots"], stored.clone()));

    shell.write("site/1.json", b"{ \"a\":2 }\n");
    let refused = shell.run(&add).await;
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && said.contains(cid(&first)) && said.contains("--replace"), "{said}");
    assert_eq!(versions(&shell), stored);
    let third = shell.json(&[&add[..], &["--keep-old"]].concat()).await;
    let changed = versions(&shell);
    assert_ne!(cid(&third), cid(&first));
    assert_ne!(changed["/bucket/site/1.json"], stored["/bucket/site/1.json"]);
    assert_eq!(changed["/bucket/site/d/film"], stored["/bucket/site/d/film"]);
}

/// `dfsctl add` looks like `put`, and published the file without saying so.
#[tokio::test(flavor = "multi_thread")]
async fn publishing_says_that_anyone_can_read_the_file() {
    let shell = Shell::new().await;
    shell.write("a", b"a");
    let add = ["add", "a", "--to", "dfs://bucket/"];
    let added = shell.json(&add).await;
    let with_address = format!("{}  dfs://bucket/a\n", cid(&added));
    let alone = format!("{}\n", cid(&added));
    for (args, printed) in [
        (add.to_vec(), &with_address),
        ([&["ipfs"], &add[..]].concat(), &with_address),
        (vec!["ipfs", "publish", "dfs://bucket/a"], &alone),
    ] {
        let output = shell.run(&args).await;
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(
            said.contains("anyone can now read") && said.contains("dfsctl ipfs unpublish"),
            "{args:?}: {said}"
        );
        assert_eq!(&String::from_utf8_lossy(&output.stdout), printed);
    }
    let quiet = shell.run(&[&add[..], &["--quiet"]].concat()).await;
    assert_eq!((quiet.stdout, quiet.stderr), (alone.into_bytes(), Vec::new()));

    assert_eq!(
        shell.json(&["ipfs", "status", cid(&added)]).await,
        shell.json(&["status", cid(&added)]).await
    );
    shell.ok(&["ipfs", "unpublish", cid(&added)]).await;
    assert_eq!(
        shell.json(&["ipfs", "publications", "dfs://bucket/"]).await["publications"],
        serde_json::json!([])
    );
}

/// `dfsctl status` once said that a deleted file was still stored and published.
#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_file_is_not_published() {
    let shell = Shell::new().await;
    start_gateway(&shell, "").await;
    shell.write("a", b"a");
    let added = shell.json(&["add", "a", "--to", "dfs://bucket/"]).await;
    let status = shell.json(&["status", cid(&added)]).await;
    assert_eq!((&status["local"], &status["published"]), (&true.into(), &true.into()));
    shell.ok(&["rm", "dfs://bucket/a"]).await;
    assert_eq!(shell.json(&["publications", "dfs://bucket/"]).await["publications"][0]["deleted"], true);
    shell.fails(3, &["status", cid(&added)]).await;
}

/// `dfsctl status` said "published no" of a folder inside a published one, although everybody could read it.
#[tokio::test(flavor = "multi_thread")]
async fn a_part_of_a_published_folder_is_published() {
    let shell = Shell::new().await;
    start_gateway(&shell, "").await;
    shell.write("site/d/a", b"a");
    let added = shell.json(&["add", "site", "--to", "dfs://bucket/"]).await;
    let status = shell.json(&["status", &format!("ipfs://{}/d", cid(&added))]).await;
    assert_eq!((&status["kind"], &status["published"]), (&"folder".into(), &true.into()));
}

/// If one file failed, nobody saw the CIDs of the others, and the JSON had another form.
#[tokio::test(flavor = "multi_thread")]
async fn files_that_were_added_have_cids_although_others_failed() {
    let shell = Shell::new().await;
    shell.write("a", b"a");
    shell.write("site/b", b"b");
    shell.write("site/c", b"c");
    shell.cluster.world.lock().metadata.stays_private = "/bucket/site/b".to_owned();
    let add = ["add", "a", "site", "--to", "dfs://bucket/"];
    let output = shell.run(&[&add[..], &["--output", "json"]].concat()).await;
    assert_eq!(output.status.code(), Some(1));
    let added: Value = serde_json::from_slice(&output.stdout).unwrap();
    let count = |name: &str| added[name].as_array().unwrap().len();
    assert_eq!((count("roots"), count("files"), count("failed")), (1, 2, 1), "{added}");
    let why = added["failed"][0]["message"].as_str().unwrap();
    assert!(why.contains("dfs://bucket/site/b is stored, but not published"), "{why}");

    let output = shell.run(&add).await;
    let (printed, said) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert_eq!(printed, format!("{}  dfs://bucket/a\n", cid(&added)));
    assert!(said.contains("dfs://bucket/site has no CID yet"), "{said}");
}

/// If publishing was forbidden, `dfsctl add` stored all files before it said so.
#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_stored_where_nothing_can_be_published() {
    let shell = Shell::new().await;
    shell.write("a", b"a");
    shell.cluster.world.lock().metadata.publishing_refused = "an administrator has forbidden it".to_owned();
    let said = shell.fails(5, &["add", "a", "--to", "dfs://bucket/"]).await;
    assert!(said.contains("an administrator has forbidden it") && said.contains("dfsctl put"), "{said}");
    assert!(versions(&shell).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn content_comes_by_its_cid_as_it_was_added() {
    let shell = Shell::new().await;
    start_gateway(&shell, "").await;
    shell.write("site/1.json", b"{ \"a\":1 }\n");
    shell.write("site/d/film", &content(3 * MIB));
    shell.write("site/empty", b"");
    let added = shell.json(&["add", "site", "--to", "dfs://bucket/"]).await;
    let address = format!("ipfs://{}", cid(&added));
    shell.ok(&["get", &address, "out"]).await;
    assert!(tree(&shell.path("out")) == tree(&shell.path("site")));
    assert_eq!(shell.ok(&["cat", &format!("{address}/1.json?x=y")]).await, b"{ \"a\":1 }\n");
    shell.fails(3, &["cat", &format!("{address}/2.json")]).await;
}

/// After Ctrl-C, `get` of a folder said to run the same command again, and that put a copy into the folder that was begun.
#[tokio::test(flavor = "multi_thread")]
async fn ctrl_c_of_a_folder_by_its_cid_says_what_to_type() {
    let shell = Shell::new().await;
    shell.write("site/1.json", b"1");
    shell.write("site/2.json", b"2");
    let added = shell.json(&["add", "site", "--to", "dfs://bucket/"]).await;
    let files = added["files"].as_array().unwrap();
    let second = files.iter().find(|file| file["path"] == "dfs://bucket/site/2.json").unwrap();
    start_gateway(&shell, second["cid"].as_str().unwrap()).await;
    let address = format!("ipfs://{}", cid(&added));
    let child = shell.command(&["get", &address, "out"]).spawn().unwrap();
    while !shell.path("out/1.json").exists() {
        tokio::task::yield_now().await;
    }
    let said = interrupt(child).await;
    assert!(said.contains(&format!("dfsctl get -T {address} out`")), "{said}");
}

/// The second `pin add` of the same content stored it a second time.
#[tokio::test(flavor = "multi_thread")]
async fn content_is_pinned_once_and_leaves_nothing_when_it_is_removed() {
    let shell = Shell::new().await;
    start_gateway(&shell, "").await;
    shell.write("site/1.json", b"1");
    shell.write("site/2.json", b"2");
    let added = shell.json(&["add", "site", "--to", "dfs://bucket/"]).await;
    let file = added["files"][0]["cid"].as_str().unwrap();
    assert_eq!(shell.json(&["status", file]).await["pinned"], false);
    let before = versions(&shell);
    let pin = shell.json(&["pin", "add", cid(&added)]).await;
    assert_eq!((&pin["state"], &pin["size"]), (&"pinned".into(), &2.into()));
    // `status` once said that a file in a pinned folder is not pinned.
    assert_eq!(shell.json(&["status", file]).await["pinned"], true);
    let again = shell.json(&["pin", "add", cid(&added), "--name", "site"]).await;
    assert_eq!((&again["id"], &again["name"]), (&pin["id"], &"site".into()));
    let listed = shell.json(&["pin", "ls"]).await;
    assert_eq!(listed["pins"], Value::Array(vec![again]));
    shell.ok(&["pin", "rm", cid(&added)]).await;
    assert_eq!(versions(&shell), before);
    shell.fails(3, &["pin", "rm", cid(&added)]).await;
}

/// The pin still said that everybody can have the content, and `pin add` looked for it at others.
#[tokio::test(flavor = "multi_thread")]
async fn a_pin_says_that_it_was_unpublished_and_can_be_published_again() {
    let shell = Shell::new().await;
    start_gateway(&shell, "").await;
    shell.write("site/1.json", b"1");
    shell.write("site/2.json", b"2");
    let added = shell.json(&["add", "site", "--to", "dfs://bucket/"]).await;
    let pin = shell.json(&["pin", "add", cid(&added)]).await;
    let content = || {
        let versions = versions(&shell).into_iter();
        versions.filter(|(path, _)| !path.ends_with("pin.json")).collect::<Vec<_>>()
    };
    let before = content();
    shell.ok(&["unpublish", cid(&added)]).await;
    assert_eq!(shell.json(&["pin", "ls"]).await["pins"][0]["state"], "failed");
    // A `pin add` that failed now removed the pin, and deleted the only copy of its content for good.
    shell.cluster.world.lock().metadata.publishing_refused = "an administrator has forbidden it".to_owned();
    shell.fails(5, &["pin", "add", cid(&added)]).await;
    assert_eq!(content(), before);
    shell.cluster.world.lock().metadata.publishing_refused.clear();
    let again = shell.json(&["pin", "add", cid(&added)]).await;
    assert_eq!((&again["id"], &again["state"]), (&pin["id"], &"pinned".into()));
    assert_eq!(content(), before);
    // Also if only a part of it was unpublished, by its name.
    shell.ok(&["unpublish", &format!("{}/1.json", pin["path"].as_str().unwrap())]).await;
    assert_eq!(shell.json(&["pin", "ls"]).await["pins"][0]["state"], "failed");
    assert_eq!(shell.json(&["pin", "add", cid(&added)]).await["state"], "pinned");
    assert_eq!(content(), before);
}

/// `unpublish` reported success and nothing else, while everybody still got the same CID from another path.
#[tokio::test(flavor = "multi_thread")]
async fn unpublish_names_other_paths_with_the_same_content() {
    let shell = Shell::new().await;
    shell.write("a", b"same");
    shell.write("ab", b"same");
    shell.write("site/c", b"same");
    shell.ok(&["add", "a", "ab", "site", "--to", "dfs://bucket/"]).await;
    let output = shell.run(&["unpublish", "dfs://bucket/a"]).await;
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && said.contains("still published as dfs://bucket/site/c"), "{said}");
    let folder = shell.json(&["unpublish", "dfs://bucket/site"]).await;
    assert_eq!(folder["still_published"][0]["path"], "dfs://bucket/ab", "{folder}");
    let last = shell.json(&["unpublish", "dfs://bucket/ab"]).await;
    assert_eq!(last["still_published"], Value::Array(Vec::new()));
}

/// Who unpublished a folder by its CID also took the files out of a published folder around it.
#[tokio::test(flavor = "multi_thread")]
async fn files_stay_published_as_long_as_a_folder_needs_them() {
    let shell = Shell::new().await;
    shell.write("site/1.json", b"1");
    let added = shell.json(&["add", "site", "--to", "dfs://bucket/all/"]).await;
    let around = shell.json(&["publish", "dfs://bucket/all/"]).await;
    let published = || {
        let world = shell.cluster.world.lock();
        let paths = world.metadata.published.iter().filter(|found| !found.ended);
        paths.map(|found| found.info.path.clone()).collect::<Vec<_>>()
    };
    let output = shell.run(&["unpublish", cid(&added)]).await;
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && said.contains(around["cid"].as_str().unwrap()), "{said}");
    assert_eq!(published(), ["/bucket/all/site/1.json", "/bucket/all/"]);
    shell.ok(&["unpublish", around["cid"].as_str().unwrap()]).await;
    assert!(published().is_empty());
}
