//! Carries out the steps of a sync. In the cluster each change names the version that was listed. Locally it is made
//! through [`Root`], after a look whether the file is still as it was scanned.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use dfs_client::attributes::{Attributes, needs_new_version};
use dfs_client::conflict::conflict_key;
use dfs_client::{Client, Condition, CopyOptions, FileRef, Progress, ReadRange, v1};
use futures::TryStreamExt;
use serde::Serialize;

use super::baseline::{Baseline, BaselineEntry, FileStamp, short_hash};
use super::file_system::FileSystems;
use super::local_file::{self, OtherOwners, check_unchanged, open_unchanged};
use super::plan::{Direction, RemoteFile, Step, Task};
use super::sources::PendingSources;
use tool_kit::address::{Address, local_parts};
use tool_kit::batch::{Failure, share_memory};
use tool_kit::download::receive;
use tool_kit::safe_write::Root;
use tool_kit::{CliError, blocking};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    Copy,
    /// Only the time or the mode was set.
    Attributes,
    Delete,
    Keep,
    /// The name got the spelling of the source, on a file system that takes both for one.
    Rename,
    Unchanged,
}

#[derive(Debug, Serialize)]
pub struct SyncedFile {
    /// In the destination.
    pub path: String,
    pub action: Action,
    pub size: u64,
    pub conflict_copy: Option<String>,
}

/// Is told of the links and grants that the cluster has ended with a delete or a rename.
pub type SharesHandler<'a> = &'a (dyn Fn(v1::EndedShares) + Sync);

#[derive(Clone)]
pub(crate) struct Transfers<'a> {
    pub client: &'a Client,
    pub direction: Direction,
    pub local: &'a Path,
    /// None in a dry run whose destination does not exist.
    pub root: Option<Arc<Root>>,
    pub remote: &'a Address,
    /// By local name: the keys that differ from it, such as `a//b`. Only for downloads.
    pub remote_keys: BTreeMap<String, String>,
    pub baseline: &'a Baseline,
    pub file_systems: &'a FileSystems,
    /// Where large uploads note how far they came.
    pub notes: Option<PathBuf>,
    pub progress: &'a Progress,
    pub dry_run: bool,
    pub cut_by_content: bool,
    /// Part of `--watch`, which needs hashes in the baseline, and retries a file whose ctime has changed.
    pub is_two_way: bool,
    /// The source wins where it cannot be told whether the destination has the only copy.
    pub overwrite: bool,
    pub sources: &'a PendingSources,
    pub on_ended_shares: SharesHandler<'a>,
}

