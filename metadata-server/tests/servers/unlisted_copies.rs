//! A copy that the state does not list is deleted only after the listed ones are confirmed. No recovery is needed for that.

use dfs_types::NodeId;

use crate::support::uploads::{Stored, data_on, stored_file};
use crate::support::{TestServer, eventually};

const LISTED: [&str; 3] = ["n1", "n2", "n3"];

#[tokio::test(flavor = "multi_thread")]
async fn an_unlisted_copy_is_deleted_if_the_listed_ones_are_there_and_listed_if_not() {
    let mut server = TestServer::start_with(|settings| {
        settings.inventory_interval_ms = Some(50);
        settings.floor_lag_ms = Some(2_000);
    })
    .await;
    data_on(&mut server, &["n1", "n2", "n3", "n4"]).await;
    let copy_to_n4 = |file: &Stored| {
        server.fleet.receipt("n4", file.realm, [0; 16], 1, file.chunk.id, file.chunk.bytes.len() as u64)
    };

    let file = stored_file(&server, "/data/surplus", b"surplus", &LISTED).await;
    copy_to_n4(&file);
    eventually("the surplus copy is deleted", || async { (!file.is_at(&server, "n4")).then_some(()) }).await;
    assert!(LISTED.iter().all(|node| file.is_at(&server, node)));

    // Another chunk, because a walk that saw the first copy may still order it deleted.
    let file = stored_file(&server, "/data/moved", b"moved", &LISTED).await;
    // Their heartbeats go on, so the copies there count.
    server.fleet.unreachable.lock().unwrap().extend(LISTED.map(|node| NodeId::new(node).unwrap()));
    copy_to_n4(&file);
    eventually("the copy is listed", || async {
        assert!(file.is_at(&server, "n4"), "the only copy that anybody has confirmed was deleted");
        file.copies(&server).await.locations.iter().any(|copy| copy.node_id == "n4").then_some(())
    })
    .await;
    server.stop().await;
}
