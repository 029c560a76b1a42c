//! What one pass of a mirror did, and how far the destination is behind.

use dfs_client::v1::FileInfo;
use serde::Serialize;

use super::plan::Action;
use super::protection::SHORT_RETENTION;
use tool_kit::batch::Failure;
use tool_kit::{CliError, Exit, format};

/// Further failures are only counted.
pub(super) const MAX_FAILURES: usize = 20;

/// The codes of the errors with which a mirror stops to protect the destination.
pub(super) const SOURCE_DIVERGED: &str = "source_diverged";
pub(super) const TOO_MANY_DELETES: &str = "too_many_deletes";

/// The way out is part of the message, because a mirror that follows prints no hints.
pub(super) fn stop(code: &'static str, message: impl Into<String>) -> CliError {
    CliError { exit: Exit::Conflict, code, ..CliError::failed(message) }
}

pub(super) fn is_stop(error: &CliError) -> bool {
    [SOURCE_DIVERGED, TOO_MANY_DELETES].contains(&error.code)
}

#[derive(Default, Serialize)]
pub struct PassReport {
    pub copied: u64,
    pub tagged: u64,
    pub deleted: u64,
    /// Of the files that were compared.
    pub unchanged: u64,
    pub bytes: u64,
    /// Of chunks that the destination did not have. An S3 server gets all bytes.
    pub sent_bytes: u64,
    pub failures: u64,
    pub failed: Vec<Failure>,
    /// The failures that are folders in which the mirror has stopped to protect the destination.
    pub stopped: u64,
    /// The folders that were listed on both sides.
    pub full_passes: u64,
    pub synced_as_of: Option<String>,
    pub lag_seconds: Option<f64>,
    pub dry_run: bool,
    #[serde(skip)]
    pub synced_unix_ms: Option<u64>,
    /// When the oldest file was written that the destination still lacks.
    #[serde(skip)]
    oldest_pending_ms: Option<u64>,
}

impl PassReport {
    pub(super) fn new(dry_run: bool) -> Self {
        Self { dry_run, ..Self::default() }
    }

    pub(super) fn count(
        &mut self,
        path: &str,
        source: Option<&FileInfo>,
        outcome: Result<Option<Action>, CliError>,
    ) {
        if outcome.is_err() || (self.dry_run && matches!(outcome, Ok(Some(Action::Copy)))) {
            self.add_pending(source.map(|file| file.updated_unix_ms));
        }
        match outcome {
            Ok(None | Some(Action::Conflict | Action::StaleSource)) => {
                self.unchanged += u64::from(source.is_some())
            }
            Ok(Some(Action::Relabel)) => self.tagged += 1,
            Ok(Some(Action::Delete)) => self.deleted += 1,
            Ok(Some(Action::Copy)) => {
                self.copied += 1;
                self.bytes += source.map_or(0, |file| file.size);
            }
            Err(error) => self.fail(path, error),
        }
    }

    pub(super) fn add_pending(&mut self, written_ms: Option<u64>) {
        self.oldest_pending_ms = self.oldest_pending_ms.into_iter().chain(written_ms).min();
    }

    pub(super) fn fail(&mut self, path: &str, error: CliError) {
        let is_stop = is_stop(&error);
        self.failures += 1;
        self.stopped += u64::from(is_stop);
        // These always say why. There is at most one of each for a folder.
        if self.failed.len() < MAX_FAILURES || is_stop || error.code == SHORT_RETENTION {
            self.failed.push(Failure::new(format!("dfs:/{path}"), error));
        }
    }

    /// The failures and the stops that were added since it had `before`.
    pub(super) fn failures_since(&self, before: (u64, u64)) -> (u64, u64) {
        (self.failures - before.0, self.stopped - before.1)
    }

    /// Counts failures and stops that an earlier pass has named.
    pub(super) fn add_standing(&mut self, (failures, stopped): (u64, u64)) {
        self.failures += failures;
        self.stopped += stopped;
    }

    fn changes(&self) -> u64 {
        self.copied + self.tagged + self.deleted
    }

    /// Whether the destination has every change from before this pass.
    pub fn is_synced(&self) -> bool {
        self.failures == 0 && (!self.dry_run || self.changes() == 0)
    }

    /// `synced_ms`: when the last pass began that [`Self::is_synced`].
    pub(super) fn set_lag(&mut self, synced_ms: Option<u64>, now_ms: u64) {
        self.synced_unix_ms = synced_ms;
        self.synced_as_of = synced_ms.map(format::time);
        self.lag_seconds =
            synced_ms.or(self.oldest_pending_ms).map(|since| now_ms.saturating_sub(since) as f64 / 1000.0);
    }

    /// Exit code 1 if a part was done, else that of the common cause.
    pub fn outcome(&self) -> Result<(), CliError> {
        let Some(first) = self.failed.first() else { return Ok(()) };
        let alike = self.changes() == 0 && self.failed.iter().all(|failure| failure.exit == first.exit);
        let (exit, code) = if alike { (first.exit, first.code) } else { (Exit::Failed, "partial") };
        Err(CliError {
            exit,
            code,
            message: format!("the mirror is incomplete: {} failed", self.failures),
            hint: first.hint.clone(),
            advice: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_counts_from_the_last_clean_pass_or_the_oldest_missing_file() {
        let written = |updated_unix_ms| FileInfo { updated_unix_ms, ..FileInfo::default() };
        let mut report = PassReport::new(false);
        report.count("/b/a", Some(&written(1_000)), Ok(Some(Action::Copy)));
        assert!(report.is_synced());
        for time in [7_000, 6_000, 8_000] {
            report.count("/b/b", Some(&written(time)), Err(CliError::failed("no space")));
        }
        report.set_lag(None, 10_000);
        assert_eq!((report.is_synced(), report.lag_seconds), (false, Some(4.0)));
        report.set_lag(Some(500), 10_000);
        assert_eq!(report.lag_seconds, Some(9.5));
    }
}
