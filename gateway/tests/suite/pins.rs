//! The pinning service, as programs of IPFS use it.

use dfs_client::Condition;
use dfs_client::v1::UnpublishRequest;
use ipfs_content::publish_file;
use ipfs_format::{Cid, Profile, as_v1};
use serde_json::{Value, json};

use crate::bench::{Answer, Bench, data, wait};

const PROFILE: Profile = Profile::UnixfsV0_2015;

async fn published(bench: &Bench, content: &[u8]) -> Cid {
    let put = bench.ask("PUT /b/bucket/f", "", content).await;
    assert_eq!(put.status, 201, "{put:?}");
    let done = publish_file(&bench.cluster.client, "/bucket/f".into(), PROFILE, |_| {}).await.unwrap();
    PROFILE.file_cid(&done.root[..].try_into().unwrap(), done.size)
}

async fn ask(bench: &Bench, request: &str, body: &Value) -> Answer {
    bench.ask(request, "content-type: application/json\r\n", body.to_string().as_bytes()).await
}

/// Asks until the pin has this state, as programs do.
async fn until(bench: &Bench, id: &str, state: &str) -> Value {
    wait(async {
        loop {
            let pin = bench.ask(&format!("GET /pins/{id}"), "", b"").await;
            assert_eq!(pin.status, 200, "{pin:?}");
            let pin = pin.json();
            if pin["status"] == state {
                return pin;
            }
            assert!(["queued", "pinning"].iter().any(|early| pin["status"] == *early), "{pin}");
        }
    })
    .await
}

/// A list held all pins of its user in memory at once, which could be gigabytes.
#[tokio::test(flavor = "multi_thread")]
async fn a_list_of_pins_with_much_in_them_is_shorter() {
    let bench = Bench::start().await;
    let cid = published(&bench, b"hello").await.to_string();
    let meta: serde_json::Map<_, _> = (0..1500).map(|number| (number.to_string(), json!(""))).collect();
    for _ in 0..14 {
        let pin = ask(&bench, "POST /pins", &json!({ "cid": cid, "meta": meta })).await;
        assert_eq!(pin.status, 202, "{pin:?}");
    }
    let list = bench.ask("GET /pins?limit=1000&status=queued,pinning,pinned,failed", "", b"").await.json();
    assert_eq!((&list["count"], list["results"].as_array().unwrap().len()), (&json!(14), 11));
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pin_stores_content_until_it_is_removed() {
    let bench = Bench::start().await;
    let content = data(600_000, 1);
    let cid = published(&bench, &content).await;
    let wanted = json!({ "cid": cid.to_string(), "name": "My Site", "meta": { "app": "x" } });
    let pin = ask(&bench, "POST /pins", &wanted).await;
    assert_eq!(pin.status, 202, "{pin:?}");
    let pin = pin.json();
    assert_eq!((&pin["pin"], &pin["delegates"]), (&wanted, &json!([])));
    let id = pin["requestid"].as_str().unwrap().to_owned();
    let pin = until(&bench, &id, "pinned").await;
    assert_eq!(pin["info"]["raw_size"], "600000");

    let copy = format!("/ipfs-ann/pins/{id}/{cid}");
    assert!(bench.cluster.client.read(&copy).await.unwrap() == content);
    for (query, count) in [
        (String::new(), 1),
        ("?status=failed".to_owned(), 0),
        (format!("?cid={}&name=my&match=ipartial", as_v1(&cid)), 1),
        ("?meta=%7B%22app%22%3A%22y%22%7D".to_owned(), 0),
    ] {
        let found = bench.ask(&format!("GET /pins{query}"), "", b"").await.json();
        assert_eq!(
            (&found["count"], found["results"].as_array().unwrap().len()),
            (&json!(count), count),
            "{query}"
        );
    }

    assert_eq!(bench.ask(&format!("DELETE /pins/{id}"), "", b"").await.status, 202);
    let gone = bench.ask(&format!("GET /pins/{id}"), "", b"").await;
    assert_eq!((gone.status, &gone.json()["error"]["reason"]), (404, &json!("NOT_FOUND")));
    let is_gone = |path: &String| !path.starts_with("/ipfs-ann/");
    wait(bench.cluster.world.until(|world| world.metadata.files.keys().all(is_gone))).await;
    bench.stop().await;
}

/// Asks for a pin, and returns its id when it has this state.
async fn pin_until(bench: &Bench, request: &str, cid: &str, state: &str) -> String {
    let pin = ask(bench, request, &json!({ "cid": cid })).await;
    assert_eq!(pin.status, 202, "{pin:?}");
    let id = pin.json()["requestid"].as_str().unwrap().to_owned();
    until(bench, &id, state).await;
    id
}

/// The content of a replaced pin was deleted at once, while the new pin was still to be copied from it. If nobody else had the
/// content, it was lost.
#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_pin_keeps_its_content_until_the_new_one_is_pinned() {
    // This CID holds its content itself, so a pin of it fails at once.
    const FAILS: &str = "bafkqaaa";
    let bench = Bench::start().await;
    let content = data(600_000, 2);
    let cid = published(&bench, &content).await.to_string();
    let first = pin_until(&bench, "POST /pins", &cid, "pinned").await;
    // From now on the pin has the only copy.
    let source = UnpublishRequest { path: "/bucket/f".to_owned(), ..Default::default() };
    bench.cluster.client.unpublish(source).await.unwrap();
    bench.cluster.client.delete("/bucket/f", Condition::default(), true).await.unwrap();

    let failed = pin_until(&bench, &format!("POST /pins/{first}"), FAILS, "failed").await;
    assert_eq!(bench.ask(&format!("GET /pins/{first}"), "", b"").await.status, 404);
    assert_eq!(bench.ask("GET /pins", "", b"").await.json()["count"], 0);
    let second = pin_until(&bench, &format!("POST /pins/{failed}"), &cid, "pinned").await;
    let folder = format!("/ipfs-ann/pins/{second}/");
    let is_of_second = |path: &String| path.starts_with(&folder);
    wait(bench.cluster.world.until(|world| world.metadata.files.keys().all(is_of_second))).await;
    let copy = format!("{folder}{cid}");
    assert!(bench.cluster.client.read(&copy).await.unwrap() == content);

    // A pin that is removed takes along what it has replaced.
    let last = pin_until(&bench, &format!("POST /pins/{second}"), FAILS, "failed").await;
    assert_eq!(bench.ask(&format!("DELETE /pins/{last}"), "", b"").await.status, 202);
    wait(bench.cluster.world.until(|world| world.metadata.files.is_empty())).await;
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refusals_are_in_the_words_of_the_interface() {
    let bench = Bench::start().await;
    let nobody = bench.ask_raw("GET /pins", "", b"").await;
    assert_eq!((nobody.status, &nobody.json()["error"]["reason"]), (401, &json!("UNAUTHORIZED")));
    for body in [json!({}), json!({ "cid": "a" }), json!([])] {
        let refused = ask(&bench, "POST /pins", &body).await;
        assert_eq!(
            (refused.status, &refused.json()["error"]["reason"]),
            (400, &json!("BAD_REQUEST")),
            "{body}"
        );
    }
    assert_eq!(bench.ask("GET /pins?limit=0", "", b"").await.status, 400);
    assert_eq!(bench.ask("GET /pins", "", b"").await.json(), json!({ "count": 0, "results": [] }));
    assert_eq!(bench.ask("DELETE /pins/019b4f962a80", "", b"").await.status, 404);
    bench.stop().await;
}
