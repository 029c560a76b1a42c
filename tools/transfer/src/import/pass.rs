//! One pass over both listings. Keys are copied concurrently, and the versions of each key in order.

use std::cell::{Cell, RefCell};
use std::time::Instant;

use dfs_client::ErrorCode;
use dfs_client::v1::FileInfo;
use futures::{TryStreamExt as _, stream};
use tool_kit::{CliError, Exit};

use super::Importer;
use super::listing::SourceListing;
use super::page::{ListOperation, SourceVersion};
use super::report::{ImportReport, KeyState};
use super::survey::VersionSurvey;
use super::target::TargetListing;

/// After so many keys in a row that found the cluster unavailable, the pass ends.
const MAX_OUTAGES: u32 = 64;
/// Errors of the cluster that every further key would get too.
const FATAL: [ErrorCode; 4] =
    [ErrorCode::QuotaExceeded, ErrorCode::NoSpace, ErrorCode::Unauthenticated, ErrorCode::BucketNotFound];

#[derive(Clone, Copy)]
pub(super) enum PassMode<'s> {
    DryRun,
    Copy(&'s VersionSurvey),
    /// Takes only the keys that have failed, and skips what holds them up.
    Salvage(&'s VersionSurvey),
}

/// Of one key, oldest first.
pub(super) struct Histories {
    pub key: String,
    pub source: Vec<SourceVersion>,
    pub here: Vec<FileInfo>,
}

/// A merge join of the two listings.
pub(super) struct JoinedListing<'i> {
    importer: &'i Importer<'i>,
    source: SourceListing<'i>,
    target: TargetListing<'i>,
    highest_key: String,
}

impl<'i> JoinedListing<'i> {
    pub fn new(importer: &'i Importer<'i>, operation: ListOperation) -> Self {
        let source = SourceListing::new(&importer.source, operation, importer.options.page_size);
        Self { importer, source, target: TargetListing::new(importer, ""), highest_key: String::new() }
    }

    pub async fn next(mut self) -> Result<Option<(Histories, Self)>, CliError> {
        let (there, here) = (self.source.peek().await?, self.target.peek().await?);
        let Some(key) = there.iter().chain(&here).min().cloned() else { return Ok(None) };
        let source = if there.as_ref() == Some(&key) { self.source.take() } else { Vec::new() };
        let here = if key > self.highest_key {
            self.highest_key.clone_from(&key);
            self.target.take(&key).await?
        } else {
            // Not every server lists in byte order.
            self.target.take(&key).await?;
            TargetListing::new(self.importer, &key).take(&key).await?
        };
        Ok(Some((Histories { key, source, here }, self)))
    }
}

impl Importer<'_> {
    /// Adds to `report`.
    pub(super) async fn pass(
        &self,
        mode: PassMode<'_>,
        report: ImportReport,
    ) -> Result<ImportReport, CliError> {
        let (began, _bar) = (Instant::now(), self.reporter.follow(&self.progress, Some(0)));
        let (report, outages) = (&RefCell::new(report), &Cell::new(0));
        let salvages = matches!(mode, PassMode::Salvage(_));
        let each = |histories: Histories| async move {
            let path = self.path(&histories.key);
            if salvages && report.borrow().state_of(&path) < Some(KeyState::Failed) {
                return Ok(());
            }
            let outcome = self.import_key(&histories, mode, report).await;
            self.progress.add_file();
            let Err(error) = outcome else {
                outages.set(0);
                return Ok(());
            };
            let (is_unavailable, is_of_source) = (error.exit == Exit::Unavailable, error.code == "s3");
            outages.set(if is_unavailable && !is_of_source { outages.get() + 1 } else { 0 });
            let is_down = outages.get() >= MAX_OUTAGES || (is_unavailable && self.source.s3.is_down());
            // A key that is not salvaged may show an old version as its current one.
            if is_down || salvages || is_fatal(&error) {
                return Err(CliError { message: format!("dfs:/{path}: {}", error.message), ..error });
            }
            report.borrow_mut().fail(path, KeyState::Failed, error);
            Ok(())
        };
        let listing = JoinedListing::new(self, self.source.main_listing());
        let outcome = stream::try_unfold(listing, JoinedListing::next)
            .try_for_each_concurrent(usize::from(self.options.parallel), each)
            .await;
        let mut report = report.take();
        if let PassMode::Copy(survey) | PassMode::Salvage(survey) = mode {
            report.not_rechecked = survey.not_rechecked.get();
            let flushed = survey.cache.flush().await;
            outcome.and(flushed)?;
        } else {
            outcome?;
        }
        report.seconds += began.elapsed().as_secs_f64();
        Ok(report)
    }
}

pub(super) fn is_fatal(error: &CliError) -> bool {
    FATAL.iter().any(|code| code.as_str() == error.code)
}
