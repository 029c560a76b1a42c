//! `dfsctl import finish`: a last pass, then locks and bucket settings. The import ends last, so an interrupted run is repeated.

use dfs_client::v1::{self, AccessSetting, LockMode, Versioning};
use dfs_client::{BucketOptions, Client, DfsError, ErrorCode};

use super::Importer;
use super::pass::PassMode;
use super::report::ImportReport;
use super::survey::VersionSurvey;
use tool_kit::CliError;

#[derive(Clone, Copy, Default)]
pub struct FinishOptions {
    /// Also copy the bucket policy, and what ACLs grant to everyone or to all users.
    pub with_access: bool,
    /// Finish although some keys have failed.
    pub allow_incomplete: bool,
}

/// Finishes with what has arrived, unless `confirm` fails.
pub async fn finish_without_source(
    client: &Client,
    bucket: &str,
    confirm: impl AsyncFnOnce(&ImportReport) -> Result<(), CliError>,
) -> Result<ImportReport, CliError> {
    with_open_import(client, bucket).await?;
    let report = ImportReport { bucket: bucket.to_owned(), ..Default::default() };
    confirm(&report).await?;
    client.finish_import(bucket).await?;
    Ok(ImportReport { finished: true, ..report })
}

async fn with_open_import(client: &Client, name: &str) -> Result<v1::Bucket, CliError> {
    let bucket = client.bucket(name).await?;
    if bucket.import.as_ref().is_none_or(|import| import.finished) {
        let message = format!(
            "bucket {name:?} has no open import: it is finished, or `dfsctl import` has not begun it"
        );
        return Err(DfsError::new(ErrorCode::FailedPrecondition, message).into());
    }
    Ok(bucket)
}

fn describe(rule: v1::ObjectLock) -> Option<String> {
    let time = if rule.years > 0 { format!("{}y", rule.years) } else { format!("{}d", rule.days) };
    (rule.mode() != LockMode::Unspecified).then(|| format!("{}={time}", rule.mode().word()))
}

impl Importer<'_> {
    /// `confirm` gets the summary before anything is locked. If it fails, the import stays open.
    pub async fn finish(
        &self,
        options: FinishOptions,
        confirm: impl AsyncFnOnce(&ImportReport) -> Result<(), CliError>,
    ) -> Result<ImportReport, CliError> {
        let (client, name) = (&self.client, self.bucket.as_str());
        let bucket = with_open_import(client, name).await?;
        let map = self.map_file().await?;
        self.open().await?;
        // A default retention that the bucket was given here stays.
        let own_rule = bucket.object_lock.filter(|rule| rule.mode() != LockMode::Unspecified);
        let rule = self.source.object_lock().await?.map(|rule| own_rule.unwrap_or(rule));
        let survey = VersionSurvey::new(rule.is_some(), options.with_access).await?;
        survey.summary.borrow_mut().default_retention = rule.and_then(describe);
        let mut report = self.pass(PassMode::Finish(&survey)).await?;
        report.locks = rule.map(|_| survey.summary.take());
        report.map = Some(self.write_map(map).await?);
        if report.failed.count > 0 && !options.allow_incomplete {
            return Ok(report);
        }
        self.warn_of_settings_left(options.with_access).await;
        confirm(&report).await?;
        if rule.is_some() && bucket.object_lock.is_none() {
            client
                .set_bucket(
                    name,
                    BucketOptions { object_lock: Some(Default::default()), ..Default::default() },
                )
                .await?;
        }
        survey.apply_locks(self).await?;
        self.copy_settings(rule.or(bucket.object_lock)).await?;
        if options.with_access {
            self.copy_access().await.map_err(|error| {
                error.with_hint("finish without --with-access, and set the policy or ACL afterwards")
            })?;
        }
        client.finish_import(name).await?;
        Ok(ImportReport { finished: true, ..report })
    }

    async fn warn_of_settings_left(&self, with_access: bool) {
        let settings = [
            ("lifecycle", "lifecycle rules are not copied: set them with `dfsctl bucket lifecycle`"),
            ("cors", "CORS rules are not copied: set them with `dfsctl bucket cors`"),
            ("policy", "bucket policy is copied only with --with-access"),
        ];
        for (name, warning) in settings.into_iter().filter(|(name, _)| *name != "policy" || !with_access) {
            // The source's key need not be allowed to read what is not copied.
            if self.source.setting(name).await.is_ok_and(|text| !text.is_empty()) {
                self.reporter.warning(&format!("the source's {warning}"));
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
