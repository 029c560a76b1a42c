//! What a fail-back did.

use dfs_client::v1::FileInfo;
use serde::Serialize;
use tool_kit::batch::Failure;
use tool_kit::{CliError, Exit};

use super::merge::Step;
use super::steps::conflict_path;
use crate::mirror::report::{MAX_FAILURES, stop};

/// Further conflicts are only counted.
const MAX_CONFLICTS: usize = 10_000;

#[derive(Serialize)]
pub struct FailBackConflict {
    pub path: String,
    /// Where the site's version is. None: under its own name, which the standby has deleted.
    pub kept_as: Option<String>,
}

#[derive(Default, Serialize)]
pub struct FailBackReport {
    pub copied: u64,
    pub tagged: u64,
    pub deleted: u64,
    pub unchanged: u64,
    /// The next three stay as they are.
    pub changed_at_site: u64,
    pub deleted_at_site: u64,
    pub only_at_site: u64,
    pub bytes: u64,
    /// Of chunks that the site did not have.
    pub sent_bytes: u64,
    pub conflicts: u64,
    pub conflicted: Vec<FailBackConflict>,
    pub failures: u64,
    pub failed: Vec<Failure>,
    pub dry_run: bool,
}

impl FailBackReport {
    pub(super) fn count(&mut self, step: Step, file: Option<&FileInfo>, copy: &FileInfo) {
        match step {
            Step::Unchanged | Step::Mark => self.unchanged += 1,
            Step::SiteIsNewer if file.is_some() => self.changed_at_site += 1,
            Step::SiteIsNewer => self.deleted_at_site += 1,
            Step::Relabel => self.tagged += 1,
            Step::Send | Step::KeepBoth => {
                self.copied += 1;
                self.bytes += copy.size;
            }
        }
        if step == Step::KeepBoth {
            self.conflict(&copy.path, file.map(conflict_path));
        }
    }

    pub(super) fn conflict(&mut self, path: &str, kept_as: Option<String>) {
        self.conflicts += 1;
        if self.conflicted.len() < MAX_CONFLICTS {
            let kept_as = kept_as.map(|path| format!("dfs:/{path}"));
            self.conflicted.push(FailBackConflict { path: format!("dfs:/{path}"), kept_as });
        }
    }

    pub fn fail(&mut self, path: &str, error: CliError) {
        self.add_failure(Failure::new(format!("dfs:/{path}"), error));
    }

    pub fn add_failure(&mut self, failure: Failure) {
        self.failures += 1;
        if self.failed.len() < MAX_FAILURES {
            self.failed.push(failure);
        }
    }

    /// With failures, exit code 1 if a part was done, else that of the common cause. With conflicts alone, 4.
    pub fn outcome(&self) -> Result<(), CliError> {
        if let Some(first) = self.failed.first() {
            let did_nothing = self.copied + self.tagged + self.deleted == 0;
            let alike = did_nothing && self.failed.iter().all(|failure| failure.exit == first.exit);
            let (exit, code) = if alike { (first.exit, first.code) } else { (Exit::Failed, "partial") };
            let message = format!("the fail-back is incomplete: {} failed", self.failures);
            return Err(CliError { exit, code, message, hint: first.hint.clone(), advice: None });
        }
        if self.conflicts > 0 {
            let done = if self.dry_run { "would keep" } else { "is complete, and has kept" };
            let message = format!("the fail-back {done} both sides of each conflict ({})", self.conflicts);
            return Err(stop("conflict", message)
                .with_hint("look at the files that it names, and delete those that you do not want"));
        }
        Ok(())
    }
}
