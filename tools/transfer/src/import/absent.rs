//! Keys that have arrived, and that the source does not list any more. It has deleted them, or it hides them: MinIO lists nothing
//! below `a/` while it has an object `a`. Only HeadObject tells the two apart.
//!
//! A source without versioning has no delete markers to copy, so `finish` moves what it has deleted to the trash. That can be
//! undone, and it stops above half of the files, because a source that was emptied by mistake must not empty its copy.

use dfs_client::v1::{self, FileInfo, Versioning};
use http::Method;
use s3_protocol::{dates, etag};
use tool_kit::CliError;

use super::Importer;
use super::page::{NULL_ID, SourceVersion};
use super::report::{ImportReport, KeyState};
use crate::s3_remote::{S3Call, S3Error};

/// Why the source's listing lacks a key whose current version here is an imported one.
pub(super) enum Absence {
    Deleted,
    /// With its current version. The older ones cannot be listed.
    Hidden(SourceVersion),
    Unknown,
}

/// A file that `finish` may move to the trash.
pub(super) struct DeletedFile {
    pub path: String,
    pub version: u64,
}

impl Importer<'_> {
    pub(super) async fn absence(&self, key: &str, head: &FileInfo) -> Result<Absence, CliError> {
        let source = &self.source;
        if source.has_versions() && !source.is_minio {
            return Ok(Absence::Unknown);
        }
        let current = match self.current_version(key, head.size).await {
            Ok(current) => current,
            Err(error) if error.retryable => return Err(error.into()),
            Err(error) if error.is_not_found() && !source.has_versions() => return Ok(Absence::Deleted),
            Err(_) => return Ok(Absence::Unknown),
        };
        let Some(mut current) = current.filter(|_| source.is_minio) else { return Ok(Absence::Unknown) };
        if !self.is_below_object(key).await? {
            return Ok(Absence::Unknown);
        }
        // The header has whole seconds, and a version cannot be older than the one that it follows.
        current.unix_ms = current.unix_ms.max(head.last_modified_ms());
        Ok(Absence::Hidden(current))
    }

    /// Whether the source has an object with the name of one of this key's folders.
    pub(super) async fn is_below_object(&self, key: &str) -> Result<bool, CliError> {
        for (slash, _) in key.match_indices('/').filter(|(slash, _)| (1..key.len() - 1).contains(slash)) {
            if self.source.has_key(self.source.main_listing(), &key[..slash]).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// By HeadObject. None: the response lacks a time or a length.
    pub(super) async fn current_version(
        &self,
        key: &str,
        size: u64,
    ) -> Result<Option<SourceVersion>, S3Error> {
        let call = S3Call { method: Method::HEAD, key, ..self.source.call(None, &[]) };
        let response = self.source.s3.stored_object(&call, size).await?;
        let unix_ms = response.header("last-modified").and_then(dates::read_http);
        let size = response.header("content-length").and_then(|text| text.parse().ok());
        Ok(unix_ms.zip(size).map(|(unix_ms, size)| SourceVersion {
            key: key.to_owned(),
            id: response.header("x-amz-version-id").unwrap_or(NULL_ID).to_owned(),
            unix_ms,
            size,
            etag: response.header("etag").and_then(etag::read),
            latest: true,
            ..Default::default()
        }))
    }

    /// Fails the bucket, and names the files, if they must stay.
    pub(super) fn plan_deletions(&self, bucket: &v1::Bucket, force: bool, report: &mut ImportReport) {
        let (deleted, all) = (report.deletions.len() as u64, report.files_here);
        let obstacle = if bucket.keep_ms == 0 && bucket.versioning() != Versioning::On {
            Some((
                "the bucket here has no trash".to_owned(),
                "`dfsctl bucket set BUCKET --trash-retention 7d` gives it one",
            ))
        } else if deleted * 2 > all && !force {
            Some((
                format!("that is over half of {all}"),
                "if the source is right, --force moves them to the trash",
            ))
        } else {
            None
        };
        report.name_deletions(obstacle.is_none());
        if let Some((why, hint)) = obstacle.filter(|_| deleted > 0) {
            let message =
                format!("the source has deleted {deleted} of the imported files, and they stay: {why}");
            report.fail(self.path(""), KeyState::Failed, CliError::failed(message).with_hint(hint));
        }
    }

    pub(super) async fn apply_deletions(&self, report: &ImportReport) -> Result<(), CliError> {
        for DeletedFile { path, version } in &report.deletions {
            let request = v1::DeleteRequest { if_version: Some(*version), ..Default::default() };
            self.client.delete_as(path.clone(), request).await?;
        }
        Ok(())
    }
}
