//! A call is interrupted or times out, and its request goes on behind it. The kernel believes that the call has failed, and
//! sends the next one to the inode that had the name.

use futures::FutureExt as _;
use tokio::sync::oneshot;

use super::failures::conflict_copy;
use super::model::Request;
use super::{Model, Mounted, NEW};
use crate::error::{Errno, Result};
use crate::fs::{Access, AttrChange, Ending, finish_interrupted, run_until};
use crate::inodes::ROOT;
use crate::store::Labels;

const EINTR: Errno = Errno(libc::EINTR);

/// Interrupts a call that waits for a stalled request. The future that it returns lets the request arrive, and ends the call.
async fn interrupt<F: Future>(stall: oneshot::Sender<()>, call: F) -> impl Future<Output = ()> {
    // With a new budget of the scheduler, only the stall makes the call wait.
    tokio::task::yield_now().await;
    let mut call = Box::pin(call);
    assert!(matches!(run_until(&mut call, std::future::ready(())).await, Ending::Interrupted));
    async move {
        drop(stall);
        finish_interrupted(call).map(drop).await;
    }
}

/// `echo new > path`.
async fn redirect(mount: &Mounted, path: &str) -> Result<()> {
    let file = match mount.open(path, Access::Truncate).await {
        Err(Errno(libc::ENOENT)) => mount.create(path, false).await?,
        file => file?,
    };
    mount.write(file, 0, b"new").await;
    mount.close(file).await
}

#[tokio::test]
async fn a_redirection_behind_an_interrupted_delete_of_an_open_file_is_kept() {
    for is_dirty in [false, true] {
        let model = Model::new();
        let mount = Mounted::new(&model).await;
        mount.put("f", b"old").await.unwrap();
        let held = mount.open("f", Access::Write).await.unwrap();
        if is_dirty {
            mount.write(held, 0, b"O").await;
        }
        let rest = interrupt(model.stall(Request::Mutate), mount.fs.unlink(ROOT, "f")).await;
        assert_eq!(tokio::join!(redirect(&mount, "f"), rest).0, Ok(()));
        assert_eq!(mount.close(held).await.is_err(), is_dirty);
        assert_eq!(model.content("f"), b"new");
        if is_dirty {
            assert_eq!(conflict_copy(&model), b"Old");
        }
    }
}

#[tokio::test]
async fn a_redirection_behind_an_interrupted_rename_spares_the_new_name() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    mount.put("a", b"old").await.unwrap();
    let number = mount.find("a").await.unwrap();
    let rest = interrupt(model.stall(Request::Mutate), mount.fs.rename((ROOT, "a"), (ROOT, "b"), true)).await;
    assert_eq!(tokio::join!(redirect(&mount, "a"), rest).0, Ok(()));
    assert_eq!((model.content("b"), model.content("a")), (b"old".to_vec(), b"new".to_vec()));
    // The kernel's entry for the old name can outlast the rename.
    assert_eq!(mount.fs.open(number, Access::Truncate, 2).await, Err(Errno(libc::ESTALE)));
}

#[tokio::test]
async fn calls_behind_an_interrupted_folder_rename_spare_the_new_folder() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    let folder = mount.fs.mkdir(ROOT, "d", NEW).await.unwrap().number;
    mount.put("d/f", b"old").await.unwrap();
    mount.put("d/g", b"old").await.unwrap();
    let rest = interrupt(model.stall(Request::Mutate), mount.fs.rename((ROOT, "d"), (ROOT, "e"), true)).await;
    let (written, deleted, ()) = tokio::join!(redirect(&mount, "d/f"), mount.fs.unlink(folder, "g"), rest);
    assert_eq!((model.content("e/f"), model.content("e/g")), (b"old".to_vec(), b"old".to_vec()));

    assert!(written == Err(Errno(libc::ENOENT)) && deleted == Err(Errno(libc::ESTALE)));
    assert_eq!(model.state().ended_links, ["d/"]);
}

#[tokio::test]
async fn a_redirection_behind_an_interrupted_close_spares_its_conflict_copy() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    let file = mount.create("f", true).await.unwrap();
    mount.write(file, 0, b"first").await;
    model.put("f", b"theirs", &Labels::default());
    let rest = interrupt(model.stall(Request::Mutate), mount.flush(file)).await;
    assert_eq!(tokio::join!(redirect(&mount, "f"), rest).0, Ok(()));
    assert_eq!((model.content("f"), conflict_copy(&model)), (b"new".to_vec(), b"first".to_vec()));
}

