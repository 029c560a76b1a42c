//! `dfsctl import finish`: a last pass and a cross-check, the operator's answer, then access, locks and bucket settings. The
//! import ends last, so an interrupted run is repeated.

use dfs_client::v1::{self, LockMode, Versioning};
use dfs_client::{BucketOptions, Client, DfsError, ErrorCode};
use tool_kit::CliError;

use super::Importer;
use super::access::{BucketAccess, honours_public_acls, ignore_public_acls};
use super::all::BucketSettings;
use super::pass::PassMode;
use super::pending::PendingChanges;
use super::remarks::{Remark, Remarks};
use super::report::{ImportReport, KeyState};

#[derive(Clone, Copy, Default)]
pub struct FinishOptions {
    /// Give up what fails.
    pub allow_incomplete: bool,
    /// Go on although the source may hide objects.
    pub allow_hidden: bool,
    /// Take tags, locks and ACLs as earlier runs have read them, even if the source's listing would not show a change.
    pub no_recheck: bool,
    /// Move what the source has deleted to the trash, also if that is over half of the files.
    pub force: bool,
    /// Go on although that can give access that was ended here.
    pub allow_wider_rights: bool,
}

/// Finishes with what has arrived, unless `confirm` fails.
pub async fn finish_without_source(
    client: &Client,
    bucket: &str,
    confirm: impl AsyncFn(&ImportReport) -> Result<(), CliError>,
) -> Result<ImportReport, CliError> {
    let import = with_open_import(client, bucket).await?;
    let mut report = ImportReport::new(bucket, false);
    report.ignores_public_acls = import.finished_unix_ms == 0;
    report.honours_public_acls = !report.ignores_public_acls && honours_public_acls(client, bucket).await?;
    confirm(&report).await?;
    if report.ignores_public_acls {
        ignore_public_acls(client, bucket).await?;
    }
    client.finish_import(bucket).await?;
    report.finished = true;
    Ok(report)
}

async fn with_open_import(client: &Client, name: &str) -> Result<v1::BucketImport, CliError> {
    client.bucket(name).await?.import.filter(|import| !import.finished).ok_or_else(|| {
        let message = format!(
            "bucket {name:?} has no open import: it is finished, or `dfsctl import` has not begun it"
        );
        DfsError::new(ErrorCode::FailedPrecondition, message).into()
    })
}

fn describe(rule: v1::ObjectLock) -> Option<String> {
    let time = if rule.years > 0 { format!("{}y", rule.years) } else { format!("{}d", rule.days) };
    (rule.mode() != LockMode::Unspecified).then(|| format!("{}={time}", rule.mode().word()))
}

