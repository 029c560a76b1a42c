//! Races, refusals, lost responses and the death of the mount. None of them loses what was written.

use std::time::Duration;

use dfs_client::ErrorCode;

use super::{LONG, Model, Mounted, NEW};
use crate::error::Errno;
use crate::fs::{Access, AttrChange, finish_interrupted};
use crate::inodes::ROOT;
use crate::spool::{Identity, Spool};
use crate::store::Labels;

pub(super) fn conflict_copy(model: &Model) -> Vec<u8> {
    let copies: Vec<_> = model.keys().into_iter().filter(|key| key.contains(".conflict-")).collect();
    assert_eq!(copies.len(), 1, "{copies:?}");
    model.content(&copies[0])
}

#[tokio::test]
async fn two_mounts_race_and_both_contents_survive() {
    let model = Model::new();
    let (one, other) = (Mounted::new(&model).await, Mounted::new(&model).await);
    one.put("f", b"....").await.unwrap();
    let (won, lost) =
        (one.open("f", Access::Write).await.unwrap(), other.open("f", Access::Write).await.unwrap());
    one.write(won, 0, b"A").await;
    other.write(lost, 3, b"B").await;
    one.close(won).await.unwrap();
    assert_eq!(other.flush(lost).await, Err(Errno(libc::ESTALE)));
    other.write(lost, 4, b"C").await;
    assert_eq!(other.close(lost).await, Err(Errno(libc::ESTALE)));
    assert_eq!((model.content("f"), conflict_copy(&model)), (b"A...".to_vec(), b"...BC".to_vec()));
    assert_eq!(other.read(other.open("f", Access::Read).await.unwrap()).await, b"A...");
}

#[tokio::test]
async fn a_refused_commit_gives_its_errno_and_the_next_mount_makes_it() {
    for (code, errno) in [
        (ErrorCode::QuotaExceeded, libc::EDQUOT),
        (ErrorCode::Unauthenticated, libc::EACCES),
        (ErrorCode::Unavailable, libc::EIO),
    ] {
        let model = Model::new();
        let mount = Mounted::with(&model, |options| options.timeout = Duration::ZERO).await;
        mount.put("f", b"old").await.unwrap();
        model.state().refusal = Some(code);
        let file = mount.open("f", Access::Write).await.unwrap();
        mount.write(file, 3, b" and new").await;
        assert_eq!(mount.close(file).await, Err(Errno(errno)));
        assert_eq!(mount.fs.drain(Duration::ZERO).await[0].key, "f");
        assert_eq!(mount.spooled(), ["f"]);

        let mount = mount.restart().await;
        assert_eq!(mount.read(mount.open("f", Access::Read).await.unwrap()).await, b"old and new");
        model.state().refusal = None;
        mount.fs.retry_due().await;
        assert_eq!((model.content("f"), mount.spooled().len()), (b"old and new".to_vec(), 0));
    }
}

#[tokio::test]
async fn half_a_file_is_saved_beside_the_whole_one() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    mount.put("f", b"whole").await.unwrap();
    mount.write(mount.open("f", Access::Truncate).await.unwrap(), 0, b"ha").await;
    let deleted = mount.create("deleted", false).await.unwrap();
    mount.write(deleted, 0, b"x").await;
    mount.fs.unlink(ROOT, "deleted").await.unwrap();
    let mount = mount.restart().await;
    assert!(mount.fs.drain(LONG).await.is_empty());
    assert_eq!((model.content("f"), conflict_copy(&model)), (b"whole".to_vec(), b"ha".to_vec()));
    assert!(model.keys()[1].ends_with(".partial"));
}

#[tokio::test]
async fn a_lost_response_is_no_conflict() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    model.state().loses_response = true;
    let file = mount.create("f", true).await.unwrap();
    mount.write(file, 0, b"once").await;
    model.state().loses_response = true;
    mount.close(file).await.unwrap();
    model.state().loses_response = true;
    mount.fs.rename((ROOT, "f"), (ROOT, "g"), true).await.unwrap();
    assert_eq!((model.keys(), model.content("g")), (vec!["g".to_owned()], b"once".to_vec()));
}

#[tokio::test]
async fn a_full_spool_that_cannot_be_committed_refuses_the_write() {
    let model = Model::new();
    let mount = Mounted::with(&model, |options| options.spool_bytes = 15_000).await;
    let file = mount.create("f", false).await.unwrap();
    mount.write(file, 0, &[1; 10_000]).await;
    model.state().refusal = Some(ErrorCode::QuotaExceeded);
    assert_eq!(mount.fs.write(file.0, file.1, 10_000, &[2; 10_000]).await, Err(Errno(libc::EDQUOT)));
    model.state().refusal = None;
    mount.write(file, 10_000, &[2; 10_000]).await;
    mount.close(file).await.unwrap();
    assert!(model.content("f") == [[1; 10_000], [2; 10_000]].concat());
}

#[tokio::test]
async fn a_spool_serves_one_mount_of_one_place() {
    let mount = Mounted::new(&Model::new()).await;
    mount.write(mount.create("f", false).await.unwrap(), 0, b"x").await;
    let elsewhere = Identity::new("cluster".into(), "other".into(), String::new());
    let refusal = |spool: &std::path::Path| Spool::open(spool, &elsewhere).err().unwrap().to_string();
    assert!(refusal(mount.spool.path()).contains("another mount uses it"));
    drop(mount.fs);
    assert!(refusal(mount.spool.path()).contains("uncommitted files of dfs://bucket/"));
}