impl Transfers<'_> {
    pub async fn run(&self, task: Task) -> Result<SyncedFile, Failure> {
        let path = self.destination(&task.key);
        let system = self.file_systems.of(&task.key);
        let was_fresh = task.pair.local.filter(|stamp| system.may_hide_edit(stamp));
        let done = match task.step {
            Step::Update { trusts_time, keeps_edit } => self.update(&task, trusts_time, keeps_edit).await,
            Step::Delete => self.delete(&task).await.map(|()| (Action::Delete, None)),
            Step::Keep => Ok((Action::Keep, None)),
        };
        let is_fresh =
            |entry: &BaselineEntry| Some(entry.local) == was_fresh || system.may_hide_edit(&entry.local);
        if let Some(entry) = self.baseline.get(&task.key).filter(is_fresh) {
            self.baseline.set(&task.key, Some(BaselineEntry { local: entry.local.unverified(), ..entry }));
        }
        self.progress.add_file();
        let (action, copy) = done.map_err(|error| Failure::new(&path, error))?;
        self.sources.forget(&task.key);
        Ok(SyncedFile {
            path,
            action,
            size: task.bytes,
            conflict_copy: copy.map(|key| self.destination(&key)),
        })
    }

    pub fn destination(&self, key: &str) -> String {
        match self.direction {
            Direction::Upload => self.remote.join(key).to_string(),
            Direction::Download => format!("{}/{key}", self.local.to_string_lossy().trim_end_matches('/')),
        }
    }

    /// Also returns the key of the conflict copy, if there is one.
    async fn update(
        &self,
        task: &Task,
        trusts_time: bool,
        keeps_edit: bool,
    ) -> Result<(Action, Option<String>), CliError> {
        let Task { key, pair, .. } = task;
        local_parts(key).map_err(CliError::failed)?;
        if let Some(why) = self.file_systems.refusal(key).filter(|_| pair.local.is_none()) {
            return Err(CliError::failed(why));
        }
        if let (Some(local), Some(remote)) = (pair.local, pair.remote)
            && local.size == remote.size
        {
            let info = self.client.stat(self.remote_file(key, remote)).await?;
            let has_same_time = Attributes::of(&info).mtime_ns == Some(local.mtime_ns);
            if (trusts_time && has_same_time) || self.has_same_content(key, local, remote, &info).await? {
                self.progress.add_done(task.bytes);
                return Ok((self.align_attributes(key, local, info).await?, None));
            }
        }
        let keeps_edit = keeps_edit || self.keeps_unsynced(task).await?;
        let mut copy = keeps_edit.then(|| conflict_key(key));
        if !self.dry_run {
            let entry = match (self.direction, pair.local, pair.remote) {
                (Direction::Upload, local, remote) => {
                    self.upload(key, local, remote, copy.as_deref()).await?
                }
                (Direction::Download, local, Some(remote)) => {
                    let entry;
                    (entry, copy) = self.download(key, remote, local, keeps_edit).await?;
                    entry
                }
                _ => unreachable!("invariant: an update has a source"),
            };
            self.baseline.set(key, Some(entry));
        }
        Ok((Action::Copy, copy))
    }

    pub async fn has_same_content(
        &self,
        key: &str,
        local: FileStamp,
        remote: RemoteFile,
        info: &v1::FileInfo,
    ) -> Result<bool, CliError> {
        let hash = self.locally(key, move |root, parts| local_file::hash(root, parts, local)).await?;
        if !info.content_hash.is_empty() {
            return Ok(info.content_hash == hash.as_bytes()[..]);
        }
        // An object that was uploaded in parts has no hash, so it is read.
        let client = share_memory(self.client, remote.size);
        let mut stream = client.open_read(self.remote_file(key, remote), ReadRange::default()).await?;
        let mut theirs = blake3::Hasher::new();
        while let Some(bytes) = stream.try_next().await? {
            theirs.update(&bytes);
        }
        Ok(theirs.finalize() == hash)
    }

    /// For a file whose content is the same on both sides. A new time alone is not sent, because it may cost a version in the
    /// cluster.
    async fn align_attributes(
        &self,
        key: &str,
        local: FileStamp,
        info: v1::FileInfo,
    ) -> Result<Action, CliError> {
        let (theirs, system) = (self.attributes(key, &info), self.file_systems.of(key));
        let differs =
            theirs.mode.map_or_else(|| self.lacks_mode(key, local, &info), |mode| mode != local.mode)
                || (self.direction == Direction::Download
                    && theirs.mtime_ns.is_some_and(|ns| !system.is_same_time(ns, local.mtime_ns)));
        let (version, attributes_position) = (info.version, info.attributes_position);
        let mut entry =
            BaselineEntry { version, attributes_position, local, hash: short_hash(&info.content_hash) };
        if differs && !self.dry_run && self.direction == Direction::Upload {
            (entry.version, entry.attributes_position) = self.send_attributes(local, info).await?;
        } else if differs && !self.dry_run {
            let is_two_way = self.is_two_way;
            let set = move |root: &Root, parts: &[&str]| {
                let file = open_unchanged(root, parts, local)?;
                theirs.apply(&file)?;
                let stamp = FileStamp::of(&file.metadata()?);
                // The new time would hide an edit of this moment.
                Ok(if is_two_way { stamp.unverified() } else { stamp })
            };
            entry.local = self.locally(key, set).await?;
        }
        self.baseline.set(key, Some(entry));
        Ok(if differs { Action::Attributes } else { Action::Unchanged })
    }

    /// Returns the object's version and the position of its attributes.
    async fn send_attributes(&self, local: FileStamp, info: v1::FileInfo) -> Result<(u64, u64), CliError> {
        let attributes = local.metadata(true);
        match self.client.set_attributes(&info.path, &attributes, Some(info.version)).await {
            Err(error) if needs_new_version(&error) => {}
            outcome => return Ok(outcome.map(|set| (set.version, set.position))?),
        }
        let metadata = Some((info.content_type, info.user_metadata.into_iter().chain(attributes).collect()));
        // As an edit the copy stays the same file for those who have it open.
        let own = CopyOptions { metadata, edit: Some(v1::Edit::default()), ..CopyOptions::default() };
        let condition = Condition { if_to_version: Some(info.version), ..Condition::default() };
        let source = FileRef::from(&info.path).at_version(info.version);
        Ok((self.client.copy_with(source, &info.path, condition, &own).await?.version, 0))
    }

    /// Whether an object without a mode needs that of this file: one that was changed, or that a download would not give it.
    fn lacks_mode(&self, key: &str, local: FileStamp, info: &v1::FileInfo) -> bool {
        let synced = self.baseline.get(key).filter(|entry| entry.version == info.version);
        self.direction == Direction::Upload
            && self.file_systems.of(key).keeps_modes
            && synced.map_or(!matches!(local.mode, 0o644 | 0o664), |entry| entry.local.mode != local.mode)
    }

    /// Those that the local file can have.
    fn attributes(&self, key: &str, info: &v1::FileInfo) -> Attributes {
        let all = Attributes::of(info);
        Attributes { mode: all.mode.filter(|_| self.file_systems.of(key).keeps_modes), ..all }
    }

    async fn download(
        &self,
        key: &str,
        remote: RemoteFile,
        old: Option<FileStamp>,
        keeps_edit: bool,
    ) -> Result<(BaselineEntry, Option<String>), CliError> {
        let client = share_memory(self.client, remote.size);
        let mut stream = client.open_read(self.remote_file(key, remote), ReadRange::default()).await?;
        let mut attributes = self.attributes(key, &stream.info);
        attributes.mtime_ns.get_or_insert(i128::from(stream.info.updated_unix_ms) * 1_000_000);
        let begin = move |root: &Root, parts: &[&str]| {
            let out = root.create_within(parts, attributes.mode)?;
            Attributes { mtime_ns: None, ..attributes }.apply(out.file())?;
            Ok(out)
        };
        let out = receive(&mut stream, self.locally(key, begin).await?, key, self.progress).await?;
        let (copy, is_strict, owners) = (conflict_key(key), self.is_two_way, self.other_owners(key));
        let finish = move |root: &Root, parts: &[&str]| {
            let file = out.file().try_clone()?;
            attributes.apply(&file)?;
            // The slow part comes before the look, so that an edit in between is rare.
            file.sync_all()?;
            let written = FileStamp::of(&file.metadata()?);
            check_unchanged(root, parts, old, is_strict)?;
            let has_copy = local_file::replace(root, parts, out, old, &copy, keeps_edit, owners)?;
            // The rename has changed the ctime. Any other difference is an edit, which the baseline must not cover.
            let ctime_ns = FileStamp::of(&file.metadata()?).ctime_ns;
            Ok((FileStamp { ctime_ns, ..written }, has_copy.then_some(copy)))
        };
        let (local, copy) = self.locally(key, finish).await?;
        Ok((
            BaselineEntry {
                version: remote.version,
                attributes_position: stream.info.attributes_position,
                local,
                hash: short_hash(&stream.info.content_hash),
            },
            copy,
        ))
    }

    async fn delete(&self, task: &Task) -> Result<(), CliError> {
        let Task { key, pair, .. } = task;
        if pair.remote.is_some() {
            self.check_remote_delete(key).await?;
        }
        if self.dry_run {
            return Ok(());
        }
        if let Some(remote) = pair.remote {
            self.delete_remote(key, remote.version).await?;
        } else {
            let (old, copy, is_strict) = (pair.local, conflict_key(key), self.is_two_way);
            let owners = self.other_owners(key);
            self.locally(key, move |root, parts| {
                check_unchanged(root, parts, old, is_strict)?;
                local_file::remove(root, parts, old, &copy, owners)
            })
            .await?;
        }
        self.baseline.set(key, None);
        Ok(())
    }

    /// A file system without modes makes its owners up too.
    fn other_owners(&self, key: &str) -> OtherOwners {
        match self.overwrite || !self.file_systems.of(key).keeps_modes {
            true => OtherOwners::Ignored,
            false => OtherOwners::MayWrite,
        }
    }

    pub async fn delete_remote(&self, key: &str, version: u64) -> Result<(), CliError> {
        let condition = Condition { if_version: Some(version), ..Condition::default() };
        let deleted = self.client.delete(self.remote.join(key).path(), condition, false).await?;
        if let Some(ended) = deleted.ended_shares {
            (self.on_ended_shares)(ended);
        }
        Ok(())
    }

    pub fn remote_file(&self, key: &str, file: RemoteFile) -> FileRef {
        let key = self.remote_keys.get(key).map_or(key, String::as_str);
        FileRef::from(self.remote.join(key).path()).at_version(file.version)
    }

    /// Runs file I/O on the local file of this key.
    pub async fn locally<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce(&Root, &[&str]) -> io::Result<T> + Send + 'static,
    ) -> Result<T, CliError> {
        let root =
            self.root.clone().expect("invariant: without a root there is no local file, and none is written");
        let (key, path) = (key.to_owned(), self.local.join(key));
        blocking(move || {
            let parts = local_parts(&key).map_err(CliError::failed)?;
            work(&root, &parts).map_err(|error| CliError::io(path.display(), error))
        })
        .await?
    }
}
