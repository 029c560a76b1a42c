//! Half a file never replaces a whole one: not at a child's `close`, at a stop, or when the spool is full.

use std::future::ready;
use std::sync::Arc;

use super::failures::conflict_copy;
use super::{LONG, Model, Mounted, Open};
use crate::error::Errno;
use crate::fs::{Access, AttrChange};
use crate::inodes::ROOT;
use crate::store::Labels;

const NAME: &str = "part-0.parquet";
const ESTALE: Errno = Errno(libc::ESTALE);
const PIECE: usize = 20_000;

async fn rewrite(model: &Arc<Model>) -> (Mounted, Open) {
    model.put(NAME, b"whole", &Labels::default());
    let mount = Mounted::with(model, |options| options.spool_bytes = 50_000).await;
    let file = mount.open(NAME, Access::Truncate).await.unwrap();
    (mount, file)
}

async fn outgrow_spool(mount: &Mounted, file: Open) -> Vec<u8> {
    let content: Vec<u8> = (0..7).flat_map(|byte| [byte; PIECE]).collect();
    for (index, piece) in content.chunks(PIECE).enumerate() {
        mount.write(file, (index * PIECE) as u64, piece).await;
    }
    content
}

#[tokio::test]
async fn neither_a_child_nor_a_touch_commits_a_rewrite() {
    let model = Model::new();
    let (mount, file) = rewrite(&model).await;
    mount.write(file, 0, b"ha").await;
    mount.fs.flush(file.0, file.1, ready(false)).await.unwrap();
    let touch = mount.open(NAME, Access::Write).await.unwrap();
    mount.fs.setattr(touch.0, 0, AttrChange { mtime_ns: Some(7), ..AttrChange::default() }).await.unwrap();
    mount.close(touch).await.unwrap();
    assert_eq!(model.content(NAME), b"whole");
    mount.flush(file).await.unwrap();
    assert_eq!(model.content(NAME), b"ha");
}

#[tokio::test]
async fn a_lost_race_is_an_error_for_the_life_of_the_handle() {
    let model = Model::new();
    let (mount, file) = rewrite(&model).await;
    mount.write(file, 0, b"ours").await;
    model.put(NAME, b"theirs", &Labels::default());
    assert_eq!(mount.flush(file).await, Err(ESTALE));
    assert_eq!(mount.fs.fsync(file.0, file.1).await, Err(ESTALE));
    let copy = mount.open(&model.keys()[0], Access::Write).await.unwrap();
    assert_ne!(copy.0, file.0);
    assert_eq!(mount.close(copy).await, Ok(()));
    assert_eq!(mount.close(file).await, Err(ESTALE));
}

#[tokio::test]
async fn a_stop_saves_an_open_rewrite_beside_the_file() {
    let model = Model::new();
    let (mount, file) = rewrite(&model).await;
    assert!(mount.fs.drain(LONG).await.is_empty());
    assert_eq!((model.keys().len(), model.content(NAME)), (1, b"whole".to_vec()));
    // A lazy unmount leaves the descriptor working.
    for (offset, data) in [(0, b"ha"), (2, b"lf")] {
        mount.write(file, offset, data).await;
        assert!(mount.fs.drain(LONG).await.is_empty());
    }
    assert_eq!(mount.close(file).await, Err(ESTALE));
    assert_eq!((model.content(NAME), conflict_copy(&model)), (b"whole".to_vec(), b"half".to_vec()));
    assert!(model.keys()[1].ends_with(".partial"));
}

#[tokio::test]
async fn a_stop_commits_what_was_only_appended() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    mount.put("log", b"one").await.unwrap();
    let log = mount.open("log", Access::Write).await.unwrap();
    mount.fs.append(log.0, log.1, b" two").await.unwrap();
    assert!(mount.fs.drain(LONG).await.is_empty());
    assert_eq!((model.keys().len(), model.content("log")), (1, b"one two".to_vec()));
}

#[tokio::test]
async fn a_rewrite_that_outgrows_the_spool_replaces_the_file_at_its_close() {
    let model = Model::new();
    let (mount, file) = rewrite(&model).await;
    let content = outgrow_spool(&mount, file).await;
    assert_eq!(model.content(NAME), b"whole");
    assert!(content.starts_with(&conflict_copy(&model)) && mount.read(file).await == content);
    mount.close(file).await.unwrap();
    assert!(model.keys() == [NAME] && model.content(NAME) == content && mount.spooled().is_empty());
}

#[tokio::test]
async fn a_staged_rewrite_survives_a_stop_and_a_race_and_goes_with_its_file() {
    for ending in ["stop", "race", "delete"] {
        let model = Model::new();
        let (mount, file) = rewrite(&model).await;
        model.state().loses_response = true;
        let content = outgrow_spool(&mount, file).await;
        match ending {
            "stop" => assert!(mount.fs.drain(LONG).await.is_empty()),
            "race" => {
                model.put(NAME, b"whole", &Labels::default());
                assert_eq!(mount.close(file).await, Err(ESTALE));
            }
            _ => {
                mount.fs.unlink(ROOT, NAME).await.unwrap();
                mount.close(file).await.unwrap();
                assert!(model.keys().is_empty());
                continue;
            }
        }
        assert!(model.content(NAME) == b"whole" && conflict_copy(&model) == content, "{ending}");
    }
}

#[tokio::test]
async fn an_append_behind_a_truncation_that_a_stop_has_dropped_spares_the_file() {
    let model = Model::new();
    let (mount, file) = rewrite(&model).await;
    mount.fs.drain(LONG).await;
    mount.fs.append(file.0, file.1, b"late").await.unwrap();
    assert_eq!(mount.close(file).await, Err(ESTALE));
    assert_eq!((model.content(NAME), conflict_copy(&model)), (b"whole".to_vec(), b"late".to_vec()));
}

#[tokio::test]
async fn a_truncation_beside_an_open_log_does_not_make_it_a_fragment() {
    for is_by_path in [true, false] {
        let model = Model::new();
        let mount = Mounted::new(&model).await;
        mount.put("log", b"old").await.unwrap();
        let log = mount.open("log", Access::Write).await.unwrap();
        if is_by_path {
            mount.fs.setattr(log.0, 0, AttrChange { size: Some(0), ..AttrChange::default() }).await.unwrap();
            mount.fs.append(log.0, log.1, b"1").await.unwrap();
        } else {
            let truncation = mount.open("log", Access::Truncate).await.unwrap();
            mount.flush(truncation).await.unwrap();
            mount.fs.append(log.0, log.1, b"1").await.unwrap();
            mount.fs.release(truncation.0, truncation.1).await;
        }
        mount.fs.append(log.0, log.1, b"2").await.unwrap();
        mount.fs.drain(LONG).await;
        assert_eq!((model.keys().len(), model.content("log")), (1, b"12".to_vec()));
    }
}

#[tokio::test]
async fn a_rewrite_that_is_staged_as_a_whole_has_no_checksum_of_the_old_content() {
    let model = Model::new();
    let metadata = [("md5".to_owned(), "old".to_owned())].into();
    model.put(NAME, b"whole", &Labels { metadata, ..Labels::default() });
    let mount = Mounted::with(&model, |options| options.spool_bytes = 50_000).await;
    let file = mount.open(NAME, Access::Truncate).await.unwrap();
    mount.write(file, 0, &[1; 2 * PIECE]).await;
    mount.put("other", &[2; PIECE]).await.unwrap();
    mount.close(file).await.unwrap();
    assert!(!model.object(NAME).labels.metadata.contains_key("md5"));
}
