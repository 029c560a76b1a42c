//! Locks on one mount and between two.

use std::sync::Arc;

use dfs_client::ErrorCode;
use futures::FutureExt as _;

use super::model::Request;
use super::{Model, Mounted, NEW, Open};
use crate::error::{Errno, Result};
use crate::fs::Access;
use crate::inodes::ROOT;
use crate::lock_table::{Lock, LockOwner, LockRange};
use crate::store::LockMode::{Exclusive, Shared};
use crate::store::{Labels, LockMode};

pub(super) const TAKEN: Result<()> = Err(Errno(libc::EAGAIN));

/// The file `f` has the content `0`.
pub(super) async fn two_mounts() -> (Arc<Model>, Mounted, Mounted) {
    let model = Model::new();
    model.state().has_level_11 = true;
    model.put("f", b"0", &Labels::default());
    let (one, other) = (Mounted::new(&model).await, Mounted::new(&model).await);
    (model, one, other)
}

impl Mounted {
    pub(super) async fn flock(&self, file: Open, mode: LockMode) -> Result<()> {
        let range = LockRange::whole(LockOwner::Flock(file.1));
        self.fs.lock(file.0, Lock { range, mode, handle: file.1, pid: 1 }).await
    }

    pub(super) async fn funlock(&self, file: Open) -> Result<()> {
        self.fs.unlock(file.0, file.1, LockRange::whole(LockOwner::Flock(file.1))).await
    }

    pub(super) async fn hold(&self, path: &str) -> Open {
        let file = self.open(path, Access::Write).await.unwrap();
        self.flock(file, Exclusive).await.unwrap();
        file
    }

    pub(super) async fn is_free(&self, path: &str) -> bool {
        let file = self.open(path, Access::Read).await.unwrap();
        let outcome = self.flock(file, Exclusive).await;
        self.close(file).await.unwrap();
        assert!(outcome == Ok(()) || outcome == TAKEN, "{outcome:?}");
        outcome.is_ok()
    }
}

fn byte(file: Open, process: u64, at: u64, mode: LockMode) -> Lock {
    Lock {
        range: LockRange { owner: LockOwner::Posix(process), first: at, last: at },
        mode,
        handle: file.1,
        pid: 7,
    }
}

#[tokio::test]
async fn a_lock_refreshes_its_file_and_an_unlock_commits_it() {
    let (model, one, other) = two_mounts().await;
    let (theirs, ours) = (other.open("f", Access::Write).await.unwrap(), one.hold("f").await);
    assert_eq!(other.flock(theirs, Shared).await, TAKEN);
    one.write(ours, 0, b"10").await;
    one.flock(ours, Shared).await.unwrap();
    assert_eq!(model.content("f"), b"10");
    // A lookup gives the path another inode.
    other.close(other.open("f", Access::Read).await.unwrap()).await.unwrap();
    assert_ne!(other.find("f").await, Ok(theirs.0));
    other.flock(theirs, Shared).await.unwrap();
    assert_eq!((other.read(theirs).await, other.find("f").await), (b"10".to_vec(), Ok(theirs.0)));
    assert!(other.fs.has_pages_from_before_lock(theirs.0));

    assert_eq!(other.flock(theirs, Exclusive).await, TAKEN);
    assert_eq!(one.flock(ours, Exclusive).await, Ok(()), "a refused upgrade of flock ends the shared lock");
    one.write(ours, 0, b"2").await;
    one.funlock(ours).await.unwrap();
    assert_eq!((model.content("f"), model.state().locks.keys()), (b"20".to_vec(), Vec::new()));
}

#[tokio::test]
async fn ranges_are_apart_on_one_mount_and_the_whole_file_for_another() {
    let (model, one, other) = two_mounts().await;
    let (ours, theirs) =
        (one.open("f", Access::Write).await.unwrap(), other.open("f", Access::Write).await.unwrap());
    let (first, second) = (byte(ours, 1, 0, Exclusive), byte(ours, 2, 1, Shared));
    one.fs.lock(ours.0, first).await.unwrap();
    one.fs.lock(ours.0, second).await.unwrap();
    assert_eq!(one.fs.test_lock(ours.0, byte(ours, 2, 0, Shared)).await, Ok(Some(first)));
    let far = byte(theirs, 1, 9, Shared);
    assert_eq!(other.fs.lock(theirs.0, far).await, TAKEN);
    assert_eq!(other.fs.test_lock(theirs.0, far).await.unwrap().unwrap().mode, Exclusive);

    one.fs.unlock(ours.0, ours.1, first.range).await.unwrap();
    other.fs.lock(theirs.0, far).await.unwrap();
    let writer = byte(theirs, 1, 8, Exclusive);
    assert_eq!(other.fs.test_lock(theirs.0, writer).await, Ok(None), "SQLite would skip a hot journal");
    assert_eq!(other.fs.lock(theirs.0, writer).await, TAKEN);
    one.close(ours).await.unwrap();
    assert_eq!(model.state().locks.keys(), [("f".to_owned(), Shared)]);
}

