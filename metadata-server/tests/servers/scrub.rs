//! When a file was last verified, by what chunk servers say in their heartbeats.

use dfs_proto::v1;
use dfs_types::{ChunkId, ChunkKey, NodeId};

use crate::support::uploads::{bucket, by_path, stored_file};
use crate::support::{TestServer, eventually};

const NODES: [&str; 3] = ["n1", "n2", "n3"];

async fn with_nodes() -> TestServer {
    let mut server = TestServer::start().await;
    bucket(&mut server.admin(), "data").await;
    for name in NODES {
        server.add_node(name, name).await;
    }
    server
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_was_verified_when_its_oldest_copy_was() {
    let server = with_nodes().await;
    let file = stored_file(&server, "/data/a", b"content", &NODES).await;
    let key = ChunkKey::new(file.realm, file.chunk.id);
    let origin = ChunkKey::new(file.realm, ChunkId([0; 32]));
    let progress = |cursor: Option<ChunkKey>, previous_started_unix_ms, started_unix_ms| v1::ScrubProgress {
        origin: Some(origin.into()),
        cursor: cursor.map(Into::into),
        started_unix_ms,
        previous_started_unix_ms,
    };
    let becomes = async |of_n2: Option<v1::ScrubProgress>, expected: u64| {
        let all = [Some(progress(Some(key), 1_000, 7_000)), of_n2, Some(progress(Some(key), 2_000, 6_000))];
        let all =
            NODES.into_iter().zip(all).filter_map(|(name, scrub)| Some((NodeId::new(name).unwrap(), scrub?)));
        *server.fleet.scrub.lock().unwrap() = all.collect();
        eventually(&format!("the file was verified at {expected}"), || async {
            let request =
                v1::StatRequest { file: by_path("/data/a"), with_copies: true, ..Default::default() };
            let info = server.admin().stat(request).await.unwrap().into_inner();
            (info.verified_unix_ms == expected).then_some(())
        })
        .await;
    };
    let rest = async |query: &str| {
        let path = format!("/stat?path=/data/a{query}");
        let answer = server.rest("GET", &path, Some(&server.admin_key), "").await;
        assert_eq!(answer.status, 200, "{}", answer.text);
        answer.json["verified_at"].as_str().map(str::to_owned)
    };

    becomes(Some(progress(Some(key), 0, 5_000)), 5_000).await;
    assert_eq!(rest("&verified=true").await.as_deref(), Some("1970-01-01T00:00:05.000Z"));
    assert_eq!(rest("").await, None);
    // A node of release 0.8 reports nothing. The others are in their first pass, or have a wrong clock.
    for unknown in [None, Some(progress(None, 0, 0)), Some(progress(Some(key), 1_000, u64::MAX / 2))] {
        becomes(Some(progress(None, 3_000, 3_000)), 3_000).await;
        becomes(unknown, 0).await;
        assert_eq!(rest("&verified=true").await, None);
    }
    server.stop().await;
}
