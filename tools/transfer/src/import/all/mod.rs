//! `dfsctl import --all`: every bucket of a server with its settings, and MinIO's users.
//!
//! `buckets` finds where each bucket goes, and `settings` reads and sets its rules and its policy. `policies` writes the
//! policies of users, and `principals` makes the users. A bucket gets its settings just before its import ends, and never
//! afterwards. So an interrupted run is repeated, and a later one restores nothing that the operator has taken away.

mod buckets;
mod policies;
mod principals;
mod report;
mod settings;

use std::cell::Cell;

use dfs_client::{Client, DfsError, ErrorCode, v1};
use dfs_types::{Clock as _, SystemClock};
use tool_kit::batch::Failure;
use tool_kit::{CliError, Reporter};

use super::finish::MINIO_HIDES;
use super::iam::{IamExport, IamPlan, Origin};
use super::remarks::Remarks;
use super::{FinishOptions, ImportOptions, ImportReport, Importer};
use crate::s3_remote::S3Client;
use buckets::{Destinations, State};
pub use report::ServerReport;
pub(super) use settings::BucketSettings;

/// The plan for a whole server.
pub struct ServerImport<'r> {
    s3: S3Client,
    client: Client,
    destinations: Destinations,
    buckets: Vec<PlannedBucket<'r>>,
    /// None: users are not imported.
    iam: Option<IamPlan>,
    reaches_other_buckets: bool,
    remarks: Remarks,
    /// Buckets that cannot be imported, and why.
    refused: Vec<(String, CliError)>,
}

struct PlannedBucket<'r> {
    importer: Importer<'r>,
    state: State,
    /// It was new, and this run has made it.
    is_made: Cell<bool>,
    settings: BucketSettings,
}

impl<'r> ServerImport<'r> {
    /// Reads both sides, and changes nothing. The names and the map in `options` are not used.
    pub async fn plan(
        s3: S3Client,
        client: Client,
        options: ImportOptions,
        export: Option<IamExport>,
        reporter: &'r dyn Reporter,
    ) -> Result<Self, CliError> {
        let caller = client.who_am_i().await?;
        if caller.role() != v1::Role::Admin {
            return Err(DfsError::new(ErrorCode::PermissionDenied, "only administrators may import").into());
        }
        if export.is_some() && !caller.by_login && caller.credential_expires_unix_ms != 0 {
            return Err(CliError::usage("your API key expires, and the imported keys would end with it")
                .with_hint("use an API key without an expiry date, or `dfsctl login`"));
        }
        if export.is_some() {
            principals::require_level(&client).await?;
        }
        let destinations = Destinations::read(&client, &caller, options.take_over).await?;
        let (mut buckets, mut refused, mut remarks) = (Vec::new(), Vec::new(), Remarks::default());
        for source in buckets::list(&s3).await? {
            let planned = async {
                let (bucket, state) = destinations.of(&client, &s3.endpoint(), &source).await?;
                let reopen = options.reopen && state == State::Finished;
                let options =
                    ImportOptions { source: source.clone(), bucket, map: None, reopen, ..options.clone() };
                let mut importer = Importer::connect(s3.clone(), client.clone(), options, reporter).await?;
                importer.source.is_minio |= export.is_some();
                let settings = BucketSettings::read(&importer, &mut remarks).await?;
                Ok::<_, CliError>(PlannedBucket { importer, state, is_made: Cell::new(false), settings })
            };
            match planned.await {
                Ok(bucket) => buckets.push(bucket),
                Err(error) if s3.is_down() => return Err(error),
                Err(error) => refused.push((source, error)),
            }
        }
        if buckets.iter().any(|bucket| bucket.importer.source.is_minio && bucket.is_pending()) {
            remarks.note("objects".to_owned(), MINIO_HIDES);
        }
        let mut iam = None;
        if let Some(export) = export {
            let endpoint = s3.endpoint();
            // A Deny must still follow a renamed bucket that the source has lost, or that fails in this run.
            let earlier = destinations.buckets.iter().filter_map(|bucket| {
                let source = bucket.import.as_ref()?.source.strip_prefix(&endpoint)?.strip_prefix('/')?;
                Some((source.to_owned(), bucket.name.clone()))
            });
            let planned =
                buckets.iter().map(|one| (one.importer.source.name.clone(), one.importer.bucket.clone()));
            let names = earlier.chain(planned).collect();
            let origin = Origin { endpoint, signing_key: s3.access_key().await, buckets: names };
            let (mut here, now) = (principals::directory(&client).await?, SystemClock::new().unix_millis());
            if here.has_unconverted_users(&origin) {
                // The caller's policies reach only the caller's buckets.
                let was_finished = |bucket: &&v1::Bucket| {
                    bucket.owner_name == destinations.caller
                        && bucket.import.as_ref().is_some_and(|one| one.finished || one.finished_unix_ms != 0)
                };
                let existing = buckets.iter().filter_map(|one| destinations.here(&one.importer.bucket));
                for bucket in existing.filter(was_finished) {
                    here.holders
                        .insert(bucket.name.clone(), principals::holders(&client, &bucket.name).await?);
                }
            }
            iam = Some(IamPlan::new(&export, &origin, &here, now, &mut remarks));
        } else {
            remarks.note("users and keys".to_owned(), "are imported only with --iam FILE");
        }
        let reaches_other_buckets = options.reach_other_buckets;
        Ok(Self { s3, client, destinations, buckets, iam, reaches_other_buckets, remarks, refused })
    }

