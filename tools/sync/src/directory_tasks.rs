//! Carries out the steps for the directories of a one-way sync.

use std::collections::BTreeMap;

use tool_kit::batch::{Failure, Report, run_all};
use tool_kit::{CliError, Exit};

use crate::baseline::DirectoryEntry;
use crate::directories::USUAL_MODE;
use crate::directory_plan::{DirectoryStep, DirectoryTasks};
use crate::plan::Direction;
use crate::transfer::{Action, SyncedFile, Transfers};

impl Transfers<'_> {
    /// The markers of a listing with their modes. One whose mode the caller may not read says nothing on modes.
    pub async fn read_markers(
        &self,
        listed: BTreeMap<String, u64>,
    ) -> Result<BTreeMap<String, DirectoryEntry>, CliError> {
        let read = |(key, version): (String, u64)| async move {
            match self.marker_mode(&key, version).await {
                Ok(mode) => Ok(Some((key, DirectoryEntry { version, mode }))),
                Err(error) if error.exit == Exit::NotFound => Ok(None),
                Err(error) if error.exit == Exit::Denied => {
                    Ok(Some((key, DirectoryEntry { version, mode: None })))
                }
                Err(error) => Err(Failure::new(key, error)),
            }
        };
        let mut report = run_all(listed.into_iter().collect(), |_| 0, read).await;
        match report.failed.pop() {
            Some(failure) => Err(failure.into_error()),
            None => Ok(report.files.into_iter().flatten().collect()),
        }
    }

    /// Adds what it did to `report`. Local directories depend on their parents, so they are done one by one.
    pub async fn run_directories(&self, tasks: DirectoryTasks, report: &mut Report<SyncedFile>) {
        let run = |(key, step): (String, DirectoryStep)| async move {
            let path = self.destination(&key);
            match self.run_directory(&key, step).await {
                Ok(action) => Ok(SyncedFile { path, action, size: 0, conflict_copy: None }),
                Err(error) => Err(Failure::new(path, error)),
            }
        };
        if self.direction == Direction::Upload {
            let done = run_all(tasks, |_| 0, run).await;
            report.files.extend(done.files);
            report.failed.extend(done.failed);
            return;
        }
        for task in tasks {
            match run(task).await {
                Ok(done) => report.files.push(done),
                Err(failure) => report.failed.push(failure),
            }
        }
    }

    async fn run_directory(&self, key: &str, step: DirectoryStep) -> Result<Action, CliError> {
        let action = match step {
            DirectoryStep::PutMarker { old: None, .. } | DirectoryStep::Make(_) => Action::Copy,
            DirectoryStep::PutMarker { .. } | DirectoryStep::ResetMarker(_) | DirectoryStep::SetMode(_) => {
                Action::Attributes
            }
            DirectoryStep::DeleteMarker(_) | DirectoryStep::Remove => Action::Delete,
            DirectoryStep::DropMarker(_) | DirectoryStep::Prepare(_) => Action::Unchanged,
        };
        match step {
            _ if self.dry_run => {}
            DirectoryStep::PutMarker { mode, old } => self.store_marker(key, mode, old).await?,
            DirectoryStep::ResetMarker(version) => {
                if !self.drop_marker(key, version).await {
                    self.store_marker(key, Some(USUAL_MODE), Some(version)).await?;
                }
            }
            DirectoryStep::DeleteMarker(version) => {
                self.delete_marker(key, version).await?;
                self.baseline.set_directory(key, None);
            }
            DirectoryStep::DropMarker(version) => _ = self.drop_marker(key, version).await,
            // If it fails, so does what belongs into the directory, which is then named.
            DirectoryStep::Prepare(None) => _ = self.make_directory(key, None).await,
            DirectoryStep::Prepare(mode) | DirectoryStep::Make(mode) => {
                self.make_directory(key, mode).await?
            }
            DirectoryStep::SetMode(mode) => self.make_directory(key, Some(mode)).await?,
            DirectoryStep::Remove => {
                if !self.remove_directory(key).await? {
                    return Ok(Action::Unchanged);
                }
            }
        }
        Ok(action)
    }

    async fn store_marker(&self, key: &str, mode: Option<u32>, old: Option<u64>) -> Result<(), CliError> {
        let version = self.put_marker(key, mode, old).await?;
        self.baseline.set_directory(key, Some(DirectoryEntry { version, mode }));
        Ok(())
    }

    /// False: it stays, because another tool made it or the user may not delete.
    async fn drop_marker(&self, key: &str, version: u64) -> bool {
        let is_gone =
            self.is_own_marker(key).await.unwrap_or(false) && self.delete_marker(key, version).await.is_ok();
        if is_gone {
            self.baseline.set_directory(key, None);
        }
        is_gone
    }
}
