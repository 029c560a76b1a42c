//! The share links of a folder end when it goes, also if the mount did not get the response. They never end on a guess.

use std::time::Duration;

use dfs_client::ErrorCode;

use super::{Model, Mounted, NEW};
use crate::error::{Errno, Result};
use crate::fs::AttrChange;
use crate::inodes::ROOT;
use crate::store::Labels;

/// With the folder `d`. Its calls give up after one attempt.
async fn impatient_mount() -> Mounted {
    let mount = Mounted::with(&Model::new(), |options| options.timeout = Duration::ZERO).await;
    mount.fs.mkdir(ROOT, "d", NEW).await.unwrap();
    mount
}

async fn move_or_remove(mount: &Mounted, moves: bool) -> Result<()> {
    if moves {
        mount.fs.rename((ROOT, "d"), (ROOT, "e"), true).await
    } else {
        mount.fs.rmdir(ROOT, "d").await
    }
}

#[tokio::test]
async fn links_end_after_a_lost_response() {
    for moves in [true, false] {
        let mount = impatient_mount().await;
        mount.model.state().loses_response = true;
        assert_eq!(move_or_remove(&mount, moves).await, Err(Errno(libc::EIO)));
        mount.fs.retry_due().await;
        mount.fs.retry_due().await;
        assert_eq!(mount.model.state().ended_links, ["d/"]);
    }
}

#[tokio::test]
async fn links_end_before_the_mount_uses_the_name_again() {
    for (moves, is_made) in [(true, false), (true, true), (false, false), (false, true)] {
        let mount = impatient_mount().await;
        mount.fs.mkdir(ROOT, "next", NEW).await.unwrap();
        mount.model.state().loses_response = true;
        assert_eq!(move_or_remove(&mount, moves).await, Err(Errno(libc::EIO)));
        if is_made {
            mount.fs.mkdir(ROOT, "d", NEW).await.unwrap();
        } else {
            mount.fs.rename((ROOT, "next"), (ROOT, "d"), true).await.unwrap();
        }
        assert!(mount.model.state().ended_links.starts_with(&["d/".to_owned()]));
    }
}

/// Another version of the marker was taken for a later folder.
#[tokio::test]
async fn links_stay_with_a_folder_that_an_outage_has_left_in_place() {
    for moves in [true, false] {
        let mount = impatient_mount().await;
        mount.model.state().refusal = Some(ErrorCode::UnknownOutcome);
        assert_eq!(move_or_remove(&mount, moves).await, Err(Errno(libc::EIO)));
        mount.model.state().refusal = None;
        mount.fs.retry_due().await;
        let chmod = AttrChange { mode: Some(0o700), ..AttrChange::default() };
        mount.fs.setattr(mount.find("d").await.unwrap(), 0, chmod).await.unwrap();
        mount.fs.retry_due().await;
        assert!(mount.model.state().ended_links.is_empty());
    }
}

#[tokio::test]
async fn links_stay_if_a_repeated_rmdir_finds_another_marker() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    mount.fs.mkdir(ROOT, "d", NEW).await.unwrap();
    model.state().refusal = Some(ErrorCode::UnknownOutcome);
    let chmod = async {
        model.state().refusal = None;
        model.put("d/", b"", &Labels::default());
    };
    assert_eq!(tokio::join!(mount.fs.rmdir(ROOT, "d"), chmod).0, Ok(()));
    mount.fs.retry_due().await;
    assert_eq!(model.keys(), ["d/"]);
    assert!(model.state().ended_links.is_empty());
}

#[tokio::test]
async fn a_retry_spares_the_links_of_a_later_folder_of_another_client() {
    let mount = impatient_mount().await;
    mount.model.state().keeps_links = true;
    mount.fs.rmdir(ROOT, "d").await.unwrap();
    mount.model.put("d/f", b"theirs", &Labels::default());
    mount.model.state().keeps_links = false;
    mount.fs.retry_due().await;
    assert!(mount.model.state().ended_links.is_empty());
}

#[tokio::test]
async fn links_that_an_outage_has_kept_end_after_it() {
    for moves in [true, false] {
        let mount = impatient_mount().await;
        mount.model.state().keeps_links = true;
        move_or_remove(&mount, moves).await.unwrap();
        mount.fs.retry_due().await;
        mount.model.state().keeps_links = false;
        mount.fs.retry_due().await;
        assert_eq!(mount.model.state().ended_links, ["d/"]);
    }
}