    /// Compares the listings of each bucket, and changes nothing.
    pub async fn dry_run(&self) -> ServerReport {
        let mut report = self.each_bucket(async |bucket| bucket.importer.dry_run().await).await;
        report.dry_run = true;
        report
    }

    /// Copies what is missing. The imports stay open, and nobody gets access.
    pub async fn copy(&self) -> ServerReport {
        let copy = async |bucket: &PlannedBucket<'r>| {
            self.begin(bucket).await?;
            bucket.importer.copy().await
        };
        self.each_bucket(copy).await
    }

    /// Makes the users, and finishes each bucket. The operator has accepted the plan. `confirm` is asked about a bucket only if
    /// its report has more to accept: locks, public ACLs, deletions or failures.
    pub async fn finish(
        &mut self,
        options: FinishOptions,
        confirm: impl AsyncFn(&ImportReport) -> Result<(), CliError>,
    ) -> Result<ServerReport, CliError> {
        if self.iam.as_ref().is_some_and(|iam| iam.reopens_buckets) && !options.allow_incomplete {
            return Err(CliError::failed(
                "nothing was changed, because users of an earlier import would gain buckets that they cannot use now",
            )
            .with_hint("`dfsctl import --all --dry-run` with the same options names them under `left out`. If they are to have those buckets, add --allow-incomplete"));
        }
        if let Some(mut iam) = self.iam.take() {
            let mut remarks = std::mem::take(&mut self.remarks);
            principals::narrow(&self.client, &iam, &mut remarks).await?;
            // A policy can name only buckets that exist. One that fails here is tried and reported below.
            for bucket in &self.buckets {
                self.begin(bucket).await.ok();
            }
            // A new policy has no holders yet. An earlier one may get wider, so it waits until rights have been taken away.
            self.put_policies(&mut iam, false, &mut remarks).await?;
            principals::take_rights(&self.client, &iam).await?;
            self.put_policies(&mut iam, true, &mut remarks).await?;
            principals::apply(&self.client, &mut iam, &mut remarks).await?;
            self.remove_compiled(&iam).await?;
            (self.iam, self.remarks) = (Some(iam), remarks);
        }
        let confirm = async |report: &ImportReport| {
            let opens = report.access.as_ref().is_some_and(|access| access.opens_anything());
            if opens || report.locks.is_some() || report.deleted_at_source.count > 0 || report.is_incomplete()
            {
                confirm(report).await
            } else {
                Ok(())
            }
        };
        let finish = async |bucket: &PlannedBucket<'r>| {
            self.begin(bucket).await?;
            bucket.importer.finish_with(options, Some(&bucket.settings), &confirm).await
        };
        let mut report = self.each_bucket(finish).await;
        report.close(options.allow_incomplete);
        Ok(report)
    }

    async fn begin(&self, bucket: &PlannedBucket<'_>) -> Result<(), CliError> {
        if bucket.state == State::New && !bucket.is_made.get() {
            self.destinations.claim(&self.client, &bucket.importer.bucket).await?;
            bucket.importer.open().await?;
            bucket.is_made.set(true);
        }
        Ok(())
    }

    /// A bucket that fails does not hold up the others.
    async fn each_bucket(
        &self,
        run: impl AsyncFn(&PlannedBucket<'r>) -> Result<ImportReport, CliError>,
    ) -> ServerReport {
        let (mut report, mut is_down) = (self.report(), false);
        for bucket in self.buckets.iter().filter(|bucket| bucket.is_pending()) {
            let outcome = if is_down {
                Err(CliError::failed("not tried, because the source is down"))
            } else {
                run(bucket).await
            };
            match outcome {
                Ok(import) => report.imports.push(import),
                Err(error) => {
                    is_down |= self.s3.is_down();
                    report.fail(Failure::new(format!("s3://{}", bucket.importer.source.name), error));
                }
            }
        }
        report
    }
}

impl PlannedBucket<'_> {
    fn is_pending(&self) -> bool {
        self.state != State::Finished || self.importer.options.reopen
    }
}
