//! The share links of a folder end when it goes, also if the mount did not get the response.

use std::time::Duration;

use dfs_client::ErrorCode;

use super::{Model, Mounted, NEW};
use crate::error::{Errno, Result};
use crate::inodes::ROOT;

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
async fn links_end_after_a_lost_response_even_if_the_name_is_used_again() {
    for (moves, is_made_again) in [(true, false), (true, true), (false, false), (false, true)] {
        let mount = impatient_mount().await;
        mount.model.state().loses_response = true;
        assert_eq!(move_or_remove(&mount, moves).await, Err(Errno(libc::EIO)));
        if is_made_again {
            mount.fs.mkdir(ROOT, "d", NEW).await.unwrap();
        }
        mount.fs.retry_due().await;
        mount.fs.retry_due().await;
        assert_eq!(mount.model.state().ended_links, ["d/"]);
    }
}

#[tokio::test]
async fn links_stay_with_a_folder_that_an_outage_has_left_in_place() {
    for moves in [true, false] {
        let mount = impatient_mount().await;
        mount.model.state().refusal = Some(ErrorCode::Unavailable);
        assert_eq!(move_or_remove(&mount, moves).await, Err(Errno(libc::EIO)));
        mount.model.state().refusal = None;
        mount.fs.retry_due().await;
        assert!(mount.model.state().ended_links.is_empty());
    }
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
