//! `dfsctl import --all`: every bucket of a server with its settings, and MinIO's users.
//!
//! `buckets` finds where each bucket goes, and `settings` reads and sets its rules and its policy. `policies` decides what the
//! policies of users reach, and `principals` makes the users. A bucket gets its settings just before its import ends, and never
//! afterwards. So an interrupted run is repeated, and a later one restores nothing that the operator has taken away.

mod buckets;
mod policies;
mod principals;
mod report;
mod settings;

use std::cell::Cell;

use dfs_client::{Client, DfsError, ErrorCode, v1};
use tool_kit::batch::Failure;
use tool_kit::{CliError, Reporter};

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
        let mut here = principals::origins(&client, &s3.endpoint(), export.is_some()).await?;
        let destinations = Destinations::read(&client, &caller, options.take_over).await?;
        let (mut buckets, mut refused, mut remarks) =
            (Vec::<PlannedBucket<'r>>::new(), Vec::new(), Remarks::default());
        for source in buckets::list(&s3).await? {
            let planned = async {
                let (bucket, state) = destinations.of(&client, &s3.endpoint(), &source).await?;
                if state == State::New && here.imported(v1::ImportedKind::Bucket, &source).is_some() {
                    let why = format!("was deleted here: `dfsctl import s3://{source}` imports it again");
                    remarks.note(format!("bucket {source}"), why);
                    return Ok(None);
                }
                let reopen = options.reopen && state == State::Finished;
                let options =
                    ImportOptions { source: source.clone(), bucket, map: None, reopen, ..options.clone() };
                let mut importer = Importer::connect(s3.clone(), client.clone(), options, reporter).await?;
                importer.source.is_minio |= export.is_some();
                let settings = BucketSettings::read(&importer, &mut remarks).await?;
                Ok::<_, CliError>(Some(PlannedBucket {
                    importer,
                    state,
                    is_made: Cell::new(false),
                    settings,
                }))
            };
            match planned.await {
                Ok(bucket) => buckets.extend(bucket),
                Err(error) if s3.is_down() => return Err(error),
                Err(error) => refused.push((source, error)),
            }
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
            here.owners = destinations.buckets.iter().map(|bucket| bucket.owner_name.clone()).collect();
            iam = Some(principals::plan(&client, (&export, &origin), here, &mut remarks).await?);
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

    /// Refuses a plan that can widen rights, unless the operator has allowed that.
    pub fn check_rights(&self, options: FinishOptions) -> Result<(), CliError> {
        let Some(first) = self.remarks.wider_rights.first().filter(|_| !options.allow_wider_rights) else {
            return Ok(());
        };
        let message =
            format!("nothing was changed, because the run can widen rights: {} {}", first.what, first.why);
        Err(CliError::failed(tool_kit::format::printable(&message)).with_hint(
            "`dfsctl import --all --dry-run` with the same options lists each case under `wider rights`, and \
             --allow-wider-rights accepts them",
        ))
    }

    /// Makes the users, and finishes each bucket. The operator has accepted the plan. `confirm` is asked about a bucket only if
    /// its report has more to accept: locks, public ACLs, deletions or failures.
    pub async fn finish(
        &mut self,
        options: FinishOptions,
        confirm: impl AsyncFn(&ImportReport) -> Result<(), CliError>,
    ) -> Result<ServerReport, CliError> {
        self.check_rights(options)?;
        if let Some(iam) = &self.iam {
            // A policy can name only buckets that exist. One that fails here is tried and reported below.
            for bucket in &self.buckets {
                self.begin(bucket).await.ok();
            }
            let policies = iam.policies.iter().map(|policy| self.policy_entry(iam, policy)).collect();
            let writer = principals::Writer { client: &self.client, source: &self.s3.endpoint(), plan: iam };
            writer.write(policies, &mut self.remarks).await?;
            if options.allow_wider_rights {
                self.remove_compiled(iam).await?;
            }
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