#[tokio::test]
async fn a_waiter_wakes_at_the_unlock_and_a_deadlock_is_refused() {
    let (_, one, _) = two_mounts().await;
    let file = one.open("f", Access::Write).await.unwrap();
    for process in [1, 2] {
        one.fs.lock(file.0, byte(file, process, process, Exclusive)).await.unwrap();
    }
    let mut waiter = one.fs.wait_for_lock(file.0, byte(file, 1, 2, Exclusive), 0).boxed_local();
    assert!(futures::poll!(&mut waiter).is_pending());
    assert_eq!(one.fs.wait_for_lock(file.0, byte(file, 2, 1, Shared), 0).await, Err(Errno(libc::EDEADLK)));
    one.fs.unlock(file.0, file.1, LockRange::whole(LockOwner::Posix(2))).await.unwrap();
    let mut reverse = one.fs.wait_for_lock(file.0, byte(file, 2, 1, Shared), 0).boxed_local();
    assert!(futures::poll!(&mut reverse).is_pending(), "the first one waits no longer");
    assert_eq!(waiter.now_or_never(), Some(Ok(())));
}

/// The kernel kept locks by inode, and the rewrite gave the name another one.
#[tokio::test]
async fn a_lock_survives_a_rewrite_also_where_the_cluster_keeps_none() {
    for (has_level_11, refusal) in [(true, None), (false, None), (true, Some(ErrorCode::PermissionDenied))] {
        let (model, one, other) = two_mounts().await;
        model.state().has_level_11 = has_level_11;
        model.state().lock_refusal = refusal;
        let file = one.hold("f").await;
        model.edit("f", b"rewritten");
        assert!(!one.is_free("f").await);
        assert_eq!(other.is_free("f").await, !has_level_11 || refusal.is_some());
        one.close(file).await.unwrap();
        assert!(one.is_free("f").await);
    }
}

#[tokio::test]
async fn a_waiter_locks_its_file_under_the_name_that_it_has_by_then() {
    let (model, one, other) = two_mounts().await;
    let (waiter, holder) = (other.open("f", Access::Write).await.unwrap(), one.hold("f").await);
    one.fs.rename((ROOT, "f"), (ROOT, "g"), true).await.unwrap();
    assert_eq!(other.flock(waiter, Exclusive).await, TAKEN);
    one.close(holder).await.unwrap();
    other.flock(waiter, Exclusive).await.unwrap();
    assert_eq!(model.state().locks.keys(), [("g".to_owned(), Exclusive)]);

    other.fs.unlink(ROOT, "g").await.unwrap();
    other.flock(waiter, Shared).await.unwrap();
    assert_eq!(model.state().locks.keys(), [], "the next file of that name is free");
}

#[tokio::test]
async fn to_create_or_truncate_a_file_and_wait_for_its_lock_is_no_race() {
    for name in ["new", "f"] {
        let (model, one, other) = two_mounts().await;
        let mut files = Vec::new();
        for mount in [&one, &other] {
            let file = if name == "f" {
                mount.open(name, Access::Truncate).await
            } else {
                mount.create(name, false).await
            };
            files.push(file.unwrap());
        }
        one.flock(files[0], Exclusive).await.unwrap();
        one.write(files[0], 0, b"one").await;
        one.close(files[0]).await.unwrap();
        other.flock(files[1], Exclusive).await.unwrap();
        assert_eq!(other.read(files[1]).await, b"one", "as on a disk, the truncation came before that write");
        other.write(files[1], 0, b"two").await;
        other.close(files[1]).await.unwrap();
        assert_eq!(model.content(name), b"two");
        assert!(model.keys().iter().all(|key| !key.contains("conflict")));
    }
}

#[tokio::test]
async fn a_shared_unlock_does_not_publish_what_another_program_is_writing() {
    let (model, one, _) = two_mounts().await;
    let (reader, writer) =
        (one.open("f", Access::Read).await.unwrap(), one.open("f", Access::Truncate).await.unwrap());
    one.write(writer, 0, b"half").await;
    one.flock(reader, Shared).await.unwrap();
    one.close(reader).await.unwrap();
    assert_eq!((model.content("f"), model.state().locks.keys()), (b"0".to_vec(), Vec::new()));
}

#[tokio::test]
async fn a_lock_stays_until_its_file_and_its_journal_are_committed() {
    for name in ["f", "f-journal"] {
        let (model, one, other) = two_mounts().await;
        model.put("f-journal", b"", &Labels::default());
        let (held, file) = (one.hold("f").await, one.open(name, Access::Write).await.unwrap());
        one.write(file, 0, b"1").await;
        model.state().refusal = Some(ErrorCode::QuotaExceeded);
        assert_eq!(one.funlock(held).await, Err(Errno(libc::EDQUOT)));
        one.fs.tend_locks().await;
        assert!(!other.is_free("f").await);
        model.state().refusal = None;
        one.close(file).await.unwrap();
        one.fs.tend_locks().await;
        assert!(other.is_free("f").await && model.content(name) == b"1");
    }
}

