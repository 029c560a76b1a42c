//! One pass over both listings. Keys are copied concurrently, and the versions of each key in order.

use std::cell::{Cell, RefCell};
use std::time::Instant;

use dfs_client::ErrorCode;
use dfs_client::v1::FileInfo;
use futures::{TryStreamExt as _, stream};

use super::Importer;
use super::listing::{SourceListing, SourceVersion};
use super::plan::plan;
use super::report::ImportReport;
use super::survey::VersionSurvey;
use super::target::TargetListing;
use tool_kit::batch::Failure;
use tool_kit::{CliError, Exit};

/// After so many keys in a row that found a server unavailable, the pass ends.
const MAX_OUTAGES: u32 = 64;
/// Errors of the cluster that every further key would get too.
const FATAL: [ErrorCode; 4] =
    [ErrorCode::QuotaExceeded, ErrorCode::NoSpace, ErrorCode::Unauthenticated, ErrorCode::BucketNotFound];

#[derive(Clone, Copy)]
pub(super) enum PassMode<'s> {
    DryRun,
    Copy,
    /// Also looks at what can change on a version that has arrived.
    Finish(&'s VersionSurvey),
}

/// Of one key, oldest first.
struct Histories {
    key: String,
    source: Vec<SourceVersion>,
    here: Vec<FileInfo>,
}

/// A merge join of the two listings.
struct JoinedListing<'i> {
    importer: &'i Importer<'i>,
    source: SourceListing<'i>,
    target: TargetListing<'i>,
    highest_key: String,
}

impl JoinedListing<'_> {
    async fn next(mut self) -> Result<Option<(Histories, Self)>, CliError> {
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
    pub(super) async fn pass(&self, mode: PassMode<'_>) -> Result<ImportReport, CliError> {
        let (began, _bar) = (Instant::now(), self.reporter.follow(&self.progress, Some(0)));
        let dry_run = matches!(mode, PassMode::DryRun);
        let report =
            &RefCell::new(ImportReport { bucket: self.bucket.clone(), dry_run, ..Default::default() });
        let outages = &Cell::new(0);
        let listing = JoinedListing {
            importer: self,
            source: SourceListing::new(&self.source, self.options.page_size),
            target: TargetListing::new(self, ""),
            highest_key: String::new(),
        };
        let each = |histories: Histories| async move {
            let outcome = self.import_key(&histories, mode, report).await;
            let is_outage = outcome.as_ref().is_err_and(|error| error.exit == Exit::Unavailable);
            outages.set(if is_outage { outages.get() + 1 } else { 0 });
            if let Err(error) = outcome {
                if outages.get() >= MAX_OUTAGES || FATAL.iter().any(|code| code.as_str() == error.code) {
                    return Err(error);
                }
                report.borrow_mut().failed.push(Failure::new(self.path(&histories.key), error));
            }
            Ok(())
        };
        stream::try_unfold(listing, JoinedListing::next)
            .try_for_each_concurrent(usize::from(self.options.parallel), each)
            .await?;
        Ok(ImportReport { seconds: began.elapsed().as_secs_f64(), ..report.take() })
    }

    async fn import_key(
        &self,
        histories: &Histories,
        mode: PassMode<'_>,
        report: &RefCell<ImportReport>,
    ) -> Result<(), CliError> {
        let Histories { key, source, here } = histories;
        // A source that lists out of order may still come to it.
        if source.is_empty() && self.source.has_key(key).await? {
            return Ok(());
        }
        let mut plan = plan(source, here, !self.source.has_versions());
        report.borrow_mut().compared(&plan);
        let mut outcome = plan.conflict.map_or(Ok(()), |why| {
            Err(CliError::failed(why)
                .with_hint("to import the key afresh, remove it here with `dfsctl rm --purge`"))
        });
        let mut newest = here.last().map_or(0, |info| info.version);
        for version in plan.missing {
            if !matches!(mode, PassMode::DryRun) {
                let imported = match self.transfer(version, newest).await {
                    Ok(imported) => imported,
                    // The newer ones wait, because this one could not be put before them later.
                    Err(error) => {
                        outcome = Err(of_version(version, error));
                        break;
                    }
                };
                newest = imported.version;
                plan.present.push((version, newest));
                if imported.read_twice {
                    report.borrow_mut().was_read_twice(self.path(key), newest, version);
                }
            }
            report.borrow_mut().copied(version);
        }
        if let PassMode::Finish(survey) = mode {
            for (version, number) in plan.present.into_iter().filter(|(version, _)| !version.marker) {
                let surveyed = survey.visit(self, version, number).await;
                outcome = outcome.and(surveyed.map_err(|error| of_version(version, error)));
            }
        }
        self.progress.add_file();
        outcome
    }
}

fn of_version(version: &SourceVersion, error: CliError) -> CliError {
    CliError { message: format!("version {}: {}", version.id, error.message), ..error }
}
