//! Folders that move in pages, while both mounts have files open in them.

use std::sync::Arc;

use dfs_client::ErrorCode;
use futures::FutureExt as _;

use super::model::Request;
use super::{Model, Mounted};
use crate::error::Errno;
use crate::fs::Access;
use crate::inodes::ROOT;
use crate::store::Labels;

/// The files are from a client that stores no mtime, so only the feed tells which version a page has given them.
async fn large(has_versioning: bool) -> (Arc<Model>, Mounted, Mounted) {
    let model = Model::new();
    model.state().has_level_11 = true;
    model.state().has_versioning = has_versioning;
    model.put("old/", b"", &Labels::default());
    for name in ["a", "b", "c", "d", "e", "f"] {
        model.put(&format!("old/{name}"), b"..", &Labels::default());
    }
    let (one, other) = (Mounted::new(&model).await, Mounted::new(&model).await);
    (model, one, other)
}

#[tokio::test]
async fn no_write_is_lost_while_the_pages_move() {
    for has_versioning in [false, true] {
        let (model, one, other) = large(has_versioning).await;
        let mut files = Vec::new();
        for (mount, name) in [(&one, "a"), (&one, "d"), (&other, "b"), (&other, "e"), (&other, "f")] {
            let file = mount.open(&format!("old/{name}"), Access::Write).await.unwrap();
            if name != "a" {
                mount.write(file, 0, b"1").await;
            }
            files.push((mount, file));
        }
        for (mount, name) in [(&one, "old/own"), (&other, "old/theirs")] {
            files.push((mount, mount.create(name, false).await.unwrap()));
        }
        let folder = one.find("old").await.unwrap();
        let stall = model.stall(Request::LastPages);
        let mut rename = one.fs.rename((ROOT, "old"), (ROOT, "new"), true).boxed_local();
        while !model.keys().contains(&"new/b".to_owned()) {
            assert!(futures::poll!(&mut rename).is_pending());
            tokio::task::yield_now().await;
        }
        assert!(one.fs.walk(folder, "a", 1).await.is_err());
        // One has moved, and one has not.
        for (mount, file) in [files[2], files[4]] {
            mount.fs.fsync(file.0, file.1).await.unwrap();
        }
        model.put("old/a", b"behind the cursor", &Labels::default());
        drop(stall);
        rename.await.unwrap();
        other.follow();
        for (mount, file) in files {
            mount.write(file, 0, b"12").await;
            mount.close(file).await.unwrap();
        }
        for name in ["a", "b", "d", "e", "f", "own", "theirs"] {
            assert_eq!(model.content(&format!("new/{name}")), b"12", "{name}");
        }
        assert_eq!((model.keys().len(), one.find("new").await), (10, Ok(folder)));
        assert_eq!(one.names("old").await, ["a"]);
    }
}

#[tokio::test]
async fn a_move_that_stops_leaves_each_open_file_with_its_name() {
    let (model, one, _) = large(true).await;
    let files =
        [one.open("old/a", Access::Write).await.unwrap(), one.open("old/f", Access::Write).await.unwrap()];
    let stall = model.stall(Request::LastPages);
    let mut rename = one.fs.rename((ROOT, "old"), (ROOT, "new"), true).boxed_local();
    while !model.keys().contains(&"new/b".to_owned()) {
        assert!(futures::poll!(&mut rename).is_pending());
        tokio::task::yield_now().await;
    }
    model.state().refusal = Some(ErrorCode::Io);
    drop(stall);
    assert_eq!(rename.await, Err(Errno(libc::EIO)));
    model.state().refusal = None;
    for file in files {
        one.write(file, 0, b"12").await;
        one.close(file).await.unwrap();
    }
    assert_eq!([model.content("new/a"), model.content("old/f")], [b"12"; 2]);
    assert_eq!((model.keys().len(), model.state().ended_links.len()), (7, 0));
}
