//! What happens to a file when no live node has one of its chunks.

use dfs_proto::v1;
use dfs_types::ErrorCode;

use super::{quick, with_nodes};
use crate::support::uploads::{by_path, stored_file};
use crate::support::{code, eventually, mutation, registration};

/// A copy of a file whose chunks were lost was made, and could never be read. As an older version of the same file, it took the
/// place of good content.
#[tokio::test(flavor = "multi_thread")]
async fn a_file_of_which_a_part_is_lost_is_not_copied() {
    let mut server = with_nodes(3, quick).await;
    stored_file(&server, "/data/a", b"content", &["n1", "n2"]).await;
    let copy = || v1::CopyRequest {
        mutation: mutation(),
        from: by_path("/data/a"),
        to: "/data/b".into(),
        ..Default::default()
    };
    server.admin().copy(copy()).await.unwrap();
    for n in 0..3 {
        server.silence(n);
    }
    let refused = eventually("it is refused when the nodes are down", || async {
        server.admin().copy(copy()).await.map(drop).err()
    })
    .await;
    assert!(refused.message().contains("no live node has chunk 0 of /data/a"), "{refused}");
    // Nobody tries this again until the deadline, as after `unavailable`.
    assert_eq!(code::<()>(Err(refused)), ErrorCode::NotEnoughNodes);
    server.start_node(registration("n1", "d1"), 1 << 39).await.unwrap();
    eventually("it is copied when one of them is back", || async {
        server.admin().copy(copy()).await.ok().map(drop)
    })
    .await;
    server.stop().await;
}
