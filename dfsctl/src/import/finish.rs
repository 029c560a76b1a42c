//! `dfsctl import finish`: a last pass, then locks and bucket settings. The import ends last, so an interrupted run is repeated.

use std::io::IsTerminal as _;

use dfs_client::v1::{self, AccessSetting, LockMode, Versioning};
use dfs_client::{BucketOptions, DfsError, ErrorCode};

use super::pass::PassMode;
use super::report::ImportReport;
use super::survey::VersionSurvey;
use super::{ImportOptions, Importer};
use crate::{CliError, Context, Output, password};

/// Copy the rest, apply tags and locks, and open the bucket to its users. This cannot be undone
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl import finish s3://photos --s3-credentials minio.env\n  dfsctl import finish s3://photos --s3-credentials minio.env --with-access --yes\n\nStop all writers of the source first. It shows the locks, and asks before it applies them."
)]
pub(super) struct FinishArgs {
    /// Do not ask. Without this and without a terminal, it stops after the summary
    #[arg(long, short)]
    yes: bool,
    /// Also copy the bucket policy, and what ACLs grant to everyone or to all users
    #[arg(long)]
    with_access: bool,
    /// Finish although some keys have failed
    #[arg(long)]
    allow_incomplete: bool,
    /// The source is gone: finish with what has arrived, and without its locks
    #[arg(long, conflicts_with = "with_access")]
    without_source: bool,
    #[command(flatten)]
    options: ImportOptions,
}

pub(super) async fn run(args: FinishArgs, context: &Context) -> Result<(), CliError> {
    let (output, (_, name)) = (context.output, args.options.buckets()?);
    let client = context.client().await?;
    let bucket = client.bucket(&name).await?;
    if bucket.import.as_ref().is_none_or(|import| import.finished) {
        let message = format!(
            "bucket {name:?} has no open import: it is finished, or `dfsctl import` has not begun it"
        );
        return Err(DfsError::new(ErrorCode::FailedPrecondition, message).into());
    }
    let mut report = ImportReport { bucket: name.clone(), ..Default::default() };
    if args.without_source {
        confirm(&report, args.yes, output).await?;
    } else {
        let importer = Importer::connect(args.options, context).await?;
        let map = importer.map_file().await?;
        importer.open().await?;
        // A default retention that the bucket was given here stays.
        let own_rule = bucket.object_lock.filter(|rule| rule.mode() != LockMode::Unspecified);
        let rule = importer.source.object_lock().await?.map(|rule| own_rule.unwrap_or(rule));
        let survey = VersionSurvey::new(rule.is_some(), args.with_access).await?;
        survey.summary.borrow_mut().default_retention = rule.and_then(describe);
        report = importer.pass(PassMode::Finish(&survey)).await?;
        report.locks = rule.map(|_| survey.summary.take());
        report.map = Some(importer.write_map(map).await?);
        if report.failed.count > 0 && !args.allow_incomplete {
            return report.print(output);
        }
        importer.warn_of_settings_left(args.with_access).await;
        confirm(&report, args.yes, output).await?;
        if rule.is_some() && bucket.object_lock.is_none() {
            client
                .set_bucket(
                    &name,
                    BucketOptions { object_lock: Some(Default::default()), ..Default::default() },
                )
                .await?;
        }
        survey.apply_locks(&importer).await?;
        importer.copy_settings(rule.or(bucket.object_lock)).await?;
        if args.with_access {
            importer.copy_access().await.map_err(|error| {
                error.with_hint("finish without --with-access, and set the policy or ACL afterwards")
            })?;
        }
    }
    client.finish_import(&name).await?;
    ImportReport { finished: true, ..report }.print(output)
}

async fn confirm(report: &ImportReport, yes: bool, output: Output) -> Result<(), CliError> {
    if yes {
        return Ok(());
    }
    if std::io::stdin().is_terminal() {
        let question = format!("{}\nFinish the import? This cannot be undone [y/N]", report.text());
        if matches!(
            password::ask(&question, "--yes does not ask").await?.to_lowercase().as_str(),
            "y" | "yes"
        ) {
            return Ok(());
        }
    } else {
        output.result(report, || report.text())?;
    }
    Err(CliError::failed("nothing was locked, and the import stays open")
        .with_hint("--yes accepts this summary"))
}

fn describe(rule: v1::ObjectLock) -> Option<String> {
    let time = if rule.years > 0 { format!("{}y", rule.years) } else { format!("{}d", rule.days) };
    (rule.mode() != LockMode::Unspecified).then(|| format!("{}={time}", rule.mode().word()))
}

impl Importer {
    async fn warn_of_settings_left(&self, with_access: bool) {
        let settings = [
            ("lifecycle", "lifecycle rules are not copied: set them with `dfsctl bucket lifecycle`"),
            ("cors", "CORS rules are not copied: set them with `dfsctl bucket cors`"),
            ("policy", "bucket policy is copied only with --with-access"),
        ];
        for (name, warning) in settings.into_iter().filter(|(name, _)| *name != "policy" || !with_access) {
            // The source's key need not be allowed to read what is not copied.
            if self.source.setting(name).await.is_ok_and(|text| !text.is_empty()) {
                self.output.warning(format!("the source's {warning}"));
            }
        }
    }

    async fn copy_settings(&self, object_lock: Option<v1::ObjectLock>) -> Result<(), CliError> {
        let tags = self.source.tags(None).await?;
        if !tags.is_empty() {
            self.client.set_bucket_tags(&self.bucket, &tags).await?;
        }
        let suspends = self.source.versioning == Versioning::Suspended && object_lock.is_none();
        let versioning = if suspends { Versioning::Suspended } else { Versioning::Unspecified };
        if suspends || object_lock.is_some() {
            self.client
                .set_bucket(&self.bucket, BucketOptions { versioning, object_lock, ..Default::default() })
                .await?;
        }
        Ok(())
    }

    async fn copy_access(&self) -> Result<(), CliError> {
        let request = |setting: AccessSetting| v1::SetBucketAccessRequest {
            name: self.bucket.clone(),
            setting: setting.into(),
            ..Default::default()
        };
        let grants = self.source.group_grants(None).await?;
        if !grants.is_empty() {
            let list = Some(v1::AccessList { grants, ..Default::default() });
            self.client
                .set_bucket_access(v1::SetBucketAccessRequest { list, ..request(AccessSetting::List) })
                .await?;
        }
        let mut policy = self.source.setting("policy").await?;
        for end in ['"', '/'] {
            let arn = |bucket: &str| format!("\"arn:aws:s3:::{bucket}{end}");
            policy = policy.replace(&arn(&self.source.name), &arn(&self.bucket));
        }
        if !policy.is_empty() {
            self.client
                .set_bucket_access(v1::SetBucketAccessRequest { policy, ..request(AccessSetting::Policy) })
                .await?;
        }
        Ok(())
    }
}
