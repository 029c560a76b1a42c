//! The version below a draft or an open file is replaced, and the user lacks the History right or the bucket has no trash.
//!
//! A mount was killed between the commit of an append and the removal of its draft. The next one asked for the old version
//! first, was denied, and retried for ever.

use std::sync::Arc;
use std::time::Duration;

use dfs_client::ErrorCode;

use super::failures::conflict_copy;
use super::{Model, Mounted, NEW, Open};
use crate::error::Errno;
use crate::fs::{Access, AttrChange};
use crate::inodes::ROOT;
use crate::store::Labels;

const ESTALE: Errno = Errno(libc::ESTALE);
/// Too long to be inline.
const CHUNKED: usize = 20_000;
const CHMOD: AttrChange = AttrChange { mode: Some(0o600), uid: None, gid: None, size: None, mtime_ns: None };

fn bucket(has_trash: bool) -> Arc<Model> {
    let model = Model::new();
    model.state().lacks_trash = !has_trash;
    model
}

/// `f` gets `size` ones, and is left open behind an append of `new`.
async fn append(mount: &Mounted, size: usize) -> Open {
    mount.put("f", &vec![1; size]).await.unwrap();
    let file = mount.open("f", Access::Write).await.unwrap();
    mount.write(file, size as u64, b"new").await;
    file
}

fn content(byte: u8, size: usize, end: &str) -> Vec<u8> {
    [vec![byte; size], end.as_bytes().to_vec()].concat()
}

/// The cluster has the append, and the mount does not know.
async fn unanswered(has_trash: bool, size: usize) -> Mounted {
    let mount = Mounted::with(&bucket(has_trash), |options| options.timeout = Duration::ZERO).await;
    let file = append(&mount, size).await;
    mount.model.state().loses_response = true;
    assert_eq!(mount.close(file).await, Err(Errno(libc::EIO)));
    assert_eq!(mount.spooled(), ["f"]);
    mount
}

/// The key of the only conflict copy, which must be marked.
fn partial_key(model: &Model) -> String {
    let key = model.keys().into_iter().find(|key| key.contains(".conflict-")).unwrap();
    assert!(key.ends_with(".partial"), "{key}");
    key
}

#[tokio::test]
async fn a_commit_whose_response_was_lost_is_recognized_without_the_old_version() {
    for (has_trash, size) in [(true, 7), (true, CHUNKED), (false, 7), (false, CHUNKED)] {
        for restarts in [true, false] {
            let mut mount = unanswered(has_trash, size).await;
            let version = mount.model.object("f").version;
            if restarts {
                mount = mount.restart().await;
            }
            mount.fs.fsync(mount.find("f").await.unwrap(), 0).await.unwrap();
            assert!(mount.spooled().is_empty() && mount.model.content("f") == content(1, size, "new"));
            assert_eq!(mount.model.keys(), ["f"]);
            assert_eq!(mount.model.object("f").version, version);
        }
    }
}

#[tokio::test]
async fn an_append_before_the_retry_is_no_conflict_with_the_own_commit() {
    for (has_trash, restarts) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut mount = unanswered(has_trash, CHUNKED).await;
        if restarts {
            mount = mount.restart().await;
        }
        let file = mount.open("f", Access::Write).await.unwrap();
        mount.write(file, CHUNKED as u64 + 3, b"er").await;
        mount.close(file).await.unwrap();
        assert_eq!(mount.model.keys(), ["f"]);
        assert!(mount.model.content("f") == content(1, CHUNKED, "newer"));
    }
}

#[tokio::test]
async fn a_descriptor_that_goes_on_after_eio_is_no_conflict_with_the_own_commit() {
    for (has_trash, extends) in [(true, true), (true, false), (false, true), (false, false)] {
        let mount = Mounted::with(&bucket(has_trash), |options| options.timeout = Duration::ZERO).await;
        let file = append(&mount, CHUNKED).await;
        mount.model.state().loses_response = true;
        assert_eq!(mount.fs.fsync(file.0, file.1).await, Err(Errno(libc::EIO)));
        if extends {
            mount.fs.extend(file.0, file.1, CHUNKED as u64 + 5).await.unwrap();
        }
        mount.write(file, CHUNKED as u64 + 3, b"er").await;
        mount.close(file).await.unwrap();
        assert_eq!(mount.model.keys(), ["f"]);
        assert!(mount.model.content("f") == content(1, CHUNKED, "newer") && mount.spooled().is_empty());
    }
}

#[tokio::test]
async fn a_spooled_edit_of_a_version_that_another_writer_replaced_becomes_a_partial_copy() {
    for (has_trash, size) in [(true, 7), (true, CHUNKED), (false, CHUNKED)] {
        let mount = unanswered(has_trash, size).await.restart().await;
        let model = Arc::clone(&mount.model);
        // With the size and the mtime of the draft. Only the appended bytes differ.
        model.put("f", &content(1, size, "old"), &model.object("f").labels);
        model.state().refusal = Some(ErrorCode::QuotaExceeded);
        mount.fs.retry_due().await;
        assert_eq!(mount.spooled(), ["f"]);

        model.state().refusal = None;
        let mount = mount.restart().await;
        mount.fs.retry_due().await;
        assert!(mount.spooled().is_empty() && model.content("f") == content(1, size, "old"));
        assert!(conflict_copy(&model) == content(0, size, "new"));
        let copy = mount.open(&partial_key(&model), Access::Read).await.unwrap();
        assert!(mount.read(copy).await == content(0, size, "new"));
    }
}

