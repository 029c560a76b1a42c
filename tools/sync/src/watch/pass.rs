//! One pass: reads both sides of the hinted keys, checks that the sides are still those of the baseline, and merges.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use dfs_types::ErrorCode;
use futures::StreamExt as _;
use tool_kit::address::local_parts;
use tool_kit::batch::{Failure, LARGE_BYTES, run_all};
use tool_kit::error::BROKEN_PIPE;
use tool_kit::{CliError, Exit, format};

use super::directory_merge::Stage;
use super::folder::age;
use super::merge::{MergePlan, parents};
use super::pacing::MIN_REST;
use super::{SyncSession, refusal};
use crate::baseline::{BaselineEntry, Entries, short_hash};
use crate::local_file;
use crate::plan::{Direction, Pair, RemoteFile, Step, Task};
use crate::sides::RemoteTree;
use crate::transfer::{Action, Transfers};

const CONCURRENT_READS: usize = 32;
/// After so many tasks the baseline is saved, and both sides are checked again.
const BATCH: usize = 256;
/// Deletes count together until none has come for so long. `rm -r` of a large tree spans many passes.
const DELETE_WINDOW: Duration = Duration::from_secs(60);
const MAX_SKIP_WARNINGS: usize = 1000;

impl SyncSession<'_> {
    /// Merges `keys`, and what has changed below the local `paths`. Without a `listing`, the cluster is asked for each key.
    pub(super) async fn pass(
        &mut self,
        paths: BTreeSet<String>,
        mut keys: BTreeSet<String>,
        listing: Option<&RemoteTree>,
    ) -> Result<(), CliError> {
        self.pacing.expire(Instant::now());
        let announced: BTreeSet<String> = keys.iter().filter(|key| key.ends_with('/')).cloned().collect();
        keys.extend(self.scan(paths).await?);
        self.record_mounts();
        keys.extend(self.retries.due(Instant::now()));
        if keys.is_empty() {
            return Ok(());
        }
        let mut directories = self.read_directories(&mut keys, &announced, listing).await?;
        let pairs = self.read_pairs(keys, listing).await?;
        self.record_mounts();
        // Only now is it known that a missing file was deleted, and did not go with its folder, mount or bucket.
        self.check_sides().await?;
        let mut settled: BTreeSet<String> = pairs.keys().cloned().collect();
        let mut plan = self.baseline.read(|entries| MergePlan::of(pairs, entries, self.deletes));
        self.guard_deletes(&plan)?;
        plan.gone.iter().for_each(|key| self.baseline.set(key, None));
        plan.phases.iter().flatten().for_each(|(_, task)| _ = settled.remove(&task.key));
        for key in &settled {
            self.retries.done(key);
            self.transfers.sources.forget(key);
        }
        let uploads = plan.phases[1].iter().filter(|(direction, _)| *direction == Direction::Upload);
        self.transfers.find_sources(uploads.map(|(_, task)| task).collect(), &BTreeMap::new()).await?;
        if self.folder.folds_names() {
            plan.delete_locally_first();
            let twins = plan.take_twins(|key| self.folder.file_systems.fold(key));
            let why =
                || CliError::failed("this file system cannot tell it from another key: rename one of them");
            self.retry(twins.into_iter().map(|key| Failure::new(key, why())).collect())?;
        }
        directories.expect_files(&plan);
        let [early, copies, late] = plan.phases;
        self.merge_directories(&mut directories, Stage::Unlocking).await?;
        self.run_phase(early).await?;
        self.merge_directories(&mut directories, Stage::BeforeFiles).await?;
        self.run_phase(copies).await?;
        self.run_phase(late).await?;
        self.merge_directories(&mut directories, Stage::AfterFiles).await?;
        self.save().await
    }

    async fn run_phase(&mut self, mut tasks: Vec<(Direction, Task)>) -> Result<(), CliError> {
        let awaited = self.transfers.sources.all();
        tasks.retain(|(direction, task)| {
            if (*direction, task.step) == (Direction::Upload, Step::Delete) && awaited.contains(&task.key) {
                self.retries.postpone(&task.key, Instant::now());
                return false;
            }
            let is_fresh = task.pair.local.is_some_and(|stamp| match direction {
                Direction::Upload => age(&stamp) < self.pacing.rest(&task.key, stamp.size),
                Direction::Download => age(&stamp) < MIN_REST,
            });
            !(is_fresh && self.retries.postpone(&task.key, Instant::now()))
        });
        let mut tasks = tasks.into_iter();
        while !tasks.as_slice().is_empty() {
            self.run_batch(tasks.by_ref().take(BATCH).collect()).await?;
            self.save().await?;
            self.check_sides().await?;
        }
        Ok(())
    }

    /// A new mount hides what was synced there, and no user has deleted that.
    fn record_mounts(&self) {
        for mount in self.folder.take_mounts().difference(&self.baseline.mounts()) {
            self.baseline.retain(|key, _| !key.starts_with(mount.as_str()));
            self.baseline.forget_markers(|key, _| key.starts_with(mount.as_str()));
            self.baseline.set_mount(mount, true);
            self.hints.add_local(mount.trim_end_matches('/'));
        }
    }

    async fn scan(&mut self, paths: BTreeSet<String>) -> Result<BTreeSet<String>, CliError> {
        let baseline = Arc::clone(&self.baseline);
        let scans = self.in_folder(move |folder| {
            let is_covered =
                |path: &str| !path.is_empty() && parents(path).chain([""]).any(|above| paths.contains(above));
            let topmost = paths.iter().filter(|path| !is_covered(path));
            let markers = if paths.is_empty() { BTreeMap::new() } else { baseline.directories_to_scan() };
            folder.forget_spellings();
            let scans: Vec<_> = topmost
                .map(|path| baseline.read(|entries| folder.changes(path, entries, &markers)))
                .collect();
            folder.check_present().map(|()| scans)
        });
        let (keys, skipped): (Vec<_>, Vec<_>) = scans.await??.into_iter().unzip();
        for Failure { path, message, .. } in skipped.into_iter().flatten() {
            if self.skipped.len() < MAX_SKIP_WARNINGS && self.skipped.insert(path.clone()) {
                self.reporter.warning(&format!("{path}: {message}"));
            }
        }
        Ok(keys.into_iter().flatten().collect())
    }

    async fn read_pairs(
        &mut self,
        keys: BTreeSet<String>,
        listing: Option<&RemoteTree>,
    ) -> Result<BTreeMap<String, Pair>, CliError> {
        let (mut pairs, mut failures, session) = (BTreeMap::new(), Vec::new(), &*self);
        let mut reads = futures::stream::iter(keys)
            .map(|key| async move { (session.read_pair(&key, listing).await, key) })
            .buffer_unordered(CONCURRENT_READS);
        while let Some((pair, key)) = reads.next().await {
            match pair {
                Ok(pair) => _ = pairs.insert(key, pair),
                Err(error) if error.exit == Exit::Unavailable => return Err(error),
                Err(error) => failures.push(Failure::new(key, error)),
            }
        }
        drop(reads);
        self.retry(failures)?;
        Ok(pairs)
    }

    async fn read_pair(&self, key: &str, listing: Option<&RemoteTree>) -> Result<Pair, CliError> {
        let remote = match listing {
            Some(listing) => listing.files.get(key).copied(),
            None => match self.transfers.client.stat(self.transfers.remote.join(key).path()).await {
                Ok(info) => (!info.deleted).then(|| RemoteFile::of(&info)),
                Err(error) if error.code == ErrorCode::NotFound => None,
                Err(error) => return Err(error.into()),
            },
        };
        let owned = key.to_owned();
        let local = match self.in_folder(move |folder| folder.stamp(&owned)).await? {
            Ok(local) => local,
            // A key that can be no local path needs no more retries once it is deleted.
            Err(_) if remote.is_none() && local_parts(key).is_err() => None,
            Err(error) => return Err(CliError::failed(error.to_string())),
        };
        // A file that was only touched or got a hard link is no side of a conflict, and does not beat a delete.
        if let (Some(local), Some(entry)) = (local, self.baseline.get(key))
            && (local != entry.local && remote.is_none_or(|remote| !remote.is_as_left(&entry)))
            && (local.size == entry.local.size && entry.hash.is_some())
        {
            let hash =
                self.transfers.locally(key, move |root, parts| local_file::hash(root, parts, local)).await?;
            if short_hash(hash.as_bytes()) == entry.hash {
                self.baseline.set(key, Some(BaselineEntry { local, ..entry }));
            }
        }
        Ok(Pair { local, remote })
    }

    fn guard_deletes(&mut self, plan: &MergePlan) -> Result<(), CliError> {
        let [early, _, late] = &plan.phases;
        if self.force || (early.is_empty() && late.is_empty()) {
            return Ok(());
        }
        let earlier = self.last_delete.filter(|(time, _)| time.elapsed() < DELETE_WINDOW);
        let peak = self.baseline.read(Entries::len).max(earlier.map_or(0, |(_, peak)| peak));
        self.last_delete = Some((Instant::now(), peak));
        let Some((direction, lost)) = self.baseline.read(|entries| plan.mass_delete(entries, peak)) else {
            return Ok(());
        };
        let side = match direction {
            Direction::Upload => self.transfers.local.display().to_string(),
            Direction::Download => self.transfers.remote.to_string(),
        };
        let message = format!("{lost} of {peak} files are gone from {side}, so the sync has stopped");
        Err(refusal("too_many_deletes", message).with_hint(
            "with --force the other side loses them too; without --delete, those that it has are copied back",
        ))
    }

    async fn run_batch(&mut self, tasks: Vec<(Direction, Task)>) -> Result<(), CliError> {
        let bytes: u64 = tasks.iter().map(|(_, task)| task.bytes).sum();
        if bytes > LARGE_BYTES {
            self.reporter.note(&format!("syncing {}", format::size(bytes)));
        }
        let session = &*self;
        let act = |(direction, task): (Direction, Task)| async move {
            let (key, size) = (task.key.clone(), task.bytes);
            match session.act(Transfers { direction, ..session.transfers.clone() }, task).await {
                Ok(action) => {
                    Ok((key, (direction == Direction::Upload && action == Action::Copy).then_some(size)))
                }
                Err(error) => Err(Failure::new(key, error)),
            }
        };
        let report = run_all(tasks, |(_, task)| task.bytes, act).await;
        for (key, uploaded) in report.files {
            self.retries.done(&key);
            if let Some(size) = uploaded {
                self.pacing.uploaded(&key, size, Instant::now());
            }
        }
        self.retry(report.failed)
    }

    /// Without the cluster the pass ends.
    pub(super) fn retry_reads(&mut self, mut failures: Vec<Failure>) -> Result<(), CliError> {
        match failures.iter().position(|failure| failure.exit == Exit::Unavailable) {
            Some(index) => Err(failures.swap_remove(index).into_error()),
            None => self.retry(failures),
        }
    }

    /// The paths of these failures are keys.
    pub(super) fn retry(&mut self, failures: Vec<Failure>) -> Result<(), CliError> {
        for failure in failures {
            if failure.code == BROKEN_PIPE {
                return Err(failure.into_error());
            } else if self.retries.failed(&failure.path, Instant::now()) {
                self.reporter.warning(&format!(
                    "{} is not synced, and will be retried: {}",
                    failure.path, failure.message
                ));
            }
        }
        Ok(())
    }
}