impl Importer<'_> {
    /// `confirm` gets the summary before anything is locked, opened to others or given up. If it fails, the import stays open.
    pub async fn finish(
        &self,
        options: FinishOptions,
        confirm: impl AsyncFn(&ImportReport) -> Result<(), CliError>,
    ) -> Result<ImportReport, CliError> {
        self.finish_with(options, None, confirm).await
    }

    /// `settings` are what `--all` adds.
    pub(super) async fn finish_with(
        &self,
        options: FinishOptions,
        settings: Option<&BucketSettings>,
        confirm: impl AsyncFn(&ImportReport) -> Result<(), CliError>,
    ) -> Result<ImportReport, CliError> {
        let (client, name) = (&self.client, self.bucket.as_str());
        let was_in_use = with_open_import(client, name).await?.finished_unix_ms != 0;
        let map = self.map_file().await?;
        let bucket = self.open().await?;
        // A default retention that the bucket was given here stays.
        let own_rule = bucket.object_lock.filter(|rule| rule.mode() != LockMode::Unspecified);
        let rule = self.source.object_lock().await?.map(|rule| own_rule.unwrap_or(rule));
        let mut remarks = Remarks::default();
        let access = match self.options.with_access {
            true => Some(BucketAccess::read(self, &mut remarks).await?),
            false => None,
        };
        let pending = PendingChanges::new(access.as_ref().is_some_and(|access| access.blocks_acls)).await?;
        pending.locks.borrow_mut().default_retention = rule.and_then(describe);
        let mut survey = self.survey(&bucket, &map, rule.is_some()).await?;
        survey.pending = Some(pending);
        survey.rereads_unlisted = !options.no_recheck;
        if survey.rereads_unlisted && !self.source.is_minio && !self.options.recheck {
            self.reporter.note(
                "this source's listing shows neither tags nor locks, so those of every version are read. If none has changed \
                 since an earlier run read it, --no-recheck is faster",
            );
        }
        // Returns how many changes the summary has.
        let summarize = |report: &mut ImportReport| {
            let pending = survey.pending.as_ref()?;
            report.locks = rule.map(|_| pending.locks.borrow().clone());
            report.access = access.as_ref().map(|access| access.summary(pending.access.borrow().clone()));
            // After a first finish, the operator may have lifted it.
            report.ignores_public_acls = survey.settled_unix_ms == 0
                && !report.access.as_ref().is_some_and(|access| access.opens_anything());
            Some(pending.count())
        };

        let report = self.pass(PassMode::Copy(&survey), self.report()).await?;
        let mut report = self.copy_known_keys(&survey, report).await?;
        let has_failed_keys = self.check_listing(&mut report).await;
        self.plan_deletions(&bucket, options.force, &mut report);
        if !options.allow_hidden {
            self.require_accounting(&mut report);
        }
        // With `--all`, the plan has named these.
        for Remark { what, why } in remarks.left_out.iter().filter(|_| settings.is_none()) {
            report.fail(self.path(""), KeyState::Failed, CliError::failed(format!("{what}: {why}")));
        }
        report.honours_public_acls = survey.settled_unix_ms != 0 && honours_public_acls(client, name).await?;
        let accepted = summarize(&mut report);
        report.map = Some(self.write_map(map.clone()).await?);
        if report.is_incomplete() && !options.allow_incomplete {
            return Ok(report);
        }
        let copies_access =
            report.access.as_ref().is_some_and(|access| access.policy || access.opens_anything());
        if was_in_use && copies_access && !options.allow_wider_rights {
            let message = "the import stays open, because the source's policy and ACLs can open what was closed here since the \
                           first finish";
            return Err(CliError::failed(message)
                .with_hint("finish without --with-access, or add --allow-wider-rights"));
        }
        if settings.is_none() {
            self.warn_of_settings_left().await;
        }
        if report.not_rechecked > 0 && access.as_ref().is_some_and(BucketAccess::depends_on_tags) {
            let message = "the import stays open, because the source's policy hides objects by their tags, and those may have \
                           changed since an earlier run read them";
            return Err(CliError::failed(message).with_hint("finish without --no-recheck"));
        }
        confirm(&report).await?;
        if has_failed_keys {
            report = self.pass(PassMode::Salvage(&survey), report).await?;
            self.write_map(map.clone()).await?;
            // The versions that were held up may have locks and ACLs of their own.
            if summarize(&mut report) != accepted {
                confirm(&report).await?;
            }
        }

        if !report.deletions.is_empty() {
            // If one fails, those before it are in the trash already.
            let deleted = self.apply_deletions(&report).await;
            self.write_map(map).await?;
            deleted?;
        }
        if let Some(access) = &access {
            access.allow_acls(self, report.access.as_ref()).await?;
            access.apply(self, settings.is_none()).await.map_err(|error| {
                error.with_hint("finish without --with-access, and set the policy or ACL afterwards")
            })?;
        }
        if rule.is_some() && bucket.object_lock.is_none() {
            let options = BucketOptions { object_lock: Some(Default::default()), ..Default::default() };
            client.set_bucket(name, options).await?;
        }
        if let Some(pending) = survey.pending {
            pending.apply(self).await?;
        }
        self.copy_settings(rule.or(bucket.object_lock), survey.settled_unix_ms == 0).await?;
        if let Some(settings) = settings {
            settings.apply(self).await?;
        }
        if report.ignores_public_acls {
            ignore_public_acls(client, name).await?;
        }
        if let Some(access) = &access {
            access.complete_block(self).await?;
        }
        client.finish_import(name).await?;
        survey.cache.remove().await;
        report.finished = true;
        Ok(report)
    }

    /// A second listing that cannot be had is a failure of the bucket. Returns whether single keys have failed.
    async fn check_listing(&self, report: &mut ImportReport) -> bool {
        let checked = self.cross_check(report).await;
        let has_failed_keys = report.failed.count > 0;
        if let Err(error) = checked {
            let message = format!("comparing with a second listing of the source: {}", error.message);
            report.fail(self.path(""), KeyState::Failed, CliError { message, ..error });
        }
        has_failed_keys
    }

    async fn warn_of_settings_left(&self) {
        let with_access = self.options.with_access;
        let settings = [
            (
                "lifecycle",
                "lifecycle rules are not copied without --all: set them with `dfsctl bucket lifecycle`",
            ),
            ("cors", "CORS rules are not copied without --all: set them with `dfsctl bucket cors`"),
            ("policy", "bucket policy is copied only with --with-access"),
        ];
        for (name, warning) in settings.into_iter().filter(|(name, _)| *name != "policy" || !with_access) {
            // The source's key need not be allowed to read what is not copied.
            if self.source.setting(name).await.is_ok_and(|text| !text.is_empty()) {
                self.reporter.warning(&format!("the source's {warning}"));
            }
        }
        if !with_access
            && self.source.public_access_block().await.is_ok_and(|block| block != Default::default())
        {
            self.reporter.warning("the source's Block Public Access is copied only with --with-access");
        }
    }

    /// `is_first`: the bucket has not been in use. Otherwise its users may have set tags, or rely on versioning.
    async fn copy_settings(
        &self,
        object_lock: Option<v1::ObjectLock>,
        is_first: bool,
    ) -> Result<(), CliError> {
        let tags = self.source.tags(None).await?;
        if is_first && !tags.is_empty() {
            self.client.set_bucket_tags(&self.bucket, &tags).await?;
        }
        let is_suspended = self.source.versioning == Versioning::Suspended && object_lock.is_none();
        if is_suspended && !is_first {
            self.reporter.warning("versioning is suspended at the source, and stays on after a reopening");
        }
        let suspends = is_suspended && is_first;
        let versioning = if suspends { Versioning::Suspended } else { Versioning::Unspecified };
        if suspends || object_lock.is_some() {
            self.client
                .set_bucket(&self.bucket, BucketOptions { versioning, object_lock, ..Default::default() })
                .await?;
        }
        Ok(())
    }
}
