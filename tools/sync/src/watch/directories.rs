//! Merges the directories of a pass: reads their state, asks [`super::directory_merge`], and carries out its steps.

use std::collections::{BTreeMap, BTreeSet};

use dfs_types::ErrorCode;
use tool_kit::CliError;
use tool_kit::batch::{Failure, run_all};

use super::SyncSession;
use super::directory_merge::{
    DirectoryState, DirectoryStep, LocalDirectory, Marker, OWNER_ACCESS, Stage, SyncedMarker, is_read_only,
};
use super::merge::{MergePlan, directories_of};
use crate::directories::{USUAL_MODE, revision};
use crate::plan::{Direction, Step};
use crate::sides::RemoteTree;
use crate::transfer::{Action, SyncedFile, Transfers};

/// The directories that a pass looks at, by their keys `a/b/`, and what its files mean for them.
#[derive(Default)]
pub(super) struct DirectoryPass {
    markers: BTreeMap<String, Option<Marker>>,
    awaited: BTreeSet<String>,
    /// Files of the cluster, with a slash added.
    claimed: BTreeSet<String>,
    emptied: BTreeSet<String>,
    written: BTreeSet<String>,
    failed: BTreeSet<String>,
}

impl DirectoryPass {
    pub fn expect_files(&mut self, plan: &MergePlan) {
        for (direction, task) in plan.phases.iter().flatten() {
            if *direction == Direction::Download {
                self.written.extend(directories_of(&task.key).map(str::to_owned));
            }
            match (direction, task.step) {
                (Direction::Download, Step::Delete) => {
                    self.emptied.extend(directories_of(&task.key).last().map(str::to_owned))
                }
                (Direction::Download, _) => self.awaited.extend(directories_of(&task.key).map(str::to_owned)),
                (Direction::Upload, _) => {}
            }
        }
        let stored = plan.phases[1..].iter().flatten().filter(|(_, task)| task.pair.remote.is_some());
        self.claimed.extend(stored.map(|(_, task)| format!("{}/", task.key)));
    }

    /// Whether a marker inside this `directory/` has another version than the `synced` one.
    fn has_new_marker_below(&self, directory: &str, synced: impl Fn(&str) -> Option<u64>) -> bool {
        self.markers
            .range(directory.to_owned()..)
            .take_while(|(key, _)| key.starts_with(directory))
            .filter(|(key, _)| key.len() > directory.len())
            .any(|(key, marker)| marker.is_some_and(|marker| synced(key) != Some(marker.version)))
    }
}