#[tokio::test]
async fn a_late_delete_spares_a_later_version() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    mount.put("f", b"old").await.unwrap();
    let rest = interrupt(model.stall(Request::Mutate), mount.fs.unlink(ROOT, "f")).await;
    model.put("f", b"new", &Labels::default());
    rest.await;
    assert_eq!(model.content("f"), b"new");
}

#[tokio::test]
async fn a_late_rename_spares_a_later_file_with_the_new_name() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    mount.put("a", b"old").await.unwrap();
    let rest = interrupt(model.stall(Request::Mutate), mount.fs.rename((ROOT, "a"), (ROOT, "b"), true)).await;
    mount.put("b", b"new").await.unwrap();
    rest.await;
    assert_eq!((model.content("b"), model.content("a")), (b"new".to_vec(), b"old".to_vec()));
}

#[tokio::test]
async fn a_caller_who_waits_replaces_and_deletes_versions_that_the_mount_has_not_seen() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    mount.put("a", b"ours").await.unwrap();
    model.put("b", b"theirs", &Labels::default());
    assert_eq!(mount.fs.rename((ROOT, "a"), (ROOT, "b"), false).await, Err(Errno(libc::EEXIST)));
    mount.fs.rename((ROOT, "a"), (ROOT, "b"), true).await.unwrap();
    assert_eq!(model.content("b"), b"ours");
    model.put("b", b"theirs", &Labels::default());
    mount.fs.unlink(ROOT, "b").await.unwrap();
    assert!(model.keys().is_empty());
}

/// After `ESTALE` the kernel would rename the other writer's file over ours.
#[tokio::test]
async fn a_rename_whose_response_is_lost_succeeds_although_the_old_name_is_taken_again() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    mount.put("a", b"ours").await.unwrap();
    model.state().loses_response = true;
    model.state().put_meanwhile = Some("a");
    assert_eq!(mount.fs.rename((ROOT, "a"), (ROOT, "b"), true).await, Ok(()));
    assert_eq!((model.content("b"), model.content("a")), (b"ours".to_vec(), b"theirs".to_vec()));
}

#[tokio::test]
async fn an_interrupted_delete_keeps_a_file_that_was_never_committed() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    let file = mount.create("f", false).await.unwrap();
    mount.write(file, 0, b"kept").await;
    assert_eq!(finish_interrupted(mount.fs.unlink(ROOT, "f")).await, Err(EINTR));
    assert_eq!(mount.find("f").await, Ok(file.0));
    mount.close(file).await.unwrap();
    assert_eq!(model.content("f"), b"kept");
}

#[tokio::test]
async fn an_interrupted_create_leaves_the_name_to_the_next_one() {
    for (request, is_exclusive) in [(Request::Stat, false), (Request::Mutate, true)] {
        let model = Model::new();
        let mount = Mounted::new(&model).await;
        let rest = interrupt(model.stall(request), mount.fs.create(ROOT, "f", NEW, is_exclusive)).await;
        let file = mount.create("f", false).await.unwrap();
        rest.await;
        assert_eq!(mount.find("f").await, Ok(file.0));
    }
}

#[tokio::test]
async fn an_interrupted_chmod_changes_nothing() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    mount.fs.mkdir(ROOT, "folder", NEW).await.unwrap();
    mount.put("file", b"1").await.unwrap();
    mount.create("draft", false).await.unwrap();
    let (changes, chmod) = (model.changes().len(), AttrChange { mode: Some(0o777), ..AttrChange::default() });
    for name in ["folder", "file", "draft"] {
        let number = mount.find(name).await.unwrap();
        assert_eq!(finish_interrupted(mount.fs.setattr(number, 0, chmod)).await.err(), Some(EINTR), "{name}");
        assert_eq!(mount.fs.getattr(number).await.unwrap().attr.mode, NEW.mode, "{name}");
    }
    assert_eq!(model.changes().len(), changes);
}

#[tokio::test]
async fn a_call_that_has_taken_effect_does_not_give_eintr() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    mount.fs.mkdir(ROOT, "d", NEW).await.unwrap();
    let (file, chunk) = (mount.create("f", false).await.unwrap(), vec![7; 4 << 20]);
    for (request, mut call) in [
        (Request::EndLinks, mount.fs.rename((ROOT, "d"), (ROOT, "e"), true).boxed_local()),
        (Request::Push, mount.fs.write(file.0, file.1, 0, &chunk).boxed_local()),
    ] {
        let stall = model.stall(request);
        tokio::task::yield_now().await;
        let ending = run_until(&mut call, std::future::ready(())).await;
        assert!(!matches!(ending, Ending::Interrupted | Ending::Finished(_)));
        drop(stall);
        assert_eq!(finish_interrupted(call).await, Ok(()));
    }
    assert_eq!(model.state().ended_links, ["d/"]);
}
