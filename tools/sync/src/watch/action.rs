//! Carries out one task of the merge and reports it. A bucket can have both `a` and `a/b`, and a folder cannot: a directory with
//! files keeps the name, and the file becomes a conflict copy. An empty one gives way.

use dfs_client::Condition;
use dfs_client::conflict::conflict_key;
use tool_kit::CliError;
use tool_kit::batch::Failure;

use super::SyncSession;
use super::merge::parents;
use crate::baseline::{BaselineEntry, short_hash};
use crate::local_file;
use crate::plan::{Direction, Step, Task};
use crate::transfer::{Action, SyncedFile, Transfers};

impl SyncSession<'_> {
    pub(super) async fn act(&self, transfers: Transfers<'_>, task: Task) -> Result<Action, CliError> {
        let key = task.key.clone();
        match (transfers.direction, task.pair.local, task.pair.remote) {
            // The copies before this delete may have taken long.
            (Direction::Upload, ..) if task.step == Step::Delete => {
                let is_gone = self.in_folder(move |folder| matches!(folder.stamp(&key), Ok(None))).await?;
                if !is_gone {
                    return Err(CliError::failed("it has come back, so it was not deleted"));
                }
            }
            (Direction::Download, None, Some(remote)) => {
                self.check_name(&key).await?;
                self.move_local_file_aside(&transfers, &key).await?;
                let is_directory = self.in_folder(move |folder| {
                    if folder.is_directory(&key) {
                        folder.remove_if_empty(&key);
                    }
                    folder.is_directory(&key)
                });
                if is_directory.await? {
                    let (from, to) =
                        (transfers.remote.join(&task.key), transfers.remote.join(&conflict_key(&task.key)));
                    let condition = Condition { if_version: Some(remote.version), if_to_version: Some(0) };
                    let renamed = transfers.client.rename(&from.path(), &to.path(), condition).await?;
                    if let Some(ended) = renamed.ended_shares {
                        (transfers.on_ended_shares)(*ended);
                    }
                    self.baseline.set(&task.key, None);
                    return self
                        .report(Direction::Upload, &moved(from.to_string(), to.to_string(), remote.size));
                }
            }
            _ => {}
        }
        let key = task.key.clone();
        let file = transfers.run(task).await.map_err(Failure::into_error)?;
        self.complete_hash(&key).await;
        self.report(transfers.direction, &file)
    }

    pub(super) async fn check_name(&self, key: &str) -> Result<(), CliError> {
        if !self.folder.folds_names() && self.folder.file_systems.refusal(key).is_none() {
            return Ok(());
        }
        let key = key.to_owned();
        self.in_folder(move |folder| folder.check_name(&key))
            .await?
            .map_err(|error| CliError::failed(error.to_string()))
    }

    /// Uploads the synced files again whose chunks the cluster has lost.
    pub(super) async fn store_lost_files(&self) -> Result<(), CliError> {
        if !self.transfers.hazards().await?.has_lost_chunks {
            return Ok(());
        }
        let keys = self.baseline.read(|entries| entries.keys().cloned().collect());
        let uploads = Transfers { direction: Direction::Upload, ..self.transfers.clone() };
        let report = uploads.mend_lost(keys).await;
        for Failure { path, message, .. } in &report.failed {
            self.reporter
                .warning(&format!("{path} may be lost in the cluster, and will be retried: {message}"));
        }
        report.files.iter().try_for_each(|file| self.report(Direction::Upload, file).map(drop))?;
        self.save().await
    }

    /// For the entries that have none, such as those of release 0.9.
    pub(super) async fn complete_hashes(&self) -> Result<(), CliError> {
        let keys: Vec<String> = self.baseline.read(|entries| {
            entries.iter().filter(|(_, entry)| entry.hash.is_none()).map(|(key, _)| key.clone()).collect()
        });
        for key in keys {
            self.complete_hash(&key).await;
        }
        self.save().await
    }

    /// The cluster has no hash of an object that was uploaded in parts. Without one, a new hard link would count as an edit.
    async fn complete_hash(&self, key: &str) {
        let Some(entry) = self.baseline.get(key).filter(|entry| entry.hash.is_none()) else { return };
        let hashed = self.transfers.locally(key, move |root, parts| {
            let hash = local_file::hash(root, parts, entry.local)?;
            local_file::open_unchanged(root, parts, entry.local).map(|_| hash)
        });
        // A file that has changed meanwhile is merged again.
        if let Ok(hash) = hashed.await {
            self.baseline.set(key, Some(BaselineEntry { hash: short_hash(hash.as_bytes()), ..entry }));
        }
    }

    /// If a file stands where `key` needs a directory.
    async fn move_local_file_aside(&self, transfers: &Transfers<'_>, key: &str) -> Result<(), CliError> {
        // Otherwise a second download could rename the directory that the first has just made.
        let _alone = self.clash_lock.lock().await;
        let key = key.to_owned();
        let found = self.in_folder(move |folder| {
            parents(&key).find_map(|parent| Some((parent.to_owned(), folder.stamp(parent).ok()??)))
        });
        let Some((parent, stamp)) = found.await? else { return Ok(()) };
        let copy = conflict_key(&parent);
        let line = moved(transfers.destination(&parent), transfers.destination(&copy), stamp.size);
        transfers
            .locally(&parent, move |root, parts| root.rename(parts, copy.rsplit('/').next().unwrap_or(&copy)))
            .await?;
        self.report(Direction::Download, &line).map(drop)
    }

    fn report(&self, direction: Direction, file: &SyncedFile) -> Result<Action, CliError> {
        if file.action != Action::Unchanged {
            (self.on_action)(direction, file)?;
        }
        Ok(file.action)
    }
}

fn moved(path: String, copy: String, size: u64) -> SyncedFile {
    SyncedFile { path, action: Action::Keep, size, conflict_copy: Some(copy) }
}