impl SyncSession<'_> {
    /// Takes the keys of directories out of `keys`, and adds the directories above all keys. A marker of the baseline is read again
    /// here only if the cluster has `announced` a change, so a pass does not learn that it is gone before it learns the same of the files.
    pub(super) async fn read_directories(
        &mut self,
        keys: &mut BTreeSet<String>,
        announced: &BTreeSet<String>,
        listing: Option<&RemoteTree>,
    ) -> Result<DirectoryPass, CliError> {
        let above: BTreeSet<&str> = keys.iter().flat_map(|key| directories_of(key)).collect();
        let is_doubted = |key: &str| announced.contains(key) || self.retries.contains(key);
        let (named, others): (Vec<String>, Vec<String>) = above
            .into_iter()
            .map(str::to_owned)
            .partition(|key| is_doubted(key) || (keys.contains(key) && self.synced_marker(key).is_none()));
        keys.retain(|key| !key.ends_with('/'));
        let mut pass = DirectoryPass::default();
        for key in named.iter().filter(|key| is_doubted(key)) {
            pass.written.extend(directories_of(&key[..key.len() - 1]).map(str::to_owned));
        }
        for key in others {
            let marker = self.synced_marker(&key).map(Marker::from);
            pass.markers.insert(key, marker);
        }
        let session = &*self;
        let read = |key: String| async move {
            match session.read_marker(&key, listing).await {
                Ok(marker) => Ok((key, marker)),
                Err(error) => Err(Failure::new(key, error)),
            }
        };
        let report = run_all(named, |_| 0, read).await;
        pass.markers.extend(report.files);
        self.retry_reads(report.failed)?;
        Ok(pass)
    }

    async fn read_marker(&self, key: &str, listing: Option<&RemoteTree>) -> Result<Option<Marker>, CliError> {
        let synced = self.synced_marker(key).map(Marker::from);
        let version = match listing {
            Some(listing) if !listing.files.contains_key(key) => listing.markers.get(key).copied(),
            _ => match self.transfers.client.stat(self.transfers.remote.join(key).path()).await {
                Ok(info) if info.deleted => None,
                Ok(info) if info.size == 0 => Some(revision(&info)),
                Ok(_) => {
                    return Err(CliError::failed(
                        "it has content, and no local file's name can end with a slash",
                    ));
                }
                Err(error) if error.code == ErrorCode::NotFound => None,
                Err(error) => return Err(error.into()),
            },
        };
        let Some(version) = version else { return Ok(None) };
        if synced.is_some_and(|synced| synced.version == version) {
            return Ok(synced);
        }
        Ok(Some(Marker { version, mode: self.transfers.marker_mode(key, version).await? }))
    }

    /// Removes from the deepest up, and then makes from the top down.
    pub(super) async fn merge_directories(
        &mut self,
        pass: &mut DirectoryPass,
        stage: Stage,
    ) -> Result<(), CliError> {
        if stage == Stage::AfterFiles {
            pass.awaited.clear();
            pass.claimed.clear();
        }
        let mut levels: BTreeMap<usize, Vec<String>> = BTreeMap::new();
        let is_locked = |key: &str| self.synced_marker(key).is_some_and(|synced| is_read_only(synced.mode));
        for key in pass.markers.keys().filter(|key| stage != Stage::Unlocking || is_locked(key)) {
            levels.entry(key.matches('/').count()).or_default().push(key.clone());
        }
        let rounds: Vec<(bool, &Vec<String>)> = levels
            .values()
            .rev()
            .map(|keys| (true, keys))
            .chain(levels.values().map(|keys| (false, keys)))
            .collect();
        for (removes, keys) in rounds {
            self.folder.forget_spellings();
            let keys: Vec<String> = keys.iter().filter(|key| !pass.failed.contains(*key)).cloned().collect();
            let (session, state) = (&*self, &*pass);
            let merge = |key: String| async move {
                match session.merge_directory(state, &key, stage, removes).await {
                    Ok(done) => Ok((key, done)),
                    Err(error) => Err(Failure::new(key, error)),
                }
            };
            let report = run_all(keys, |_| 0, merge).await;
            for (key, done) in report.files {
                let Some((step, marker)) = done else { continue };
                if step == DirectoryStep::Remove {
                    pass.emptied.extend(directories_of(&key[..key.len() - 1]).last().map(str::to_owned));
                }
                pass.markers.insert(key, marker);
            }
            pass.failed.extend(report.failed.iter().map(|failure| failure.path.clone()));
            self.retry(report.failed)?;
        }
        if stage == Stage::AfterFiles {
            pass.markers
                .keys()
                .filter(|key| !pass.failed.contains(*key))
                .for_each(|key| self.retries.done(key));
        }
        Ok(())
    }

    /// Returns the step that was taken, and the marker after it.
    async fn merge_directory(
        &self,
        pass: &DirectoryPass,
        key: &str,
        stage: Stage,
        removes: bool,
    ) -> Result<Option<(DirectoryStep, Option<Marker>)>, CliError> {
        let state = self.directory_state(pass, key).await?;
        let is_removal =
            |step: &DirectoryStep| matches!(step, DirectoryStep::Remove | DirectoryStep::DeleteMarker);
        let Some(step) = state.step(stage, self.deletes).filter(|step| is_removal(step) == removes) else {
            return Ok(None);
        };
        let (mode, is_empty) = match state.local {
            LocalDirectory::Present { mode, is_empty } => (mode, is_empty && !state.is_awaited),
            _ => (USUAL_MODE, !state.is_awaited),
        };
        let record = |marker: Marker| {
            let is_placeholder = is_empty && marker.mode == Some(USUAL_MODE);
            let synced = SyncedMarker {
                version: marker.version,
                mode: marker.mode.unwrap_or(USUAL_MODE),
                is_placeholder,
            };
            self.baseline.set_directory(key, Some(synced.into()));
        };
        let (mut marker, is_present) = (state.marker, matches!(state.local, LocalDirectory::Present { .. }));
        match step {
            DirectoryStep::Apply => {
                let mode = marker.and_then(|marker| marker.mode).unwrap_or(mode);
                let for_now = if stage == Stage::AfterFiles { mode } else { mode | OWNER_ACCESS };
                self.baseline.set_directory(key, None);
                self.make_directory(key, for_now).await?;
                if let Some(marker) = marker.filter(|_| for_now == mode) {
                    record(marker);
                    let action = if is_present { Action::Attributes } else { Action::Copy };
                    self.report_directory(Direction::Download, key, action)?;
                }
            }
            DirectoryStep::Unlock => {
                let mode = mode | OWNER_ACCESS;
                self.make_directory(key, mode).await?;
                let unlocked = state.synced.map(|synced| SyncedMarker { mode, ..synced }.into());
                self.baseline.set_directory(key, unlocked);
            }
            DirectoryStep::Remove => {
                self.baseline.set_directory(key, None);
                if !self.transfers.remove_directory(key).await? {
                    return Err(CliError::failed("it is not empty, so it was not removed"));
                }
                if state.synced.is_some() {
                    self.report_directory(Direction::Download, key, Action::Delete)?;
                }
            }
            DirectoryStep::PutMarker => {
                let old = marker.map(|marker| marker.version);
                let new = Marker {
                    version: self.transfers.put_marker(key, Some(mode), old).await?,
                    mode: Some(mode),
                };
                record(new);
                marker = Some(new);
                let action = if old.is_none() { Action::Copy } else { Action::Attributes };
                self.report_directory(Direction::Upload, key, action)?;
            }
            DirectoryStep::DeleteMarker if is_present && !self.transfers.is_own_marker(key).await? => {
                let kept = state.synced.map(|synced| SyncedMarker { is_placeholder: false, ..synced }.into());
                self.baseline.set_directory(key, kept);
            }
            DirectoryStep::DeleteMarker => {
                if let Some(old) = marker.take() {
                    self.transfers.delete_marker(key, old.version).await?;
                }
                self.baseline.set_directory(key, None);
                if !is_present {
                    self.report_directory(Direction::Upload, key, Action::Delete)?;
                }
            }
            DirectoryStep::Record => marker.into_iter().for_each(record),
            DirectoryStep::Forget => self.baseline.set_directory(key, None),
            DirectoryStep::Refuse => return Err(CliError::failed("a file has the name of this directory")),
        }
        Ok(Some((step, marker)))
    }

    async fn directory_state(&self, pass: &DirectoryPass, key: &str) -> Result<DirectoryState, CliError> {
        let (mut marker, synced) = (pass.markers.get(key).copied().flatten(), self.synced_marker(key));
        let path = key[..key.len() - 1].to_owned();
        let local = self.in_folder(move |folder| folder.directory(&path)).await?;
        let has_synced_files = self.baseline.read(|entries| {
            entries.range(key.to_owned()..).next().is_some_and(|(below, _)| below.starts_with(key))
        });
        let is_stored = |below: &str| pass.markers.get(below).is_none_or(Option::is_some);
        let was_emptied_here = matches!(local, Ok(LocalDirectory::Present { is_empty: true, .. }))
            && !pass.awaited.contains(key)
            && (has_synced_files || self.baseline.has_directory_below(key, is_stored));
        // Only the marker will keep the directory in the cluster, and its delete may not be announced yet.
        if was_emptied_here && marker.is_some() {
            marker = self.read_marker(key, None).await?;
        }
        let umasked = self.baseline.umasked(key);
        let local = match local {
            Ok(LocalDirectory::Present { mode, is_empty }) if umasked == Some(mode) => {
                Ok(LocalDirectory::Present { mode: USUAL_MODE, is_empty })
            }
            local => local.inspect(|_| self.baseline.set_umasked(key, None)),
        };
        let local = match local {
            Ok(LocalDirectory::Present { is_empty, .. }) if !self.folder.keeps_modes() => {
                let synced = synced.filter(|_| marker.is_some() || was_emptied_here);
                let mode = marker.and_then(|marker| marker.mode).or(synced.map(|synced| synced.mode));
                LocalDirectory::Present { mode: mode.unwrap_or(USUAL_MODE), is_empty }
            }
            Ok(local) => local,
            // There is nothing to merge, and what is in the way has its own warning.
            Err(_) if marker.is_none() => LocalDirectory::Blocked,
            Err(error) => return Err(CliError::failed(error.to_string())),
        };
        let mut markers_below =
            pass.markers.range(key.to_owned()..).skip(1).take_while(|(below, _)| below.starts_with(key));
        let is_implied = has_synced_files || markers_below.any(|(_, marker)| marker.is_some());
        // It was probably made for a download that has failed.
        let is_waiting = matches!(local, LocalDirectory::Present { is_empty: true, .. })
            && !was_emptied_here
            && self.retries.has_below(key);
        // A new directory inside a deleted one would bring that back with the usual mode, which then counts as a local chmod.
        let comes_back = self.deletes
            && local == LocalDirectory::Missing
            && marker.and_then(|marker| marker.mode).is_some_and(|mode| mode != USUAL_MODE)
            && pass.has_new_marker_below(key, |below| self.synced_version(below));
        Ok(DirectoryState {
            local,
            marker,
            synced,
            is_implied,
            is_awaited: comes_back || pass.awaited.contains(key),
            is_claimed: is_waiting || directories_of(key).any(|above| pass.claimed.contains(above)),
            was_emptied: pass.emptied.contains(key),
            was_emptied_here,
            is_written: pass.written.contains(key),
        })
    }

    /// For a folder that this run has made. A one-way upload stores the mode of its source in the marker of the prefix.
    pub(super) async fn inherit_root_mode(&self, listing: &RemoteTree) -> Result<(), CliError> {
        let Some(version) = listing.markers.get("") else { return Ok(()) };
        let mode = self.transfers.marker_mode("", *version).await?;
        self.transfers.make_directory("", mode.map(|mode| mode | OWNER_ACCESS)).await
    }

    async fn make_directory(&self, key: &str, mode: u32) -> Result<(), CliError> {
        // Otherwise `a/` and `A/` could both pass the check.
        let _alone = self.clash_lock.lock().await;
        self.check_name(&key[..key.len() - 1]).await?;
        let path = key[..key.len() - 1].to_owned();
        let read = || {
            let path = path.clone();
            self.in_folder(move |folder| folder.directory(&path).ok())
        };
        let is_new = read().await? == Some(LocalDirectory::Missing);
        // The usual mode is no choice of the other side's user, so the umask applies to it.
        if mode != USUAL_MODE || !(is_new || self.baseline.umasked(key).is_some()) {
            self.baseline.set_umasked(key, None);
            return self.transfers.make_directory(key, Some(mode)).await;
        }
        self.transfers.make_directory(key, None).await?;
        if let Some(LocalDirectory::Present { mode, .. }) = read().await?
            && is_new
        {
            self.baseline.set_umasked(key, (mode != USUAL_MODE && self.folder.keeps_modes()).then_some(mode));
        }
        Ok(())
    }

    fn synced_marker(&self, key: &str) -> Option<SyncedMarker> {
        self.baseline.directory(key).map(SyncedMarker::from)
    }

    fn report_directory(&self, direction: Direction, key: &str, action: Action) -> Result<(), CliError> {
        let path = Transfers { direction, ..self.transfers.clone() }.destination(key);
        (self.on_action)(direction, &SyncedFile { path, action, size: 0, conflict_copy: None })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_marker_inside_brings_a_directory_back() {
        let mut pass = DirectoryPass::default();
        for (key, version) in [("a/", 2), ("a/old/", 1), ("b/", 1), ("b/c/new/", 2)] {
            pass.markers.insert(key.to_owned(), Some(Marker { version, mode: Some(0o700) }));
        }
        pass.markers.insert("a/gone/".to_owned(), None);
        assert!(!pass.has_new_marker_below("a/", |_| Some(1)));
        assert!(pass.has_new_marker_below("a/", |_| None));
        assert!(pass.has_new_marker_below("b/", |_| Some(1)));
    }
}
