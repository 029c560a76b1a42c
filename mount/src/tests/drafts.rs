//! What a draft needs to outlast its mount: its own bytes, its mode, and for SQLite its name.

use std::sync::Arc;

use serde_json::json;

use super::failures::conflict_copy;
use super::{LONG, Model, Mounted, Open};
use crate::attr::Attr;
use crate::fs::{Access, AttrChange, NewNode};
use crate::inodes::ROOT;
use crate::spool::boot_id;
use crate::store::LockMode::{Exclusive, Shared};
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

async fn make_folder(mount: &Mounted, name: &str, mode: u32) {
    mount.fs.mkdir(ROOT, name, NewNode { mode, ..super::NEW }).await.unwrap();
}

#[tokio::test]
async fn a_draft_that_outlives_its_folder_is_private_and_no_other_is() {
    for event in ["nothing", "rename", "removal"] {
        for (is_new, is_killed, has_feed) in [true, false]
            .into_iter()
            .flat_map(|is_new| [(is_new, true, true), (is_new, false, true), (is_new, false, false)])
        {
            let (model, case) = (Model::new(), format!("{event} {is_new} {is_killed} {has_feed}"));
            let (mount, other) = (Mounted::new(&model).await, Mounted::new(&model).await);
            make_folder(&mount, "d", 0o700).await;
            let file = mount.create("d/f", !is_new).await.unwrap();
            mount.write(file, 0, b"secret").await;
            match event {
                "rename" => other.fs.rename((ROOT, "d"), (ROOT, "e"), true).await.unwrap(),
                "removal" => model.keys().iter().for_each(|key| model.delete(key)),
                _ => {}
            }
            if event != "nothing" {
                make_folder(&other, "d", 0o755).await;
            }
            mount.fs.set_feed_live(has_feed);
            if is_killed {
                end(mount, true).await;
            } else {
                // A commit reads the feed only for a draft of some age.
                if has_feed {
                    mount.follow();
                } else {
                    mount.fs.restart_feed(model.state().position);
                }
                let _ = mount.close(file).await;
            }
            let key = model.keys().into_iter().find(|key| model.object(key).size > 0).unwrap();
            let has_followed = event == "rename" && has_feed && !is_killed;
            let mode = if has_followed || event == "nothing" { 0o644 } else { 0o600 };
            let found = (key.starts_with("e/"), Attr::of_file_or(&model.object(&key), 0).mode);
            assert_eq!(found, (has_followed, mode), "{case}: {key}");
        }
    }
}

/// A database in use, whose log has a committed header and frames in the spool.
async fn database_with_frames(model: &Arc<Model>) -> (Mounted, Vec<u8>) {
    model.state().has_level_11 = true;
    let mount = Mounted::new(model).await;
    make_folder(&mount, "d", 0o755).await;
    mount.put("d/db", b"pages").await.unwrap();
    mount.flock(mount.open("d/db", Access::Write).await.unwrap(), Shared).await.unwrap();
    let log = mount.create("d/db-wal", false).await.unwrap();
    mount.write(log, 0, &[1; 32]).await;
    mount.fs.fsync(log.0, log.1).await.unwrap();
    mount.write(log, 32, b"frames").await;
    (mount, [&[1; 32][..], b"frames"].concat())
}

#[tokio::test]
async fn an_idle_log_follows_its_folder_before_a_crash() {
    for has_versioning in [false, true] {
        let model = Model::new();
        model.state().has_versioning = has_versioning;
        let (mount, log) = database_with_frames(&model).await;
        Mounted::new(&model).await.fs.rename((ROOT, "d"), (ROOT, "e"), true).await.unwrap();
        mount.follow();
        end(mount, true).await;
        assert_eq!(model.keys(), ["e/", "e/db", "e/db-wal"], "{has_versioning}");
        assert_eq!(model.content("e/db-wal"), log);
    }
}

#[tokio::test]
async fn a_log_outlasts_a_reader_elsewhere_that_has_ended() {
    for other_has in ["read", "written", "a lock", "a log"] {
        let model = Model::new();
        let (mount, log) = database_with_frames(&model).await;
        model.lapse();
        let other = Mounted::new(&model).await;
        let database = other.open("d/db", Access::Write).await.unwrap();
        other.flock(database, Exclusive).await.unwrap();
        model.delete("d/db-wal");
        match other_has {
            "written" => other.write(database, 0, b"other").await,
            "a log" => other.put("d/db-wal", b"other").await.unwrap(),
            _ => {}
        }
        if other_has != "a lock" {
            other.close(database).await.unwrap();
        }
        let next = mount.restart().await;
        next.fs.retry_due().await;
        next.fs.tend_locks().await;
        let saved = if other_has == "read" { model.content("d/db-wal") } else { conflict_copy(&model) };
        assert_eq!(saved, log, "{other_has}");
        assert_eq!(model.state().locks.keys().len(), usize::from(other_has == "a lock"));
    }
}

#[tokio::test]
async fn a_staged_fragment_is_deleted_after_a_move_of_its_file_or_its_folder() {
    for (moves_folder, has_versioning) in [(false, false), (false, true), (true, false), (true, true)] {
        for pieces in [3, 7] {
            let model = Model::new();
            model.state().has_versioning = has_versioning;
            let mount = Mounted::with(&model, |options| options.spool_bytes = 50_000).await;
            let other = Mounted::new(&model).await;
            make_folder(&mount, "u", 0o755).await;
            mount.put("u/f", b"old").await.unwrap();
            let file = mount.open("u/f", Access::Truncate).await.unwrap();
            write_pieces(&mount, file, 3).await;
            assert_eq!(fragments(&model).len(), 1);
            if moves_folder {
                other.fs.rename((ROOT, "u"), (ROOT, "v"), true).await.unwrap();
            } else {
                make_folder(&other, "v", 0o700).await;
                let (from, to) = (other.find("u").await.unwrap(), other.find("v").await.unwrap());
                other.fs.rename((from, "f"), (to, "f"), true).await.unwrap();
            }
            mount.follow();
            for index in 3..pieces {
                mount.write(file, (index * CHUNKED) as u64, &[7; CHUNKED]).await;
            }
            mount.close(file).await.unwrap();
            assert!(model.content("v/f") == vec![7; pieces * CHUNKED]);
            assert_eq!(fragments(&model), [""; 0], "{moves_folder} {has_versioning} {pieces}");
        }
    }
}
