//! A file whose chunks the cluster has lost is listed like any other, and the local file may be its last copy. So while the cluster
//! may lack any chunk, the sync asks about each file that it would call unchanged.

use std::io;

use dfs_client::{ErrorCode, ListPage};
use tool_kit::CliError;
use tool_kit::batch::{Failure, Report, run_all, run_calls};

use crate::baseline::{BaselineEntry, FileStamp};
use crate::local_file;
use crate::plan::{Direction, RemoteFile};
use crate::transfer::{Action, SyncedFile, Transfers};

impl Transfers<'_> {
    pub async fn hazards(&self) -> Result<ListPage, CliError> {
        Ok(self.client.list_hazards(&self.remote.bucket, &self.remote.prefix()).await?)
    }

    /// Uploads those of these synced files again that the cluster has lost. A download reports them as failures.
    pub async fn mend_lost(&self, keys: Vec<String>) -> Report<SyncedFile> {
        let checked = run_calls(keys, async |key: String| match self.lost(&key).await {
            Ok(lost) => Ok(lost.map(|(entry, hash)| (key, entry, hash))),
            Err(error) => Err(Failure::new(self.destination(&key), error)),
        })
        .await;
        let lost: Vec<_> = checked.files.into_iter().flatten().collect();
        let mend = |(key, entry, hash): (String, BaselineEntry, Vec<u8>)| async move {
            let path = self.destination(&key);
            match self.store_again(&key, entry, hash).await {
                Ok(()) => {
                    Ok(SyncedFile { path, action: Action::Copy, size: entry.local.size, conflict_copy: None })
                }
                Err(error) => Err(Failure::new(path, error)),
            }
        };
        let mut report = run_all(lost, |(_, entry, _)| entry.local.size, mend).await;
        report.failed.extend(checked.failed);
        report
    }

    /// The entry of a lost file, and the hash that its content had.
    async fn lost(&self, key: &str) -> Result<Option<(BaselineEntry, Vec<u8>)>, CliError> {
        let Some(entry) = self.baseline.get(key).filter(|entry| entry.local.size > 0) else {
            return Ok(None);
        };
        let stored = self.remote_keys.get(key).map_or(key, String::as_str);
        let info = match self.client.stat_with_copies(self.remote.join(stored).path()).await {
            // A user may be allowed to write and not to read.
            Err(error) if matches!(error.code, ErrorCode::PermissionDenied | ErrorCode::NotFound) => {
                return Ok(None);
            }
            found => found?,
        };
        let is_lost =
            info.version == entry.version && info.worst_chunk.is_some_and(|chunk| chunk.present == 0);
        Ok(is_lost.then(|| (entry, info.content_hash.to_vec())))
    }

    async fn store_again(&self, key: &str, entry: BaselineEntry, hash: Vec<u8>) -> Result<(), CliError> {
        if self.direction == Direction::Download {
            let message = "the cluster cannot read this file, so the local one may be its last copy";
            return Err(CliError::failed(message).with_hint("a sync in the other direction stores it again"));
        }
        let checked = self.locally(key, move |root, parts| {
            let stamp = FileStamp::of(&root.open_file(parts)?.metadata()?);
            let is_same = (stamp.size, stamp.mtime_ns) == (entry.local.size, entry.local.mtime_ns)
                && (hash.is_empty() || local_file::hash(root, parts, stamp)?.as_bytes()[..] == hash[..]);
            let differs = "the cluster cannot read this file, and the local one has other content: `dfsctl put` stores that";
            if is_same { Ok(stamp) } else { Err(io::Error::other(differs)) }
        });
        let stamp = checked.await?;
        if !self.dry_run {
            let old = RemoteFile { version: entry.version, size: stamp.size, attributes_position: 0 };
            let stored = self.upload(key, Some(stamp), Some(old), None).await?;
            self.baseline.set(key, Some(stored));
        }
        Ok(())
    }
}