#[tokio::test]
async fn an_open_edit_that_loses_its_version_is_saved_and_reads_no_zeros() {
    for has_trash in [true, false] {
        let model = bucket(has_trash);
        let mount = Mounted::new(&model).await;
        let file = append(&mount, CHUNKED).await;
        let reader = mount.open("f", Access::Read).await.unwrap();
        model.put("f", b"theirs", &Labels::default());
        model.state().has_expired_tokens = true;
        assert_eq!(mount.fs.read(reader.0, 0, 9).await, Err(ESTALE));
        assert_eq!(mount.flush(file).await, Err(ESTALE));
        assert_eq!(mount.fs.read(reader.0, 0, 9).await, Err(ESTALE));

        mount.write(file, CHUNKED as u64 + 3, b"er").await;
        assert_eq!(mount.close(file).await, Err(ESTALE));
        assert!(conflict_copy(&model) == content(0, CHUNKED, "newer") && mount.spooled().is_empty());
        assert!(partial_key(&model).starts_with("f.conflict-"));
        assert_eq!(mount.read(mount.open("f", Access::Read).await.unwrap()).await, b"theirs");
    }
}

#[tokio::test]
async fn a_read_of_a_version_that_cannot_be_had_gives_estale() {
    for has_trash in [true, false] {
        let model = bucket(has_trash);
        model.put("f", &[1; CHUNKED], &Labels::default());
        let mount = Mounted::new(&model).await;
        let file = mount.open("f", Access::Read).await.unwrap();
        model.put("f", b"theirs", &Labels::default());
        model.state().has_expired_tokens = true;
        assert_eq!(mount.fs.read(file.0, 0, 9).await, Err(ESTALE));
    }
}

#[tokio::test]
async fn a_file_that_stays_open_after_a_close_keeps_its_content() {
    let model = bucket(true);
    let mount = Mounted::new(&model).await;
    let file = append(&mount, CHUNKED).await;
    mount.flush(file).await.unwrap();
    model.put("f", b"theirs", &Labels::default());
    assert!(mount.read(file).await == content(1, CHUNKED, "new"));
    mount.write(file, CHUNKED as u64 + 3, b"er").await;
    assert_eq!(mount.close(file).await, Err(ESTALE));
    assert!(conflict_copy(&model) == content(1, CHUNKED, "newer"));
}

#[tokio::test]
async fn a_denied_commit_is_not_taken_for_a_lost_version() {
    let model = bucket(true);
    let mount = Mounted::new(&model).await;
    let file = append(&mount, CHUNKED).await;
    model.put("g", b"1", &Labels::default());
    model.state().refusal = Some(ErrorCode::PermissionDenied);
    assert_eq!(mount.close(file).await, Err(Errno(libc::EACCES)));
    let chmod = mount.fs.setattr(mount.find("g").await.unwrap(), 0, CHMOD).await;
    assert_eq!(chmod.err(), Some(Errno(libc::EACCES)));
    model.state().refusal = None;
    mount.fs.fsync(file.0, file.1).await.unwrap();
    assert_eq!(model.keys(), ["f", "g"]);
    assert!(model.content("f") == content(1, CHUNKED, "new"));
}

/// After `ESTALE` the kernel looks the name up again.
#[tokio::test]
async fn chmod_and_readlink_of_a_replaced_file_reach_the_new_one() {
    for has_trash in [true, false] {
        let model = bucket(has_trash);
        model.put("f", b"old", &Labels::default());
        Mounted::new(&model).await.fs.symlink(ROOT, "link", "old".into(), NEW).await.unwrap();
        let mount = Mounted::new(&model).await;
        let (file, link) = (mount.find("f").await.unwrap(), mount.find("link").await.unwrap());
        model.put("f", b"new", &Labels::default());
        model.put("link", b"new", &model.object("link").labels);

        assert_eq!(mount.fs.setattr(file, 0, CHMOD).await.err(), Some(ESTALE));
        mount.fs.setattr(mount.find("f").await.unwrap(), 0, CHMOD).await.unwrap();
        assert_eq!(model.content("f"), b"new");
        assert_eq!(mount.fs.readlink(link, 1).await, Err(ESTALE));
        assert_eq!(mount.fs.readlink(mount.find("link").await.unwrap(), 1).await.unwrap(), "new");
    }
}

#[tokio::test]
async fn a_chmod_whose_response_was_lost_is_no_conflict() {
    let model = bucket(true);
    let mount = Mounted::new(&model).await;
    mount.put("f", b"old").await.unwrap();
    let file = mount.open("f", Access::Write).await.unwrap();
    model.state().loses_response = true;
    mount.fs.setattr(file.0, file.1, CHMOD).await.unwrap();
    mount.write(file, 0, b"O").await;
    mount.close(file).await.unwrap();
    assert_eq!((model.keys(), model.content("f")), (vec!["f".to_owned()], b"Old".to_vec()));
}
