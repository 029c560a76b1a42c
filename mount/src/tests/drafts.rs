//! What a draft needs to outlast its mount: its own bytes, its mode, and for SQLite its name.

use std::sync::Arc;

use serde_json::json;

use super::failures::conflict_copy;
use super::{LONG, Model, Mounted, Open};
use crate::attr::Attr;
use crate::fs::{Access, AttrChange};
use crate::inodes::ROOT;
use crate::spool::boot_id;
use crate::store::LockMode::Shared;
use crate::store::{Labels, Object};

/// Too long to be inline.
const CHUNKED: usize = 20_000;
const PRIVATE: AttrChange =
    AttrChange { mode: Some(0o600), uid: None, gid: None, size: None, mtime_ns: None };

async fn end(mount: Mounted, is_killed: bool) {
    if is_killed {
        let next = mount.restart().await;
        next.fs.retry_due().await;
        assert!(next.spooled().is_empty());
    } else {
        assert!(mount.fs.drain(LONG).await.is_empty());
    }
}

fn fragments(model: &Model) -> Vec<String> {
    model.keys().into_iter().filter(|key| key.ends_with(".partial")).collect()
}

#[tokio::test]
async fn a_copy_outlives_its_source() {
    for is_killed in [false, true] {
        let model = Model::new();
        model.state().lacks_trash = true;
        model.put("f", &[1; CHUNKED], &Labels::default());
        let mount = Mounted::new(&model).await;
        let (from, to) =
            (mount.open("f", Access::Read).await.unwrap(), mount.create("g", false).await.unwrap());
        mount.copy(from, to).await;
        mount.close(from).await.unwrap();
        mount.fs.unlink(ROOT, "f").await.unwrap();
        if !is_killed {
            mount.close(to).await.unwrap();
        }
        end(mount, is_killed).await;
        let [key] = &model.keys()[..] else { panic!("{:?}", model.keys()) };
        assert!(model.content(key) == [1; CHUNKED] && (key == "g") != is_killed, "{key}");
    }
}

/// The next mount on a spool in which 1.0.0-rc.1 has copied `f` to `g`, and then written `rest`.
async fn released_copy(model: &Arc<Model>, rest: &str) -> Mounted {
    model.put("f", &[1; CHUNKED], &Labels::default());
    let Object { file_id, version, size, .. } = model.object("f");
    let labels =
        json!({"content_type": "", "metadata": {"mode": "100644", "mtime": "7.000000000"}, "tags": {}});
    let base =
        json!({"file_id": file_id, "version": version, "size": size, "updated_ms": 1, "labels": labels});
    let mut journal = [
        json!({"target": {"key": "g", "if_version": 0}}),
        json!({"inherit": {"base": null, "bytes": 0, "labels": labels}}),
        json!({"inherit": {"base": base, "bytes": size, "labels": labels}}),
    ]
    .map(|record| format!("{record}\n"))
    .concat();
    journal +=
        &rest.replace("CLOSE", &format!("{}\n", json!({"close": {"labels": labels, "boot_id": boot_id()}})));
    let mount = Mounted::new(model).await;
    std::fs::write(mount.spool.path().join("0.draft"), journal).unwrap();
    mount.restart().await
}

#[tokio::test]
async fn a_released_draft_that_refers_to_its_source_is_committed() {
    let append = format!("{}\nnext", json!({"write": {"offset": CHUNKED, "length": 4}}));
    for (write, end) in [("", ""), (append.as_str(), "next")] {
        for close in ["CLOSE", ""] {
            let model = Model::new();
            released_copy(&model, &format!("{write}{close}")).await.fs.retry_due().await;
            let content = if close.is_empty() { conflict_copy(&model) } else { model.content("g") };
            assert!(content == [&[1; CHUNKED], end.as_bytes()].concat() && model.keys().len() == 2);
        }
    }
}

/// It has no bytes of its own, so only those of its source tell its result from another file.
#[tokio::test]
async fn a_released_copy_is_not_taken_for_another_file_with_its_size_and_mtime() {
    let model = Model::new();
    released_copy(&model, "CLOSE").await.fs.retry_due().await;
    model.put("g", &[2; CHUNKED], &model.object("g").labels);
    let mount = released_copy(&model, "CLOSE").await;
    mount.open("g", Access::Read).await.unwrap();
    mount.fs.retry_due().await;
    assert!(model.content("g") == [2; CHUNKED] && conflict_copy(&model) == [1; CHUNKED]);
}