#[tokio::test]
async fn an_unlock_that_the_cluster_has_missed_is_repeated() {
    let (model, one, other) = two_mounts().await;
    let file = one.hold("f").await;
    model.state().lock_refusal = Some(ErrorCode::Internal);
    one.close(file).await.unwrap();
    model.state().lock_refusal = None;
    one.fs.forget(file.0, 1);
    assert!(!other.is_free("f").await);
    one.fs.tend_locks().await;
    assert!(other.is_free("f").await);
    assert_eq!(one.fs.inode_count(), 1);
}

#[tokio::test]
async fn a_request_that_is_granted_after_its_retry_was_refused_leaves_no_lock() {
    let (model, one, other) = two_mounts().await;
    let holder = other.hold("f").await;
    model.state().locks.delays_request = true;
    assert!(!one.is_free("f").await);
    other.close(holder).await.unwrap();
    model.state().locks.deliver();
    one.fs.tend_locks().await;
    assert_eq!(model.state().locks.keys(), []);
}

/// A rewrite had taken the inode out of the tree, so it missed the rename and locked its old name.
#[tokio::test]
async fn a_rewritten_and_renamed_file_has_one_holder() {
    for (is_own, is_live) in [(false, true), (true, true), (false, false)] {
        let (model, one, other) = two_mounts().await;
        let file = one.open("f", Access::Write).await.unwrap();
        model.edit("f", b"rewritten");
        one.follow();
        assert_ne!(one.find("f").await, Ok(file.0));
        one.fs.set_feed_live(is_live);
        (if is_own { &one } else { &other }).fs.rename((ROOT, "f"), (ROOT, "g"), true).await.unwrap();
        other.hold("g").await;
        assert_eq!(one.flock(file, Exclusive).await, if is_live { TAKEN } else { Err(Errno(libc::ESTALE)) });
    }
}

/// `flock f sh -c ': > done'`.
#[tokio::test]
async fn an_unlock_waits_for_the_release_of_an_empty_file() {
    let (model, one, _) = two_mounts().await;
    let (held, done) = (one.hold("f").await, one.create("done", false).await.unwrap());
    let stall = model.stall(Request::Mutate);
    let (mut close, mut unlock) = (one.close(done).boxed_local(), one.funlock(held).boxed_local());
    tokio::task::yield_now().await;
    assert!(futures::poll!(&mut close).is_pending() && futures::poll!(&mut unlock).is_pending());
    assert_eq!(model.state().locks.keys().len(), 1);
    drop(stall);
    assert_eq!(tokio::join!(close, unlock), (Ok(()), Ok(())));
}

#[tokio::test]
async fn a_refusal_makes_only_the_lock_of_that_file_local() {
    let (model, one, other) = two_mounts().await;
    model.put("denied", b"", &Labels::default());
    model.state().lock_refusal = Some(ErrorCode::PermissionDenied);
    one.hold("denied").await;
    model.state().lock_refusal = None;
    one.hold("f").await;
    assert!(!other.is_free("f").await);
}

#[tokio::test]
async fn the_lock_of_one_program_does_not_hide_the_conflict_of_another() {
    let (model, one, _) = two_mounts().await;
    let writer = one.open("f", Access::Truncate).await.unwrap();
    model.put("f", b"theirs", &Labels::default());
    let reader = one.open("f", Access::Read).await.unwrap();
    one.flock(reader, Shared).await.unwrap();
    one.close(reader).await.unwrap();
    one.write(writer, 0, b"ours").await;
    assert_eq!((one.close(writer).await, model.content("f")), (Err(Errno(libc::ESTALE)), b"theirs".to_vec()));
}

/// Its lock stayed on a name without a key. So it outlasted a deletion, and after a folder's rename it excluded no one.
#[tokio::test]
async fn a_new_file_that_is_written_before_its_lock_keeps_that_lock() {
    for is_deleted in [true, false] {
        let (model, one, other) = two_mounts().await;
        let folder = one.fs.mkdir(ROOT, "old", NEW).await.unwrap().number;
        let file = one.create("old/pid", false).await.unwrap();
        one.write(file, 0, b"1").await;
        one.flock(file, Exclusive).await.unwrap();
        if is_deleted {
            one.fs.unlink(folder, "pid").await.unwrap();
            assert_eq!(model.state().locks.keys(), []);
        } else {
            one.fs.rename((ROOT, "old"), (ROOT, "new"), true).await.unwrap();
            assert!(!other.is_free("new/pid").await);
        }
    }
}