#[tokio::test]
async fn a_repeated_delete_spares_the_next_holder_of_a_lock_file() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    mount.put("lock", b"ours").await.unwrap();
    model.state().loses_response = true;
    model.state().put_meanwhile = Some("lock");
    mount.fs.unlink(ROOT, "lock").await.unwrap();
    assert_eq!(model.content("lock"), b"theirs");
}

/// `rm` succeeded and left the file, as if the refused attempt could have deleted it.
#[tokio::test]
async fn a_delete_that_an_outage_has_refused_takes_a_version_that_the_mount_has_not_seen() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    mount.put("f", b"ours").await.unwrap();
    model.put("f", b"theirs", &Labels::default());
    model.state().refusal = Some(ErrorCode::Unavailable);
    let recovery = async { model.state().refusal = None };
    assert_eq!(tokio::join!(mount.fs.unlink(ROOT, "f"), recovery).0, Ok(()));
    assert!(model.keys().is_empty());
}

#[tokio::test]
async fn a_folder_rename_does_not_hide_the_version_of_another_writer() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    mount.fs.mkdir(ROOT, "a", NEW).await.unwrap();
    mount.put("a/f", b"one").await.unwrap();
    let file = mount.open("a/f", Access::Write).await.unwrap();
    let labels = model.object("a/f").labels;
    model.put("a/f", b"two", &labels);
    mount.fs.rename((ROOT, "a"), (ROOT, "b"), true).await.unwrap();
    mount.write(file, 0, b"O").await;
    assert_eq!(mount.close(file).await, Err(Errno(libc::ESTALE)));
    assert_eq!((model.content("b/f"), conflict_copy(&model)), (b"two".to_vec(), b"One".to_vec()));
}

#[tokio::test]
async fn a_retry_does_not_publish_a_file_that_is_being_written_again() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    mount.put("f", b"whole").await.unwrap();
    model.state().refusal = Some(ErrorCode::QuotaExceeded);
    let file = mount.open("f", Access::Truncate).await.unwrap();
    mount.write(file, 0, b"refused").await;
    assert_eq!(mount.close(file).await, Err(Errno(libc::EDQUOT)));
    // The next mount has the retry due at once.
    let mount = mount.restart().await;
    model.state().refusal = None;
    let file = mount.open("f", Access::Truncate).await.unwrap();
    mount.flush(file).await.unwrap();
    mount.write(file, 0, b"ha").await;
    mount.fs.retry_due().await;
    assert_eq!(model.content("f"), b"whole");
    mount.write(file, 2, b"lves").await;
    mount.close(file).await.unwrap();
    assert_eq!(model.content("f"), b"halves");
}

#[tokio::test]
async fn an_interrupted_call_finishes_its_commit_and_begins_no_change() {
    const EINTR: Errno = Errno(libc::EINTR);
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    let file = mount.create("f", false).await.unwrap();
    mount.write(file, 0, b"kept").await;
    finish_interrupted(mount.flush(file)).await.unwrap();
    assert_eq!(finish_interrupted(mount.fs.write(file.0, file.1, 0, b"late")).await, Err(EINTR));
    assert_eq!(finish_interrupted(mount.fs.open(file.0, Access::Truncate, 1)).await, Err(EINTR));
    assert_eq!(finish_interrupted(mount.fs.unlink(ROOT, "f")).await, Err(EINTR));
    assert_eq!(finish_interrupted(mount.fs.rename((ROOT, "f"), (ROOT, "g"), true)).await, Err(EINTR));
    mount.close(file).await.unwrap();
    assert_eq!((model.content("f"), mount.spooled().len()), (b"kept".to_vec(), 0));
}

#[tokio::test]
async fn an_open_that_a_delete_overtakes_looks_the_name_up_again() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    mount.put("f", b"old").await.unwrap();
    let number = mount.find("f").await.unwrap();
    mount.fs.unlink(ROOT, "f").await.unwrap();
    assert_eq!(mount.fs.open(number, Access::Truncate, 1).await, Err(Errno(libc::ESTALE)));
    mount.put("f", b"new").await.unwrap();
    assert_eq!(model.content("f"), b"new");
}

#[tokio::test]
async fn only_the_named_files_are_discarded_and_not_under_a_mount() {
    let mount = Mounted::new(&Model::new()).await;
    for name in ["dropped", "kept"] {
        mount.write(mount.create(name, false).await.unwrap(), 0, b"x").await;
    }
    let (folder, pending) = (mount.spool.path(), || crate::pending_in(mount.spool.path()).unwrap());
    let files = pending();
    assert_eq!(crate::discard_spool(folder, &files).unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
    drop(mount.fs);
    crate::discard_spool(folder, &files[..1]).unwrap();
    assert_eq!(pending(), files[1..]);
}

/// `echo oops > conf` succeeded, and was committed once the user had the right.
#[tokio::test]
async fn a_user_who_may_not_write_is_refused_before_anything_is_spooled() {
    const EACCES: Option<Errno> = Some(Errno(libc::EACCES));
    let model = Model::new();
    model.put("conf", b"kept", &Labels::default());
    model.state().is_read_only = true;
    let mount = Mounted::new(&model).await;
    assert_eq!(mount.open("conf", Access::Truncate).await.err(), EACCES);
    assert_eq!(mount.create("new", false).await.err(), EACCES);
    let truncate = AttrChange { size: Some(0), ..AttrChange::default() };
    assert_eq!(mount.fs.setattr(mount.find("conf").await.unwrap(), 0, truncate).await.err(), EACCES);
    assert!(mount.fs.pending().is_empty());
    assert_eq!(mount.read(mount.open("conf", Access::Read).await.unwrap()).await, b"kept");
    model.state().is_read_only = false;
    mount.put("new", b"1").await.unwrap();
}