#[tokio::test]
async fn a_released_copy_whose_source_is_gone_sends_no_zeros() {
    let model = Model::new();
    model.state().lacks_trash = true;
    let mount = released_copy(&model, "CLOSE").await;
    model.put("f", b"theirs", &Labels::default());
    mount.fs.retry_due().await;
    assert_eq!((model.keys().len(), fragments(&model).len()), (2, 1));
    assert!(conflict_copy(&model).is_empty() && mount.spooled().is_empty());
}

fn assert_private_fragments(model: &Model, case: &str) {
    let mode = |key: &String| Attr::of_file_or(&model.object(key), 0o644).mode;
    let modes: Vec<_> = fragments(model).iter().map(mode).collect();
    assert!(!modes.is_empty() && modes.iter().all(|mode| *mode == 0o600), "{case}: {modes:?}");
}

async fn write_pieces(mount: &Mounted, file: Open, count: usize) {
    for index in 0..count {
        mount.write(file, (index * CHUNKED) as u64, &[7; CHUNKED]).await;
    }
}

#[tokio::test]
async fn a_fragment_has_the_mode_of_a_chmod_after_the_first_write() {
    for (is_staged, has_level_11) in [(false, true), (true, true), (true, false)] {
        for is_killed in [false, true] {
            let (model, case) = (Model::new(), format!("{is_staged} {has_level_11} {is_killed}"));
            model.state().has_level_11 = has_level_11;
            let mount = Mounted::with(&model, |options| options.spool_bytes = 50_000).await;
            let file = mount.create("f", false).await.unwrap();
            write_pieces(&mount, file, if is_staged { 3 } else { 1 }).await;
            mount.fs.setattr(file.0, file.1, PRIVATE).await.unwrap();
            if is_staged {
                assert_private_fragments(&model, &case);
            }
            end(mount, is_killed).await;
            assert_private_fragments(&model, &case);
        }
    }
}

#[tokio::test]
async fn a_fragment_is_as_private_as_another_mount_has_made_its_file() {
    for (pieces, is_killed) in [(1, false), (1, true), (3, false), (3, true)] {
        let model = Model::new();
        model.state().has_level_11 = true;
        let mount = Mounted::with(&model, |options| options.spool_bytes = 50_000).await;
        mount.put("f", b"old").await.unwrap();
        let (file, other) = (mount.open("f", Access::Truncate).await.unwrap(), Mounted::new(&model).await);
        other.fs.setattr(other.find("f").await.unwrap(), 0, PRIVATE).await.unwrap();
        write_pieces(&mount, file, pieces).await;
        end(mount, is_killed).await;
        assert_private_fragments(&model, &format!("{pieces} {is_killed}"));
    }
}

#[tokio::test]
async fn the_files_of_a_locked_database_keep_their_names_and_those_of_a_copy_do_not() {
    const NAMES: [&str; 3] = ["db", "db-shm", "db-wal"];
    for (is_locked, is_killed) in [(true, false), (true, true), (false, false), (false, true)] {
        let model = Model::new();
        model.state().has_level_11 = true;
        model.put("db", b"old", &Labels::default());
        let mount = Mounted::new(&model).await;
        let database = mount.open("db", Access::Write).await.unwrap();
        if is_locked {
            mount.flock(database, Shared).await.unwrap();
        }
        mount.write(database, 0, b"new").await;
        for name in ["db-wal", "db-shm", "other-wal"] {
            mount.write(mount.create(name, false).await.unwrap(), 0, b"new").await;
        }
        end(mount, is_killed).await;
        if is_locked {
            assert!(NAMES.iter().all(|name| model.content(name) == b"new"));
            assert_eq!(fragments(&model).len(), 1);
        } else {
            assert_eq!((model.content("db"), fragments(&model).len()), (b"old".to_vec(), 4));
        }
    }
}

#[tokio::test]
async fn a_log_follows_the_own_commit_of_its_database_and_no_other() {
    for (is_own, is_killed) in [(true, false), (true, true), (false, false), (false, true)] {
        let model = Model::new();
        model.state().has_level_11 = true;
        model.put("db", b"old", &Labels::default());
        let mount = Mounted::new(&model).await;
        let database = mount.open("db", Access::Write).await.unwrap();
        mount.flock(database, Shared).await.unwrap();
        mount.write(mount.create("db-wal", false).await.unwrap(), 0, b"frames").await;
        if is_own {
            mount.write(database, 0, b"new").await;
            mount.fs.fsync(database.0, database.1).await.unwrap();
        } else {
            model.put("db", b"backup", &Labels::default());
        }
        end(mount, is_killed).await;
        let [_, log] = &model.keys()[..] else { panic!("{:?}", model.keys()) };
        assert!(model.content(log) == b"frames" && (log == "db-wal") == is_own, "{log}");
    }
}
