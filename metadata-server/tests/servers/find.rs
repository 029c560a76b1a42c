//! Search through the service: its pages, and what its cursor is good for. `matrix.rs` has who may search.

use dfs_proto::v1::{self, list_entry::Kind};
use dfs_types::ErrorCode;

use crate::support::{TestServer, code, mutation};

#[tokio::test(flavor = "multi_thread")]
async fn a_search_goes_on_from_a_cursor_of_its_own_prefix() {
    let server = TestServer::start().await;
    let mut admin = server.admin();
    let bucket = v1::CreateBucketRequest { mutation: mutation(), name: "data".into(), ..Default::default() };
    admin.create_bucket(bucket).await.unwrap();
    for key in ["d/Tax/1", "d/Tax/2", "d/my tax.txt", "e/tax"] {
        let path = format!("/data/{key}");
        let put =
            v1::PutInlineRequest { mutation: mutation(), path, content: key.into(), ..Default::default() };
        admin.put_inline(put).await.unwrap();
    }
    let request = |prefix: &str, cursor: &str| v1::FindNamesRequest {
        loose: false,
        bucket: "data".into(),
        prefix: prefix.into(),
        text: "TAX".into(),
        cursor: cursor.into(),
        limit: 1,
    };
    let first = admin.find_names(request("d/", "")).await.unwrap().into_inner();
    assert_eq!(
        first.entries,
        [v1::ListEntry { kind: Some(Kind::CommonPrefix("d/Tax/".into())), marker_serial: 0 }]
    );
    let second = admin.find_names(request("d/", &first.next_cursor)).await.unwrap().into_inner();
    let [v1::ListEntry { kind: Some(Kind::File(file)), .. }] = &second.entries[..] else {
        panic!("{second:?}")
    };
    assert_eq!((file.path.as_str(), file.size), ("/data/d/my tax.txt", 12));
    assert_eq!((first.searched + second.searched, second.next_cursor.as_str()), (3, ""));
    for foreign in [request("e/", &first.next_cursor), request("d/", "?")] {
        assert_eq!(code(admin.find_names(foreign).await), ErrorCode::InvalidArgument);
    }
    server.stop().await;
}
