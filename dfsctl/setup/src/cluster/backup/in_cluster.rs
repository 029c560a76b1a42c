//! A backup that has gone into the cluster itself, through a gateway or a mount.
//!
//! Neither an address nor a certificate shows that, because a proxy may stand between. So the cluster is asked for the file that
//! the backup has written last.

use std::path::Path;

use dfs_client::v1::{self, BackupEvent};
use dfs_client::{Client, FileRef};
use dfs_types::{Clock as _, SystemClock};

use super::record;
use crate::{Output, blocking};

/// The file of a folder has the same name in each run, so an older one may be a copy that was put there.
const JUST_WRITTEN_MS: u64 = 60_000;

/// `repository` is `s3://BUCKET/PREFIX/`.
pub(super) async fn has_snapshot(client: &Client, repository: &str, snapshot: &str) -> bool {
    let path = format!("/{}snapshots/{snapshot}", repository.trim_start_matches("s3://"));
    client.stat(FileRef::from(path)).await.is_ok()
}

pub(super) async fn has_folder(client: &Client, dir: &Path) -> bool {
    let manifest = dir.join("backup.json");
    let found = blocking(move || server_kit::mounts::source_of(&manifest)).await.ok().flatten();
    let Some(path) = found.as_ref().and_then(|source| source.to_str()?.strip_prefix("dfs:/")) else {
        return false;
    };
    let is_new = |info: v1::FileInfo| {
        SystemClock::new().unix_millis().abs_diff(info.updated_unix_ms) < JUST_WRITTEN_MS
    };
    client.stat(FileRef::from(path.to_owned())).await.is_ok_and(is_new)
}

/// As a failure, which a cluster at feature level 10 reports too.
pub(super) async fn report(client: &Client, job: v1::BackupJob, output: Output) {
    const WHY: &str = "its target is in this cluster itself, and would be lost with it";
    output.warning(format!("this does not count as a backup: {WHY}"));
    record::tell(client, &v1::BackupJob { in_cluster: true, ..job }, BackupEvent::Failed, WHY, output).await;
}
