//! Follows the change feed, and tells the file system.

use std::sync::Arc;
use std::time::Duration;

use dfs_client::{ErrorCode, v1};
use metrics::gauge;
use tokio::sync::Notify;

use super::Cluster;
use crate::fs::FileSystem;
use crate::store::Change;
use crate::telemetry::FEED_LIVE;

/// A watcher gives a page at least every 15 s.
const SILENCE: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_secs(1);
/// While calls read the feed themselves, as for each new file of `tar x`, the watcher would only fetch the echo of each commit.
const PAUSE_WHILE_READ: Duration = Duration::from_millis(100);
/// Servers that have no feed, or do not show it to this user, will not change soon.
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(60);

/// Runs until it is dropped.
pub(crate) async fn follow(cluster: Cluster, fs: Arc<FileSystem>) {
    let is_due = Notify::new();
    let searches = async {
        loop {
            is_due.notified().await;
            fs.replace_lost_witnesses().await;
        }
    };
    tokio::join!(watch(&cluster, &fs, &is_due), searches);
}

/// Notifies `has_applied` after each page.
async fn watch(cluster: &Cluster, fs: &FileSystem, has_applied: &Notify) {
    let watch = || cluster.client.watch(&cluster.bucket, &cluster.prefix, None);
    let (mut watcher, mut is_new, mut has_failed) = (watch(), true, false);
    loop {
        let error = match tokio::time::timeout(SILENCE, watcher.next()).await {
            Ok(Ok(page)) => {
                if std::mem::take(&mut is_new) {
                    fs.restart_feed(page.cursor);
                }
                fs.apply_changes(&changes_in(cluster, &page), page.cursor);
                has_applied.notify_one();
                if !page.more {
                    fs.set_feed_live(true);
                    gauge!(FEED_LIVE).set(1.0);
                    has_failed = false;
                    if fs.has_caught_up_within(PAUSE_WHILE_READ) {
                        tokio::time::sleep(PAUSE_WHILE_READ).await;
                    }
                }
                continue;
            }
            Ok(Err(error)) => Some(error),
            Err(_) => None,
        };
        fs.set_feed_live(false);
        gauge!(FEED_LIVE).set(0.0);
        if !std::mem::replace(&mut has_failed, true) {
            let cause = error.as_ref().map_or("no response", |error| error.message.as_str());
            tracing::warn!(
                ?cause,
                "the change feed is interrupted: names are cached for 1 s until it is back"
            );
        }
        let code = error.map(|error| error.code);
        if matches!(
            code,
            Some(ErrorCode::CursorExpired | ErrorCode::BucketNotFound | ErrorCode::InvalidArgument)
        ) {
            (watcher, is_new) = (watch(), true);
        }
        let is_refused = matches!(
            code,
            Some(ErrorCode::Unimplemented | ErrorCode::PermissionDenied | ErrorCode::Unauthenticated)
        );
        tokio::time::sleep(if is_refused { PAUSE_AFTER_REFUSAL } else { PAUSE }).await;
    }
}

pub(super) fn changes_in(cluster: &Cluster, page: &v1::ListChangesResponse) -> Vec<Change> {
    page.changes.iter().filter_map(|change| relative(cluster, change)).collect()
}

fn relative(cluster: &Cluster, change: &v1::FileChange) -> Option<Change> {
    Some(Change {
        key: change.key.strip_prefix(&cluster.prefix)?.to_owned(),
        position: change.position,
        is_delete: change.kind() == v1::FileChangeKind::Delete,
        is_rename: change.cause() == v1::FileChangeCause::Rename,
        file_id: change.file_id.to_vec(),
        serial: change.serial(),
        version: change.version,
        folder: change
            .renamed_folder()
            .and_then(|prefix| prefix.strip_prefix(&cluster.prefix)?.strip_suffix('/'))
            .map(str::to_owned),
    })
}
